//! Rule 21, *forget*, the node's part: with `forget_after`, floors and unleased share end with a long lease.
//!
//! As with grants, the node shortens that lease at a proposal, before it acknowledges, and renews it from the
//! anchor with a commit.

use core::time::Duration;

use weir_model::{Nanos, message::Propose};

use super::{Command, Follower};

/// The kernel ends a membership lease early by one part in this number. A time service may slow the clock by
/// that much, and no daemon may be there to notice.
const EARLY_DIVISOR: u32 = 10;
/// A membership lease is renewed after one part in this number, since a renewal rewrites rules and state file.
const RENEWAL_DIVISOR: u32 = 32;

impl Follower {
    /// Records the end of the membership lease that the host has now, and the one that its kernel enforces.
    pub const fn set_membership_end(&mut self, end: Nanos, enforced: Nanos) {
        self.membership_end = end;
        self.enforced_membership_end = enforced;
    }

    pub(super) fn shorten_membership(&mut self, propose: &Propose, now: Nanos) {
        self.membership_bound = end_of(propose.membership, now);
        if !self.keeps_membership_bound() {
            let command = Command::SetMembershipEnd(self.membership_bound);
            self.commands.push_back(command);
        }
    }

    /// Returns true if the membership lease is no longer than the latest proposal allows.
    pub(super) fn keeps_membership_bound(&self) -> bool {
        self.membership_end <= self.membership_bound
    }

    /// Returns the renewal by a committed proposal, if one is due.
    pub(super) fn membership_renewal(&self, committed: &Propose) -> Option<Command> {
        // A host that was forgotten may still have floors that only rows reduce.
        let has_rows = !committed.rows.is_empty() || self.held.is_empty();
        let end = end_of(committed.membership, committed.anchor.at);
        let step = committed.membership.unwrap_or_default() / RENEWAL_DIVISOR;
        let is_due = end - self.enforced_membership_end > step;
        (has_rows && is_due).then_some(Command::SetMembershipEnd(end))
    }
}

fn end_of(membership: Option<Duration>, from: Nanos) -> Nanos {
    membership.map_or(Nanos::NEVER, |lease| from + (lease - lease / EARLY_DIVISOR))
}
