//! The replies to calls with an idempotency key, which their repetitions get again.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use prost::Message as _;
use tokio::sync::watch;
use tracing::warn;
use weir_model::{
    exposition::{Exposition, Kind},
    time::millis,
};
use weir_proto::gate::v1::{CallReply, StoredReply};

use crate::warning::Warning;

/// Maximum length of an idempotency key. A longer one is an error.
pub const MAX_KEY_BYTES: usize = 128;
/// The time for which a reply is repeated.
const LIFETIME: Duration = Duration::from_mins(1);
/// Maximum number of replies. Beyond it the oldest one goes.
const MAX_REPLIES: usize = 100_000;

/// A hash of some values. A reload passes it to another release, so it must stay as it is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Digest([u8; 16]);

impl Digest {
    /// Hashes each value with its length.
    pub fn of<'a>(values: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut hasher = blake3::Hasher::new();
        for value in values {
            hasher
                .update(&(value.len() as u64).to_le_bytes())
                .update(value);
        }
        let mut digest = Self([0; _]);
        hasher.finalize_xof().fill(&mut digest.0);
        digest
    }
}

/// The error for a key that a call with other values has used.
#[derive(Debug, thiserror::Error)]
#[error(
    "a call with other values has used this \"idempotency_key\" in the last 60 s; give each call a key of its own"
)]
pub struct KeyReused;

/// The calls of a gate that have an idempotency key.
#[derive(Default)]
pub struct Repetitions(Mutex<Table>);

/// Invariant: `ends` has each id of `replies` once, in the order of their arrival.
#[derive(Default)]
struct Table {
    /// Each channel closes when its call is decided. The bounds of connections and pipelines limit their number.
    undecided: BTreeMap<Digest, watch::Sender<()>>,
    /// The fingerprint and the encoded reply of each call.
    replies: BTreeMap<Digest, (Digest, Box<[u8]>)>,
    ends: VecDeque<(Instant, Digest)>,
    repeated: u64,
    evicted: u64,
    full: Warning,
}

/// The result of [`Repetitions::claim`].
pub enum Claim<'a> {
    /// The call has to be decided.
    First(FirstCall<'a>),
    /// The call was decided before, with this reply.
    Repeated(CallReply),
}

/// A call whose repetitions wait. If it is dropped without a reply, the next of them is decided.
pub struct FirstCall<'a> {
    repetitions: &'a Repetitions,
    id: Digest,
    fingerprint: Digest,
}

