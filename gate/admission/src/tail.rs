//! The refusals for the readers of `weir tail`.
//!
//! Each reader has a bounded buffer, which its next question empties. A request never waits for a reader, and in a flood
//! only the few sampled refusals are formatted.

use std::{
    mem,
    net::IpAddr,
    sync::{
        Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use http::{Method, Uri};
use weir_model::{names::clipped, prefix::Prefix, time::Utc};
use weir_proto::gate::v1::TailQuestion;
use weir_system::unix_time;
use weir_traffic::tail::{Batch, MAX_REFUSALS, Refusal};

use crate::reason::Reason;

/// Maximum number of readers. A further one gets an error.
const MAX_READERS: usize = 16;
/// The mean size of a sample while a flood lasts. Nobody could read more.
const FLOOD_SAMPLE: u64 = 4;
/// The time without a question after which a reader is forgotten.
const READER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of a text that a client has chosen, in characters. The rest is left out.
const MAX_TEXT_CHARS: usize = 200;

/// A refused request or call.
pub struct Refused<'a> {
    /// The status of the response. A call has none.
    pub status: Option<u16>,
    /// The reason.
    pub reason: Reason,
    /// The limit that has refused.
    pub limit: Option<&'a str>,
    /// The name of the route or the action.
    pub route: Option<&'a str>,
    /// The client's address.
    pub address: Option<IpAddr>,
    /// The `[[auth]]` that has accepted the customer.
    pub auth: Option<&'a str>,
    /// The customer's name.
    pub customer: Option<&'a str>,
    /// The method and target of a request.
    pub target: Option<(&'a Method, &'a Uri)>,
}

/// The readers of this gate.
#[derive(Default)]
pub struct Tail {
    /// It is written only when a reader comes or goes.
    readers: RwLock<Vec<Reader>>,
    has_readers: AtomicBool,
}

struct Reader {
    question: TailQuestion,
    client: Option<Prefix>,
    /// The time of its last question.
    asked: Mutex<Instant>,
    /// One in this many matching refusals enters the buffer.
    one_in: AtomicU64,
    /// The number of the others since the last question.
    skipped: AtomicU64,
    buffer: Mutex<Vec<Refusal>>,
}

impl Tail {
    /// Returns true if it is worth offering refusals.
    pub fn has_readers(&self) -> bool {
        self.has_readers.load(Relaxed)
    }

    /// Passes a refusal to the readers whose filters it matches.
    pub fn offer(&self, refused: &Refused<'_>) {
        for reader in self.readers().iter().filter(|reader| reader.wants(refused)) {
            reader.add(refused);
        }
    }

    /// Returns a reader's refusals since its previous question.
    pub fn read(&self, question: TailQuestion, client: Option<Prefix>) -> Result<Batch, String> {
        if let Some(reader) = self
            .readers()
            .iter()
            .find(|reader| reader.question == question)
        {
            *lock(&reader.asked) = Instant::now();
            return Ok(reader.take());
        }
        let mut readers = self.readers_mut();
        if readers.len() == MAX_READERS {
            return Err(format!(
                "`weir tail` runs {MAX_READERS} times already; end one, and wait {READER_TIMEOUT:?}"
            ));
        }
        readers.push(Reader {
            question,
            client,
            asked: Mutex::new(Instant::now()),
            skipped: AtomicU64::new(0),
            one_in: AtomicU64::new(1),
            buffer: Mutex::default(),
        });
        self.has_readers.store(true, Relaxed);
        Ok(Batch {
            is_first: true,
            ..Batch::default()
        })
    }

    /// Forgets the readers that have gone.
    pub fn sweep(&self, now: Instant) {
        let is_present = |reader: &Reader| now < *lock(&reader.asked) + READER_TIMEOUT;
        if self.readers().iter().all(is_present) {
            return;
        }
        let mut readers = self.readers_mut();
        readers.retain(is_present);
        self.has_readers.store(!readers.is_empty(), Relaxed);
    }

    fn readers(&self) -> RwLockReadGuard<'_, Vec<Reader>> {
        self.readers.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn readers_mut(&self) -> RwLockWriteGuard<'_, Vec<Reader>> {
        self.readers.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reader {
    fn wants(&self, refused: &Refused<'_>) -> bool {
        let TailQuestion {
            route,
            limit,
            customer,
            ..
        } = &self.question;
        let is_customer = |name: &str| {
            refused.customer == Some(name)
                || refused.auth.is_some()
                    && refused.auth.zip(refused.customer) == name.split_once('/')
        };
        (route.is_none() || route.as_deref() == refused.route)
            && (limit.is_none() || limit.as_deref() == refused.limit)
            && customer.as_deref().is_none_or(is_customer)
            && self.client.is_none_or(|network| {
                refused
                    .address
                    .is_some_and(|address| network.contains_address(address))
            })
    }

    fn add(&self, refused: &Refused<'_>) {
        let one_in = self.one_in.load(Relaxed);
        if fastrand::u64(..one_in) > 0 {
            self.skipped.fetch_add(1, Relaxed);
            return;
        }
        let record = refused.record();
        let mut buffer = lock(&self.buffer);
        buffer.push(record);
        while buffer.len() > MAX_REFUSALS {
            // Earlier and later refusals keep the same chance.
            let dropped = buffer.extract_if(.., |_| fastrand::bool()).count();
            self.skipped.fetch_add(dropped as u64, Relaxed);
            self.one_in.store(one_in.saturating_mul(2), Relaxed);
        }
    }

    fn take(&self) -> Batch {
        let mut buffer = lock(&self.buffer);
        let matched = buffer.len() as u64 + self.skipped.swap(0, Relaxed);
        let is_flood = matched > MAX_REFUSALS as u64;
        self.one_in
            .store(if is_flood { matched / FLOOD_SAMPLE } else { 1 }, Relaxed);
        Batch {
            matched,
            refusals: mem::take(&mut buffer),
            ..Batch::default()
        }
    }
}

impl Refused<'_> {
    #[cold]
    fn record(&self) -> Refusal {
        let now = unix_time();
        let customer = self.customer.map(|name| clipped(name, MAX_TEXT_CHARS));
        Refusal {
            time: format!("{}.{:03}Z", Utc(now.as_secs()), now.subsec_millis()),
            node: String::new(),
            status: self.status,
            reason: self.reason.label().to_owned(),
            limit: self.limit.map(str::to_owned),
            route: self.route.map(str::to_owned),
            address: self
                .address
                .map(|address| address.to_canonical().to_string()),
            customer: match self.auth {
                Some(auth) => customer.map(|name| format!("{auth}/{name}")),
                None => customer,
            },
            method: self
                .target
                .map(|(method, _)| clipped(method.as_str(), MAX_TEXT_CHARS)),
            path: self
                .target
                .map(|(_, uri)| clipped(without_parameters(uri.path()), MAX_TEXT_CHARS)),
        }
    }
}

/// Returns a path up to its first semicolon, after which the servers of Java put the id of a session.
fn without_parameters(path: &str) -> &str {
    path.split_inclusive(';').next().unwrap_or(path)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(customer: &str) -> Refused<'_> {
        Refused {
            status: None,
            reason: Reason::OverLimit,
            limit: None,
            route: None,
            address: None,
            auth: Some("keys"),
            customer: Some(customer),
            target: None,
        }
    }

    #[test]
    fn a_flood_is_sampled_throughout_and_hides_nothing_from_a_filter() {
        fastrand::seed(1);
        let tail = Tail::default();
        let read = |customer: Option<&str>| {
            tail.read(
                TailQuestion {
                    customer: customer.map(str::to_owned),
                    ..TailQuestion::default()
                },
                None,
            )
            .unwrap()
        };
        let filters = [None, Some("quiet"), Some("keys/quiet"), Some("other/quiet")];
        assert_eq!(filters.map(|filter| read(filter).matched), [0; 4]);
        for (customer, times) in [("early", 5_000), ("quiet", 3), ("late", 5_000)] {
            (0..times).for_each(|_| tail.offer(&refused(customer)));
        }
        let batches = filters.map(read);
        let sampled = batches[0].refusals.len();
        assert!((15..=MAX_REFUSALS).contains(&sampled));
        assert_eq!(
            batches
                .each_ref()
                .map(|batch| (batch.refusals.len(), batch.matched)),
            [(sampled, 10_003), (3, 3), (3, 3), (0, 0)]
        );
        let late = batches[0]
            .refusals
            .iter()
            .filter(|one| one.customer.as_deref() == Some("keys/late"));
        assert!((sampled / 4..=3 * sampled / 4).contains(&late.count()));
        for (times, expected) in [(10_000, 1..=15), (0, 0..=0), (50, 50..=50)] {
            (0..times).for_each(|_| tail.offer(&refused("next")));
            assert!(expected.contains(&read(None).refusals.len()), "{times}");
        }
    }

    #[test]
    fn readers_are_bounded_and_forgotten() {
        let tail = Tail::default();
        let accepted = (0..100).filter(|&reader| {
            tail.read(
                TailQuestion {
                    reader,
                    ..TailQuestion::default()
                },
                None,
            )
            .is_ok()
        });
        assert_eq!((accepted.count(), tail.has_readers()), (MAX_READERS, true));
        tail.sweep(Instant::now() + READER_TIMEOUT);
        assert!(!tail.has_readers());
    }
}
