//! Breadth-first exploration of the scope.

use std::collections::{HashMap, VecDeque, hash_map::Entry};

use weir_sim::Defect;

use super::world::{Action, HandOverScope, World};
use crate::fingerprint::{ByFingerprint, fingerprint};

/// Result of the exploration. It is complete unless it has found a violation.
#[derive(Debug)]
pub struct GateExploration {
    /// Number of distinct states.
    pub states: usize,
    /// Number of actions to the farthest state.
    pub depth: usize,
    /// A shortest path to a state with two owners, one line for each step.
    pub violation: Option<Vec<String>>,
}

/// Explores every order of events, with all rules or without one.
#[must_use]
pub fn explore_hand_over(scope: HandOverScope, broken: Option<Defect>) -> GateExploration {
    let (start, mut parts) = World::moving(scope, broken);
    let mut origins: HashMap<u64, Option<(u64, Action)>, ByFingerprint> = HashMap::default();
    origins.insert(fingerprint(&start), None);
    let (mut queue, mut depth, mut violation) = (VecDeque::from([(start, 0)]), 0, None);
    while let Some((world, steps)) = queue.pop_front() {
        let from = fingerprint(&world);
        depth = steps;
        if world.owners(&mut parts).len() > 1 {
            let path = std::iter::successors(origins[&from], |(before, _)| origins[before]);
            let mut lines: Vec<_> = path.map(|(_, action)| format!("{action:?}")).collect();
            lines.reverse();
            violation = Some(lines);
            break;
        }
        for action in world.actions(&parts) {
            let mut next = world.clone();
            next.apply(action, &mut parts);
            if let Entry::Vacant(entry) = origins.entry(fingerprint(&next)) {
                entry.insert(Some((from, action)));
                queue.push_back((next, steps + 1));
            }
        }
    }
    GateExploration {
        states: origins.len(),
        depth,
        violation,
    }
}
