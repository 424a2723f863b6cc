//! Marks of strict limits, and the answers that wait for them.
//!
//! An admission leaves the owner when two things hold. The backup has the new count in memory, so the death of one
//! gate loses no token. And both disks have a *mark* at or above that count, so a power cut admits nothing twice. A
//! mark runs ahead of the count by up to one step, and is renewed halfway, so few answers wait for a disk.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;

use super::{
    context::{Context, Released},
    stream::Outgoing,
};
use crate::{
    counter::Counter,
    key::Key,
    key_map::KeyMap,
    limit::{Limit, Outcome},
    message::{Record, RecordKind},
    peer::Pending,
    rules::Mutation,
    time::nanos,
};

/// A step is one part in this number of the quota or burst, and at least one token.
const STEP_DIVISOR: u64 = 100;
/// The least time by which the mark of a bucket runs ahead. The bucket refills that much while the next owner starts.
const MIN_BUCKET_LEAD: Duration = Duration::from_millis(500);
/// The time after which the mark of an unused key is set back to its count, and leaves the memory.
const MAX_IDLE: Duration = Duration::from_secs(60);
/// Maximum number of marks in memory for a partition, times the number of gates. Beyond it, the half that was unused
/// for longest is treated as after [`MAX_IDLE`].
const MAX_MARKS_PER_GATE: usize = 512;
/// Maximum number of held answers of one partition. Further requests are refused.
const MAX_HELD: usize = 4_096;
/// The time after which a held answer becomes a refusal. Its hits stay counted.
const MAX_HOLD: Duration = Duration::from_secs(2);

/// The conditions under which a change is safe.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Barrier {
    /// Replicas have received this change.
    received: u64,
    /// Replicas have stored the marks up to this change.
    stored: u64,
    /// This gate has finished this write.
    write: u64,
}

impl Barrier {
    pub(super) fn is_passed(self, streams: &[Outgoing], cx: &Context<'_>) -> bool {
        let rules = cx.common.rules;
        if rules.breaks(Mutation::SpendBeforeMark) {
            return streams.iter().all(|stream| stream.allows(self.received, 0));
        }
        let allows = |stream: &Outgoing| {
            stream.allows(self.received, self.stored)
                || (rules.breaks(Mutation::ContinueWithoutBackup)
                    && stream.is_silent(cx.links, cx.now.monotonic))
        };
        cx.common.journal.has_finished(self.write) && streams.iter().all(allows)
    }
}

/// The numbers of the change and of the write that take a mark to the disks.
#[derive(Clone, Copy, Debug)]
struct Storage {
    sequence: u64,
    write: u64,
}

/// The last two marks of a key.
///
/// Invariant: `latest` has the numbers of the previous mark and covers it, so the disk has at least that once it is
/// stored.
#[derive(Debug)]
struct Marks {
    /// The [level](Counter::level) of the previous mark. It is boxed, since most keys of a quota never get a second one.
    previous: Option<Box<(u64, Storage)>>,
    latest: (Counter, Storage),
    used_at_ns: u64,
}

impl Marks {
    /// Returns the storage of the earliest mark that covers a count.
    fn storage_for(&self, count: Counter) -> Storage {
        match self.previous.as_deref() {
            Some(&(level, storage)) if level >= count.level() => storage,
            _ => self.latest.1,
        }
    }
}

#[derive(Debug)]
struct Held {
    id: u64,
    pending: Pending,
    outcome: Outcome,
    barrier: Barrier,
    since: Duration,
}

/// The strict limits of a partition at its owner. A key without an entry needs a new mark.
#[derive(Debug, Default)]
pub(super) struct Strict {
    marks: KeyMap<Marks>,
    held: Vec<Held>,
    swept_at: Duration,
}

impl Strict {
    pub(super) const fn is_full(&self) -> bool {
        self.held.len() >= MAX_HELD
    }

    /// Copies a count that has risen, with a new mark if it comes close to the last one.
    pub(super) fn raise(
        &mut self,
        key: Key,
        limit: Limit,
        streams: &mut [Outgoing],
        cx: &mut Context<'_>,
    ) -> Barrier {
        let Some(count) = cx.counts.strict.get(key) else {
            return Barrier::default();
        };
        let received = cx.common.next_sequence();
        let lead = (limit.capacity() / STEP_DIVISOR).saturating_sub(1);
        let ahead =
            |divisor: u32| count.ahead(limit, lead / u64::from(divisor), MIN_BUCKET_LEAD / divisor);
        let used_at_ns = nanos(cx.now.monotonic);
        let known =
            (self.marks.value_mut(key)).filter(|marks| marks.latest.0.has_numbers_of(count));
        let (storage, new) = match known {
            Some(marks) if marks.latest.0.covers(ahead(2)) => {
                marks.used_at_ns = used_at_ns;
                (marks.storage_for(count), None)
            }
            known => {
                let mark = ahead(1);
                let storage = Storage {
                    sequence: received,
                    write: cx.common.journal.add_mark(key, mark),
                };
                let replaced = known.map(|marks| marks.latest);
                let replaced = replaced.filter(|(old, _)| mark.covers(*old));
                let marks = Marks {
                    previous: replaced.map(|(old, storage)| Box::new((old.level(), storage))),
                    latest: (mark, storage),
                    used_at_ns,
                };
                let awaited = marks.storage_for(count);
                self.marks.insert(key, marks);
                (awaited, Some(mark))
            }
        };
        let count_record = Record::new(key, count, RecordKind::Strict, cx.now);
        let records: &[Record] = match new {
            None => &[count_record],
            Some(mark) => &[
                count_record,
                Record::new(key, mark, RecordKind::Mark, cx.now),
            ],
        };
        for stream in &mut *streams {
            stream.send(records, received, cx);
        }
        self.keep_bound(streams, cx);
        Barrier {
            received,
            stored: storage.sequence,
            write: storage.write,
        }
    }

