//! The fleet to which the state directory belongs (rule 23).

use std::{
    io,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use weir_coord_core::{identity::Home, member::Memory};
use weir_model::FleetId;
use weir_system::{other_fleet, saved::SavedJson, unix_ms};

const FILE: &str = "fleet.json";
/// The version of the file's format.
const VERSION: u32 = 1;
/// The pause between two records of the time at which ZooKeeper had the identity, in milliseconds.
const CONFIRMATION_PERIOD_MS: u64 = 3_600_000;
/// The file with the policy, membership, floors and term of the daemon.
pub(crate) const STATE_FILE: &str = "node.json";
/// The files with data of a fleet, beside the rows of experiments.
const DATA_OF_A_FLEET: [&str; 5] = [
    crate::regions::world::FILE,
    crate::requests::FILE,
    crate::requests::REVOKED_FILE,
    crate::bans::FILE,
    STATE_FILE,
];

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Content {
    id: FleetId,
    confirmed_at_ms: u64,
}

/// The saved identity, and the facts about this host that the ZooKeeper shell compares with the fleet there.
#[derive(Debug)]
pub struct SavedHome {
    content: watch::Sender<Option<Content>>,
    home: watch::Sender<Option<Home>>,
}

impl SavedHome {
    /// Reads the identity of the fleet with this name. Call it in the event loop.
    #[must_use]
    pub fn open(state_dir: &Path, fleet: &str) -> Self {
        let file = SavedJson::new(state_dir.join(FILE), "the identity of the fleet", VERSION)
            .of_fleet(fleet);
        let (content, contents) = watch::channel(file.read());
        tokio::spawn(file.save_each(contents));
        Self {
            content,
            home: watch::Sender::new(None),
        }
    }

    /// Returns the facts for the ZooKeeper shell, which waits for the first [`Self::update`].
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Option<Home>> {
        self.home.subscribe()
    }

    /// Returns the identity; `None` until ZooKeeper has had one.
    #[must_use]
    pub fn id(&self) -> Option<FleetId> {
        self.content.borrow().as_ref().map(|content| content.id)
    }

    /// Records that ZooKeeper has this identity now.
    pub fn confirm(&self, id: FleetId) {
        let confirmed_at_ms = unix_ms();
        let is_recent = |saved: &Content| {
            saved.id == id
                && saved.confirmed_at_ms.abs_diff(confirmed_at_ms) < CONFIRMATION_PERIOD_MS
        };
        if !self.content.borrow().as_ref().is_some_and(is_recent) {
            self.content.send_replace(Some(Content {
                id,
                confirmed_at_ms,
            }));
        }
    }

    /// Passes the present state of this host to the shell.
    pub fn update(&self, has_documents: bool, memory: Option<&Memory>) {
        let members = memory.and_then(Memory::roster).map(|roster| roster.members);
        self.home.send_replace(Some(Home {
            id: self.id(),
            confirmed_at_ms: self
                .content
                .borrow()
                .as_ref()
                .map_or(0, |content| content.confirmed_at_ms),
            has_documents,
            voters: memory
                .map(|memory| memory.term.voters.clone())
                .unwrap_or_default(),
            members: members
                .into_iter()
                .flatten()
                .map(|member| member.node)
                .collect(),
        }));
    }
}

/// Moves the files of a fleet to a new directory within the state directory, and returns that.
///
/// # Errors
///
/// The error of the file system. Some files may have moved.
pub fn set_aside(state_dir: &Path) -> io::Result<PathBuf> {
    // Gates follow only a later time than the last one, whatever the clock says.
    let unix_ms = unix_ms().max(other_fleet::latest_ms(state_dir) + 1);
    let is_data = |name: &str| {
        DATA_OF_A_FLEET.contains(&name) || name.ends_with(weir_experiment_host::ROWS_SUFFIX)
    };
    other_fleet::set_aside(state_dir, unix_ms, is_data)?;
    // The identity comes last, so that a crash leaves no data without it.
    other_fleet::set_aside(state_dir, unix_ms, |name| name == FILE)?;
    Ok(other_fleet::directory(state_dir, unix_ms))
}
