//! A node whose kernel performs all commands at once.

use weir_coord_core::follower::{Command, Follower};
use weir_model::{Nanos, message::FromNode};

/// Performs the commands of a node, and returns its messages.
pub(crate) fn answers(node: &mut Follower, now: Nanos) -> Vec<FromNode> {
    let mut messages = Vec::new();
    while let Some(command) = node.poll_command() {
        match command {
            Command::Install {
                grants,
                acknowledge,
            } => node.installed(&grants, acknowledge, now),
            Command::Send(message) => messages.push(message),
            Command::ActivatePolicy(_)
            | Command::SetHotKeys(_)
            | Command::SetUnleasedShare(_)
            | Command::SetMembershipEnd(_) => {}
        }
    }
    messages
}
