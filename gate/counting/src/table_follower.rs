//! Passes the changes of a gate's newest partition table on: to the seed of its keys, and to its links.

use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use tokio::sync::watch;
use weir_gate_core::{Engine, GateId, Time};
use weir_model::partition::{Gate, Version};

use crate::{peers::named::Named, seed::Seed};

/// The seed and the position of a table, and the gates without a direct link.
type Source = ([u64; 2], (u64, Version), Vec<Gate>);

/// See the [module](self).
pub(crate) struct TableFollower {
    me: GateId,
    seed: Arc<ArcSwap<Seed>>,
    /// Receives the other gates to which this one needs links.
    gates: watch::Sender<Named>,
    /// The source of the latest update.
    source: Mutex<Option<Source>>,
}

impl TableFollower {
    pub(crate) const fn new(
        me: GateId,
        seed: Arc<ArcSwap<Seed>>,
        gates: watch::Sender<Named>,
    ) -> Self {
        Self {
            me,
            seed,
            gates,
            source: Mutex::new(None),
        }
    }

    /// Passes on the engine's table, if it or the unreached gates have changed.
    pub(crate) fn update(&self, engine: &Engine, now: Time) {
        let Some(table) = engine.newest_table() else {
            return;
        };
        let source = Some((
            table.seed,
            table.position(),
            engine.unreached(now).collect(),
        ));
        let mut known = self.source.lock().unwrap_or_else(PoisonError::into_inner);
        if *known == source {
            return;
        }
        *known = source;
        self.seed.store(Arc::new(Seed::of_fleet(table.seed)));
        let gates = table.rows.iter().flat_map(|(_, row)| row.gates());
        let others = (gates.chain(engine.unreached(now))).filter(|gate| gate.id != self.me);
        self.gates
            .send_replace(others.map(|gate| (gate.id, gate)).collect());
    }
}
