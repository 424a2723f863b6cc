//! The [detached](Detached) partitions of an engine, each behind a lock of its own.

use std::sync::{Mutex, MutexGuard, PoisonError};

use weir_gate_core::{Detached, Engine, PARTITIONS, Partition, Scope, Time};

/// A thread may take one of these locks while it has that of the engine, but not the other way round.
///
/// Invariant: it has exactly the partitions that the engine counts as detached.
pub(super) struct Partitions(Box<[Slot]>);

/// Processors fetch cache lines in pairs, and no two partitions share a pair.
#[derive(Default)]
#[repr(align(128))]
struct Slot(Mutex<Option<Detached>>);

impl Partitions {
    pub(super) fn new() -> Self {
        Self((0..PARTITIONS).map(|_| Slot::default()).collect())
    }

    pub(super) fn lock(&self, partition: Partition) -> MutexGuard<'_, Option<Detached>> {
        self.0[partition.index()]
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn detach(&self, engine: &mut Engine, partition: Partition, now: Time) {
        if let Some(detached) = engine.detach(partition, now) {
            *self.lock(partition) = Some(detached);
        }
    }

    /// Gives the engine all that it needs for an input. Returns true if it has lacked a partition.
    pub(super) fn attach(&self, engine: &mut Engine, scope: Scope) -> bool {
        let mut has_attached = false;
        if let Scope::One(partition) = scope
            && engine.is_detached(partition)
        {
            self.attach_one(engine, partition);
            has_attached = true;
        }
        if scope == Scope::All || !engine.allows_detached() {
            while let Some(partition) = engine.next_detached() {
                self.attach_one(engine, partition);
                has_attached = true;
            }
        }
        has_attached
    }

    fn attach_one(&self, engine: &mut Engine, partition: Partition) {
        let detached = self.lock(partition).take();
        engine.attach(detached.expect("a detached partition is in its slot"));
    }
}