impl Repetitions {
    /// Looks a call up by the `id` of its key, and waits for an earlier one that is undecided. The `fingerprint`
    /// stands for its other values.
    pub async fn claim(&self, id: Digest, fingerprint: Digest) -> Result<Claim<'_>, KeyReused> {
        loop {
            let mut decided = {
                let mut table = self.lock();
                let Some(first) = table.undecided.get(&id) else {
                    if let Some(reply) = table.find(id, fingerprint, Instant::now())? {
                        return Ok(Claim::Repeated(reply));
                    }
                    table.undecided.insert(id, watch::Sender::new(()));
                    return Ok(Claim::First(FirstCall {
                        repetitions: self,
                        id,
                        fingerprint,
                    }));
                };
                first.subscribe()
            };
            // Nothing is sent, so this returns when the channel closes.
            let _ = decided.changed().await;
        }
    }

    /// Returns the replies for the new process of a reload.
    pub(crate) fn export(&self) -> Vec<StoredReply> {
        let table = self.lock();
        let now = Instant::now();
        let stored = table.ends.iter().filter_map(|(end, id)| {
            let (fingerprint, reply) = table.replies.get(id)?;
            Some(StoredReply {
                ends_in_ms: millis(end.checked_duration_since(now)?),
                id: id.0.into(),
                fingerprint: fingerprint.0.into(),
                reply: reply.to_vec(),
            })
        });
        stored.collect()
    }

    /// Reverses [`Self::export`].
    pub(crate) fn import(&self, replies: Vec<StoredReply>) {
        let mut table = self.lock();
        let now = Instant::now();
        for stored in replies {
            if let (Ok(id), Ok(fingerprint)) = (stored.id.try_into(), stored.fingerprint.try_into())
            {
                let end = now + Duration::from_millis(stored.ends_in_ms).min(LIFETIME);
                table.insert(Digest(id), Digest(fingerprint), stored.reply, end);
            }
        }
    }

    pub(crate) fn write_metrics(&self, page: &mut Exposition) {
        let table = self.lock();
        for (name, help, count) in [
            (
                "weir_repeated_calls_total",
                "Calls that got the reply to an earlier one with their idempotency key.",
                table.repeated,
            ),
            (
                "weir_idempotency_keys_evicted_total",
                "Idempotency keys that were dropped early for lack of room.",
                table.evicted,
            ),
        ] {
            page.family(name, Kind::Counter, help).sample(&[], count);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn find(
        &mut self,
        id: Digest,
        fingerprint: Digest,
        now: Instant,
    ) -> Result<Option<CallReply>, KeyReused> {
        while let Some((_, expired)) = self.ends.pop_front_if(|(end, _)| *end <= now) {
            self.replies.remove(&expired);
        }
        match self.replies.get(&id) {
            None => Ok(None),
            Some((first, _)) if *first != fingerprint => Err(KeyReused),
            Some((_, reply)) => {
                self.repeated += 1;
                Ok(CallReply::decode(&**reply).ok())
            }
        }
    }

    fn insert(&mut self, id: Digest, fingerprint: Digest, reply: Vec<u8>, end: Instant) {
        if self
            .replies
            .insert(id, (fingerprint, reply.into()))
            .is_none()
        {
            self.ends.push_back((end, id));
        }
        if self.ends.len() > MAX_REPLIES
            && let Some((_, oldest)) = self.ends.pop_front()
        {
            self.replies.remove(&oldest);
            self.evicted += 1;
            if self.full.claim(Instant::now()) {
                warn!(
                    "more than {MAX_REPLIES} idempotency keys in 60 s; the oldest are dropped, so a late repetition counts again"
                );
            }
        }
    }
}

impl FirstCall<'_> {
    /// Sets the reply that repetitions get once this is dropped.
    pub fn store(&self, reply: &CallReply) {
        let reply = reply.encode_to_vec();
        self.repetitions
            .lock()
            .insert(self.id, self.fingerprint, reply, Instant::now() + LIFETIME);
    }
}

impl Drop for FirstCall<'_> {
    fn drop(&mut self) {
        self.repetitions.lock().undecided.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;

    use super::*;

    fn digest(number: usize) -> Digest {
        Digest((number as u128).to_le_bytes())
    }

    #[test]
    fn a_repetition_waits_for_the_first_call_and_is_decided_if_that_was_refused() {
        let repetitions = Repetitions::default();
        let claim = || repetitions.claim(digest(1), digest(2));
        let refused = claim().now_or_never();
        let (mut second, mut third) = (pin!(claim()), pin!(claim()));
        assert!((&mut second).now_or_never().is_none());
        drop(refused);
        let Some(Ok(Claim::First(admitted))) = second.now_or_never() else {
            panic!("the second call still waits");
        };
        assert!((&mut third).now_or_never().is_none());
        let reply = CallReply {
            remaining: 7,
            ..CallReply::default()
        };
        admitted.store(&reply);
        drop(admitted);
        assert!(matches!(third.now_or_never(), Some(Ok(Claim::Repeated(found))) if found == reply));
    }

    #[test]
    fn a_reply_ends_after_its_lifetime_or_as_the_oldest_of_a_full_table() {
        let mut table = Table::default();
        let now = Instant::now();
        for id in 0..=MAX_REPLIES {
            table.insert(digest(id), digest(0), Vec::new(), now + LIFETIME);
        }
        let mut has = |id, at| table.find(digest(id), digest(0), at).unwrap().is_some();
        assert_eq!(
            [has(0, now), has(1, now), has(1, now + LIFETIME)],
            [false, true, false]
        );
        assert_eq!((table.evicted, table.replies.len()), (1, 0));
    }
}
