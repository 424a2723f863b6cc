//! The state that a host keeps across reboots: policy, membership, floors and term.
//!
//! If the saved records are newer than ZooKeeper's, ZooKeeper has lost data, and a node writes them again.
//!
//! A host that starts while ZooKeeper is unreachable enforces the saved policy, and spends nothing of shared
//! limits until it has read its entry in the roster. The file also contains the node's identity, which reveals
//! a copied state directory.
//!
//! A policy is saved before it is enforced. Otherwise a restart could activate the previous one, with its
//! larger unleased share for keys, after the fleet was told that the host enforces a lower limit. Other state
//! that could not be saved is saved as soon as possible; a lowered floor is not acknowledged until then.
//!
//! A host may be removed while it has no power, so a reboot ends the saved membership. That is part of the write
//! without which no daemon starts: a later write could fail, and the next start would continue as a member.

mod writer;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use thiserror::Error;
use tracing::error;
use weir_coord::zookeeper::SavedTrial;
use weir_coord_core::{host::SavedFloor, member::Memory, trial::Trial};
use weir_language::Scope;
use weir_model::{LimitId, Nanos, NodeId, Policy, PolicyVersion, Term};
use weir_system::saved;

use super::lists::Lists;
use crate::home::STATE_FILE;
use writer::{Purpose, Writer};

/// The saved state, which is written to its file with every change.
#[derive(Debug)]
pub struct StateFile {
    path: PathBuf,
    state: PersistentState,
    writer: Writer,
    /// True if the file may be older than `state`.
    is_outdated: bool,
    /// The prefix lists, whose copies are in the same directory.
    pub(super) lists: Lists,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct PersistentState {
    node: NodeId,
    /// The fleet to which membership, policy and floors belong.
    fleet: String,
    is_member: bool,
    /// The boot in which `is_member` holds; `None` if it is unknown.
    #[serde(default)]
    boot_id: Option<String>,
    /// True if the host gave up its unleased share, and no commit has granted it anything since.
    #[serde(default)]
    has_given_up: bool,
    /// The end of the membership lease, on the clock of this boot; `None` if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    membership_end: Option<Nanos>,
    policy: Option<(PolicyVersion, String)>,
    /// The floors in the kernel, which are those that the fleet has reserved. The document alone may contain
    /// larger ones for which there was no room.
    #[serde(default)]
    floors: BTreeMap<LimitId, SavedFloor>,
    /// The newest term that ZooKeeper has reported.
    #[serde(default)]
    term: Term,
    /// The newest `term` and roster that ZooKeeper has reported. Older releases leave them out.
    #[serde(default)]
    memory: Option<Memory>,
    /// The trial on a host alone.
    #[serde(default)]
    trial: Option<LocalTrial>,
    /// The latest trial in a fleet, until this host knows its result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fleet_trial: Option<SavedTrial>,
    /// True if the kernel may hold whole limits, as on a host alone.
    #[serde(default)]
    was_alone: bool,
    /// The number of members, by which kept shares divide a budget; 0 if this host is none. It outlasts a reboot.
    #[serde(default)]
    members: u32,
}

impl PersistentState {
    /// Records the current boot, and ends a membership of an earlier one.
    fn start_in_boot(&mut self, boot_id: Option<String>) {
        if self.boot_id.is_some() && self.boot_id != boot_id {
            self.is_member = false;
            self.membership_end = self.membership_end.map(|_| Nanos::ZERO);
        }
        self.boot_id = boot_id;
    }
}

/// A trial on a host alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalTrial {
    /// The version on trial, and its remaining time.
    pub trial: Trial,
    /// The previous document.
    pub document: String,
}

/// An unusable state directory.
#[derive(Debug, Error)]
pub enum StateFileError {
    /// The directory cannot be created, read or written.
    #[error("state directory {directory}: {source}; make it writable for weir-node")]
    Unusable {
        /// The state directory.
        directory: PathBuf,
        /// The error of the file system.
        source: io::Error,
    },
    /// The directory was copied from another host.
    #[error(
        "state directory {directory} belongs to node {found}, but this is node {expected}: it was \
         copied from another host, or `node.id` has changed; empty it to start as a new node"
    )]
    Foreign {
        /// The state directory.
        directory: PathBuf,
        /// The node in the file.
        found: NodeId,
        /// This node.
        expected: NodeId,
    },
}

