//! A running gate as operators see it: readiness, metrics and figures.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use weir_console::in_background;
use weir_model::exposition::Exposition;
use weir_proto::gate::v1::FiguresQuestion;
use weir_traffic::figures::{Figures, NO_DOCUMENT};

use crate::{
    console::Versions,
    counting::{self, Counting},
    experiments::Live,
    figures::Sampler,
    proxy::Gateway,
    ratelimit::Embedded,
};

/// The parts of a running gate.
pub(crate) struct RunningGate {
    pub counting: Counting,
    pub gateway: Gateway,
    /// True if it has a port that serves routes or actions.
    needs_document: bool,
    pub ratelimit: Option<Embedded>,
    is_stopping: AtomicBool,
    pub sampler: Arc<Sampler>,
    /// The versions of its own requests file.
    pub versions: Versions,
}

impl RunningGate {
    pub(crate) fn new(
        counting: Counting,
        gateway: Gateway,
        needs_document: bool,
        ratelimit: Option<Embedded>,
    ) -> Self {
        Self {
            sampler: Sampler::new(gateway.clone()),
            gateway,
            counting,
            needs_document,
            ratelimit,
            is_stopping: AtomicBool::new(false),
            versions: Versions::default(),
        }
    }

    /// Returns the reason why the gate should get no requests now, if there is one.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        self.own_obstacle().or_else(|| self.counting.handicap())
    }

    /// Returns an obstacle that does not follow from a comparison with other gates.
    fn own_obstacle(&self) -> Option<&'static str> {
        let ratelimit = self.ratelimit.as_ref();
        let obstacles = [
            (self.is_stopping.load(Relaxed), "the gate is stopping"),
            (
                !self.counting.is_ready(),
                "it has no lease from the fleet's leader",
            ),
            (
                self.needs_document && self.gateway.policy_version().is_none(),
                NO_DOCUMENT,
            ),
            (
                ratelimit.is_some_and(|service| !service.has_limits()),
                "the files of the rate limit service have errors",
            ),
        ];
        let mut present = obstacles.into_iter().filter(|(is_present, _)| *is_present);
        present.next().map(|(_, reason)| reason)
    }

    /// Fails all further checks of readiness. Requests are still answered.
    pub(crate) fn announce_stop(&self) {
        self.is_stopping.store(true, Relaxed);
        self.ratelimit.iter().for_each(Embedded::announce_stop);
    }

    /// Replaces the experiments of the gateway and of the rate limit service.
    pub(crate) fn set_experiments(&self, experiments: &[Arc<Live>]) {
        self.gateway.set_experiments(experiments);
        if let Some(service) = &self.ratelimit {
            service.set_experiments(experiments);
        }
    }

    /// Returns the figures for operators.
    pub(crate) async fn figures(&self, question: FiguresQuestion) -> Figures {
        let is_cut_off = self.counting.unreached_partitions() > 0;
        let cut_off = is_cut_off.then_some("it cannot reach the gates of some partitions");
        let problem = self.obstacle().or(cut_off);
        let paths = self
            .ratelimit
            .as_ref()
            .map(|service| service.paths(&question.descriptor_limits));
        let sampler = self.sampler.clone();
        Figures {
            descriptor_limits: paths.unwrap_or_default(),
            ..in_background(move || sampler.figures(&question, problem)).await
        }
    }

    /// Returns all metrics for Prometheus.
    pub(crate) fn metrics(&self) -> String {
        let mut page = Exposition::default();
        self.gateway.metrics(&mut page);
        match &self.ratelimit {
            Some(service) => service.metrics(&mut page),
            None => counting::write_metrics(&self.counting.metrics(), &mut page),
        }
        page.gauge(
            "weir_gate_ready",
            "1 while the gate can take requests.",
            u8::from(self.obstacle().is_none()),
        );
        page.gauge(
            "weir_requests_version",
            "The version of the requests document in force; 0 without one.",
            self.gateway.policy_version().unwrap_or(0),
        );
        page.into_text()
    }
}
