//! Sends the document, the keys, the overrides and the bans to the gates of this host.

use std::{mem, sync::Arc};

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use weir_coord::zookeeper::table::{Row, SHARDS, Shard, Snapshot};
use weir_language::json_lines;
use weir_model::regions::Portion;
use weir_proto::gate::v1::{
    BanReceipt, ConfirmBansReply, FeedDocument, FeedRequest, FeedShard, FeedUpdate,
    feed_server::{Feed, FeedServer},
};
use weir_system::in_background;

use super::{
    copy::{LocalCopy, RequestsDocument},
    old_gates::OldGates,
};
use crate::bans::{BanFeed, Bans};

/// Number of rows from which an update takes no further shard. That keeps the buffers of a gate small.
const ROWS_PER_UPDATE: usize = 1_024;

/// The gRPC service.
#[derive(Debug)]
pub struct FeedService {
    copy: LocalCopy,
    bans: Bans,
    old_gates: OldGates,
}

impl FeedService {
    /// Creates the gRPC server.
    #[must_use]
    pub(crate) fn server(copy: LocalCopy, bans: Bans, old_gates: OldGates) -> FeedServer<Self> {
        FeedServer::new(Self {
            copy,
            bans,
            old_gates,
        })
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
        let reads = request.get_ref().reads;
        self.old_gates.admit(reads)?;
        let bans = BanFeed::open(self.bans.clone());
        let feed = async move {
            tokio::select! {
                _ = send_changes(copy, bans, &sender) => {}
                () = sender.closed() => {}
            }
        };
        let old_gates = self.old_gates.clone();
        tokio::spawn(async move { old_gates.count_during(reads, feed).await });
        Ok(Response::new(ReceiverStream::new(updates)))
    }

    async fn confirm_bans(
        &self,
        request: Request<BanReceipt>,
    ) -> Result<Response<ConfirmBansReply>, Status> {
        self.bans.confirmations().record(request.into_inner());
        Ok(Response::new(ConfirmBansReply {}))
    }
}

async fn send_changes(
    mut copy: LocalCopy,
    bans: impl Future<Output = BanFeed>,
    sender: &mpsc::Sender<Result<FeedUpdate, Status>>,
) -> Option<()> {
    copy.loaded().await?;
    let mut bans = bans.await;
    let (mut keys, mut overrides) = (ShardFeed::new(), ShardFeed::new());
    let mut documents = DocumentFeed::default();
    loop {
        let mut permit = sender.reserve().await.ok()?;
        let document = documents.take_unsent(&mut copy);
        let latest_keys = copy.keys.borrow_and_update().clone()?;
        keys.note(&latest_keys.keys);
        let (ban_shards, ban_receipt) = bans.take_unsent().await;
        let mut update = FeedUpdate {
            ban_shards,
            ban_receipt,
            ..FeedUpdate::default()
        };
        overrides.note(&copy.overrides.borrow_and_update());
        loop {
            update.key_shards = keys.take_some().await;
            update.override_shards = overrides.take_some().await;
            if keys.unsent.is_empty() && overrides.unsent.is_empty() {
                break;
            }
            permit.send(Ok(mem::take(&mut update)));
            permit = sender.reserve().await.ok()?;
        }
        update.document = document;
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

/// The document and the portion that one gate has received last.
#[derive(Default)]
struct DocumentFeed {
    document: Option<Arc<RequestsDocument>>,
    portion: Option<Portion>,
}

impl DocumentFeed {
    /// Returns both if either has changed.
    fn take_unsent(&mut self, copy: &mut LocalCopy) -> Option<FeedDocument> {
        let is_new = unsent(&copy.document.borrow_and_update(), &mut self.document).is_some();
        let document = self.document.as_ref()?;
        let portion = copy.portion_for(document);
        let has_new_portion = mem::replace(&mut self.portion, portion) != self.portion;
        (is_new || has_new_portion).then(|| FeedDocument {
            version: document.stored.version.0,
            text: document.stored.text.clone(),
            portion: self.portion.as_ref().map(Into::into),
        })
    }
}

/// The shards of a table on their way to one gate.
struct ShardFeed<R> {
    /// The shards that are sent or in `unsent`, by index.
    noted: Vec<Option<Arc<Shard<R>>>>,
    unsent: Vec<(u32, Arc<Shard<R>>)>,
}

impl<R: Row> ShardFeed<R> {
    fn new() -> Self {
        Self {
            noted: vec![None; SHARDS],
            unsent: Vec::new(),
        }
    }

    /// Adds the shards that have changed to `unsent`, which must be empty.
    fn note(&mut self, latest: &Snapshot<R>) {
        for ((index, shard), noted) in (0..).zip(latest.shards()).zip(&mut self.noted) {
            self.unsent
                .extend(unsent(&Some(shard.clone()), noted).map(|shard| (index, shard)));
        }
    }

    /// Returns the shards for one update.
    async fn take_some(&mut self) -> Vec<FeedShard> {
        let mut taken = Vec::new();
        let mut rows = 0;
        while rows < ROWS_PER_UPDATE
            && let Some((index, shard)) = self.unsent.pop()
        {
            rows += shard.rows().len();
            taken.push((index, shard));
        }
        let encoded = taken.into_iter().map(|(index, shard)| FeedShard {
            index,
            lines: json_lines::format(shard.rows()),
        });
        in_background(|| encoded.collect()).await
    }
}