impl StateFile {
    /// Reads the saved state of `node` in `fleet`, and creates the directory if it is missing. A malformed file
    /// is renamed, and counts as empty: ZooKeeper has its content.
    ///
    /// # Errors
    ///
    /// [`StateFileError`] if the directory is unusable or another node's.
    pub fn open(directory: &Path, node: NodeId, fleet: &str) -> Result<Self, StateFileError> {
        let unusable = |source| StateFileError::Unusable {
            directory: directory.to_owned(),
            source,
        };
        fs::create_dir_all(directory).map_err(unusable)?;
        let path = directory.join(STATE_FILE);
        let state = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice::<PersistentState>(&bytes)
                .inspect_err(|error| saved::set_aside(&path, "the node's state", error))
                .ok(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(unusable(error)),
        };
        if let Some(state) = &state
            && state.node != node
        {
            let directory = directory.to_owned();
            return Err(StateFileError::Foreign {
                directory,
                found: state.node,
                expected: node,
            });
        }
        let was_alone = state.as_ref().is_some_and(|state| state.was_alone);
        let mut state = state
            .filter(|state| state.fleet == fleet)
            .unwrap_or(PersistentState {
                node,
                fleet: fleet.to_owned(),
                is_member: false,
                boot_id: None,
                has_given_up: false,
                membership_end: None,
                policy: None,
                floors: BTreeMap::new(),
                term: Term(0),
                memory: None,
                trial: None,
                fleet_trial: None,
                was_alone,
                members: 0,
            });
        state.start_in_boot(weir_system::boot_id());
        let mut state_file = Self {
            writer: Writer::new(path.clone()),
            path,
            state,
            is_outdated: false,
            lists: Lists::new(directory),
        };
        state_file.write(Purpose::Decision).map_err(unusable)?;
        Ok(state_file)
    }

    /// Returns the state directory.
    pub(super) fn directory(&self) -> &Path {
        self.path.parent().expect("the path ends in a file's name")
    }

    /// Returns true if this node was in the roster when it was last read, since the last boot.
    pub fn is_member(&self) -> bool {
        self.state.is_member
    }

    /// Returns true if the kernel may hold whole limits, as on a host alone.
    pub fn was_alone(&self) -> bool {
        self.state.was_alone
    }

    /// Saves that this host is alone.
    pub fn set_alone(&mut self) {
        if !self.state.was_alone {
            self.state.was_alone = true;
            self.save();
        }
    }

    /// Saves that the host has given up the limits that it had alone.
    pub fn leave_alone(&mut self) {
        self.state.was_alone = false;
        self.state.is_member = false;
        self.state.members = 0;
        self.state.floors.clear();
        self.save();
    }

    /// Returns true if this node gave up its unleased share, and has not received a grant since.
    pub fn has_given_up(&self) -> bool {
        self.state.has_given_up
    }

    /// Saves this value. Returns false if it could not be written: then it is unchanged.
    pub fn set_given_up(&mut self, has_given_up: bool) -> bool {
        // After a failed write the file may have the other value, which matters if that allows the share.
        let may_allow_share = has_given_up && self.is_outdated;
        if self.state.has_given_up == has_given_up && !may_allow_share {
            return true;
        }
        let written = self.change(|state| state.has_given_up = has_given_up);
        if let Err(error) = &written {
            error!(%error, path = %self.path.display(), "could not save the state");
        }
        written.is_ok()
    }

    /// Returns the saved end of the membership lease.
    pub fn membership_end(&self) -> Nanos {
        self.state.membership_end.unwrap_or(Nanos::NEVER)
    }

    /// Saves that end. It is unchanged if it could not be written.
    pub fn set_membership_end(&mut self, end: Nanos) {
        let end = (end != Nanos::NEVER).then_some(end);
        if let Err(error) = self.change(|state| state.membership_end = end) {
            error!(%error, path = %self.path.display(), "could not save the state");
        }
    }

    /// Returns the saved policy.
    pub fn policy(&self) -> Option<(PolicyVersion, String)> {
        self.state.policy.clone()
    }

    /// Returns the saved policy with the prefixes of its lists; `None` if it is no longer valid.
    pub fn expanded_policy(&mut self, scope: Scope) -> Option<(Policy, PolicyVersion)> {
        let (version, document) = self.state.policy.as_ref()?;
        let policy = scope.parse(document).ok()?;
        self.lists.read_now(&policy);
        Some((self.lists.expand(&policy), *version))
    }

