//! The network between regions. With faults it loses, delays and repeats messages.

use std::{collections::BTreeMap, time::Duration};

use weir_model::{Nanos, PolicyVersion, regions::WorldNews};

use super::files::NAMES;
use crate::rng::Rng;

/// The delay of each region's uplink. The first three have round trips of 80, 160 and 240 ms.
const UPLINKS_MS: [u64; NAMES.len()] = [0, 40, 80, 40];
/// Maximum further delay of a late message.
const MAX_LATENESS_MS: u64 = 10_000;

/// One half of an exchange.
#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) is_response: bool,
    pub(super) news: WorldNews,
    /// The version of the limits file, if the sender is the source.
    pub(super) numbers: Option<PolicyVersion>,
}

#[derive(Debug, Default)]
pub(super) struct Links {
    has_faults: bool,
    /// The end of the cut of each direction.
    cut_until: [[Nanos; NAMES.len()]; NAMES.len()],
    /// Messages by their arrival and their number.
    in_flight: BTreeMap<(Nanos, u64), Message>,
    sent: u64,
}

impl Links {
    pub(super) fn new(has_faults: bool) -> Self {
        Self {
            has_faults,
            ..Self::default()
        }
    }

    pub(super) fn cut(&mut self, from: usize, to: usize, until: Nanos) {
        self.cut_until[from][to] = until.max(self.cut_until[from][to]);
    }

    pub(super) fn is_cut(&self, from: usize, to: usize, now: Nanos) -> bool {
        now < self.cut_until[from][to]
    }

    /// Returns true if every message arrives in time.
    pub(super) fn are_sound(&self, now: Nanos) -> bool {
        !self.has_faults && self.cut_until.as_flattened().iter().all(|&end| end <= now)
    }

    pub(super) fn send(&mut self, message: Message, now: Nanos, rng: &mut Rng) {
        for arrival in self.arrivals(message.from, message.to, now, rng) {
            self.schedule(arrival, message.clone());
        }
    }

    /// Returns the times at which a message arrives: never, once or twice.
    pub(super) fn arrivals(&self, from: usize, to: usize, now: Nanos, rng: &mut Rng) -> Vec<Nanos> {
        if self.is_cut(from, to, now) {
            return Vec::new();
        }
        let arrival = now + Duration::from_millis(UPLINKS_MS[from] + UPLINKS_MS[to]);
        let late =
            (self.has_faults && rng.one_in(10)).then(|| arrival + rng.up_to_ms(MAX_LATENESS_MS));
        let in_time = (!self.has_faults || !rng.one_in(10)).then_some(arrival);
        late.into_iter().chain(in_time).collect()
    }

    pub(super) fn next_arrival(&mut self, now: Nanos) -> Option<Message> {
        let first = self.in_flight.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }

    fn schedule(&mut self, arrival: Nanos, message: Message) {
        self.sent += 1;
        self.in_flight.insert((arrival, self.sent), message);
    }
}
