//! Turns at a limit whose written burst lacks a packet for each member.
//!
//! Such a burst has *places* for some hosts only. A host without one joins a queue when it gets traffic, and then
//! replaces a host whose turn has ended. Hosts keep their places while the queue is empty.

use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use core::time::Duration;

use weir_model::{Limit, LimitId, Nanos, NodeId};

use super::{
    planner::{Participant, Role},
    state::Leader,
};
use crate::{allocation::places, demand::Rates};

/// The shortest turn. Moving a place takes two proposals.
const MIN_TURN: Duration = Duration::from_millis(500);
/// A turn lasts for this many fillings of the burst. A host begins with an empty bucket, and loses less than one
/// packet at the end.
const FILLINGS_OF_TURN: u128 = 4;
/// The time for which a limit counts as crowded after a host with traffic was without a place.
const CROWDED_TIME: Duration = Duration::from_secs(10);

/// The turns of one limit. No host is both in `ends` and in `queue`, and both have only participants.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Turns {
    /// The hosts that have a place, with the ends of their turns, and their order among those that began together.
    ends: BTreeMap<NodeId, (Nanos, usize)>,
    queue: VecDeque<NodeId>,
    crowded_until: Nanos,
}

impl Turns {
    /// Returns true if a host has a place.
    pub(super) fn has_place(&self, node: NodeId) -> bool {
        self.ends.contains_key(&node)
    }

    /// Moves places to the hosts that wait. Returns true if any host has gained or lost one.
    fn advance(&mut self, limit: &Limit, hosts: &BTreeMap<NodeId, Rates>, now: Nanos) -> bool {
        let places = places(limit, limit.budget);
        let before = Vec::from_iter(self.ends.keys().copied());
        self.ends.retain(|node, _| hosts.contains_key(node));
        self.queue.retain(|node| hosts.contains_key(node));
        let is_busy = |node: &NodeId| hosts[node].arrived.0 > 0;
        let queued = BTreeSet::from_iter(self.queue.iter().copied());
        let is_new = |node: &&NodeId| !self.ends.contains_key(node) && !queued.contains(node);
        self.queue
            .extend(hosts.keys().filter(is_new).filter(|node| is_busy(node)));

        // Idle hosts give way first, those with the least recent traffic before the others.
        let mut holders = Vec::from_iter(self.ends.iter().map(|(node, end)| (*node, *end)));
        holders.sort_by_key(|(node, end)| match is_busy(node) {
            true => (u64::MAX, *end),
            false => (hosts[node].demand.0, *end),
        });
        let mut replaced = Vec::new();
        for (node, (end, _)) in holders {
            let is_needed = self.ends.len() + self.queue.len() > places;
            if !is_needed || (now < end && self.ends.len() <= places) {
                break;
            }
            self.ends.remove(&node);
            replaced.extend(Some(node).filter(is_busy));
        }
        while self.ends.len() < places
            && let Some(node) = self.queue.pop_front()
        {
            let rank = self.ends.len();
            self.ends.insert(node, (now + turn_length(limit), rank));
        }
        for node in hosts.keys() {
            if self.ends.len() < places {
                self.ends.entry(*node).or_insert((now, 0));
            }
        }
        self.queue.extend(replaced);
        if !self.queue.is_empty() {
            self.crowded_until = now + CROWDED_TIME;
        }
        !self.ends.keys().eq(&before)
    }
}

fn turn_length(limit: &Limit) -> Duration {
    let nanos = u128::from(limit.budget.burst.0) * FILLINGS_OF_TURN * 1_000_000_000
        / u128::from(limit.budget.rate.0.max(1));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)).max(MIN_TURN)
}

impl Leader {
    /// Advances the turns of all limits that need them, and has those planned again whose places have moved. A limit
    /// stops needing turns only with a change of policy or participants, after which all limits are planned.
    pub(super) fn take_turns(&mut self, participants: &[Participant], now: Nanos) {
        let sharing = || participants.iter().filter(|one| one.role == Role::Shares);
        let too_few = 1..sharing().count();
        let mut before = core::mem::take(&mut self.turns);
        for leased in &*self.planner.leased_limits {
            let limit = leased.named(&self.policies.active);
            let Some(limit) = limit.filter(|limit| too_few.contains(&places(limit, limit.budget)))
            else {
                continue;
            };
            let rates = |participant: &Participant| {
                let count = self.roster.count(participant.node, leased.slot);
                let rates = count.map(|count| count.meter.rates());
                (participant.node, rates.unwrap_or_default())
            };
            let mut turns = before.remove(&limit.id).unwrap_or_default();
            if turns.advance(limit, &sharing().map(rates).collect(), now) {
                self.ledger.flag_limit(leased.slot);
            }
            self.turns.insert(limit.id, turns);
        }
    }

    /// Returns the limits whose burst lacks a packet for each member. Each comes with true if it has recently been too
    /// small even for the members with traffic.
    pub fn short_bursts(&self, now: Nanos) -> BTreeMap<LimitId, bool> {
        let turns = self.turns.iter();
        turns
            .map(|(limit, turns)| (*limit, now < turns.crowded_until))
            .collect()
    }
}
