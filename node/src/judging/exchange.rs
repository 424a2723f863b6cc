//! Keeps this node's rows of users equal to the leader's, so that any node can judge next.

use std::{convert::Infallible, time::Duration};

use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tracing::debug;
use weir_coord::{grpc::Security, zookeeper::Store};
use weir_experiment::rows::Step;
use weir_experiment_host::{RowFile, RowFiles, WAIT_PERIOD};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    tallies::v1::{RowsMessage, user_rows_client::UserRowsClient},
};

use crate::{
    requests::LocalCopy,
    rpc::{permission::forwarded_request, versions::policy_status},
    serve::admin::channel_to,
};

/// The pause between two messages unless more facts wait, and between two attempts to reach the leader.
const PERIOD: Duration = Duration::from_millis(500);

/// The time without a message after which a stream ends.
const MAX_SILENCE: Duration = Duration::from_secs(10);

/// Follows the leader in each live experiment with metrics, until the node's ZooKeeper shell ends.
pub(super) async fn follow_all(
    copy: LocalCopy,
    files: RowFiles,
    security: Security,
) -> Option<Infallible> {
    let mut watched = copy.experiments();
    loop {
        let records = watched.wait_for(Option::is_some).await.ok()?.clone()?;
        files.keep_live(&records).await;
        let mut tasks = JoinSet::new();
        for rows in records.iter().filter_map(|record| files.of(record)) {
            tasks.spawn(follow(rows, copy.store().clone(), security.clone()));
        }
        watched.changed().await.ok()?;
    }
}

async fn follow(rows: RowFile, store: Store, security: Security) {
    loop {
        if store.is_leader() {
            wait(&rows).await;
        } else {
            let Err(status) = call_leader(&rows, &store, &security).await;
            debug!(%status, "cannot exchange the users of an experiment with the leader");
            sleep(PERIOD).await;
        }
    }
}

/// Lets outcomes wait for a second. No time passes for them while exposures cannot arrive.
async fn wait(rows: &RowFile) {
    sleep(WAIT_PERIOD).await;
    rows.apply(Step::Wait).await;
}

async fn call_leader(
    rows: &RowFile,
    store: &Store,
    security: &Security,
) -> Result<Infallible, Status> {
    let term = store.term().await.map_err(|error| policy_status(&error))?;
    let leader = term
        .leader
        .ok_or_else(|| Status::unavailable("no node leads"))?;
    let channel = channel_to(leader, &term.address, security)
        .await
        .map_err(|error| Status::from_error(error.into()))?;
    let mut client = UserRowsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let (outbound, messages) = open(rows).await;
    let mut inbound = client
        .exchange(forwarded_request(messages))
        .await?
        .into_inner();
    let digests = next(&mut inbound).await?.digests;
    tokio::select! {
        ended = exchange(rows, digests, inbound, outbound, || !store.is_leader()) => ended,
        never = async { loop { wait(rows).await; } } => never,
    }
}

/// Returns both ends of this node's side of a stream, with the first message in it.
pub(super) async fn open(
    rows: &RowFile,
) -> (mpsc::Sender<RowsMessage>, ReceiverStream<RowsMessage>) {
    let (outbound, messages) = mpsc::channel(1);
    // The new queue has room.
    let _ = outbound.try_send(RowsMessage {
        experiment: rows.id().0,
        digests: rows.digests().await,
        changes: None,
    });
    (outbound, ReceiverStream::new(messages))
}

/// Sends and merges changes for as long as this node keeps its role. `digests` are those of the other node.
pub(super) async fn exchange(
    rows: &RowFile,
    digests: Vec<u64>,
    mut inbound: Streaming<RowsMessage>,
    outbound: mpsc::Sender<RowsMessage>,
    has_role: impl Fn() -> bool,
) -> Result<Infallible, Status> {
    let mut cursor = rows.cursor_of(digests).await;
    let send = async {
        while has_role()
            && let Ok(room) = outbound.reserve().await
        {
            let (changes, has_more) = rows.changes(&mut cursor).await;
            room.send(RowsMessage {
                changes: Some(changes.into()),
                ..RowsMessage::default()
            });
            if !has_more {
                sleep(PERIOD).await;
            }
        }
        Err(Status::unavailable("the stream or the term has ended"))
    };
    let merge = async {
        loop {
            let changes = next(&mut inbound).await?.changes.unwrap_or_default();
            rows.apply(Step::Merge(changes.into())).await;
        }
    };
    tokio::select! {
        ended = send => ended,
        ended = merge => ended,
    }
}

pub(super) async fn next(inbound: &mut Streaming<RowsMessage>) -> Result<RowsMessage, Status> {
    let message = timeout(MAX_SILENCE, inbound.message()).await;
    let message = message.map_err(|_| Status::deadline_exceeded("the other node is silent"))??;
    message.ok_or_else(|| Status::unavailable("the other node has ended the stream"))
}
