//! The disk of a host. It behaves like the daemon's state file, which is written as a whole.

use std::collections::BTreeMap;

use weir_coord_core::{host::SavedFloor, member::Memory};
use weir_model::{LimitId, Nanos, PolicyDocument, Term};

/// The state that a host saves.
#[derive(Clone, Debug)]
pub(crate) struct SavedState {
    pub(crate) is_member: bool,
    pub(crate) members: u32,
    pub(crate) has_given_up: bool,
    pub(crate) membership_end: Nanos,
    pub(crate) floors: BTreeMap<LimitId, SavedFloor>,
    pub(crate) policy: Option<PolicyDocument>,
    pub(crate) term: Term,
    pub(crate) memory: Option<Memory>,
}

/// A disk, and the daemon's copy of its content.
#[derive(Debug)]
pub struct Disk {
    /// The daemon's copy, which is lost when it stops.
    state: SavedState,
    /// The content of the disk, if it is older than `state`.
    outdated: Option<SavedState>,
    /// End of a time without free space, on the host's clock.
    full_until: Nanos,
    /// Number of writes that still succeed in that time.
    writes_left: u32,
}

impl Disk {
    pub(crate) const fn new(policy: Option<PolicyDocument>) -> Self {
        Self {
            state: SavedState {
                is_member: false,
                members: 0,
                has_given_up: false,
                membership_end: Nanos::NEVER,
                floors: BTreeMap::new(),
                policy,
                term: Term(0),
                memory: None,
            },
            outdated: None,
            full_until: Nanos::ZERO,
            writes_left: 0,
        }
    }

    /// Loses the file. A daemon treats one that is cut short like a missing one.
    pub fn lose(&mut self) {
        *self = Self::new(None);
    }

    /// Makes writes fail until a time on the host's clock, except for the next `writes_left`.
    pub const fn fill(&mut self, until: Nanos, writes_left: u32) {
        self.full_until = until;
        self.writes_left = writes_left;
    }

    /// Makes writes succeed again.
    pub const fn free(&mut self) {
        self.fill(Nanos::ZERO, 0);
    }

    pub(crate) const fn state(&self) -> &SavedState {
        &self.state
    }

    pub(crate) fn is_full(&self, now: Nanos) -> bool {
        now < self.full_until && self.writes_left == 0
    }

    /// Returns true if the disk has the daemon's copy.
    pub(crate) const fn is_current(&self) -> bool {
        self.outdated.is_none()
    }

    /// Reads the state for a new daemon, which writes it back, without a membership after a reboot. No daemon
    /// starts without that write, so it cannot fail here; the next one can.
    pub(crate) fn open(&mut self, has_rebooted: bool) {
        if let Some(written) = self.outdated.take() {
            self.state = written;
        }
        self.state.is_member &= !has_rebooted;
        if has_rebooted && self.state.membership_end != Nanos::NEVER {
            self.state.membership_end = Nanos::ZERO;
        }
    }

    /// Writes a change. Returns false if that fails: then nothing has changed.
    pub(crate) fn try_save(&mut self, now: Nanos, change: impl FnOnce(&mut SavedState)) -> bool {
        if self.is_full(now) {
            return false;
        }
        self.writes_left = self.writes_left.saturating_sub(1);
        change(&mut self.state);
        self.outdated = None;
        true
    }

    /// Changes the daemon's copy, and the disk now or with the next write that succeeds.
    pub(crate) fn save(&mut self, now: Nanos, change: impl FnOnce(&mut SavedState)) {
        if self.is_full(now) {
            self.outdated.get_or_insert_with(|| self.state.clone());
            change(&mut self.state);
        } else {
            self.try_save(now, change);
        }
    }

    /// Writes the changes that could not be written before.
    pub(crate) fn retry(&mut self, now: Nanos) {
        if !self.is_current() {
            self.try_save(now, |_| {});
        }
    }
}
