//! A generator for classes of senders, whose packets follow each other in a random order.
//!
//! An empty bucket admits the first packets after each pause of the generator. In any fixed order, one class
//! would always be first. In a random one, all packets have the same odds at a limiter without preferences.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use anyhow::Result;
use weir_reference::rng::Rng;

use super::{
    generator::{self, Feed, Generator, Sent},
    pace::Pace,
    query::{Path, Template},
    senders::{Class, Senders},
    socket::BATCH,
};
use crate::namespace::Namespace;

/// Resolution of the choice between streams.
const SIDES: u64 = 1 << 40;

/// Queries of some senders to one host. Those of each newcomer have consecutive numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stream {
    pub path: Path,
    pub senders: Senders,
}

/// Sends its streams. Dropping it ends them.
#[derive(Debug)]
pub(crate) struct Mix {
    generator: Generator,
    offered: Arc<ByClass>,
}

type ByClass = [AtomicU64; Class::ALL.len()];

impl Mix {
    /// Starts a thread in `namespace` that sends through `interface`. All rates are zero at first.
    pub(crate) fn start(
        namespace: &Namespace,
        interface: &str,
        streams: &[Stream],
        seed: u64,
    ) -> Result<Self> {
        let feed = RandomOrder::new(streams, seed, generator::now_ns());
        Ok(Self {
            offered: Arc::clone(&feed.offered),
            generator: Generator::with_feed(namespace, interface, streams.len(), feed)?,
        })
    }

    /// Sets the mean rate of every stream, in packets per second.
    pub(crate) fn set_rates(&self, rates: &[f64]) {
        self.generator.set_rates(rates);
    }

    /// Returns the packets of a class so far, including any that the kernel refused to send.
    pub(crate) fn offered(&self, class: Class) -> u64 {
        self.offered[class as usize].load(Ordering::Relaxed)
    }

    /// Returns the totals so far.
    pub(crate) fn sent(&self) -> Sent {
        self.generator.sent()
    }
}

struct RandomOrder {
    streams: Vec<PreparedStream>,
    /// Pace of all streams together.
    pace: Pace,
    rng: Rng,
    frames: Vec<Vec<u8>>,
    offered: Arc<ByClass>,
}

struct PreparedStream {
    senders: Senders,
    template: Template,
    /// Number of the last query of each newcomer; empty for other classes.
    last_numbers: Vec<u16>,
}

impl RandomOrder {
    fn new(streams: &[Stream], seed: u64, now_ns: u64) -> Self {
        let prepare = |Stream { path, senders }: &Stream| PreparedStream {
            template: Template::new(path, senders.class.source_port()),
            last_numbers: match senders.class {
                Class::Newcomer => vec![0; senders.count() as usize],
                _ => Vec::new(),
            },
            senders: senders.clone(),
        };
        Self {
            streams: streams.iter().map(prepare).collect(),
            pace: Pace::new(now_ns, 1),
            rng: Rng::new(seed),
            frames: vec![Vec::new(); BATCH],
            offered: Arc::default(),
        }
    }

    /// Writes the frame with this index, for a stream that is chosen in proportion to the rates.
    fn write(&mut self, index: usize, rates: &[f64], total: f64) {
        let mut rest = total * self.rng.below(SIDES) as f64 / SIDES as f64;
        let mut chosen = 0;
        while chosen + 1 < rates.len() && rest >= rates[chosen] {
            rest -= rates[chosen];
            chosen += 1;
        }
        let stream = &mut self.streams[chosen];
        let senders = &stream.senders;
        let sender = self.rng.below(senders.count().into()) as u32;
        let mut number = 0;
        if let Some(last) = stream.last_numbers.get_mut(sender as usize) {
            *last = last.wrapping_add(1);
            number = *last;
        }
        let source = senders.pool.address(senders.numbers.start + sender);
        stream
            .template
            .write(source, number, &mut self.frames[index]);
        self.offered[senders.class as usize].fetch_add(1, Ordering::Relaxed);
    }
}

impl Feed for RandomOrder {
    fn send_due(&mut self, now_ns: u64, rates: &[f64], send: impl Fn(&[&[u8]])) -> u64 {
        let total: f64 = rates.iter().sum();
        let skipped = self.pace.advance(now_ns, &[total]);
        let mut due = self.pace.take_due(0);
        while due > 0 {
            let count = due.min(BATCH);
            (0..count).for_each(|index| self.write(index, rates, total));
            send(&Vec::from_iter(
                self.frames[..count].iter().map(Vec::as_slice),
            ));
            due -= count;
        }
        skipped
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, collections::BTreeSet};

    use super::*;
    use crate::fleet::Plan;

    #[test]
    fn classes_keep_their_rates_and_are_first_equally_often() {
        let plan = Plan::new("test", 1, 1, 1).unwrap();
        let path = Path::from_client(&plan.clients[0], &plan.hosts[0]);
        let streams = [
            Senders::established(5..25),
            Senders::newcomers(0..1),
            Senders::random(),
        ];
        let mut feed = RandomOrder::new(&streams.map(|senders| Stream { path, senders }), 1, 0);
        let batches = RefCell::new(Vec::new());
        for millisecond in 1..=2_000 {
            feed.send_due(millisecond * 1_000_000, &[1e3, 0.0, 9e3], |batch| {
                let frames = batch.iter().map(|frame| frame.to_vec());
                batches.borrow_mut().push(Vec::from_iter(frames));
            });
        }
        let batches = batches.into_inner();
        let is_client =
            |frame: &&Vec<u8>| frame[34..36] == Class::Established.source_port().to_be_bytes();
        let (clients, flood): (Vec<_>, Vec<_>) = batches.iter().flatten().partition(is_client);
        let sources = |frames: &[&Vec<u8>]| {
            BTreeSet::from_iter(frames.iter().map(|frame| &frame[26..30])).len()
        };
        assert_eq!(clients.len() + flood.len(), 20_000);
        assert!((1_850..2_150).contains(&clients.len()), "{}", clients.len());
        assert_eq!(sources(&clients), 20);
        assert!(sources(&flood) > flood.len() - 10);
        let first = batches
            .iter()
            .map(|batch| &batch[0])
            .filter(is_client)
            .count();
        assert!((150..250).contains(&first), "{first}");
        let offered =
            Class::ALL.map(|class| feed.offered[class as usize].load(Ordering::Relaxed) as usize);
        assert_eq!(offered, [clients.len(), 0, flood.len(), 0]);
    }
}
