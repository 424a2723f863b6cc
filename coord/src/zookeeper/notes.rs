//! Facts about hosts that are not registered. Each is the name of a child of `notes`, so one listing has them all.
//!
//! | name | lifetime | meaning |
//! | --- | --- | --- |
//! | `stopped_NODE`, `stopped_NODE_gate` | until the next registration | The daemon was stopped in order; it had a gate. |
//! | `copy_NODE_ADDRESS` | the session | A host waits for an identity that another host has registered. |
//! | `stranger_NODE_FLEET` | the session | A host waits outside, with the state of that fleet. |

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
};

use weir_model::{FleetId, NodeId};
use zookeeper_client::{Acls, Client, CreateMode, Error};

use super::{
    ZooKeeperHandle, context::Session, event::Event, link::RETRY_PAUSE, path, store::if_present,
};

/// The content of `notes`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// The hosts whose daemons were stopped in order, each with true if it had a gate.
    pub stopped: BTreeMap<NodeId, bool>,
    /// The identities for which another host waits, each with the address of that host.
    pub copies: Vec<(NodeId, String)>,
    /// The hosts that wait outside, each with the fleet of its saved state.
    pub(super) foreign_hosts: BTreeSet<(FleetId, NodeId)>,
}

/// One note.
pub(super) enum Note<'a> {
    Stopped { has_gate: bool },
    Copy { address: &'a str },
    ForeignHost(FleetId),
}

impl Notes {
    /// Parses names, and leaves out those of later releases.
    pub(super) fn parse(names: &[String]) -> Self {
        let mut notes = Self::default();
        for name in names {
            let mut words = name.splitn(3, '_');
            let (kind, node) = (
                words.next(),
                words.next().and_then(|node| node.parse().ok().map(NodeId)),
            );
            match (kind, node, words.next()) {
                (Some("stopped"), Some(node), rest) => {
                    notes.stopped.insert(node, rest == Some("gate"));
                }
                (Some("copy"), Some(node), Some(address)) => {
                    notes.copies.push((node, address.to_owned()))
                }
                (Some("stranger"), Some(node), Some(fleet)) => notes
                    .foreign_hosts
                    .extend(fleet.parse().map(|id| (FleetId(id), node))),
                _ => {}
            }
        }
        notes
    }

    pub(super) async fn read(client: &Client) -> Result<Self, Error> {
        let names = if_present(client.list_children(path::NOTES).await)?;
        Ok(Self::parse(&names.unwrap_or_default()))
    }
}

impl Note<'_> {
    fn name(&self, node: NodeId) -> String {
        match self {
            Self::Stopped { has_gate: false } => format!("stopped_{node}"),
            Self::Stopped { has_gate: true } => format!("stopped_{node}_gate"),
            Self::Copy { address } => format!("copy_{node}_{address}"),
            Self::ForeignHost(fleet) => format!("stranger_{node}_{fleet}"),
        }
    }

    /// Creates the note unless it exists.
    pub(super) async fn leave(
        &self,
        node: NodeId,
        client: &Client,
        acls: Acls<'static>,
    ) -> Result<(), Error> {
        let mode = match self {
            Self::Stopped { .. } => CreateMode::Persistent,
            Self::Copy { .. } | Self::ForeignHost(_) => CreateMode::Ephemeral,
        };
        let note = format!("{}/{}", path::NOTES, self.name(node));
        for (path, mode) in [(path::NOTES, CreateMode::Persistent), (&note, mode)] {
            // A root with children is never initialised, so the fleet has to exist first.
            let mut writer = client.new_multi_writer();
            writer.add_check_version(path::TERM, -1)?;
            writer.add_create(path, b"", &mode.with_acls(acls))?;
            match writer.commit().await.map_err(Error::from) {
                Ok(_) | Err(Error::NodeExists) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Deletes the note if it exists.
    pub(super) async fn remove(&self, node: NodeId, client: &Client) -> Result<(), Error> {
        let path = format!("{}/{}", path::NOTES, self.name(node));
        if_present(client.delete(&path, None).await).map(drop)
    }
}

/// Reports the notes, and deletes the one that says that this daemon is stopped. Notes only inform operators, so
/// errors are no refusals.
pub(super) async fn mirror(mut session: Session) -> Infallible {
    let (client, node) = (session.client.clone(), session.live.node);
    let mut reported = Notes::default();
    let mut is_first = true;
    loop {
        let watcher = match client.list_and_watch_children(path::NOTES).await {
            Ok((names, watcher)) => {
                let notes = Notes::parse(&names);
                if let Some(&has_gate) = notes.stopped.get(&node).filter(|_| is_first) {
                    let _ = Note::Stopped { has_gate }.remove(node, &client).await;
                }
                if std::mem::take(&mut is_first) || notes != reported {
                    reported.clone_from(&notes);
                    session.outbox.publish(Event::Notes(notes));
                }
                Some(watcher)
            }
            Err(Error::NoNode) => match client.check_and_watch_stat(path::NOTES).await {
                Ok((None, watcher)) => {
                    is_first = false;
                    Some(watcher)
                }
                _ => None,
            },
            Err(_) => None,
        };
        match watcher {
            Some(watcher) => session.changed(watcher).await,
            None => tokio::time::sleep(10 * RETRY_PAUSE).await,
        }
    }
}

impl ZooKeeperHandle {
    /// Records that this daemon stops in order, so that its silence is no problem of the fleet. Without a connection
    /// it does nothing.
    pub async fn note_stop(&self, has_gate: bool) {
        let client = Some(self.link.borrow().clone())
            .filter(|link| link.is_up)
            .and_then(|link| link.client);
        if let Some(client) = client
            && let Err(error) = (Note::Stopped { has_gate })
                .leave(self.node, &client, self.acls)
                .await
        {
            tracing::debug!(%error, "could not record the stop");
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn notes_are_read_as_they_are_written(node: u128, fleet: u128, has_gate: bool, address in "[a-z_.:0-9\\[\\]-]{0,40}", other in ".*") {
            let (node, fleet) = (NodeId::from_u128(node), FleetId(NodeId::from_u128(fleet).0));
            let notes = [Note::Stopped { has_gate }, Note::Copy { address: &address }, Note::ForeignHost(fleet)];
            let mut names = notes.map(|note| note.name(node)).to_vec();
            names.push(other);
            let expected = Notes { stopped: [(node, has_gate)].into(), copies: vec![(node, address)], foreign_hosts: [(fleet, node)].into() };
            prop_assert_eq!(Notes::parse(&names), expected);
        }
    }
}
