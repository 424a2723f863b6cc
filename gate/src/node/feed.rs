//! Receives the requests document with its portion, the API keys, the overrides and the bans from the node.
//!
//! They stay in force while the node is down. A gate that starts then takes them from its own copy.

use std::{convert::Infallible, path::PathBuf, time::Duration};

use tokio::{sync::watch, task::spawn_blocking, time::timeout};
use tonic::{Status, Streaming, transport::Channel};
use tracing::warn;
use weir_node_client::{SavedCopy, Subscriber, next_message, subscribe};
use weir_proto::gate::v1::{FeedRequest, FeedUpdate, feed_client::FeedClient};
use weir_proxy::Gateway;

use super::{bans, in_force::InForce};

/// The copy in the state directory.
pub(crate) const COPY: SavedCopy = SavedCopy {
    file: "requests",
    content: "the document and the keys",
};
/// Maximum size of an update: the largest document, some shards of keys and overrides, and the most bans.
const MAX_UPDATE_BYTES: usize = 36 << 20;
/// Time limit for the first update on a connection.
const FIRST_UPDATE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for the node's response to a confirmation of bans. The gate then goes on with the next update.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps the gateway's document, keys, overrides and bans equal to those of the node at `socket`.
pub async fn follow(socket: PathBuf, state_dir: PathBuf, gateway: Gateway) -> Infallible {
    let (in_force, changes) = watch::channel(InForce::default());
    tokio::spawn(COPY.save_each(&state_dir, changes, InForce::write));
    let bans = bans::BanFollower::start(&state_dir, gateway.admission().clone());
    let feed = Feed {
        socket: socket.clone(),
        state_dir,
        gateway,
        bans,
        in_force,
        has_warned: false,
    };
    subscribe(socket, feed).await
}

#[derive(Clone)]
struct Feed {
    socket: PathBuf,
    state_dir: PathBuf,
    gateway: Gateway,
    bans: bans::BanFollower,
    /// Its receiver is notified of the complete states, and saves them.
    in_force: watch::Sender<InForce>,
    /// True once this outage is logged. Its later failures neither warn nor read the copy again.
    has_warned: bool,
}

impl Subscriber for Feed {
    type Stream = (FeedClient<Channel>, FeedUpdate, Streaming<FeedUpdate>);

    const OPEN_TIMEOUT: Option<Duration> = Some(FIRST_UPDATE_TIMEOUT);

    async fn open(&mut self, node: Channel) -> Result<Self::Stream, Status> {
        let mut client = FeedClient::new(node).max_decoding_message_size(MAX_UPDATE_BYTES);
        let request = FeedRequest {
            // Release 0.8.0 tests this, and the next two fields.
            wants_bans: true,
            confirms_bans: true,
            reads: weir_language::LANGUAGE_LEVEL,
        };
        let mut updates = client.follow(request).await?.into_inner();
        Ok((client, next_message(&mut updates).await?, updates))
    }

    async fn follow(&mut self, stream: Self::Stream) -> Result<(), Status> {
        let (mut client, first, mut updates) = stream;
        self.has_warned = false;
        self.apply_and_confirm(first, &mut client).await;
        // A broken stream deserves a warning only if the next attempt fails too.
        while let Ok(Some(update)) = updates.message().await {
            self.apply_and_confirm(update, &mut client).await;
        }
        Ok(())
    }

    async fn disconnected(&mut self, new_failure: Option<&Status>) {
        let Some(status) = new_failure.filter(|_| !self.has_warned) else {
            return;
        };
        self.has_warned = true;
        let reason = status.message();
        let socket = self.socket.display();
        warn!(%socket, reason, "cannot reach weir-node; the last document, keys and bans stay in force");
        let is_complete = self.in_force.borrow().is_complete();
        if !is_complete && let Some(saved) = COPY.read(&self.state_dir) {
            self.apply(saved).await;
        }
    }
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
            let has_changed = next.apply(update, &feed.gateway, &feed.socket);
            feed.in_force.send_if_modified(|in_force| {
                *in_force = next;
                has_changed && in_force.is_complete()
            });
        })
        .await;
    }
}
