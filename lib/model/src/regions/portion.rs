//! The places that one region may use, over time (rule 25).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{Places, WorldSeed};

/// The places of a region from a time until the next span begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Span {
    /// The start, in milliseconds since 1970.
    pub from_ms: u64,
    /// The places.
    pub places: Places,
}

/// The part of the worldwide limits that the hosts of a region enforce. The default is no part at all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Portion {
    /// A number that grows with each change, also if the fleet leaves a world and joins another.
    pub revision: u64,
    /// The seed with which all regions hash the keys of worldwide limits.
    pub seed: WorldSeed,
    /// The places that no other region uses now. Packet limits have these.
    pub places: Places,
    /// The places for quotas and rates of requests, by ascending time. There are none before the first span.
    pub spans: Vec<Span>,
}

impl Portion {
    /// Maximum number of spans. Beyond it, the two oldest become one with the places that both have.
    pub const MAX_SPANS: usize = 64;

    /// Returns a portion that has always had these places.
    #[must_use]
    pub fn new(revision: u64, seed: WorldSeed, places: Places) -> Self {
        Self {
            revision,
            seed,
            places,
            spans: Vec::from([Span { from_ms: 0, places }]),
        }
    }

    /// Returns the places for the window of a quota that began at this time.
    #[must_use]
    pub fn for_window(&self, start_ms: u64) -> Places {
        let span = self.spans.iter().rfind(|span| span.from_ms <= start_ms);
        span.map_or(Places::NONE, |span| span.places)
    }

    /// Returns the places for a bucket that fills in `fill_ms`.
    ///
    /// A new place counts after two such times, since an unused bucket is full at once. The place's former region may
    /// just have spent its burst, and a bucket there refills at the old rate until its next charge.
    #[must_use]
    pub fn for_bucket(&self, fill_ms: u64, now_ms: u64) -> Places {
        let since_ms = now_ms.saturating_sub(fill_ms.saturating_mul(2));
        let later = self
            .spans
            .iter()
            .rev()
            .take_while(|span| span.from_ms > since_ms);
        later.fold(self.places & self.for_window(since_ms), |places, span| {
            places & span.places
        })
    }

    /// Returns the time from which no window begins with other places than these.
    #[must_use]
    pub fn confined_since_ms(&self, places: Places) -> u64 {
        let within = self
            .spans
            .iter()
            .rev()
            .take_while(|span| places.includes(span.places));
        within.last().map_or(0, |span| span.from_ms)
    }

    /// Gives up all other places than these, for quotas from a time on. Returns true if that is a change.
    pub fn lower(&mut self, places: Places, from_ms: u64) -> bool {
        self.change(from_ms, |own| own & places)
    }

    /// Adds places, for request limits from a time on.
    pub fn raise(&mut self, places: Places, from_ms: u64) {
        self.change(from_ms, |own| own | places);
    }

    fn change(&mut self, from_ms: u64, changed: impl Fn(Places) -> Places) -> bool {
        let before = self.clone();
        self.places = changed(self.places);
        let first = self.spans.partition_point(|span| span.from_ms < from_ms);
        let places = self.for_window(from_ms);
        self.spans.insert(first, Span { from_ms, places });
        for span in &mut self.spans[first..] {
            span.places = changed(span.places);
        }
        self.spans.dedup_by_key(|span| span.places);
        if self.spans.len() > Self::MAX_SPANS {
            let second = self.spans.remove(1);
            self.spans[0].places = self.spans[0].places & second.places;
        }
        let is_changed = *self != before;
        self.revision += u64::from(is_changed);
        is_changed
    }
}
