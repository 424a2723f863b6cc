//! Receives the requests document, the API keys, the overrides and the bans from the node.
//!
//! They stay in force while the node is down. A gate that starts then takes them from its own copy.

use std::{
    convert::Infallible,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use prost::Message as _;
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tonic::{Status, Streaming, transport::Channel};
use tracing::warn;
use weir_node_client::{RECONNECT_PAUSE, connect};
use weir_proto::gate::v1::{FeedRequest, FeedUpdate, feed_client::FeedClient};
use weir_proxy::Gateway;
use weir_system::durable::stream_each;

use super::{bans, in_force::InForce};

/// The name of the copy in the state directory.
pub(crate) const FILE: &str = "requests";
/// Maximum size of an update: the largest document, the most keys of an older node, and the most bans.
const MAX_UPDATE_BYTES: usize = 36 << 20;
/// Time limit for the first update on a connection.
const FIRST_UPDATE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for the node's response to a confirmation of bans. The gate then goes on with the next update.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps the gateway's document, keys, overrides and bans equal to those of the node at `socket`.
pub async fn follow(socket: PathBuf, state_dir: PathBuf, gateway: Gateway) -> Infallible {
    let (in_force, changes) = watch::channel(InForce::default());
    let file = state_dir.join(FILE);
    tokio::spawn(stream_each(
        changes,
        |in_force, to| in_force.write(to),
        file.clone(),
        "the document and the keys",
    ));
    let bans = bans::Follower::start(&state_dir, gateway.admission().clone());
    let feed = Feed {
        gateway,
        bans,
        in_force,
    };
    let mut is_reported = false;
    loop {
        let opened = timeout(FIRST_UPDATE_TIMEOUT, open(&socket)).await;
        match opened.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer"))) {
            Ok((mut client, first, mut updates)) => {
                is_reported = false;
                // A node that is too old for bans would never lift those that this gate still has.
                if first.ban_shards.is_empty() {
                    feed.bans.clear();
                }
                feed.apply_and_confirm(first, &mut client).await;
                while let Ok(Some(update)) = updates.message().await {
                    feed.apply_and_confirm(update, &mut client).await;
                }
            }
            Err(status) if !is_reported => {
                is_reported = true;
                let (socket, reason) = (socket.display(), status.message());
                warn!(%socket, reason, "cannot reach weir-node; the last document, keys and bans stay in force");
                if !feed.in_force.borrow().is_complete() {
                    let saved = fs::read(&file).unwrap_or_default();
                    match FeedUpdate::decode(&*saved) {
                        Ok(update) => feed.apply(update).await,
                        Err(error) => {
                            warn!(file = %file.display(), %error, "the saved document and keys are damaged; waiting for weir-node")
                        }
                    }
                }
            }
            Err(_) => {}
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

async fn open(
    socket: &Path,
) -> Result<(FeedClient<Channel>, FeedUpdate, Streaming<FeedUpdate>), Status> {
    let mut client =
        FeedClient::new(connect(socket).await?).max_decoding_message_size(MAX_UPDATE_BYTES);
    let request = FeedRequest {
        wants_bans: true,
        confirms_bans: true,
        reads: weir_language::LANGUAGE_LEVEL,
    };
    let mut updates = client.follow(request).await?.into_inner();
    let first = updates.message().await?;
    Ok((
        client,
        first.ok_or_else(|| Status::unavailable("it is stopping"))?,
        updates,
    ))
}

#[derive(Clone)]
struct Feed {
    gateway: Gateway,
    bans: bans::Follower,
    /// Its receiver is notified of the complete states, and saves them.
    in_force: watch::Sender<InForce>,
}

impl Feed {
    /// Applies an update, and returns its receipt to the node, where `weir ban` waits for it.
    async fn apply_and_confirm(&self, mut update: FeedUpdate, node: &mut FeedClient<Channel>) {
        let receipt = update.ban_receipt.take();
        self.apply(update).await;
        if let Some(receipt) = receipt {
            // The node reports a missing receipt to the operator.
            let _ = timeout(CONFIRMATION_TIMEOUT, node.confirm_bans(receipt)).await;
        }
    }

    /// Applies an update in another thread, since a large document would delay the counters.
    async fn apply(&self, mut update: FeedUpdate) {
        let feed = self.clone();
        let _ended = spawn_blocking(move || {
            feed.bans.apply(std::mem::take(&mut update.ban_shards));
            let mut next = feed.in_force.borrow().clone();
            let has_changed = next.apply(update, &feed.gateway);
            feed.in_force.send_if_modified(|in_force| {
                *in_force = next;
                has_changed && in_force.is_complete()
            });
        })
        .await;
    }
}
