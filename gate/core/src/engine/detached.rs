//! Partitions that decide by themselves for a while, so that threads need not share the engine.
//!
//! A detached partition takes its elastic counters and its recent answers with it. It decides the charges that need no
//! message and no disk, exactly as the engine would. Before any other input, the caller attaches the partitions in
//! that input's [`Scope`]. Ownership changes only through such inputs, or at the end of a lease.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::partition::{GateId, PARTITIONS, Partition};

use super::{ownership::Ownership, state::Engine};
use crate::{
    counter::Excess,
    deciding,
    key::Key,
    limit::{Charge, Outcome, Receipt, Sharing},
    message::{MAX_COUNTERS_PER_MESSAGE, Message},
    recent::RecentShard,
    table::DetachedShard,
    time::Time,
};

/// Maximum number of keys that a detached partition adds. Then it has to be attached, so that the table counts them.
const MAX_NEW_KEYS: usize = 32;
/// The same for the changes that it notes.
const MAX_CHANGES: usize = 4_096;
/// The room that the table keeps for the new keys of all partitions, and for those of one message.
const RESERVED_KEYS: usize = PARTITIONS * MAX_NEW_KEYS + MAX_COUNTERS_PER_MESSAGE;

/// The partitions that an input may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// No partition.
    None,
    /// The partition of one key, as for charges and refunds.
    One(Partition),
    /// All partitions, as for any method that names no other scope.
    All,
}

/// The state of one partition outside its engine.
///
/// The fields that each charge writes come first. They then share a cache line with the caller's lock, and only that
/// line moves between cores.
#[derive(Debug)]
#[repr(C)]
pub struct Detached {
    charges: u64,
    /// The keys whose counters have changed.
    changed: Vec<Key>,
    partition: Partition,
    epoch: u64,
    /// The time from which only the engine decides.
    ends_at: Duration,
    state: State,
}

#[derive(Debug)]
enum State {
    Owned {
        counters: DetachedShard,
        /// The groups whose keys may have a strict twin, which only the engine can take over.
        strict_groups: Vec<usize>,
    },
    Foreign {
        recent: RecentShard,
        tick: u64,
    },
}

impl Detached {
    /// Returns false for a charge that only the engine can decide.
    #[must_use]
    pub const fn may_decide(charge: &Charge) -> bool {
        !(charge.is_strict
            || charge.is_shadow
            || charge.limit.is_slots()
            || charge.clearing.is_some()
            || matches!(charge.sharing, Sharing::World { .. }))
    }

    /// Decides a charge of this partition. Returns `None`, and changes nothing, if [`Engine::charge`] has to.
    pub fn charge(&mut self, charge: Charge, now: Time) -> Option<Outcome> {
        let excess = match charge.limit.counts_refusals() {
            true => Excess::Counted,
            false => Excess::Dropped,
        };
        let outcome = self.decide(charge, excess, now)?;
        self.charges += 1;
        Some(outcome)
    }

    /// Gives hits of an admitted charge back. Returns false if [`Engine::refund`] has to.
    pub fn refund(&mut self, charge: Charge, receipt: Receipt, now: Time) -> bool {
        let tokens = i64::from(u32::try_from(charge.hits).unwrap_or(0));
        matches!(self.state, State::Owned { .. })
            && self
                .decide(charge.with_hits(0), Excess::Counted, now)
                .is_some_and(|present| receipt.is_valid_at(present.receipt))
            && self
                .decide(charge.with_hits(-tokens), Excess::Counted, now)
                .is_some()
    }

