//! Sends the document, the keys and the bans to the gates of this host.

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use weir_model::requests::ApiKey;
use weir_proto::gate::v1::{
    FeedDocument, FeedRequest, FeedUpdate,
    feed_server::{Feed, FeedServer},
};

use super::copy::LocalCopy;
use crate::bans::{BanFeed, Bans};

/// The gRPC service.
#[derive(Debug)]
pub struct FeedService {
    copy: LocalCopy,
    bans: Bans,
}

impl FeedService {
    /// Creates the gRPC server.
    #[must_use]
    pub fn server(copy: LocalCopy, bans: Bans) -> FeedServer<Self> {
        FeedServer::new(Self { copy, bans })
    }
}

#[tonic::async_trait]
impl Feed for FeedService {
    type FollowStream = ReceiverStream<Result<FeedUpdate, Status>>;

    async fn follow(
        &self,
        request: Request<FeedRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        // While an update waits for a slow gate, later changes merge into one.
        let (sender, updates) = mpsc::channel(1);
        let copy = self.copy.clone();
        let bans = request.get_ref().wants_bans.then(|| self.bans.clone());
        tokio::spawn(async move {
            tokio::select! {
                _ = send_changes(copy, bans, &sender) => {}
                () = sender.closed() => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(updates)))
    }
}

async fn send_changes(
    mut copy: LocalCopy,
    bans: Option<Bans>,
    sender: &mpsc::Sender<Result<FeedUpdate, Status>>,
) -> Option<()> {
    copy.keys.wait_for(Option::is_some).await.ok()?;
    let mut bans = BanFeed::open(bans).await;
    let (mut sent_keys, mut sent_document) = (None, None);
    loop {
        let permit = sender.reserve().await.ok()?;
        let keys = unsent(&copy.keys.borrow_and_update(), &mut sent_keys);
        let document = unsent(&copy.document.borrow_and_update(), &mut sent_document);
        let update = FeedUpdate {
            keys: keys.map(|all| all.keys.iter().map(line).collect()),
            document: document.map(|document| FeedDocument {
                version: document.stored.version.0,
                text: document.stored.text.clone(),
            }),
            ban_shards: bans.take_unsent().await,
        };
        match update == FeedUpdate::default() {
            true => drop(permit),
            false => permit.send(Ok(update)),
        }
        tokio::select! {
            is_running = copy.changed() => is_running.then_some(())?,
            () = bans.changed() => {}
        }
    }
}

/// Returns the latest value and notes it as sent, unless it has been sent.
fn unsent<T>(latest: &Option<Arc<T>>, sent: &mut Option<Arc<T>>) -> Option<Arc<T>> {
    let latest = latest.as_ref()?;
    let is_sent = sent.as_ref().is_some_and(|sent| Arc::ptr_eq(sent, latest));
    (!is_sent).then(|| Arc::clone(sent.insert(Arc::clone(latest))))
}

fn line(key: &ApiKey) -> String {
    serde_json::to_string(key).expect("a record of numbers and text is JSON") + "\n"
}
