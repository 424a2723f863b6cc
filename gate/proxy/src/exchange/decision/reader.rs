//! The reading of a whole body, for the limits that look into it.

use std::{cell::Cell, rc::Rc, time::Instant};

use bytes::Bytes;
use futures::{FutureExt as _, future::LocalBoxFuture};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use weir_admission::{BodySource, Unread};

use crate::{
    body::{
        Inbound,
        budget::{Budget, Holding},
    },
    exchange::state::HashedValues,
    watch::{Phase, Watch},
};

/// The course of the reading.
#[derive(Clone, Copy)]
pub(super) enum Progress {
    NotBegun,
    Reading,
    Ended(Instant),
}

pub(super) struct Reader<'a> {
    /// It has the read bytes again afterwards.
    pub(super) body: &'a mut Option<Inbound>,
    pub(super) max_bytes: u64,
    pub(super) budget: Budget,
    pub(super) watch: Rc<Watch>,
    pub(super) progress: &'a Cell<Progress>,
    /// The values for the access log.
    pub(super) values: HashedValues,
}

/// Bytes that count in the budget for as long as any slice of them exists.
struct Held {
    bytes: Vec<u8>,
    holding: Holding,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Reader<'_> {
    async fn read_whole(&mut self) -> Result<Bytes, Unread> {
        let Some(mut rest) = self.body.take() else {
            return Ok(Bytes::new());
        };
        let mut held = Held {
            bytes: Vec::new(),
            holding: self.budget.holding(),
        };
        self.progress.set(Progress::Reading);
        self.watch.enter(Phase::Uploading);
        self.watch.collects_since.set(Some(Instant::now()));
        let ended = self.fill(&mut held, &mut rest).await;
        self.watch.collects_since.set(None);
        self.watch.enter(Phase::Deciding);
        self.progress.set(Progress::Ended(Instant::now()));
        let read = Bytes::from_owner(held);
        *self.body = match ended {
            Ok(()) if read.is_empty() => None,
            Ok(()) => Some(Inbound::replayed(read.clone(), Bytes::new().into())),
            Err(Unread::Incomplete) => None,
            Err(_) => Some(Inbound::replayed(read.clone(), rest)),
        };
        ended.map(|()| read)
    }

    /// Moves the body into `held`. After an error, the two still have all bytes of it.
    async fn fill(&self, held: &mut Held, body: &mut Inbound) -> Result<(), Unread> {
        let longest = body.size_hint().exact().unwrap_or(self.max_bytes);
        if longest > self.max_bytes {
            return Err(Unread::TooLarge);
        }
        while let Some(frame) = body.frame().await {
            let Ok(part) = frame.map_err(|_| Unread::Incomplete)?.into_data() else {
                break;
            };
            self.watch.note_progress();
            if let Err(unread) = held.append(&part, longest) {
                let rest = std::mem::replace(body, Bytes::new().into());
                *body = Inbound::replayed(part, rest);
                return Err(unread);
            }
        }
        Ok(())
    }
}

impl Held {
    /// Grows with the bytes that arrive, so that a declared length alone takes nothing from the budget.
    fn append(&mut self, part: &[u8], longest: u64) -> Result<(), Unread> {
        let longest = usize::try_from(longest).unwrap_or(usize::MAX);
        let length = self.bytes.len() + part.len();
        if length > longest {
            return Err(Unread::TooLarge);
        }
        if length > self.holding.bytes() {
            let doubled = (2 * self.holding.bytes()).min(self.holding.budget().max());
            let capacity = doubled.clamp(length, longest);
            if !self.holding.try_grow_to(capacity) {
                return Err(Unread::NoRoom);
            }
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(part);
        Ok(())
    }
}

impl BodySource for Reader<'_> {
    fn read(&mut self) -> LocalBoxFuture<'_, Result<Bytes, Unread>> {
        self.read_whole().boxed_local()
    }

    fn note_value(&mut self, part: String, hash: Option<String>) {
        self.values.insert(part, hash);
    }
}