    /// Saves the membership.
    pub fn set_member(&mut self, is_member: bool) {
        self.state.is_member = is_member;
        self.save();
    }

    /// Returns the saved number of members.
    pub fn members(&self) -> u32 {
        self.state.members
    }

    /// Saves the number of members.
    pub fn set_members(&mut self, members: u32) {
        self.state.members = members;
        self.save();
    }

    /// Waits only briefly for each write from now on. Call it after the privileges are dropped.
    pub const fn stop_waiting(&mut self) {
        self.writer.detach();
    }

    /// Returns true if the file may be older than the state, since the latest write has failed or is overdue.
    pub const fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Gives a slow disk the time to save the state, before the daemon ends.
    pub fn flush(&mut self) {
        self.writer.settle();
        self.retry_persisting();
        self.writer.settle();
    }

    /// Saves the policy that is about to be enforced.
    ///
    /// # Errors
    ///
    /// The error of the file system. The previous policy is still the saved one then.
    pub fn set_policy(&mut self, version: PolicyVersion, document: &str) -> io::Result<()> {
        self.change(|state| state.policy = Some((version, document.to_owned())))
    }

    /// Restores the saved policy after another one could not be enforced.
    pub fn restore_policy(&mut self, before: Option<(PolicyVersion, String)>) {
        self.state.policy = before;
        self.save();
    }

    /// Checks that a policy can be saved, and reserves the space for it.
    ///
    /// # Errors
    ///
    /// The error of the file system: no space, or no write access.
    pub fn reserve_space(&mut self, version: PolicyVersion, document: &str) -> io::Result<()> {
        let state = PersistentState {
            policy: Some((version, document.to_owned())),
            ..self.state.clone()
        };
        self.writer
            .write(serde_json::to_vec_pretty(&state)?, Purpose::Reservation)
    }

    /// Returns the saved floors.
    pub fn floors(&self) -> &BTreeMap<LimitId, SavedFloor> {
        &self.state.floors
    }

    /// Saves the floors, if they have changed. Returns false if the file may still have earlier ones.
    pub fn set_floors(&mut self, floors: BTreeMap<LimitId, SavedFloor>) -> bool {
        if self.state.floors != floors {
            self.state.floors = floors;
            self.save();
        }
        !self.is_outdated
    }

    /// Returns the newest term that ZooKeeper has reported to any incarnation of this node.
    pub fn term(&self) -> Term {
        self.state.term
    }

    /// Saves a term from ZooKeeper, if it is newer. Terms from other nodes are not saved: a single lie would
    /// keep this host from leading forever.
    pub fn set_term(&mut self, term: Term) {
        if term > self.state.term {
            self.state.term = term;
            self.save();
        }
    }

    /// Saves a term that may be lower than the saved one.
    pub fn reset_term(&mut self, term: Term) {
        self.state.term = term;
        self.save();
    }

    /// Returns the saved records of ZooKeeper.
    pub const fn memory(&self) -> Option<&Memory> {
        self.state.memory.as_ref()
    }

    /// Saves the newest records of ZooKeeper, if they have changed.
    pub fn set_memory(&mut self, memory: Memory) {
        if self.state.memory.as_ref() != Some(&memory) {
            self.state.term = self.state.term.max(memory.term.term);
            self.state.memory = Some(memory);
            self.save();
        }
    }

    /// Returns the saved trial.
    pub fn trial(&self) -> Option<LocalTrial> {
        self.state.trial.clone()
    }

    /// Saves a trial, or that there is none.
    ///
    /// # Errors
    ///
    /// The error of the file system. The saved state is unchanged then.
    pub fn set_trial(&mut self, trial: Option<LocalTrial>) -> io::Result<()> {
        self.change(|state| state.trial = trial)
    }

    /// Returns the saved trial of the fleet.
    pub const fn fleet_trial(&self) -> Option<&SavedTrial> {
        self.state.fleet_trial.as_ref()
    }

    /// Saves the trial of the fleet, if it has changed.
    pub fn set_fleet_trial(&mut self, trial: Option<&SavedTrial>) {
        if self.state.fleet_trial.as_ref() != trial {
            self.state.fleet_trial = trial.cloned();
            self.save();
        }
    }

    /// Saves changes that could not be saved before.
    pub fn retry_persisting(&mut self) {
        if self.is_outdated {
            self.save();
        }
    }

