//! The author of a change, from the environment. It is stored with the change and shown as
//! unproved. With TLS, the name in the certificate takes precedence.

use std::{env, fs};

use nix::unistd::{User, getuid};
use weir_proto::admin::v1;

/// Maximum length that a daemon accepts, in bytes.
const BYTES_MAX: usize = 128;
/// Variables with the user's name. With sudo, the original user comes first.
const USERS: [&str; 3] = ["SUDO_USER", "USER", "LOGNAME"];
const HOST: &str = "/proc/sys/kernel/hostname";

/// Returns `user@host`; `None` if neither the environment nor the user id gives a name.
pub(crate) fn author() -> Option<v1::Author> {
    let user = USERS.iter().find_map(|name| {
        let user = env::var(name).ok()?;
        (!user.is_empty()).then_some(user)
    });
    let user = user.or_else(|| Some(User::from_uid(getuid()).ok()??.name))?;
    let host = fs::read_to_string(HOST).unwrap_or_default();
    Some(v1::Author {
        name: named(&user, host.trim_end()),
        certified: false,
    })
}

/// Replaces characters that daemons refuse by question marks, and cuts the name to the maximum
/// length.
fn named(user: &str, host: &str) -> String {
    let whole = match host {
        "" => user.to_owned(),
        host => format!("{user}@{host}"),
    };
    let is_plain = |found: char| found.is_alphanumeric() || "-_.+@\\$".contains(found);
    let mut name = String::new();
    for found in whole.chars() {
        let found = if is_plain(found) { found } else { '?' };
        if name.len() + found.len_utf8() > BYTES_MAX {
            break;
        }
        name.push(found);
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn author_names_are_acceptable_to_daemons() {
        for (user, host, expected) in [
            ("ada", "laptop", "ada@laptop"),
            ("ada", "", "ada"),
            ("åsa", "edge-1.example.net", "åsa@edge-1.example.net"),
            ("a\x1b[2Jb", "h\no", "a??2Jb@h?o"),
            ("a\u{202e}b", "c", "a?b@c"),
        ] {
            assert_eq!(named(user, host), expected);
        }
        let long = named(&"å".repeat(100), "host");
        assert_eq!(long, "å".repeat(64));
    }
}
