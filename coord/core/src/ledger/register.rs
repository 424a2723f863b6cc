//! The ledger in the form that voters store.

use alloc::vec::Vec;

use weir_model::{
    Generation, LimitId,
    prefetch::{BATCH_SIZE, fetch},
};

use super::{Ledger, LimitSlot, NodeSlot};
use crate::record::{LimitEnvelope, NodeEnvelope};

impl Ledger {
    /// Returns the entries that changed since proposal `base`, or all entries without a base.
    /// Nodes, and the limits of each node, are ordered by identity.
    #[must_use]
    pub fn envelopes_since(&self, base: Option<Generation>) -> Vec<NodeEnvelope> {
        let changed = self.changed_since(base);
        let mut rows = alloc::vec![0; self.accounts.len()];
        for node in changed.iter().flatten() {
            rows[node.index()] += 1;
        }
        let mut by_node: Vec<Vec<LimitEnvelope>> =
            rows.into_iter().map(Vec::with_capacity).collect();
        // Pages are stored by limit; iterating by node would read scattered memory.
        for (limit, slot) in self.limits.iter() {
            self.add_envelopes(limit, slot, &changed[slot as usize], &mut by_node);
        }
        let nodes = self.nodes.iter().filter_map(|(node, slot)| {
            let limits = core::mem::take(&mut by_node[slot as usize]);
            (!limits.is_empty()).then_some(NodeEnvelope { node, limits })
        });
        nodes.collect()
    }

    /// Returns the nodes whose entry changed since `base`, indexed by limit, each node once.
    fn changed_since(&self, base: Option<Generation>) -> Vec<Vec<NodeSlot>> {
        let mut changed: Vec<Vec<NodeSlot>> = alloc::vec![Vec::new(); self.pages.len()];
        if let Some(log) = base.and_then(|base| self.change_log.since(base)) {
            for (generation, entries) in log {
                for some in entries.chunks(BATCH_SIZE) {
                    fetch(some.iter().map(|(node, limit)| self.hint(*node, *limit)));
                    for (node, limit) in some {
                        // An entry that changed again appears in a later generation.
                        if self.pages[limit.index()].details(*node).changed == generation {
                            changed[limit.index()].push(*node);
                        }
                    }
                }
            }
            for nodes in &mut changed {
                // Proposals add entries in the order of nodes, acknowledgements in the order of
                // arrival.
                nodes.sort_unstable();
                nodes.dedup();
            }
        } else {
            let is_new = |stamp: Generation| base.is_none_or(|base| stamp > base);
            for (nodes, page) in changed.iter_mut().zip(&self.pages) {
                let known = page.known();
                let known = known.filter(|(_, _, details)| is_new(details.changed));
                nodes.extend(known.map(|(node, _, _)| node));
            }
        }
        changed
    }

    /// Adds the amounts that each of these nodes may hold of a limit.
    fn add_envelopes(
        &self,
        limit: LimitId,
        slot: u32,
        nodes: &[NodeSlot],
        by_node: &mut [Vec<LimitEnvelope>],
    ) {
        let page = &self.pages[LimitSlot(slot).index()];
        for node in nodes {
            let holding = page.holding(*node);
            by_node[node.index()].push(LimitEnvelope {
                limit,
                scale: page.scale,
                amount: holding.envelope,
                floor: holding.floor,
            });
        }
    }
}
