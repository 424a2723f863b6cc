//! Bans: source prefixes that every host drops until a time.

use core::{
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

use thiserror::Error;

use crate::prefix::Prefix;

/// Minimum duration of a ban.
pub const MIN_DURATION: Duration = Duration::from_secs(1);
/// Maximum duration of a ban, so that none is forgotten.
pub const MAX_DURATION: Duration = Duration::from_secs(365 * 24 * 3_600);
/// Length of the widest IPv4 prefix that can be banned.
pub const MIN_LENGTH_V4: u8 = 16;
/// Length of the widest IPv6 prefix that can be banned.
pub const MIN_LENGTH_V6: u8 = 32;
/// Length of the narrowest IPv6 prefix that can be banned. Gates count such a prefix as one client.
pub const MAX_LENGTH_V6: u8 = 64;

/// A prefix that is too wide for a ban.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{prefix} is too wide for a ban, expected /{shortest} or longer")]
pub struct TooWide {
    /// The prefix.
    pub prefix: Prefix,
    /// The shortest length that its family allows.
    pub shortest: u8,
}

/// Returns the prefix that gates count as one client, which is the narrowest one that a ban of an address covers.
#[must_use]
pub fn client_prefix(address: IpAddr) -> Prefix {
    let address = address.to_canonical();
    let length = if address.is_ipv4() { 32 } else { MAX_LENGTH_V6 };
    Prefix::containing(address, length).expect("the length fits the family")
}

/// Returns the prefix that a ban of `prefix` covers. IPv4-mapped addresses become IPv4, and IPv6 prefixes
/// longer than [`MAX_LENGTH_V6`] are widened.
///
/// # Errors
///
/// Fails if the prefix is shorter than [`MIN_LENGTH_V4`] or [`MIN_LENGTH_V6`].
pub fn banned_prefix(prefix: Prefix) -> Result<Prefix, TooWide> {
    const MAPPED_LENGTH: u8 = 128 - Ipv4Addr::BITS as u8;
    let client = client_prefix(prefix.address());
    // An address is only mapped if all of the bits before the IPv4 address are in the prefix.
    let (length, shortest) = match (prefix.address(), client.address()) {
        (IpAddr::V4(_), _) => (prefix.length(), MIN_LENGTH_V4),
        (_, IpAddr::V4(_)) => (prefix.length() - MAPPED_LENGTH, MIN_LENGTH_V4),
        _ => (prefix.length().min(client.length()), MIN_LENGTH_V6),
    };
    let prefix = Prefix::containing(client.address(), length).unwrap_or(prefix);
    match length < shortest {
        true => Err(TooWide { prefix, shortest }),
        false => Ok(prefix),
    }
}

/// Returns the prefixes whose ban would cover `prefix`, the narrowest first. It includes `prefix` itself if that
/// can be banned.
pub fn covering(prefix: Prefix) -> impl Iterator<Item = Prefix> {
    let lengths = match prefix.address() {
        IpAddr::V4(_) => MIN_LENGTH_V4..=prefix.length(),
        IpAddr::V6(_) => MIN_LENGTH_V6..=prefix.length().min(MAX_LENGTH_V6),
    };
    let lengths = lengths.rev();
    lengths.filter_map(move |length| Prefix::containing(prefix.address(), length))
}

#[cfg(test)]
mod tests {
    use alloc::{string::ToString as _, vec::Vec};

    use super::*;

    #[test]
    fn prefixes_are_normalised_or_refused() {
        for (written, banned) in [
            ("198.51.100.7", Ok("198.51.100.7/32")),
            ("198.51.0.0/16", Ok("198.51.0.0/16")),
            ("198.50.0.0/15", Err(16)),
            ("::ffff:198.51.100.7", Ok("198.51.100.7/32")),
            ("::ffff:198.51.100.0/120", Ok("198.51.100.0/24")),
            ("::ffff:0:0/96", Err(16)),
            ("2001:db8:0:7::9", Ok("2001:db8:0:7::/64")),
            ("2001:db8::/32", Ok("2001:db8::/32")),
            ("2001:db8::/31", Err(32)),
        ] {
            let found = banned_prefix(written.parse().unwrap()).map_err(|wide| wide.shortest);
            assert_eq!(found, banned.map(|text| text.parse().unwrap()), "{written}");
        }
    }

    #[test]
    fn covering_prefixes_run_from_the_narrowest_to_the_widest() {
        let of = |text: &str| -> Vec<_> {
            let prefixes = covering(text.parse().unwrap());
            prefixes.map(|prefix| prefix.to_string()).collect()
        };
        assert_eq!(of("198.51.128.0/17"), ["198.51.128.0/17", "198.51.0.0/16"]);
        let v6 = of("2001:db8:1:2::9");
        assert_eq!((&*v6[0], &*v6[32]), ("2001:db8:1:2::/64", "2001:db8::/32"));
        assert!(of("10.0.0.0/8").is_empty());
    }
}
