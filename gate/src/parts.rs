//! A running gate as operators see it: readiness, metrics and figures.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use tracing::info;
use weir_counting::Counting;
use weir_gate_experiments::{Live, Outbox};
use weir_model::{experiment::Record, exposition::Exposition};
use weir_proto::gate::v1::FiguresQuestion;
use weir_proxy::Gateway;
use weir_ratelimit::Embedded;
use weir_system::in_background;
use weir_traffic::figures::{Figures, NO_DOCUMENT, UNREADABLE_DOCUMENT};

use crate::{experiment_store::Alone, figures::Sampler, peer_files::PeerFiles, versions::Versions};

/// The parts of a running gate.
pub(crate) struct RunningGate {
    pub counting: Counting,
    pub gateway: Gateway,
    /// True if it has a port that serves routes or actions.
    pub needs_document: bool,
    pub ratelimit: Option<Embedded>,
    is_stopping: AtomicBool,
    pub sampler: Arc<Sampler>,
    /// The versions of its own requests file.
    pub versions: Versions,
    pub outbox: Arc<Outbox>,
    pub alone: Alone,
    pub peer_files: Arc<PeerFiles>,
    /// The absolute path of its own requests file.
    requests_file: Option<PathBuf>,
}

impl RunningGate {
    pub(crate) fn new(
        counting: Counting,
        gateway: Gateway,
        needs_document: bool,
        ratelimit: Option<Embedded>,
        outbox: Arc<Outbox>,
        alone: Alone,
        requests_file: Option<PathBuf>,
    ) -> Self {
        Self {
            outbox,
            alone,
            requests_file,
            sampler: Sampler::new(gateway.clone()),
            gateway,
            counting,
            needs_document,
            ratelimit,
            is_stopping: AtomicBool::new(false),
            versions: Versions::default(),
            peer_files: Arc::default(),
        }
    }

    /// Returns the reason why the gate should get no requests now, if there is one.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        let own = self
            .counting
            .lack_of_protection()
            .or_else(|| self.own_obstacle());
        own.or_else(|| self.counting.impairment())
    }

    /// Returns an obstacle that does not follow from a comparison with other gates.
    fn own_obstacle(&self) -> Option<&'static str> {
        let ratelimit = self.ratelimit.as_ref();
        let obstacles = [
            (self.is_stopping.load(Relaxed), "the gate is stopping"),
            (!self.can_count(), "it has no lease from the fleet's leader"),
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

    /// Returns true once the gate can count the limits of its document. Only strict ones need a first lease.
    fn can_count(&self) -> bool {
        let has_strict_limit = || {
            let document = self.gateway.document();
            document.is_some_and(|one| one.requests.limits.iter().any(|limit| limit.is_strict))
        };
        self.counting.is_ready() || (self.counting.is_ready_for_elastic() && !has_strict_limit())
    }

    /// Fails all further checks of readiness. Requests are still answered.
    pub(crate) fn announce_stop(&self) {
        self.is_stopping.store(true, Relaxed);
        self.ratelimit.iter().for_each(Embedded::announce_stop);
    }

    /// Puts the live experiments among these records in force.
    pub(crate) async fn follow_records(&self, records: &[Record]) {
        let experiments = Live::all(records, &self.outbox.experiments.load());
        let before = self.outbox.experiments.swap(Arc::new(experiments.clone()));
        self.set_arms(experiments).await;
        self.outbox.awaits_node.store(false, Relaxed);
        self.outbox.keep_ended(&before).await;
    }

    /// Replaces the experiments of the gateway and of the rate limit service. Returns true if that is a change.
    pub(crate) async fn set_arms(&self, experiments: Vec<Arc<Live>>) -> bool {
        if self.gateway.has_experiments(&experiments) {
            return false;
        }
        let names = Vec::from_iter(experiments.iter().map(|live| {
            format!(
                "{} ({})",
                live.record.experiment.name,
                live.record.phase.name()
            )
        }));
        let gateway = self.gateway.clone();
        let ratelimit = self.ratelimit.clone();
        // Each arm reads the whole document, which would delay the counters.
        in_background(move || {
            gateway.set_experiments(&experiments);
            if let Some(service) = ratelimit {
                service.set_experiments(&experiments);
            }
        })
        .await;
        info!(experiments = names.join(", "), "experiments have changed");
        true
    }

    /// Returns the figures for operators.
    pub(crate) async fn figures(&self, question: FiguresQuestion) -> Figures {
        let is_cut_off = self.counting.unreached_partitions() > 0;
        let cut_off = is_cut_off.then_some("it cannot reach the gates of some partitions");
        let unreadable = self
            .gateway
            .has_unreadable_document()
            .then_some(UNREADABLE_DOCUMENT);
        let problem = unreadable.or(self.obstacle()).or(cut_off);
        let paths = self
            .ratelimit
            .as_ref()
            .map(|service| service.paths(&question.descriptor_limits));
        let sampler = self.sampler.clone();
        let mut figures = in_background(move || sampler.figures(&question, problem)).await;
        figures.descriptor_limits = paths.unwrap_or_default();
        if let Some(gate) = figures.gates.first_mut() {
            gate.requests_file = self
                .requests_file
                .as_ref()
                .map(|path| path.display().to_string());
            gate.rejected_files = weir_console::rejected_files();
            gate.differing_files = self.peer_files.problems();
            let peers = self.counting.unreached_peers().into_iter();
            gate.unreached_peers = Vec::from_iter(peers.map(|(address, reason)| {
                format!("{address} is a listed peer that this gate cannot reach, so it may admit whole limits by itself: {reason}")
            }));
            let usage = self.gateway.admission().usage();
            gate.usage_problem = usage.and_then(|usage| usage.problem());
        }
        figures
    }

    /// Returns all metrics for Prometheus.
    pub(crate) fn metrics(&self) -> String {
        let mut page = Exposition::default();
        self.gateway.metrics(&mut page);
        match &self.ratelimit {
            Some(service) => service.metrics(&mut page),
            None => weir_counting::write_metrics(&self.counting.metrics(), &mut page),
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
        self.peer_files.write_metrics(&mut page);
        let experiments = self.alone.local();
        if !experiments.is_empty() {
            weir_experiment::metrics::add(&experiments, &mut page);
        }
        page.into_text()
    }
}
