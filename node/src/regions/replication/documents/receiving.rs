//! The receiving end of a stream. It never waits for a write, since unread parts would block the whole connection.

use std::{convert::Infallible, fmt::Display, sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tonic::{Code, Status, Streaming, transport::Channel};
use tracing::debug;
use weir_coord::zookeeper::{Author, DocumentKind, Edition, Mark};
use weir_model::{
    regions::WorldRecord,
    requests::{ApiKey, Override},
};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    regions::v1::{self, copy_part::Part, documents_client::DocumentsClient},
};
use weir_system::in_background;

use crate::{
    regions::editions::{Content, Rows, Subject, digest},
    requests::{LocalCopy, status},
};

/// Pause before a stream is opened again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// The content of a subject in another fleet. Clones share it.
#[derive(Clone, Debug)]
pub(super) enum Received {
    Document(DocumentKind, Arc<v1::CopiedDocument>),
    Keys(Rows<ApiKey>),
    Overrides(Rows<Override>),
}

/// An edition that has arrived in full.
#[derive(Clone, Debug)]
pub(super) struct Offer {
    pub(super) edition: Edition,
    pub(super) content: Received,
    pub(super) received_at: Instant,
}

/// The latest offer, or the defect of a message; `None` without a stream.
pub(super) type Offered = Option<Result<Offer, Status>>;

