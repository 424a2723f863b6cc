//! The sending end of a stream.

use std::{sync::Arc, time::Duration};

use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};
use weir_coord::zookeeper::{Author, Edition, table::Row};
use weir_proto::regions::v1::{self, copy_part::Part};
use weir_system::in_background;

use super::files::Files;
use crate::{
    regions::editions::{Content, Document, Rows, Subject},
    requests::status,
};

/// Time between two checks that an idle stream is still right. A node without its ZooKeeper ends the stream, so that
/// the other region chooses another node.
const CHECK_PERIOD: Duration = Duration::from_secs(1);

/// The messages of a stream.
pub(super) type Parts = ReceiverStream<Result<v1::CopyPart, Status>>;

/// One subject on its way to one caller. While a part waits for a slow link, later changes merge into one.
pub(super) struct Sender {
    files: Files,
    subject: Subject,
    /// The digests of the shards that the caller has.
    digests: Vec<u64>,
    parts: mpsc::Sender<Result<v1::CopyPart, Status>>,
}

impl Sender {
    pub(super) fn new(files: Files, subject: Subject, digests: Vec<u64>) -> (Self, Parts) {
        let (parts, stream) = mpsc::channel(1);
        (
            Self {
                files,
                subject,
                digests,
                parts,
            },
            stream.into(),
        )
    }

    /// Runs a task until the caller has gone away. Its error ends the stream.
    pub(super) fn spawn<F>(self, task: impl FnOnce(Self) -> F)
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let parts = self.parts.clone();
        let task = task(self);
        tokio::spawn(async move {
            let ended = tokio::select! {
                ended = task => ended,
                () = parts.closed() => Ok(()),
            };
            if let Err(status) = ended {
                let _ = parts.send(Err(status)).await;
            }
        });
    }

    /// Sends this fleet's content.
    pub(super) async fn send_once(mut self) -> Result<(), Status> {
        let (content, _) = self
            .files
            .copy
            .editions()
            .read(self.subject)
            .await
            .map_err(status)?;
        self.send_content(&content).await
    }

    /// Sends each edition, for as long as the caller is a region and this fleet is its source.
    pub(super) async fn send_editions(
        mut self,
        request: Request<v1::CopyRequest>,
    ) -> Result<(), Status> {
        let copy = self.files.copy.clone();
        let mut changes = copy.editions().changes(self.subject);
        let mut sent = None;
        loop {
            let review = copy.editions().review(self.subject).await?;
            copy.world().caller(&request)?;
            if review.era != request.get_ref().era {
                return Err(Status::failed_precondition("the source is changing"));
            }
            let edition = edition_to_wire(&review.edition);
            if sent.as_ref() != Some(&edition) {
                if !edition.is_lost {
                    self.send_content(&review.content).await?;
                }
                self.send(Part::Edition(sent.insert(edition).clone()))
                    .await?;
            }
            while timeout(CHECK_PERIOD, changes.next()).await.is_err() {
                let stored = copy.world().store().latest().await.map_err(status)?;
                if stored.editions.get(self.subject.name()) != Some(&review.edition) {
                    break;
                }
            }
        }
    }

    async fn send_content(&mut self, content: &Content) -> Result<(), Status> {
        match content {
            Content::Document(document) => self.send_document(document).await,
            Content::Keys(rows) => self.send_rows(rows).await,
            Content::Overrides(rows) => self.send_rows(rows).await,
        }
    }

    async fn send_document(&self, document: &Document) -> Result<(), Status> {
        let author = |author: &Author| v1::CopiedAuthor {
            name: author.name().to_owned(),
            certified: author.is_certified(),
        };
        let copied = v1::CopiedDocument {
            text: document.text.clone(),
            author: document.origin.author.as_ref().map(author),
            confirmed_by: document.origin.confirmed_by.as_ref().map(author),
            confirm_within_ms: self.files.trial_left_ms(document).await?,
        };
        self.send(Part::Document(copied)).await
    }

    async fn send_rows<R: Row>(&mut self, rows: &Rows<R>) -> Result<(), Status> {
        let digests = rows.digests();
        for (index, shard) in rows.shards().enumerate() {
            if digests[index] != self.digests[index] {
                let shard = Arc::clone(shard);
                let data = in_background(move || shard.encode()).await;
                self.send(Part::Shard(v1::CopiedShard {
                    index: index as u32,
                    data,
                }))
                .await?;
            }
        }
        self.digests = digests;
        Ok(())
    }

    async fn send(&self, part: Part) -> Result<(), Status> {
        let sent = self.parts.send(Ok(v1::CopyPart { part: Some(part) })).await;
        sent.map_err(|_| Status::cancelled("the caller has gone away"))
    }
}

fn edition_to_wire(edition: &Edition) -> v1::Edition {
    let writers = edition
        .writers
        .iter()
        .map(|&(process, number)| v1::EditionWriter { process, number });
    v1::Edition {
        restored_at_ms: edition.restored_at_ms,
        writers: writers.collect(),
        digest: edition.mark.digest,
        is_on_trial: edition.mark.is_on_trial,
        is_lost: edition.is_lost,
    }
}
