//! Breadth-first exploration of the scopes whose states fit into a hash map.

use std::{
    collections::{HashMap, VecDeque, hash_map::Entry},
    fmt::Debug,
    hash::Hash,
};

use crate::{
    fingerprint::{ByFingerprint, fingerprint},
    violation::BrokenInvariant,
};

/// Result of an exploration. It is complete unless it has found a violation.
#[derive(Debug, Default)]
pub struct Explored {
    /// Number of distinct states.
    pub states: usize,
    /// Number of actions to the farthest state.
    pub depth: usize,
    /// The broken invariant, and a shortest path to it with one line for each step.
    pub violation: Option<(BrokenInvariant, Vec<String>)>,
}

/// Visits all states that follow `start`. `successors` checks a state, and returns its actions with their results.
pub(crate) fn explore<State: Hash, Action: Copy + Debug>(
    start: State,
    mut successors: impl FnMut(&State) -> Result<Vec<(Action, State)>, BrokenInvariant>,
) -> Explored {
    let mut origins: HashMap<u64, Option<(u64, Action)>, ByFingerprint> = HashMap::default();
    origins.insert(fingerprint(&start), None);
    let mut queue = VecDeque::from([(start, 0)]);
    let mut explored = Explored::default();
    while let Some((state, depth)) = queue.pop_front() {
        let from = fingerprint(&state);
        explored.depth = depth;
        let following = match successors(&state) {
            Ok(following) => following,
            Err(broken) => {
                let path = std::iter::successors(origins[&from], |(before, _)| origins[before]);
                let mut lines: Vec<_> = path.map(|(_, action)| format!("{action:?}")).collect();
                lines.reverse();
                explored.violation = Some((broken, lines));
                break;
            }
        };
        for (action, next) in following {
            if let Entry::Vacant(entry) = origins.entry(fingerprint(&next)) {
                entry.insert(Some((from, action)));
                queue.push_back((next, depth + 1));
            }
        }
    }
    explored.states = origins.len();
    explored
}
