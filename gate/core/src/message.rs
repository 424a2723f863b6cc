//! Messages between two servers. A link delivers them in order, until it breaks.

use alloc::vec::Vec;
use core::time::Duration;

use weir_model::{
    message::Shared,
    partition::{Partition, StoreId, Table, Version},
};

use crate::{
    counter::Counter,
    key::Key,
    limit::{Charge, Outcome, Receipt},
    loan_role::LoanRole,
    owners::{Phase, Row},
    slots::Slot,
    time::{Time, nanos},
    window::Window,
};

/// Maximum number of counters in a message. A larger partition travels in several.
pub const MAX_COUNTERS_PER_MESSAGE: usize = 16_384;

/// A message to another server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The sender's phase, with each tick; all its rows on a new link; a row when it becomes the owner.
    Status {
        /// The sender's phase.
        phase: Phase,
        /// Owners of partitions.
        rows: Vec<(Partition, Row)>,
        /// True if the sender is a gate of a fleet, and has a lease.
        has_lease: bool,
    },
    /// A charge for the owner. A server that is not the owner passes it on.
    Ask {
        /// The sender's number for it.
        id: u64,
        /// The request.
        ask: Ask,
    },
    /// The reply to [`Message::Ask`].
    Answer {
        /// The number of the request.
        id: u64,
        /// The owner's answer; `None` if no owner was found and nothing was counted.
        answer: Option<Answer>,
    },
    /// Tokens that were not used, or a slot that is free again.
    Refund {
        /// The key and its limit, with zero hits.
        charge: Charge,
        /// The unused tokens.
        block: Block,
        /// The number of servers that have sent this message.
        hops: u8,
    },
    /// Counters that the sender has removed. The receiver adds them to its own.
    Counters {
        /// The counters.
        counters: Vec<(Key, Counter)>,
        /// The partition that the receiver owns from now on, and its new row.
        hand_over: Option<(Partition, Row)>,
    },
    /// Slots that are in use.
    Slots {
        /// The slots.
        slots: Vec<Slot>,
        /// The number of servers that have sent this message; 0 from an owner that hands their partition over.
        hops: u8,
    },
    /// A message between an owner and a replica, in a fleet.
    Replication {
        /// The partition.
        partition: Partition,
        /// The version of the table that named the replica.
        since: Version,
        /// The content.
        content: Replication,
    },
    /// Counters that the owner lacks, in a fleet.
    Recovered(Recovered),
    /// The sender's newest table, for a gate of its fleet without a lease.
    Table(Shared<Table>),
    /// A message about copies, between servers without a leader.
    Backup(Backup),
}

/// The content of [`Message::Backup`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Backup {
    /// From an owner: counters that replace those of the backup.
    Copy(Vec<Record>),
    /// To an owner: counters that it may lack. They can only raise its own.
    Raise(Vec<Record>),
    /// From an owner, with each tick: the partitions of which the receiver has the copy, in ascending order.
    Assign(Vec<Partition>),
    /// A numbered request for all counts that the receiver has for the sender's partitions.
    Flush(u64),
    /// The reply, which follows those counts.
    Flushed(u64),
    /// From a stopping server: a request for the copy of a partition.
    Fetch(Partition),
    /// The reply, which follows that copy.
    Fetched,
}

/// The content of [`Message::Replication`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replication {
    /// From the replica: it has its row, and asks for all counters.
    Subscribe,
    /// From the owner: counters that replace those of the replica.
    Copy {
        /// The number of the change; 0 if it needs no confirmation.
        sequence: u64,
        /// The counters and marks.
        records: Vec<Record>,
    },
    /// From the replica.
    Confirm {
        /// The latest change that it has in memory.
        received: u64,
        /// The latest change up to which its disk has all marks.
        stored: u64,
    },
    /// From the backup: it has this version of a moving row, and asks for the partition.
    Claim(Version),
    /// From the owner: it has stopped to count under this version of the row.
    HandOver(Version),
}

