//! The check of gates that cannot reach each other, while all reach the leader.

use std::{collections::BTreeSet, time::Duration};

use weir_gate_core::GateId;

use super::{checks::is_active, limits::USED_PARTITIONS};
use crate::world::World;

/// The time in which links end, gates report that, and partitions move.
const MAX_REGROUPING: Duration = Duration::from_secs(9);

/// The gates that take requests, and the pairs of hosts whose gates are apart.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Split {
    gates: Vec<GateId>,
    apart: BTreeSet<(usize, usize)>,
}

impl Split {
    fn reaches(&self, one: usize, other: usize) -> bool {
        !self.apart.contains(&(one.min(other), one.max(other)))
    }

    /// Returns the size of the largest group among some hosts in which all reach each other.
    fn largest_group(&self, hosts: &[usize]) -> usize {
        let Some((&first, others)) = hosts.split_first() else {
            return 0;
        };
        let mut reached = others.to_vec();
        reached.retain(|&other| self.reaches(first, other));
        if reached.len() == others.len() {
            return 1 + self.largest_group(others);
        }
        (1 + self.largest_group(&reached)).max(self.largest_group(others))
    }
}

impl World {
    /// Checks G10: if only links between gates have failed for long, as many gates reach all owners as the largest
    /// group has. `is_otherwise_fit` is true if nothing else has failed.
    pub(super) fn check_split(&mut self, is_otherwise_fit: bool) {
        let cuts = self.gates.cuts.iter();
        let cuts = cuts.filter(|&&(from, to, until)| from != to && self.now < until);
        let apart: BTreeSet<_> = cuts
            .map(|&(from, to, _)| (from.min(to), from.max(to)))
            .collect();
        if apart.is_empty() || !is_otherwise_fit {
            self.gates.split = None;
            return;
        }
        let gates = self.gates.matching(|one| is_active(&one));
        let split = Split { gates, apart };
        let known = self.gates.split.take().filter(|(known, _)| *known == split);
        let since = known.map_or(self.now, |(_, since)| since);
        if self.now - since >= MAX_REGROUPING {
            self.check_owners_in_group(&split);
        }
        self.gates.split = Some((split, since));
    }

    fn check_owners_in_group(&mut self, split: &Split) {
        let hosts: Vec<_> = split
            .gates
            .iter()
            .map(|gate| self.gates.processes[gate].host)
            .collect();
        let rows = (0..USED_PARTITIONS).filter_map(|partition| self.row(partition));
        let owners: Vec<_> = rows
            .map(|row| self.index_of_node[&row.owner.node])
            .collect();
        let reaches_all = |&&host: &&usize| owners.iter().all(|&owner| split.reaches(host, owner));
        let served = hosts.iter().filter(reaches_all).count();
        if served < split.largest_group(&hosts) {
            let details =
                format!("only {served} gates reach the owners on {owners:?} in {split:?}");
            self.oracle.report_violation("G10", details);
        }
    }
}
