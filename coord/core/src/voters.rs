//! The choice of voters, and majorities.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use weir_model::{LimitId, NodeId};

use crate::record::{MemberRecord, TermRecord};

/// Maximum number of voters. Each costs the leader a copy of the register in every tick, and seven
/// voters tolerate the loss of any three hosts.
pub const MAX_VOTERS: usize = 7;

/// Returns the size of a majority of `voters`.
#[must_use]
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns true if `agreeing` contains a majority of every set. An empty set has no majority:
/// nothing can have been committed there, but no voter can confirm it.
#[must_use]
pub fn has_majority_in_each(sets: &[Vec<NodeId>], agreeing: &BTreeSet<NodeId>) -> bool {
    sets.iter().all(|set| {
        let votes = set.iter().filter(|voter| agreeing.contains(voter)).count();
        votes >= majority(set.len())
    })
}

/// Chooses the voters of a fleet. Rule 10, *members*: only members that are `ready` to vote become voters. Their
/// number is the largest odd one up to [`MAX_VOTERS`], since an even number tolerates no more losses. Current
/// voters come first, because a change costs a term.
///
/// A set of three keeps a voter that is away if nobody can replace it: that voter may return, and a single
/// voter must never be lost.
#[must_use]
pub fn choose_voters(ready: &BTreeSet<NodeId>, current: &[NodeId]) -> Vec<NodeId> {
    let mut voters: Vec<NodeId> = ready.iter().copied().collect();
    voters.sort_by_key(|node| !current.contains(node));
    if voters.len() == 2 && current.len() >= 3 {
        voters.extend(current.iter().find(|voter| !ready.contains(voter)));
    }
    let most = voters.len().min(MAX_VOTERS);
    voters.truncate(most.saturating_sub(usize::from(most.is_multiple_of(2))));
    voters.sort_unstable();
    voters
}

/// A group of hosts that may fail together: the hash of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Zone(u64);

impl Zone {
    /// Returns the zone with this name.
    #[must_use]
    pub const fn of(name: &str) -> Self {
        Self(LimitId::of(name).0)
    }
}

/// Chooses the largest odd set of voters of which no zone has a majority, with current voters first. Without such a
/// set it is [`choose_voters`]. A host without a zone is one of its own.
#[must_use]
pub fn choose_voters_in_zones(
    ready: &BTreeSet<NodeId>,
    current: &[NodeId],
    zones: &BTreeMap<NodeId, Zone>,
) -> Vec<NodeId> {
    let spread = |size: usize| {
        let mut taken = BTreeMap::<Zone, usize>::new();
        let has_room = |node: &NodeId| {
            zones.get(node).is_none_or(|zone| {
                let count = taken.entry(*zone).or_default();
                *count += 1;
                *count < majority(size)
            })
        };
        let staying = current.iter().filter(|node| ready.contains(node));
        let others = ready.iter().filter(|node| !current.contains(node));
        let mut voters: Vec<NodeId> = staying
            .chain(others)
            .copied()
            .filter(has_room)
            .take(size)
            .collect();
        voters.sort_unstable();
        (voters.len() == size).then_some(voters)
    };
    let mut sizes = (3..=MAX_VOTERS).rev().step_by(2);
    sizes
        .find_map(spread)
        .unwrap_or_else(|| choose_voters(ready, current))
}

/// Returns the voters of the term that `candidate` takes over from `stored`: the current ones,
/// unless an operator marked one of them as powered off, or they were [never
/// asked](TermRecord::is_voted). Then they are chosen from the members that are `live`. Without the
/// exceptions, a fleet that has lost a majority of voters for good could never commit again.
#[must_use]
pub fn voters_after_take_over(
    stored: &TermRecord,
    members: &[MemberRecord],
    live: &BTreeSet<NodeId>,
    candidate: NodeId,
) -> Vec<NodeId> {
    let current: &[NodeId] = if stored.is_voted { &stored.voters } else { &[] };
    let is_off = |node: &NodeId| {
        let mut members = members.iter();
        members.any(|member| member.node == *node && member.is_powered_off)
    };
    if !current.is_empty() && !current.iter().any(is_off) {
        return Vec::from(current);
    }
    let members = members.iter().map(|member| member.node);
    let ready = members.filter(|node| live.contains(node) && !is_off(node));
    let mut ready: BTreeSet<NodeId> = ready.collect();
    ready.insert(candidate);
    let mut preferred: Vec<NodeId> = current.iter().copied().filter(|one| !is_off(one)).collect();
    if ready.len() < 3 {
        // Of two nodes the candidate is the one that certainly runs.
        preferred = Vec::from([candidate]);
    }
    choose_voters(&ready, &preferred)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: impl IntoIterator<Item = u128>) -> Vec<NodeId> {
        numbers.into_iter().map(NodeId::from_u128).collect()
    }

    fn set(numbers: impl IntoIterator<Item = u128>) -> BTreeSet<NodeId> {
        numbers.into_iter().map(NodeId::from_u128).collect()
    }

    #[test]
    fn the_number_of_voters_is_odd_and_at_most_seven() {
        for (members, voters) in [(0, 0), (1, 1), (2, 1), (3, 3), (4, 3), (7, 7), (100, 7)] {
            let members = set(1..=members);
            assert_eq!(choose_voters(&members, &[]).len(), voters);
        }
    }

    #[test]
    fn only_ready_members_become_voters() {
        let table: [(&[u128], &[u128], &[u128]); 9] = [
            // ready, current, chosen
            (&[1, 2, 3, 4, 5], &[3, 4, 5], &[1, 2, 3, 4, 5]),
            (&[1, 2, 3, 4], &[2, 3, 4], &[2, 3, 4]),
            (&[1, 2, 4], &[2, 3, 4], &[1, 2, 4]),
            (&[3, 4, 5], &[1, 2, 3], &[3, 4, 5]),
            (&[2, 4], &[2, 3, 4], &[2, 3, 4]),
            (&[1, 2], &[2], &[2]),
            (&[1], &[2], &[1]),
            (&[1, 2, 3, 4], &[1, 2, 3, 4, 5], &[1, 2, 3]),
            (
                &[1, 2, 3, 4, 5, 6],
                &[1, 2, 3, 4, 5, 6, 7],
                &[1, 2, 3, 4, 5],
            ),
        ];
        for (ready, current, chosen) in table {
            let ready = set(ready.iter().copied());
            let current = nodes(current.iter().copied());
            assert_eq!(
                choose_voters(&ready, &current),
                nodes(chosen.iter().copied())
            );
        }
    }

    #[test]
    fn every_set_needs_a_majority() {
        let sets = [nodes([1, 2, 3]), nodes([3, 4, 5])];
        assert!(!has_majority_in_each(&sets, &set([1, 2, 3])));
        assert!(has_majority_in_each(&sets, &set([1, 3, 4])));
        assert!(!has_majority_in_each(&[Vec::new()], &set([1])));
    }
}