    /// Saves a change, or restores the former content if that fails.
    fn change(&mut self, change: impl FnOnce(&mut PersistentState)) -> io::Result<()> {
        let before = self.state.clone();
        change(&mut self.state);
        let written = self.write(Purpose::Decision);
        if written.is_err() {
            self.state = before;
        }
        // The file may have the change, if only the sync of the directory failed.
        self.is_outdated = written.is_err();
        written
    }

    fn save(&mut self) {
        let saved = self.write(Purpose::Record);
        if let Err(error) = &saved {
            error!(%error, path = %self.path.display(), "could not save the state; will retry");
        }
        self.is_outdated = saved.is_err();
    }

    fn write(&mut self, purpose: Purpose) -> io::Result<()> {
        self.writer
            .write(serde_json::to_vec_pretty(&self.state)?, purpose)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_state_belongs_to_one_node() {
        let directory = tempfile::tempdir().unwrap();
        let node = NodeId::from_u128(1);
        let mut state_file = StateFile::open(directory.path(), node, "edge").unwrap();
        assert!(!state_file.is_member() && state_file.policy().is_none());
        state_file.set_member(true);
        state_file
            .set_policy(PolicyVersion(3), "version = 1")
            .unwrap();
        state_file.set_term(Term(9));
        state_file.set_term(Term(3));
        let state_file = StateFile::open(directory.path(), node, "edge").unwrap();
        assert!(state_file.is_member());
        assert_eq!(state_file.term(), Term(9), "the newest term");
        assert_eq!(
            state_file.policy(),
            Some((PolicyVersion(3), "version = 1".to_owned()))
        );
        let elsewhere = StateFile::open(directory.path(), node, "core").unwrap();
        assert!(
            !elsewhere.is_member(),
            "membership of another fleet does not count"
        );
        assert_eq!(elsewhere.term(), Term(0));
        let other = StateFile::open(directory.path(), NodeId::from_u128(2), "edge");
        assert!(matches!(other, Err(StateFileError::Foreign { .. })));
    }

    #[test]
    fn failed_writes_are_repeated_when_there_is_space() {
        let directory = tempfile::tempdir().unwrap();
        let reopened = || StateFile::open(directory.path(), NodeId::from_u128(1), "edge").unwrap();
        let mut state_file = reopened();
        state_file.set_policy(PolicyVersion(1), "one").unwrap();
        let full = directory.path().join("node.json.next");
        std::os::unix::fs::symlink("/dev/full", &full).unwrap();
        state_file
            .reserve_space(PolicyVersion(2), "two")
            .unwrap_err();
        state_file.set_policy(PolicyVersion(2), "two").unwrap_err();
        state_file.set_term(Term(9));
        state_file.retry_persisting();
        fs::remove_file(full).unwrap();
        state_file.retry_persisting();
        let one = Some((PolicyVersion(1), "one".to_owned()));
        assert_eq!(state_file.policy(), one, "the policy must not be enforced");
        let state_file = reopened();
        assert_eq!((state_file.policy(), state_file.term()), (one, Term(9)));
    }

    /// Earlier versions save no boot, and their upgrade must not interrupt the unleased share.
    #[test]
    fn a_membership_without_a_boot_continues() {
        let directory = tempfile::tempdir().unwrap();
        let node = NodeId::from_u128(1);
        let state = serde_json::json!({ "node": node, "fleet": "edge", "is_member": true });
        fs::write(directory.path().join(STATE_FILE), state.to_string()).unwrap();
        let state_file = StateFile::open(directory.path(), node, "edge").unwrap();
        assert!(state_file.is_member());
    }

    #[test]
    fn reserved_space_is_not_a_policy() {
        let directory = tempfile::tempdir().unwrap();
        let reopened = || StateFile::open(directory.path(), NodeId::from_u128(1), "edge").unwrap();
        let mut state_file = reopened();
        state_file.set_policy(PolicyVersion(1), "one").unwrap();
        state_file
            .reserve_space(PolicyVersion(2), "a longer one, whose end must not remain")
            .unwrap();
        state_file.set_term(Term(9));
        let one = Some((PolicyVersion(1), "one".to_owned()));
        assert_eq!((reopened().policy(), reopened().term()), (one, Term(9)));
    }

    #[test]
    fn a_truncated_file_does_not_stop_the_daemon() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(STATE_FILE), "{").unwrap();
        assert!(StateFile::open(directory.path(), NodeId::from_u128(1), "edge").is_ok());
        let kept = fs::read(directory.path().join("node.json.unreadable"));
        assert_eq!(kept.unwrap(), b"{");
    }
}
