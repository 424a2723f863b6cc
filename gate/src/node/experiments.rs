//! Receives the experiments from the node, and sends it their counts.
//!
//! The gate keeps no copy on disk: without a node no guard could end an arm that does harm.

use std::{
    convert::Infallible,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tonic::{Status, Streaming, transport::Channel};
use tracing::{debug, error, info, warn};
use weir_model::experiment::{MAX_ARMS, MAX_LIVE, Record};
use weir_proto::{
    gate::v1::{
        FollowExperimentsRequest, LiveExperiments, experiment_feed_client::ExperimentFeedClient,
    },
    tallies::v1::{TallyReport, tallies_client::TalliesClient},
};

use crate::{
    experiments::Live,
    node_socket::{RECONNECT_PAUSE, connect},
    parts::RunningGate,
};

/// Time limit for the first message on a connection.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two reports.
const REPORT_PERIOD: Duration = Duration::from_secs(1);
/// Time limit for a report. Then it is lost, for all arms alike, and the gate connects again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for which arms stay without the node. Then all units get the policy in force.
const MAX_UNWATCHED: Duration = Duration::from_secs(30);

/// Keeps the experiments of a gate equal to those of its node.
pub(crate) struct Follower {
    socket: PathBuf,
    parts: Arc<RunningGate>,
    in_force: Vec<Arc<Live>>,
    connection: Option<(Channel, Streaming<LiveExperiments>)>,
}

impl Follower {
    /// Returns when the experiments are in force, so that a reload changes no arm, or if the node has none to send.
    pub(crate) async fn start(socket: PathBuf, parts: Arc<RunningGate>) -> Self {
        let mut follower = Self {
            socket,
            parts,
            in_force: Vec::new(),
            connection: None,
        };
        follower.connect().await;
        follower
    }

    pub(crate) async fn run(mut self) -> Infallible {
        let mut lost_at = Instant::now();
        loop {
            if let Some((channel, messages)) = self.connection.take() {
                let Err(error) = self.exchange(channel, messages).await;
                debug!(%error, "the node sends no experiments; keeping the present ones");
                lost_at = Instant::now();
            } else if lost_at.elapsed() > MAX_UNWATCHED && !self.in_force.is_empty() {
                warn!("weir-node is not running; experiments pause on this gate until it is");
                self.apply(LiveExperiments::default()).await;
            }
            sleep(RECONNECT_PAUSE).await;
            self.connect().await;
        }
    }

    async fn connect(&mut self) {
        let opened = timeout(FIRST_MESSAGE_TIMEOUT, open(&self.socket)).await;
        if let Ok(Ok((channel, first, messages))) = opened {
            self.apply(first).await;
            self.connection = Some((channel, messages));
        }
    }

    async fn exchange(
        &mut self,
        channel: Channel,
        mut messages: Streaming<LiveExperiments>,
    ) -> Result<Infallible, Status> {
        let mut tallies = TalliesClient::new(channel);
        loop {
            tokio::select! {
                message = next(&mut messages) => self.apply(message?).await,
                () = sleep(REPORT_PERIOD), if !self.in_force.is_empty() => {
                    for (key, tally) in self.in_force.iter().filter_map(|live| live.take_tally()) {
                        let sent = timeout(REPORT_TIMEOUT, tallies.add(TallyReport::new(key, &tally)));
                        sent.await.map_err(|_| Status::deadline_exceeded("no answer"))??;
                    }
                }
            }
        }
    }

    async fn apply(&mut self, message: LiveExperiments) {
        let records = message.records.iter().filter_map(|text| read(text));
        let experiments = records.take(MAX_LIVE).map(|record| {
            let known = self.in_force.iter().find(|live| live.record == record);
            known
                .cloned()
                .unwrap_or_else(|| Arc::new(Live::new(record)))
        });
        let experiments: Vec<_> = experiments.collect();
        let before = self.in_force.iter().map(Arc::as_ptr);
        if before.eq(experiments.iter().map(Arc::as_ptr)) {
            return;
        }
        self.in_force.clone_from(&experiments);
        let parts = self.parts.clone();
        // Each arm reads the whole document, which would delay the counters.
        let _ended = spawn_blocking(move || parts.set_experiments(&experiments)).await;
        let names = self.in_force.iter().map(|live| {
            let Record {
                experiment, phase, ..
            } = &live.record;
            format!("{} ({})", experiment.name, phase.name())
        });
        info!(
            experiments = Vec::from_iter(names).join(", "),
            "experiments have changed"
        );
    }
}

async fn open(
    socket: &Path,
) -> Result<(Channel, LiveExperiments, Streaming<LiveExperiments>), Status> {
    let channel = connect(socket).await?;
    let mut client = ExperimentFeedClient::new(channel.clone());
    let mut messages = client
        .follow(FollowExperimentsRequest {})
        .await?
        .into_inner();
    Ok((channel, next(&mut messages).await?, messages))
}

async fn next(messages: &mut Streaming<LiveExperiments>) -> Result<LiveExperiments, Status> {
    let message = messages.message().await?;
    message.ok_or_else(|| Status::unavailable("it is stopping"))
}

/// Reads a record. The log does not get the reason why it cannot, which might quote a seed.
fn read(text: &str) -> Option<Record> {
    let record = serde_json::from_str(text).ok().filter(|record: &Record| {
        let arms = record.experiment.arms.len();
        arms <= MAX_ARMS && arms == record.assignment.arms.len()
    });
    if record.is_none() {
        error!("cannot read an experiment; is weir-gate older than weir-node?");
    }
    record
}
