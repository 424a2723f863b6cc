//! The bans that cover a source.

use crate::{
    number::span,
    view::{Ban, Explained},
};

/// Returns true if the answering node enforces a ban of the source.
pub(super) fn is_banned(explained: &Explained) -> bool {
    enforced(explained).next().is_some()
}

fn enforced(explained: &Explained) -> impl Iterator<Item = &Ban> {
    let bans = explained.bans.iter();
    bans.filter(|ban| ban.protected_by.is_none())
}

/// Puts the bans before the verdict of the limits, or in its place: no limit sees a banned packet.
pub(super) fn before(verdict: Vec<String>, explained: &Explained) -> Vec<String> {
    let (address, node) = (&explained.address, &explained.node.name);
    let ignored = explained.bans.iter().filter_map(|ban| {
        let entry = ban.protected_by.as_ref()?;
        Some(format!("{node} ignores a ban that overlaps {entry}: {ban}"))
    });
    let Some(left_ms) = enforced(explained).map(|ban| ban.left_ms).max() else {
        return ignored.chain(verdict).collect();
    };
    let left = span(left_ms);
    let mut lines = vec![format!("{address} is banned at {node} for another {left}")];
    lines.extend(enforced(explained).map(|ban| format!("  {ban}")));
    lines.extend(ignored);
    let managed = explained.management.iter();
    lines.extend(managed.map(|entry| format!("{entry} still pass {node}, as management traffic")));
    if explained.bans_pass_replies {
        lines.push(format!(
            "its replies on connections that {node} has opened go on to the limits"
        ));
    }
    if explained.offence.is_some() {
        lines.extend(verdict);
    }
    lines
}
