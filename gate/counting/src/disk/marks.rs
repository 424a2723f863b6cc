//! The marks of a file, which a gate keeps in memory to write that file anew.
//!
//! There is one for each strict key, and none is ever looked up. So they are packed into a log, where the mark of a
//! quota takes about 19 bytes.

use std::{iter, mem::take, num::NonZeroU64, time::Duration};

use prost::encoding::{decode_varint, encode_varint};
use weir_gate_core::{Bucket, Counter, Key, Partition, Record, RecordKind, Window};
use weir_model::time::nanos_of;

/// The size of a page. All have the same, so a log that grows reuses the memory that it frees.
const PAGE_BYTES: usize = 1 << 10;
/// Replaced marks are removed when the recent ones take more than one part in this number of the others.
const GROWTH_DIVISOR: usize = 16;
/// The size of a key without its first byte, which is the partition.
const KEY_BYTES: usize = size_of::<Key>() - 1;
/// The size of a bucket's mark with the largest numbers.
const MAX_MARK_BYTES: usize = KEY_BYTES + 1 + 3 * 10 + 5;

/// The byte after the key, which selects the numbers that follow.
const WINDOW: u8 = 0;
/// A window with the end of the previous one on its page.
const SAME_WINDOW: u8 = 1;
const BUCKET: u8 = 2;
const BUCKET_WITH_ONLY_USE: u8 = 3;

/// The marks of one partition. A later mark of a key replaces the earlier ones.
#[derive(Debug)]
pub(super) struct Marks {
    partition: Partition,
    /// One mark for each key, in the order of the keys.
    sorted: Log,
    /// The later marks, in the order of their writes.
    recent: Log,
}

/// Invariant: each page consists of whole marks.
#[derive(Debug, Default)]
struct Log {
    pages: Vec<Vec<u8>>,
    /// The end of the latest window on the last page.
    last_end_s: Option<u64>,
}

#[derive(Clone, Copy)]
struct Mark {
    key: Key,
    counter: Counter,
    /// The Unix time of the write. Only a bucket needs it.
    written_ns: u64,
}

impl Marks {
    pub(super) fn new(partition: Partition) -> Self {
        Self {
            partition,
            sorted: Log::default(),
            recent: Log::default(),
        }
    }

    /// Adds a mark of this partition that was written at the time `unix`.
    pub(super) fn add(&mut self, key: Key, counter: Counter, unix: Duration) {
        debug_assert_eq!(key.partition(), self.partition);
        if self.recent.pages.len() > self.sorted.pages.len() / GROWTH_DIVISOR + 1 {
            self.compact(|_| true);
        }
        let written_ns = nanos_of(unix);
        self.recent.append(Mark {
            key,
            counter,
            written_ns,
        });
    }

    /// Returns the marks as of the time `unix` in the order of their keys, and forgets those that have expired.
    pub(super) fn live(&mut self, unix: Duration) -> impl Iterator<Item = Record> {
        self.compact(|mark| !mark.aged(unix).has_expired(unix));
        unpacked(&self.sorted.pages, self.partition).map(move |mark| mark.aged(unix))
    }

    /// Moves the recent marks among the sorted ones. The new pages take the memory of the old ones, one after another.
    fn compact(&mut self, is_kept: impl Fn(&Mark) -> bool) {
        let mut recent = Vec::from_iter(unpacked(take(&mut self.recent).pages, self.partition));
        recent.sort_by_key(|mark| mark.key);
        let mut recent = recent.into_iter().peekable();
        let mut sorted = unpacked(take(&mut self.sorted).pages, self.partition).peekable();
        while let Some(mut mark) = sorted
            .next_if(|old| recent.peek().is_none_or(|new| old.key <= new.key))
            .or_else(|| recent.next())
        {
            while let Some(later) = recent.next_if(|later| later.key == mark.key) {
                mark = later;
            }
            if is_kept(&mark) {
                self.sorted.append(mark);
            }
        }
    }
}

impl Log {
    fn append(&mut self, mark: Mark) {
        let is_full = |page: &Vec<u8>| page.len() + MAX_MARK_BYTES > PAGE_BYTES;
        if self.pages.last().is_none_or(is_full) {
            self.pages.push(Vec::with_capacity(PAGE_BYTES));
            self.last_end_s = None;
        }
        let last = self.pages.len() - 1;
        mark.pack(&mut self.pages[last], &mut self.last_end_s);
    }
}

/// Returns the marks on the pages of a log.
fn unpacked(
    pages: impl IntoIterator<Item: AsRef<[u8]>>,
    partition: Partition,
) -> impl Iterator<Item = Mark> {
    pages.into_iter().flat_map(move |page| {
        let mut position = 0;
        let mut last_end_s = None;
        iter::from_fn(move || {
            let page = page.as_ref();
            let mut rest = Some(&page[position..]).filter(|rest| !rest.is_empty())?;
            let mark = Mark::unpack(&mut rest, partition, &mut last_end_s);
            position = page.len() - rest.len();
            Some(mark.expect("a page has whole marks"))
        })
    })
}