    fn decide(&mut self, charge: Charge, excess: Excess, now: Time) -> Option<Outcome> {
        debug_assert_eq!(charge.key.partition(), self.partition);
        // Without a lease the engine decides, since it notes the hits for a later owner.
        if now.monotonic >= self.ends_at || !Self::may_decide(&charge) {
            return None;
        }
        let charge = charge.scoped();
        let mut outcome = match &mut self.state {
            State::Owned { .. } if self.changed.len() >= MAX_CHANGES => return None,
            State::Owned { strict_groups, .. }
                if !strict_groups.is_empty() && strict_groups.contains(&charge.key.group()) =>
            {
                return None;
            }
            State::Owned { counters, .. } => {
                // The key is noted first, so that the list and the counter arrive from another core at the same time.
                let noted = self.changed.len();
                if self.changed.last() != Some(&charge.key) {
                    self.changed.push(charge.key);
                }
                let Some(mut outcome) = counters.charge(charge, excess, MAX_NEW_KEYS, now) else {
                    self.changed.truncate(noted);
                    return None;
                };
                outcome.receipt.generation = counters.generation(charge.key);
                outcome
            }
            State::Foreign { recent, tick } => recent.decide(charge, *tick, now.monotonic)?,
        };
        outcome.receipt = deciding::receipt(charge, outcome, self.epoch, now);
        Some(outcome)
    }
}

impl Engine {
    /// Returns false if all partitions have to be attached before the next input, whatever its scope.
    #[must_use]
    pub fn allows_detached(&self) -> bool {
        let members = self.ownership.members();
        // A full table sweeps and evicts in all partitions.
        self.counts.elastic.has_room_for(RESERVED_KEYS)
            && members
                .is_none_or(|members| members.barrier.is_open() && !members.backups.is_overdue())
    }

    /// Returns the scope of [`Self::receive`] for a message.
    #[must_use]
    pub fn scope_of(&self, from: GateId, message: &Message) -> Scope {
        let of = |key: Key| Scope::One(key.partition());
        match message {
            Message::Ask { ask, .. } => of(ask.charge.key),
            Message::Answer { id, .. } => (self.links.peers.get(&from))
                .and_then(|peer| peer.key_of(*id))
                .map_or(Scope::None, of),
            Message::Refund { charge, .. } => of(charge.key),
            Message::Replication { partition, .. } => Scope::One(*partition),
            Message::Slots { .. } => Scope::None,
            Message::Status { .. } if self.ownership.fleet().is_some() => Scope::None,
            Message::Status { .. }
            | Message::Counters { .. }
            | Message::Recovered(_)
            | Message::Table(_)
            | Message::Backup(_) => Scope::All,
        }
    }

    /// Returns true if a partition is detached.
    #[must_use]
    pub fn is_detached(&self, partition: Partition) -> bool {
        self.detached.contains(&partition)
    }

    /// Returns one of the detached partitions.
    #[must_use]
    pub fn next_detached(&self) -> Option<Partition> {
        self.detached.last().copied()
    }

    /// Detaches a partition, if that is possible now.
    pub fn detach(&mut self, partition: Partition, now: Time) -> Option<Detached> {
        if !self.allows_detached() || !self.detached.insert(partition) {
            return None;
        }
        let state = if self.owns(partition, now) {
            State::Owned {
                counters: self.counts.elastic.detach(partition),
                strict_groups: self.counts.strict.strict_groups(),
            }
        } else {
            let (recent, tick) = self.recent.detach(partition);
            State::Foreign { recent, tick }
        };
        let ends_at = match &self.ownership {
            Ownership::Leaderless(members) => members.barrier.trusts_rows_until(),
            Ownership::Fleet(fleet) => fleet.lease_end(),
        };
        Some(Detached {
            partition,
            epoch: self.ownership.epoch(partition),
            ends_at,
            charges: 0,
            changed: Vec::new(),
            state,
        })
    }

    /// Takes a detached partition back, with all that it has decided.
    pub fn attach(&mut self, detached: Detached) {
        let partition = detached.partition;
        self.detached.remove(&partition);
        self.statistics.charges += detached.charges;
        match detached.state {
            State::Foreign { recent, .. } => self.recent.attach(partition, recent),
            State::Owned { counters, .. } => self.counts.elastic.attach(partition, counters),
        }
        for key in detached.changed {
            self.counts.shadows.note_enforced(key);
            self.note_unsent_change(key);
        }
    }
}
