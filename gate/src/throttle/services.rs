//! The throttles of all services, and their levels over the fleet.

use std::{collections::BTreeMap, hash::Hash, sync::Arc};

use arc_swap::ArcSwap;
use tokio::time::{MissedTickBehavior, interval};
use weir_gate_core::{
    TICK,
    throttle::{Fleet, Level},
};
use weir_model::{
    exposition::Exposition,
    requests::{Priority, Requests},
};

use super::{
    metrics,
    report::{Explanation, Snapshot},
    service::Throttle,
};
use crate::counting::{self, Counting};

/// The throttles of a gate. Clones share them.
#[derive(Clone)]
pub struct Throttles {
    counting: Counting,
    by_service: Arc<ArcSwap<BTreeMap<String, Arc<Throttle>>>>,
}

impl Throttles {
    /// Returns a set without throttles. They adapt only while [`Throttles::run`] runs.
    #[must_use]
    pub fn new(counting: Counting) -> Self {
        Self {
            counting,
            by_service: Arc::default(),
        }
    }

    /// Adds and removes throttles. Those that stay keep their state.
    pub fn set_policy(&self, requests: &Requests) {
        let services = requests.services.iter();
        let throttled = services.filter(|service| service.is_throttled);
        let throttles = throttled.map(|service| {
            let name = service.name.to_string();
            let throttle = self.service(&name).unwrap_or_else(|| {
                let [id, _] = self.counting.key("throttle", [name.as_str()]).0;
                Arc::new(Throttle::new(id))
            });
            (name, throttle)
        });
        self.by_service.store(Arc::new(throttles.collect()));
    }

    /// Returns the throttle of a service, if it has one.
    #[must_use]
    pub fn service(&self, name: &str) -> Option<Arc<Throttle>> {
        self.by_service.load().get(name).cloned()
    }

    /// Adapts the throttles and exchanges their levels with the other gates, every tick. Never returns.
    pub async fn run(self) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.tick();
        }
    }

    /// Returns the state of all throttles.
    #[must_use]
    pub fn snapshot(&self) -> Vec<Snapshot> {
        let throttles = self.by_service.load();
        let snapshots = throttles.iter().map(|(name, one)| one.snapshot(name));
        snapshots.collect()
    }

    /// Returns the decision that a request would get now, if its service has a throttle.
    pub fn explain(
        &self,
        service: &str,
        priority: Priority,
        customer: impl Hash,
    ) -> Option<Explanation> {
        Some(self.service(service)?.explain(service, priority, customer))
    }

    /// Appends the metrics in the text format of Prometheus.
    pub fn write_metrics(&self, page: &mut Exposition) {
        metrics::write(&self.snapshot(), page);
    }

    fn tick(&self) {
        let others = self.counting.levels();
        let throttles = self.by_service.load();
        let levels = throttles.values().filter_map(|throttle| {
            let rows = others.iter().filter(|row| row.service == throttle.id);
            let add = |fleet: Fleet, row: &counting::Level| fleet.with(Level(row.level), row.limit);
            let status = throttle.tick(rows.fold(Fleet::default(), add));
            let is_in_use = status.in_flight > 0 || status.level != Level::OPEN;
            is_in_use.then_some(counting::Level {
                service: throttle.id,
                level: status.level.0,
                // Only the part of a limit that is in use loads the service.
                limit: status.in_flight,
            })
        });
        self.counting.publish_levels(levels.collect());
    }
}
