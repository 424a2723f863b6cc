//! The throttles of all services, and their levels over the fleet.

use std::{collections::BTreeMap, hash::Hash, sync::Arc};

use arc_swap::ArcSwap;
use tokio::time::{MissedTickBehavior, interval};
use weir_counting::Counting;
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
    slots::{Endpoints, Slots},
};

/// The throttles of a gate. Clones share them.
#[derive(Clone)]
pub struct Throttles {
    counting: Counting,
    by_service: Arc<ArcSwap<BTreeMap<String, Arc<Throttle>>>>,
    /// The services with `slots`.
    fixed: Arc<ArcSwap<BTreeMap<String, Arc<Slots>>>>,
}

impl Throttles {
    /// Returns a set without throttles. They adapt only while [`Throttles::run`] runs.
    #[must_use]
    pub fn new(counting: Counting) -> Self {
        Self {
            counting,
            by_service: Arc::default(),
            fixed: Arc::default(),
        }
    }

    /// Adds and removes throttles. Those that stay keep their state. `endpoints` belong to the services of `requests`.
    pub(crate) fn set_policy<E: Endpoints + 'static>(
        &self,
        requests: &Requests,
        endpoints: &[Arc<E>],
    ) {
        let fixed = requests
            .services
            .iter()
            .zip(endpoints)
            .filter_map(|(service, endpoints)| {
                let declared = service.slots?;
                let kept = self
                    .slots(&service.name)
                    .inspect(|slots| slots.declare(declared));
                let slots =
                    kept.unwrap_or_else(|| Arc::new(Slots::new(declared, endpoints.clone())));
                Some((service.name.clone(), slots))
            });
        self.fixed.store(Arc::new(fixed.collect()));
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

    pub(crate) fn slots(&self, service: &str) -> Option<Arc<Slots>> {
        self.fixed.load().get(service).cloned()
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
        let fixed = self.fixed.load();
        snapshots
            .chain(fixed.iter().map(|(name, one)| one.snapshot(name)))
            .collect()
    }

    /// Returns the decision that a request would get now, if its service has a throttle.
    pub fn explain(
        &self,
        service: &str,
        priority: Priority,
        customer: impl Hash,
        affinity: Option<u64>,
    ) -> Option<Explanation> {
        if let Some(slots) = self.slots(service) {
            return Some(slots.explain(service, affinity));
        }
        Some(self.service(service)?.explain(service, priority, customer))
    }

    /// Appends the metrics in the text format of Prometheus.
    pub fn write_metrics(&self, page: &mut Exposition) {
        metrics::write(&self.snapshot(), page);
    }

    fn tick(&self) {
        self.fixed.load().values().for_each(Slots::dispatch);
        let others = self.counting.levels();
        let throttles = self.by_service.load();
        let levels = throttles.values().filter_map(|throttle| {
            let rows = others.iter().filter(|row| row.service == throttle.id);
            let add =
                |fleet: Fleet, row: &weir_counting::Level| fleet.with(Level(row.level), row.limit);
            let status = throttle.tick(rows.fold(Fleet::default(), add));
            let is_in_use = status.in_flight > 0 || status.level != Level::OPEN;
            is_in_use.then_some(weir_counting::Level {
                service: throttle.id,
                level: status.level.0,
                // Only the part of a limit that is in use loads the service.
                limit: status.in_flight,
            })
        });
        self.counting.publish_levels(levels.collect());
    }
}
