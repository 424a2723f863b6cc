//! The commands that ask the other hosts, which may receive a source's packets.

use std::env;

use weir_proto::admin::v1;

use crate::{
    client::{Client, ClientError, cause},
    view::Node,
};

/// Maximum number of suggested commands, and of named hosts without a daemon. The others are counted.
const MAX_HOSTS: usize = 8;

/// Returns the paragraph about the members other than `asked`; empty if there are none.
pub(super) async fn suggest(mut client: Client, asked: &Node) -> String {
    let members = match client.status(v1::StatusRequest {}).await {
        Ok(status) => status.into_inner().members,
        Err(status) => {
            let reason = cause(&ClientError::from(status).into());
            return format!("\nother hosts may receive it, but their list is missing: {reason}\n");
        }
    };
    let members = members.into_iter();
    let members = Vec::from_iter(members.map(|member| (member.live, Node::of(member.node))));
    let others = |are_live: bool| {
        let found = members
            .iter()
            .filter(|(is_live, node)| *is_live == are_live && node.node != asked.node);
        Vec::from_iter(found.map(|(_, node)| node))
    };
    let (live, stopped) = (others(true), others(false));
    let words = Vec::from_iter(
        env::args_os()
            .skip(1)
            .map(|word| word.to_string_lossy().into_owned()),
    );
    let command = |node: &&Node| {
        let namesakes = members.iter().filter(|(_, other)| other.name == node.name);
        let is_unique = namesakes.count() == 1 && !node.name.starts_with('-');
        on_member(&words, if is_unique { &node.name } else { &node.node })
    };
    let not_running =
        |node: &&Node| format!("{} cannot be asked: its daemon is not running", node.name);
    let mut lines = Vec::from_iter(live.iter().take(MAX_HOSTS).map(command));
    lines.extend(stopped.iter().take(MAX_HOSTS).map(not_running));
    match live.len() + stopped.len() - lines.len() {
        0 if lines.is_empty() => return String::new(),
        0 => {}
        more => lines.push(format!("and {more} more: `weir status`")),
    }
    format!("\nother hosts may receive it:\n  {}\n", lines.join("\n  "))
}

/// Returns the command with these arguments for another member. It keeps the options by which the node was reached.
fn on_member(arguments: &[String], member: &str) -> String {
    let mut words = vec!["weir", "--node", member];
    let mut arguments = arguments.iter();
    while let Some(word) = arguments.next() {
        if word == "--node" {
            arguments.next();
        } else if !word.starts_with("--node=") {
            words.push(word);
        }
    }
    Vec::from_iter(words.into_iter().map(for_shell)).join(" ")
}

/// Quotes a word that a shell would change.
fn for_shell(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:=@+,".contains(letter);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggestion_replaces_the_member_and_keeps_the_other_options() {
        for (arguments, expected) in [
            (&["explain", "::1", "--node", "a"][..], "explain ::1"),
            (
                &["--node=a", "--region", "eu", "explain", "::1"],
                "--region eu explain ::1",
            ),
            (
                &["--key", "ada's key", "explain", "::1"],
                r"--key 'ada'\''s key' explain ::1",
            ),
        ] {
            let arguments = Vec::from_iter(arguments.iter().map(ToString::to_string));
            assert_eq!(
                on_member(&arguments, "b"),
                format!("weir --node b {expected}")
            );
        }
    }
}
