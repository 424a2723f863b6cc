//! Receives the experiments from the node, and sends it their counts and events.
//!
//! The gate keeps no copy on disk: without a node no guard could end an arm that does harm.

use std::{
    convert::Infallible,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};
use tonic::{Status, Streaming, transport::Channel};
use tracing::{debug, error, warn};
use weir_gate_experiments::{FLUSH_PERIOD, Live};
use weir_language::LANGUAGE_LEVEL;
use weir_model::experiment::Record;
use weir_node_client::{Subscriber, connect, next_message, subscribe, within};
use weir_proto::{
    gate::v1::{
        FollowExperimentsRequest, LiveExperiments, experiment_feed_client::ExperimentFeedClient,
    },
    tallies::v1::{
        EventBatch, TallyReport, tallies_client::TalliesClient, user_rows_client::UserRowsClient,
    },
};

use crate::parts::RunningGate;

/// Time limit for the first message on a connection.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two reports.
const REPORT_PERIOD: Duration = Duration::from_secs(1);
/// Time limit for a report. Then it is lost, for all arms alike, and the gate connects again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for all reports of a process that ends.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum time for which arms stay without the node. Then all units get the policy in force.
const MAX_UNWATCHED: Duration = Duration::from_secs(30);

/// Starts a task that keeps the experiments of a gate equal to those of its node. Returns when they are in force, so
/// that a reload changes no arm, or if the node has none to send.
pub(crate) async fn start_following(socket: PathBuf, parts: Arc<RunningGate>) {
    let (starting, started) = oneshot::channel();
    let follower = ExperimentFollower {
        parts,
        starting: Some(starting),
        lost_at: Instant::now(),
    };
    tokio::spawn(subscribe(socket, follower));
    let Err(_dropped) = started.await;
}

struct ExperimentFollower {
    parts: Arc<RunningGate>,
    /// Is dropped after the first message or failure.
    starting: Option<oneshot::Sender<Infallible>>,
    /// The end of the last stream.
    lost_at: Instant,
}

impl Subscriber for ExperimentFollower {
    type Stream = (Channel, LiveExperiments, Streaming<LiveExperiments>);

    const OPEN_TIMEOUT: Option<Duration> = Some(FIRST_MESSAGE_TIMEOUT);

    async fn open(&mut self, node: Channel) -> Result<Self::Stream, Status> {
        let mut client = ExperimentFeedClient::new(node.clone());
        let request = FollowExperimentsRequest {
            // Release 0.8.0 tests this.
            reads: LANGUAGE_LEVEL,
        };
        let mut messages = client.follow(request).await?.into_inner();
        Ok((node, next_message(&mut messages).await?, messages))
    }

    async fn follow(&mut self, (node, first, messages): Self::Stream) -> Result<(), Status> {
        apply(&self.parts, &first).await;
        self.starting = None;
        let Err(error) = exchange(&self.parts, &node, messages).await;
        self.lost_at = Instant::now();
        Err(error)
    }

    async fn disconnected(&mut self, new_failure: Option<&Status>) {
        self.starting = None;
        if let Some(error) = new_failure {
            debug!(%error, "the node sends no experiments; keeping the present ones");
        }
        if self.lost_at.elapsed() > MAX_UNWATCHED && self.parts.set_arms(Vec::new()).await {
            warn!("weir-node is not running; experiments pause on this gate until it is");
        }
    }
}

async fn exchange(
    parts: &RunningGate,
    channel: &Channel,
    mut messages: Streaming<LiveExperiments>,
) -> Result<Infallible, Status> {
    let mut sending = pin!(send_regularly(channel, parts));
    loop {
        tokio::select! {
            message = next_message(&mut messages) => apply(parts, &message?).await,
            ended = &mut sending => return ended,
        }
    }
}

async fn apply(parts: &RunningGate, message: &LiveExperiments) {
    let records = Vec::from_iter(message.records.iter().filter_map(|text| read(text)));
    parts.follow_records(&records).await;
}

/// Sends the last counts and events of a process that ends. Events that the node does not take stay for the next one.
pub(crate) async fn send_last(socket: &Path, parts: &RunningGate) {
    let send = async {
        let channel = connect(socket).await?;
        send_tallies(&channel, parts).await?;
        send_events(&channel, parts).await
    };
    if !parts.outbox.experiments.load().is_empty() {
        let _ = timeout(LAST_REPORT_TIMEOUT, send).await;
    }
}

async fn send_regularly(channel: &Channel, parts: &RunningGate) -> Result<Infallible, Status> {
    let mut reported = Instant::now();
    // The spool may have events of an experiment that has just ended, or of an earlier process.
    let mut may_have_events = true;
    loop {
        sleep(FLUSH_PERIOD).await;
        if reported.elapsed() >= REPORT_PERIOD {
            reported = Instant::now();
            send_tallies(channel, parts).await?;
        }
        if may_have_events {
            send_events(channel, parts).await?;
        }
        may_have_events = parts.outbox.is_in_use();
    }
}

async fn send_tallies(channel: &Channel, parts: &RunningGate) -> Result<(), Status> {
    let mut node = TalliesClient::new(channel.clone());
    for (key, tally) in parts.outbox.take_tallies() {
        within(REPORT_TIMEOUT, node.add(TallyReport::new(key, &tally))).await?;
    }
    Ok(())
}

async fn send_events(channel: &Channel, parts: &RunningGate) -> Result<(), Status> {
    let mut node = UserRowsClient::new(channel.clone());
    let spool = &parts.outbox.spool;
    for path in spool.list().await {
        if let Some(batch) = spool.read::<EventBatch>(&path).await? {
            within(REPORT_TIMEOUT, node.take(batch)).await?;
        }
        spool.remove(path).await;
    }
    Ok(())
}

/// Reads a record. The log does not get the reason why it cannot, which might quote a seed.
fn read(text: &str) -> Option<Record> {
    let record = serde_json::from_str(text).ok().filter(Live::can_run);
    if record.is_none() {
        error!("cannot read an experiment; is weir-gate older than weir-node?");
    }
    record
}
