//! Rule 19, *groups*: the gates of a fleet to which this one has no direct link.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use weir_model::partition::{Gate, GateId, MAX_NAMED_GATES, Table};

use crate::links::Links;

/// The time without a direct link after which a gate counts as unreached. A gate that starts accepts no link for up
/// to 2 s, and one that has died leaves the table within a lease.
const MAX_UNLINKED: Duration = Duration::from_secs(3);

/// The gates without a direct link, each with the time since which it has had none.
///
/// They are gates of the table. One that has left the table stays while a tunnel shows that it runs, or the leader
/// would take it for reachable again.
#[derive(Debug, Default)]
pub(crate) struct Reach(BTreeMap<GateId, (Gate, Duration)>);

impl Reach {
    pub(crate) fn tick(&mut self, table: &Table, links: &Links, now: Duration) {
        let is_tunnelled = |gate: &GateId| links.peers.get(gate).map(|peer| peer.is_tunnelled);
        let mut named = BTreeSet::new();
        for gate in table.rows.iter().flat_map(|(_, row)| row.gates()) {
            if gate.id != links.me && is_tunnelled(&gate.id) != Some(false) {
                named.insert(gate.id);
                if self.0.len() < MAX_NAMED_GATES {
                    self.0.entry(gate.id).or_insert((gate, now));
                }
            }
        }
        (self.0).retain(|gate, _| named.contains(gate) || is_tunnelled(gate) == Some(true));
    }

    /// Returns the gates that have had no direct link for too long, in order.
    pub(crate) fn unreached(&self, now: Duration) -> impl Iterator<Item = Gate> {
        let all = self.0.values();
        all.filter_map(move |&(gate, since)| (now >= since + MAX_UNLINKED).then_some(gate))
    }
}