    /// Copies counts with marks that equal them.
    pub(super) fn pin(
        &mut self,
        keys: &[Key],
        streams: &mut [Outgoing],
        cx: &mut Context<'_>,
    ) -> Barrier {
        let received = cx.common.next_sequence();
        let (mut records, mut write) = (Vec::new(), 0);
        for &key in keys {
            self.marks.remove(key);
            if let Some(count) = cx.counts.strict.get(key) {
                write = cx.common.journal.add_mark(key, count);
                let kinds = [RecordKind::Strict, RecordKind::Mark];
                records.extend(kinds.map(|kind| Record::new(key, count, kind, cx.now)));
            }
        }
        for stream in streams {
            stream.send(&records, received, cx);
        }
        Barrier {
            received,
            stored: received,
            write,
        }
    }

    /// Returns the keys whose marks run ahead.
    pub(super) fn keys(&self) -> Vec<Key> {
        self.marks.keys().collect()
    }

    /// Returns the marks that go with the records of a whole copy. That of a bucket may outlive its count.
    pub(super) fn marks_for(&self, records: &[Record], cx: &Context<'_>) -> Vec<Record> {
        let kind = RecordKind::Mark;
        let is_own_mark =
            |one: &&Record| one.kind == RecordKind::Strict && self.marks.get(one.key).is_none();
        let pinned = records
            .iter()
            .filter(is_own_mark)
            .map(|&count| Record { kind, ..count });
        let ahead =
            (self.marks.iter()).map(|(key, marks)| Record::new(key, marks.latest.0, kind, cx.now));
        pinned.chain(ahead).collect()
    }

    /// Drops all marks from memory, since another gate may write lower ones.
    pub(super) fn forget_marks(&mut self) {
        self.marks = KeyMap::default();
    }

    /// Sets the marks of unused keys back to their counts.
    pub(super) fn sweep(&mut self, streams: &mut [Outgoing], cx: &mut Context<'_>) {
        self.keep_bound(streams, cx);
        let now = cx.now.monotonic;
        if now >= self.swept_at + MAX_IDLE / 4 {
            self.swept_at = now;
            self.pin_idle(nanos(now.saturating_sub(MAX_IDLE)), streams, cx);
        }
    }

    /// Applies [`MAX_MARKS_PER_GATE`]. If that waited for the tick, all partitions would fill the same write.
    fn keep_bound(&mut self, streams: &mut [Outgoing], cx: &mut Context<'_>) {
        if self.marks.len() > MAX_MARKS_PER_GATE * (cx.links.peers.len() + 1) {
            let mut times = Vec::from_iter(self.marks.iter().map(|(_, marks)| marks.used_at_ns));
            let median_ns = *times.select_nth_unstable(self.marks.len() / 2).1;
            self.pin_idle(median_ns.saturating_add(1), streams, cx);
        }
    }

    fn pin_idle(&mut self, used_before_ns: u64, streams: &mut [Outgoing], cx: &mut Context<'_>) {
        let idle = self
            .marks
            .iter()
            .filter(|(_, marks)| marks.used_at_ns < used_before_ns);
        let idle: Vec<Key> = idle.map(|(key, _)| key).collect();
        if !idle.is_empty() {
            self.pin(&idle, streams, cx);
        }
    }

    pub(super) fn hold(
        &mut self,
        id: u64,
        pending: Pending,
        outcome: Outcome,
        barrier: Barrier,
        since: Duration,
    ) {
        self.held.push(Held {
            id,
            pending,
            outcome,
            barrier,
            since,
        });
    }

    /// Returns a held request.
    pub(super) fn request_mut(&mut self, id: u64) -> Option<&mut Pending> {
        let held = self.held.iter_mut().find(|held| held.id == id);
        held.map(|held| &mut held.pending)
    }

    /// Lets the answers leave that are safe, and refuses those that have waited for too long.
    pub(super) fn release(&mut self, streams: &[Outgoing], cx: &mut Context<'_>) {
        self.held.retain(|held| {
            let outcome = if held.barrier.is_passed(streams, cx) {
                held.outcome
            } else if cx.common.journal.is_failing || cx.now.monotonic > held.since + MAX_HOLD {
                Outcome::unavailable(held.pending.ask.charge)
            } else {
                return true;
            };
            cx.common.released.push((held.id, held.pending, outcome));
            false
        });
    }

    /// Refuses all held answers, since no confirmation can make them safe.
    pub(super) fn refuse_all(&mut self, cx: &mut Context<'_>) {
        cx.common
            .released
            .extend(self.held.drain(..).map(Held::refusal));
    }

    /// Refuses the held answers that wait for one of these streams. Those that wait only for this gate's disk stay.
    pub(super) fn refuse_unconfirmed(&mut self, streams: &[Outgoing], cx: &mut Context<'_>) {
        let is_unconfirmed = |held: &mut Held| {
            let Barrier {
                received, stored, ..
            } = held.barrier;
            !streams.iter().all(|stream| stream.allows(received, stored))
        };
        let refused = self.held.extract_if(.., is_unconfirmed);
        cx.common.released.extend(refused.map(Held::refusal));
    }
}

impl Held {
    fn refusal(self) -> Released {
        (
            self.id,
            self.pending,
            Outcome::unavailable(self.pending.ask.charge),
        )
    }
}
