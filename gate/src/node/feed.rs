//! Receives the requests document, the API keys and the bans from the node.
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
use tonic::{Status, Streaming};
use tracing::{error, info, warn};
use weir_durable::save_each;
use weir_model::file::requests::{self, Scope};
use weir_proto::gate::v1::{FeedDocument, FeedRequest, FeedUpdate, feed_client::FeedClient};

use super::{bans, keys_file};
use crate::{
    node_socket::{RECONNECT_PAUSE, connect},
    proxy::Gateway,
};

/// The name of the copy in the state directory.
const FILE: &str = "requests";
/// Maximum size of an update: the largest document, the most keys with the longest names, and the most bans.
const MAX_UPDATE_BYTES: usize = 36 << 20;
/// Time limit for the first update on a connection.
const FIRST_UPDATE_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps the gateway's document, keys and bans equal to those of the node at `socket`.
pub async fn follow(socket: PathBuf, state_dir: PathBuf, gateway: Gateway) -> Infallible {
    let (in_force, changes) = watch::channel(FeedUpdate::default());
    let file = state_dir.join(FILE);
    tokio::spawn(save_each(
        changes,
        |update| Ok(update.encode_to_vec()),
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
            Ok((first, mut updates)) => {
                is_reported = false;
                // A node that is too old for bans would never lift those that this gate still has.
                if first.ban_shards.is_empty() {
                    feed.bans.clear();
                }
                feed.apply(first).await;
                while let Ok(Some(update)) = updates.message().await {
                    feed.apply(update).await;
                }
            }
            Err(status) if !is_reported => {
                is_reported = true;
                let (socket, reason) = (socket.display(), status.message());
                warn!(%socket, reason, "cannot reach weir-node; the last document, keys and bans stay in force");
                if feed.in_force.borrow().keys.is_none() {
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

async fn open(socket: &Path) -> Result<(FeedUpdate, Streaming<FeedUpdate>), Status> {
    let mut client =
        FeedClient::new(connect(socket).await?).max_decoding_message_size(MAX_UPDATE_BYTES);
    let request = FeedRequest { wants_bans: true };
    let mut updates = client.follow(request).await?.into_inner();
    let first = updates.message().await?;
    Ok((
        first.ok_or_else(|| Status::unavailable("it is stopping"))?,
        updates,
    ))
}

#[derive(Clone)]
struct Feed {
    gateway: Gateway,
    bans: bans::Follower,
    /// The latest keys and the latest document that could be read.
    in_force: watch::Sender<FeedUpdate>,
}

impl Feed {
    /// Applies an update in another thread, since a large document would delay the counters.
    async fn apply(&self, update: FeedUpdate) {
        let feed = self.clone();
        let _ended = spawn_blocking(move || {
            // The document comes last, since it makes a starting gate ready.
            feed.bans.apply(update.ban_shards);
            let keys = update.keys.filter(|keys| feed.set_keys(keys));
            let document = update
                .document
                .filter(|document| feed.set_document(document));
            if keys.is_none() && document.is_none() {
                return;
            }
            feed.in_force.send_modify(|in_force| {
                in_force.keys = keys.or(in_force.keys.take());
                in_force.document = document.or(in_force.document.take());
            });
        })
        .await;
    }

    fn set_keys(&self, keys: &str) -> bool {
        let set = keys_file::parse(keys).map(|keys| self.gateway.admission().set_keys(keys));
        set.inspect_err(|error| error!(%error, "cannot read the API keys; keeping the last ones"))
            .is_ok()
    }

    fn set_document(&self, document: &FeedDocument) -> bool {
        if self.in_force.borrow().document.as_ref() == Some(document) {
            return false;
        }
        let version = document.version;
        match requests::parse(&document.text, Scope::Fleet) {
            Ok(requests) => {
                self.gateway
                    .set_policy(version, requests, Some(&document.text));
                info!(version, "requests document in force");
                true
            }
            Err(problems) => {
                let problem = problems.first().map(ToString::to_string);
                error!(
                    version,
                    problem,
                    "cannot read the requests document; is weir-gate older than weir-node?"
                );
                false
            }
        }
    }
}
