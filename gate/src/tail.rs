//! The refusals for the readers of `weir tail`.
//!
//! Each reader has a reservoir of fixed size (Vitter's algorithm R), which its next question empties. A request never
//! waits for a reader, and a refusal is only formatted if it enters a reservoir.

use std::{
    mem,
    net::IpAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant, UNIX_EPOCH},
};

use arc_swap::ArcSwap;
use http::{Method, Uri};
use weir_model::{names::clipped, prefix::Prefix};
use weir_proto::gate::v1::TailQuestion;
use weir_traffic::tail::{Batch, MAX_REFUSALS, Refusal};

use crate::utc::Utc;

/// Maximum number of readers. A further one gets an error.
const MAX_READERS: usize = 16;
/// The time without a question after which a reader is forgotten.
const READER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of a text that a client has chosen, in characters. The rest is left out.
const MAX_TEXT_CHARS: usize = 200;

/// A refused request or call.
pub(crate) struct Refused<'a> {
    pub(crate) status: Option<u16>,
    pub(crate) reason: &'static str,
    pub(crate) limit: Option<&'a str>,
    pub(crate) route: Option<&'a str>,
    pub(crate) address: Option<IpAddr>,
    pub(crate) auth: Option<&'a str>,
    pub(crate) customer: Option<&'a str>,
    pub(crate) target: Option<&'a (Method, Uri)>,
}

/// The readers of this gate.
#[derive(Default)]
pub(crate) struct Tail {
    /// Each reader, with the time of its last question.
    registered: Mutex<Vec<(Arc<Reader>, Instant)>>,
    /// A copy for requests.
    readers: ArcSwap<Vec<Arc<Reader>>>,
    has_readers: AtomicBool,
}

struct Reader {
    question: TailQuestion,
    client: Option<Prefix>,
    /// The matching refusals since the last question that have not entered the reservoir, or have left it.
    skipped: AtomicU64,
    reservoir: Mutex<Vec<Refusal>>,
}

impl Tail {
    pub(crate) fn has_readers(&self) -> bool {
        self.has_readers.load(Relaxed)
    }

    pub(crate) fn offer(&self, refused: &Refused<'_>) {
        for reader in self
            .readers
            .load()
            .iter()
            .filter(|reader| reader.wants(refused))
        {
            reader.add(refused);
        }
    }

    /// Returns a reader's refusals since its previous question.
    pub(crate) fn read(
        &self,
        question: TailQuestion,
        client: Option<Prefix>,
    ) -> Result<Batch, String> {
        let mut registered = lock(&self.registered);
        if let Some((reader, asked)) = registered
            .iter_mut()
            .find(|(reader, _)| reader.question == question)
        {
            *asked = Instant::now();
            return Ok(reader.take());
        }
        if registered.len() == MAX_READERS {
            return Err(format!(
                "`weir tail` runs {MAX_READERS} times already; end one, and wait {READER_TIMEOUT:?}"
            ));
        }
        let reader = Reader {
            question,
            client,
            skipped: AtomicU64::new(0),
            reservoir: Mutex::default(),
        };
        registered.push((Arc::new(reader), Instant::now()));
        self.publish(&registered);
        Ok(Batch::default())
    }

    /// Forgets the readers that have gone.
    pub(crate) fn sweep(&self, now: Instant) {
        let mut registered = lock(&self.registered);
        registered.retain(|(_, asked)| now < *asked + READER_TIMEOUT);
        self.publish(&registered);
    }

    fn publish(&self, registered: &[(Arc<Reader>, Instant)]) {
        self.readers.store(Arc::new(
            registered
                .iter()
                .map(|(reader, _)| reader.clone())
                .collect(),
        ));
        self.has_readers.store(!registered.is_empty(), Relaxed);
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
                    .is_some_and(|address| network.contains_address(address.to_canonical()))
            })
    }

    fn add(&self, refused: &Refused<'_>) {
        let place = fastrand::usize(..MAX_REFUSALS + self.skipped.load(Relaxed) as usize);
        if place < MAX_REFUSALS {
            let record = refused.record();
            let mut reservoir = lock(&self.reservoir);
            if reservoir.len() < MAX_REFUSALS {
                return reservoir.push(record);
            }
            reservoir[place] = record;
        }
        self.skipped.fetch_add(1, Relaxed);
    }

    fn take(&self) -> Batch {
        let skipped = self.skipped.swap(0, Relaxed);
        let mut refusals = mem::take(&mut *lock(&self.reservoir));
        refusals.sort_by(|a, b| a.time.cmp(&b.time));
        Batch {
            matched: refusals.len() as u64 + skipped,
            refusals,
            warnings: Vec::new(),
        }
    }
}

impl Refused<'_> {
    fn record(&self) -> Refusal {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let customer = self.customer.map(|name| clipped(name, MAX_TEXT_CHARS));
        Refusal {
            time: format!("{}.{:03}Z", Utc(now.as_secs()), now.subsec_millis()),
            node: String::new(),
            status: self.status,
            reason: self.reason.to_owned(),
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
                .map(|(_, uri)| clipped(uri.path(), MAX_TEXT_CHARS)),
        }
    }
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
            reason: "over_limit",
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
        assert_eq!(
            batches
                .each_ref()
                .map(|batch| (batch.refusals.len(), batch.matched)),
            [(MAX_REFUSALS, 10_003), (3, 3), (3, 3), (0, 0)]
        );
        let late = batches[0]
            .refusals
            .iter()
            .filter(|one| one.customer.as_deref() == Some("keys/late"));
        assert!((15..=35).contains(&late.count()));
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