/// A part of the counters that close a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The partition.
    pub partition: Partition,
    /// The sender's file.
    pub store: StoreId,
    /// The number of this part, from 0.
    pub number: u32,
    /// True if no part follows.
    pub is_last: bool,
    /// The counters.
    pub records: Vec<Record>,
}

impl Recovered {
    /// Divides a file's counters of one partition into parts. There is at least one.
    pub(crate) fn parts(
        partition: Partition,
        store: StoreId,
        records: &[Record],
    ) -> impl Iterator<Item = Self> {
        let mut chunks = records.chunks(MAX_COUNTERS_PER_MESSAGE);
        let last = chunks.next_back().unwrap_or_default();
        let chunks = chunks.map(|chunk| (chunk, false)).chain([(last, true)]);
        (0..)
            .zip(chunks)
            .map(move |(number, (records, is_last))| Self {
                partition,
                store,
                number,
                is_last,
                records: records.to_vec(),
            })
    }
}

/// A counter in a copy or in a file. A bucket says how long it takes to refill, not until when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its key.
    pub key: Key,
    /// Its state.
    pub counter: Counter,
    /// Its meaning.
    pub kind: RecordKind,
}

/// The meaning of a [`Record`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// The count of an elastic limit.
    Elastic,
    /// The count of a strict limit. Files have none.
    Strict,
    /// The count up to which the owner of a strict limit may admit.
    Mark,
}

impl Record {
    pub(crate) fn new(key: Key, counter: Counter, kind: RecordKind, now: Time) -> Self {
        let counter = counter.exported(now);
        Self { key, counter, kind }
    }

    /// Returns the record of an elastic limit. That of an unused key has expired, so that it cancels earlier ones.
    pub(crate) fn elastic(key: Key, counter: Option<Counter>, now: Time) -> Self {
        let counter = counter.unwrap_or(Counter::Window(Window::default()));
        Self::new(key, counter, RecordKind::Elastic, now)
    }

    /// Removes the records that later ones replace, and sorts the others by their keys.
    pub fn keep_latest(records: &mut Vec<Self>) {
        records.sort_by_key(|record| record.key);
        records.dedup_by(|later, kept| {
            let is_replacement = later.key == kept.key;
            if is_replacement {
                *kept = *later;
            }
            is_replacement
        });
    }

    /// Returns the record as of `unix`, if it was written at the time `written`.
    #[must_use]
    pub fn aged(mut self, written: Duration, unix: Duration) -> Self {
        if let Counter::Bucket(bucket) = &mut self.counter {
            bucket.full_at_ns = bucket
                .full_at_ns
                .saturating_sub(nanos(unix.saturating_sub(written)));
        }
        self
    }

    /// Returns true if a file no longer needs the record at this time.
    #[must_use]
    pub fn has_expired(self, unix: Duration) -> bool {
        let monotonic = Duration::ZERO;
        self.counter
            .longest_lifetime(Time { monotonic, unix })
            .is_zero()
    }
}

/// A request to the owner of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ask {
    /// The charge.
    pub charge: Charge,
    /// True if the request was admitted already, so that its hits count in any case.
    pub is_admitted: bool,
    /// True if the receiver is the key's backup. It reports its count, and changes nothing.
    pub reads_copy: bool,
    /// The size of the block that the sender wants.
    pub wanted: u32,
    /// The number of the slot that the sender wants, for a limit of slots.
    pub slot: u64,
    /// The number of servers that have sent this request.
    pub hops: u8,
    /// Its relation to other regions.
    pub loan_role: LoanRole,
}

impl Ask {
    /// Returns a request that only makes a charge.
    #[must_use]
    pub const fn new(charge: Charge) -> Self {
        Self {
            charge,
            is_admitted: false,
            reads_copy: false,
            wanted: 0,
            slot: 0,
            hops: 0,
            loan_role: LoanRole::Local,
        }
    }
}

/// The owner's decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The outcome of the charge, without the block.
    pub outcome: Outcome,
    /// Tokens for later requests.
    pub block: Option<Block>,
}

/// Tokens that an owner lends to another server. The owner counts them as spent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    /// The number of tokens.
    pub tokens: u32,
    /// The place where they were counted.
    pub receipt: Receipt,
}