pub(super) fn client(channel: Channel) -> DocumentsClient<Channel> {
    DocumentsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// Passes on the editions of the record's source, and never returns.
pub(super) async fn receive(
    copy: LocalCopy,
    record: WorldRecord,
    subject: Subject,
    offers: watch::Sender<Offered>,
) {
    // A large table arrives even if no single stream lasts long enough.
    let mut received = None;
    loop {
        let Err(error) = follow(&copy, &record, subject, &mut received, &offers).await;
        debug!(
            subject = subject.name(),
            reason = error.message(),
            "no stream from the source"
        );
        let defect = (error.code() == Code::DataLoss).then_some(Err(error));
        if defect.is_some() || offers.borrow().is_some() {
            offers.send_replace(defect);
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

async fn follow(
    copy: &LocalCopy,
    record: &WorldRecord,
    subject: Subject,
    received: &mut Option<Received>,
    offers: &watch::Sender<Offered>,
) -> Result<Infallible, Status> {
    let received = match received {
        Some(received) => received,
        None => received.insert(Received::based_on(
            copy.editions().read(subject).await.map_err(status)?.0,
        )),
    };
    let world = copy.world();
    let mut client = client(world.channel(&record.source).await?);
    let request = world.request(v1::CopyRequest {
        era: record.era,
        ..received.request(subject)
    });
    let stream = async {
        let mut parts = client.follow(request).await?.into_inner();
        while let Some(edition) = received.read(&mut parts).await? {
            offers.send_replace(Some(Ok(Offer {
                edition,
                content: received.clone(),
                received_at: Instant::now(),
            })));
        }
        Err(Status::unavailable("the stream has ended"))
    };
    stream
        .await
        .inspect_err(|_| world.distrust_channel(&record.source))
}

impl Received {
    /// Begins with this fleet's content, so that equal shards need not be sent.
    pub(super) fn based_on(own: Content) -> Self {
        match own {
            Content::Document(own) => Self::Document(own.kind, Arc::default()),
            Content::Keys(rows) => Self::Keys(rows),
            Content::Overrides(rows) => Self::Overrides(rows),
        }
    }

    /// Returns the request for the parts that differ from these.
    pub(super) fn request(&self, subject: Subject) -> v1::CopyRequest {
        let digests = match self {
            Self::Document(..) => Vec::new(),
            Self::Keys(rows) => rows.digests(),
            Self::Overrides(rows) => rows.digests(),
        };
        v1::CopyRequest {
            subject: subject.to_wire().into(),
            era: 0,
            digests,
        }
    }

    /// Reads parts until an edition is complete, or the stream ends.
    pub(super) async fn read(
        &mut self,
        parts: &mut Streaming<v1::CopyPart>,
    ) -> Result<Option<Edition>, Status> {
        while let Some(v1::CopyPart { part }) = parts.message().await? {
            if let Some(Part::Edition(edition)) = part {
                return self.complete(&edition).map(Some);
            }
            let known = self.clone();
            *self = in_background(|| known.with(part)).await?;
        }
        Ok(None)
    }

    fn with(mut self, part: Option<Part>) -> Result<Self, Status> {
        let index = |shard: &v1::CopiedShard| {
            u8::try_from(shard.index).map_err(|_| malformed("shard.index", "it is above 255"))
        };
        let decoded = match (&mut self, part) {
            (Self::Document(kind, _), Some(Part::Document(document))) => {
                for author in document.author.iter().chain(&document.confirmed_by) {
                    Author::claimed(&author.name)
                        .map_err(|error| malformed("document.author", error))?;
                }
                return Ok(Self::Document(*kind, Arc::new(document)));
            }
            (Self::Keys(rows), Some(Part::Shard(shard))) => rows.set(index(&shard)?, &shard.data),
            (Self::Overrides(rows), Some(Part::Shard(shard))) => {
                rows.set(index(&shard)?, &shard.data)
            }
            _ => return Err(malformed("part", "it does not belong to the subject")),
        };
        decoded.map_err(|error| malformed("shard.data", error))?;
        Ok(self)
    }

    /// Checks that the parts so far are those of an edition.
    fn complete(&self, edition: &v1::Edition) -> Result<Edition, Status> {
        let writers = &edition.writers;
        if !(1..=Edition::MAX_WRITERS).contains(&writers.len())
            || !writers.is_sorted_by_key(|writer| writer.number)
        {
            return Err(malformed(
                "edition.writers",
                "they are missing, too many or out of order",
            ));
        }
        let found = match self {
            Self::Document(_, document) => digest(&document.text),
            Self::Keys(rows) => rows.digest(),
            Self::Overrides(rows) => rows.digest(),
        };
        if found != edition.digest && !edition.is_lost {
            return Err(malformed("edition.digest", "it does not match the content"));
        }
        Ok(Edition {
            restored_at_ms: edition.restored_at_ms,
            writers: writers
                .iter()
                .map(|writer| (writer.process, writer.number))
                .collect(),
            mark: Mark {
                digest: edition.digest,
                is_on_trial: edition.is_on_trial,
                ..Mark::default()
            },
            is_lost: edition.is_lost,
        })
    }
}

fn malformed(field: &str, reason: impl Display) -> Status {
    Status::data_loss(format!(
        "cannot read {field} in a message of another region: {reason}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_undamaged_shards_complete_an_edition() {
        let empty = Rows::<ApiKey>::default().updated(&Default::default());
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let key = ApiKey {
                hash: std::array::from_fn(|_| random.u8(..)),
                auth: "partners".to_owned(),
                customer: "acme".to_owned(),
                plan: None,
                scopes: Vec::new(),
                created_at_seconds: seed,
                expires_at_seconds: None,
            };
            let index = ApiKey::shard_of(&key.hash);
            let source = empty.updated(&[key].into_iter().collect());
            let edition = v1::Edition {
                writers: vec![v1::EditionWriter::default()],
                digest: source.digest(),
                ..v1::Edition::default()
            };
            let receive = |shard| {
                Received::Keys(empty.clone())
                    .with(Some(Part::Shard(shard)))?
                    .complete(&edition)
            };
            let mut shard = v1::CopiedShard {
                index: index.into(),
                data: source.shards().nth(index.into()).unwrap().encode(),
            };
            assert!(receive(shard.clone()).is_ok(), "seed {seed}");
            let at = random.usize(..shard.data.len());
            match random.u8(..3) {
                0 => shard.index += random.u32(1..512),
                1 => shard.data.truncate(at),
                _ => shard.data[at] ^= random.u8(1..),
            }
            assert_eq!(
                receive(shard).unwrap_err().code(),
                Code::DataLoss,
                "seed {seed}"
            );
        }
    }
}