impl Mark {
    fn aged(self, unix: Duration) -> Record {
        let record = Record {
            key: self.key,
            counter: self.counter,
            kind: RecordKind::Mark,
        };
        record.aged(Duration::from_nanos(self.written_ns), unix)
    }

    fn pack(self, page: &mut Vec<u8>, last_end_s: &mut Option<u64>) {
        let (kind, numbers): (u8, &[u64]) = match self.counter {
            Counter::Window(Window { count, end_s }) => match last_end_s.replace(end_s) {
                Some(last) if last == end_s => (SAME_WINDOW, &[count]),
                _ => (WINDOW, &[count, end_s]),
            },
            Counter::Bucket(bucket) => (
                match bucket.has_only_use {
                    true => BUCKET_WITH_ONLY_USE,
                    false => BUCKET,
                },
                &[
                    bucket.full_at_ns,
                    bucket.tokens.get(),
                    bucket.burst.into(),
                    self.written_ns,
                ],
            ),
        };
        page.extend_from_slice(&self.key.0.map(u64::to_be_bytes).as_flattened()[1..]);
        page.push(kind);
        for &number in numbers {
            encode_varint(number, page);
        }
    }

    /// Removes the first mark from the rest of a page.
    fn unpack(
        bytes: &mut &[u8],
        partition: Partition,
        last_end_s: &mut Option<u64>,
    ) -> Option<Self> {
        let (tail, rest) = bytes.split_first_chunk::<KEY_BYTES>()?;
        let (&kind, rest) = rest.split_first()?;
        *bytes = rest;
        let mut key = [[partition.0; size_of::<u64>()]; 2];
        key.as_flattened_mut()[1..].copy_from_slice(tail);
        let mut number = || decode_varint(bytes).ok();
        let (counter, written_ns) = if let WINDOW | SAME_WINDOW = kind {
            let count = number()?;
            if kind == WINDOW {
                *last_end_s = number();
            }
            let end_s = (*last_end_s)?;
            (Counter::Window(Window { count, end_s }), 0)
        } else {
            let bucket = Bucket {
                full_at_ns: number()?,
                tokens: NonZeroU64::new(number()?)?,
                burst: number()?.try_into().ok()?,
                has_only_use: kind == BUCKET_WITH_ONLY_USE,
            };
            (Counter::Bucket(bucket), number()?)
        };
        Some(Self {
            key: Key(key.map(u64::from_be_bytes)),
            counter,
            written_ns,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use fastrand::Rng;

    use super::*;

    /// Returns a number of any length.
    fn number(random: &mut Rng) -> u64 {
        random.u64(..) >> random.u32(..u64::BITS)
    }

    fn counter(random: &mut Rng) -> Counter {
        if random.bool() {
            let ends_s = [1 << 40, 1 << 41, number(random)];
            let end_s = ends_s[random.usize(..ends_s.len())];
            let count = number(random);
            return Counter::Window(Window { count, end_s });
        }
        Counter::Bucket(Bucket {
            full_at_ns: number(random),
            tokens: NonZeroU64::MIN.saturating_add(number(random)),
            burst: number(random) as u32,
            has_only_use: random.bool(),
        })
    }

    #[test]
    fn the_log_has_the_marks_of_a_map_in_bounded_memory() {
        for seed in 0..40 {
            let mut random = Rng::with_seed(seed);
            let partition = Partition(random.u8(..));
            let first = u64::from(partition.0) << 56;
            let keys = Vec::from_iter(
                (0..random.usize(1..400))
                    .map(|_| Key([first | random.u64(..1 << 56), random.u64(..)])),
            );
            let mut marks = Marks::new(partition);
            let mut map = BTreeMap::new();
            for step in 1..=2_000 {
                let unix = Duration::from_nanos(number(&mut random));
                let record = Record {
                    key: keys[random.usize(..keys.len())],
                    counter: counter(&mut random),
                    kind: RecordKind::Mark,
                };
                marks.add(record.key, record.counter, unix);
                map.insert(record.key, (record, unix));
                if step % 500 == 0 {
                    let aged = |(record, written): &(Record, Duration)| record.aged(*written, unix);
                    map.retain(|_, mark| !aged(mark).has_expired(unix));
                    assert!(marks.live(unix).eq(map.values().map(aged)), "seed {seed}");
                }
                let most = 2 * map.len() * MAX_MARK_BYTES / PAGE_BYTES + 3;
                let pages = || marks.sorted.pages.iter().chain(&marks.recent.pages);
                assert!(pages().count() <= most, "seed {seed}");
                let has_its_size = |page: &Vec<u8>| page.capacity() == PAGE_BYTES;
                assert!(pages().all(has_its_size), "seed {seed}");
            }
        }
    }
}
