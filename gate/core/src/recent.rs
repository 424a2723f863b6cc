//! Recent answers of other owners, which decide many requests without a message.

use alloc::{
    boxed::Box,
    collections::{BTreeSet, BinaryHeap},
    vec::Vec,
};
use core::{cmp::Reverse, mem, num::NonZeroU32, time::Duration};

use weir_model::partition::{PARTITIONS, Partition};

use crate::{
    counter::Counter,
    key::Key,
    key_map::KeyMap,
    limit::{Charge, Clearing, Limit, Outcome, Verdict},
    message::{Answer, Ask, Block},
    peer::Pending,
    time::{TICK, Time},
};

/// Maximum number of keys. The owner decides every request of further keys.
const MAX_KEYS: usize = 32_768;
/// Number of keys below which a new key is kept until its window ends. The other half of the room is
/// for keys that are in use now.
const MAX_KEPT_KEYS: usize = MAX_KEYS / 2;
/// Number of keys that the [`Doorkeeper`] remembers.
const DOORKEEPER_SLOTS: usize = 4_096;
/// Maximum time for which "over" is repeated. Negative hits at other servers apply after it.
const MAX_OVER: Duration = Duration::from_secs(1);
/// The lifetime of a block, from its request.
const BLOCK_LIFETIME: Duration = TICK.saturating_mul(2);
/// Number of requests in a tick from which a server asks for a block.
const MIN_REQUESTS_FOR_BLOCK: u32 = 4;

/// Maximum number of entries whose expiry one tick checks in a partition, since requests wait meanwhile.
const CHECKS_PER_TICK: usize = 2;
/// The number of checks with each request, so that they keep up with any number of keys.
const CHECKS_PER_REQUEST: usize = 2;

/// The way to decide a charge of another server's key.
pub(crate) enum Plan {
    /// A block or a recent "over" has decided.
    Decided(Outcome),
    /// The request is admitted, and the owner is charged afterwards.
    Advance(Outcome),
    /// The owner decides, and is asked for a block of this size.
    Ask { wanted: u32 },
}

/// Recent answers by key.
///
/// A request is admitted in advance only when it creates an entry that stays until the window ends.
/// So each server exceeds a window by at most one request.
///
/// Invariants: `keys` counts the entries, and `borrowed` has the keys of those with a block.
#[derive(Debug)]
pub(crate) struct Recent {
    shards: Vec<RecentShard>,
    keys: usize,
    borrowed: BTreeSet<Key>,
    doorkeeper: Doorkeeper,
    ticks: u64,
}

/// The recent answers of one partition.
///
/// Invariant: `expiries` has each key of `entries` once.
#[derive(Debug, Default)]
pub(crate) struct RecentShard {
    entries: KeyMap<Box<Entry>>,
    /// The keys by the time at which their entries were to expire when last checked.
    expiries: BinaryHeap<Reverse<(Duration, Key)>>,
}

/// The latest keys without an entry. Among many keys most come only once in the life of an entry, so only a second
/// request creates one (the doorkeeper of Einziger, Friedman and Manes, "TinyLFU", 2017).
#[derive(Debug, Default)]
struct Doorkeeper(Vec<u32>);

impl Doorkeeper {
    /// Notes a key, and returns true if it was noted shortly before. Keys are hashes, so their bits serve as they are.
    fn has_seen(&mut self, Key([hash, _]): Key) -> bool {
        self.0.resize(DOORKEEPER_SLOTS, 0);
        let tag = (hash >> u32::BITS) as u32;
        mem::replace(&mut self.0[hash as usize % DOORKEEPER_SLOTS], tag) == tag
    }
}

#[derive(Debug)]
struct Entry {
    /// The numbers of the last answer. The answer applies to no others.
    limit: Limit,
    /// The count of that answer, and the tokens that were taken from the block since.
    count: u64,
    resets_at: Duration,
    over_until: Duration,
    /// The last time at which this server gave hits back. A refusal of an earlier request says nothing about later ones.
    refunded_at: Option<Duration>,
    block: Option<Block>,
    block_ends_at: Duration,
    is_borrowing: bool,
    /// Requests in the tick `tick` and in the one before.
    requests: [u32; 2],
    tick: u64,
    /// True if the entry stays until the window ends.
    is_kept: bool,
    expires_at: Duration,
}

impl Default for Recent {
    fn default() -> Self {
        Self {
            shards: (0..PARTITIONS).map(|_| RecentShard::default()).collect(),
            keys: 0,
            borrowed: BTreeSet::new(),
            doorkeeper: Doorkeeper::default(),
            ticks: 0,
        }
    }
}

impl Recent {
    pub(crate) fn plan(&mut self, charge: Charge, servers: NonZeroU32, now: Time) -> Plan {
        // Charges that follow a reset must not get an earlier refusal while its answer is under way.
        self.forget_cleared(charge, now.monotonic);
        let shard = &mut self.shards[charge.key.partition().index()];
        self.keys -= shard.remove_expired(CHECKS_PER_REQUEST, now.monotonic);
        let (keys, tick) = (self.keys, self.ticks);
        let is_new = match shard.entries.value_mut(charge.key) {
            Some(entry) if entry.expires_at > now.monotonic => {
                return entry.plan(charge, servers, tick, now.monotonic);
            }
            None if keys >= MAX_KEYS
                || (keys >= MAX_KEPT_KEYS && !self.doorkeeper.has_seen(charge.key)) =>
            {
                return Plan::Ask { wanted: 0 };
            }
            entry => entry.is_none(),
        };
        let first = Counter::first_outcome(charge, now);
        let entry = Entry::new(
            charge.limit,
            keys < MAX_KEPT_KEYS,
            first.reset,
            tick,
            now.monotonic,
        );
        let hits = charge.hits.unsigned_abs();
        // An answer in advance assumes an unused counter.
        let is_short = !charge.is_lasting();
        let is_advanced = is_short
            && entry.is_kept
            && charge.headroom() == 0
            && charge.hits > 0
            && charge.limit.tolerates(hits, servers);
        if is_new {
            shard.expiries.push(Reverse((entry.expires_at, charge.key)));
            self.keys += 1;
        }
        shard.entries.insert(charge.key, Box::new(entry));
        if is_advanced {
            Plan::Advance(first)
        } else {
            Plan::Ask { wanted: 0 }
        }
    }

    /// Stores the answer to a request. Returns a block that is not used any more.
    pub(crate) fn note(
        &mut self,
        request: &Pending,
        answer: Option<Answer>,
        now: Duration,
    ) -> Option<(Charge, Block)> {
        let Ask { charge, wanted, .. } = request.ask;
        self.forget_cleared(charge, now);
        let Some(entry) = self.shards[charge.key.partition().index()]
            .entries
            .value_mut(charge.key)
        else {
            return Some((charge.with_hits(0), answer?.block?));
        };
        entry.is_borrowing &= wanted == 0;
        let Answer { outcome, block } = answer?;
        let is_replaced =
            block.is_some() || entry.limit != charge.limit || charge.clearing.is_some();
        let unused = is_replaced.then(|| entry.take_block(charge.key)).flatten();
        entry.note(request, outcome, now);
        if block.is_some() {
            self.borrowed.insert(charge.key);
            entry.block = block;
            entry.block_ends_at = request.asked_at + BLOCK_LIFETIME;
            if charge.limit.is_window() {
                entry.block_ends_at = entry.block_ends_at.min(entry.resets_at);
            }
        }
        unused
    }

    /// Leaves the next refusal of a key to its owner, since this server has given hits back.
    pub(crate) fn forget_refusal(&mut self, key: Key, now: Duration) {
        if let Some(entry) = self.shards[key.partition().index()].entries.value_mut(key) {
            entry.over_until = Duration::ZERO;
            entry.refunded_at = Some(now);
        }
    }

    /// Does the same for the keys that a charge empties.
    fn forget_cleared(&mut self, charge: Charge, now: Duration) {
        if charge.clearing == Some(Clearing::AllPeriods) {
            let keys = self.shards[charge.key.partition().index()].entries.keys();
            for key in Vec::from_iter(keys.filter(|key| key.has_values_of(charge.key))) {
                self.forget_refusal(key, now);
            }
        } else if charge.clearing.is_some() {
            self.forget_refusal(charge.key, now);
        }
    }

    /// Returns the least count that a key has by the owner's last answer, if that is a window or a bucket with a
    /// single token. For the bucket it also returns the time until the token is back.
    pub(crate) fn least_count(&self, charge: Charge, now: Duration) -> (u64, Duration) {
        let entry = self.shards[charge.key.partition().index()]
            .entries
            .get(charge.key);
        match entry.filter(|entry| now < entry.resets_at) {
            Some(entry) if charge.limit.is_window() => (entry.count, Duration::ZERO),
            Some(entry) if entry.limit == charge.limit && charge.limit.capacity() == 1 => {
                (entry.count.min(1), entry.resets_at - now)
            }
            _ => (0, Duration::ZERO),
        }
    }

    /// Starts a new tick and removes old entries. Returns the unused part of the blocks that end by
    /// the time `blocks_until`.
    pub(crate) fn tick(&mut self, now: Duration, blocks_until: Duration) -> Vec<(Charge, Block)> {
        self.ticks += 1;
        let mut unused = Vec::new();
        self.borrowed.retain(|&key| {
            let Some(entry) = self.shards[key.partition().index()].entries.value_mut(key) else {
                return false;
            };
            if entry.expires_at <= now || entry.block_ends_at <= blocks_until {
                unused.extend(entry.take_block(key));
            }
            entry.block.is_some()
        });
        if self.keys > 0 {
            for shard in &mut self.shards {
                self.keys -= shard.remove_expired(CHECKS_PER_TICK, now);
            }
        }
        unused
    }

    /// Moves a partition's answers out, and returns them with the number of the tick.
    pub(crate) fn detach(&mut self, partition: Partition) -> (RecentShard, u64) {
        (mem::take(&mut self.shards[partition.index()]), self.ticks)
    }

    pub(crate) fn attach(&mut self, partition: Partition, shard: RecentShard) {
        debug_assert!(self.shards[partition.index()].entries.is_empty());
        self.shards[partition.index()] = shard;
    }
}

impl RecentShard {
    /// Decides a charge by a block or a recent "over". Returns `None`, and changes nothing, if there is neither.
    pub(crate) fn decide(&mut self, charge: Charge, tick: u64, now: Duration) -> Option<Outcome> {
        let entry = self
            .entries
            .value_mut(charge.key)
            .filter(|entry| entry.expires_at > now)?;
        let outcome = entry.decide(charge, now)?;
        entry.count_request(tick);
        Some(outcome)
    }

    /// Returns the number of removed entries.
    fn remove_expired(&mut self, checks: usize, now: Duration) -> usize {
        let before = self.entries.len();
        for _ in 0..checks {
            let Some(&Reverse((_, key))) =
                self.expiries.peek().filter(|Reverse((at, _))| *at <= now)
            else {
                break;
            };
            self.expiries.pop();
            let Some(entry) = self.entries.get(key) else {
                continue;
            };
            // The next tick returns its block.
            if entry.expires_at > now || entry.block.is_some() {
                self.expiries
                    .push(Reverse((entry.expires_at.max(now + TICK), key)));
            } else {
                self.entries.remove(key);
            }
        }
        before - self.entries.len()
    }
}

impl Entry {
    fn new(limit: Limit, is_kept: bool, reset: Duration, tick: u64, now: Duration) -> Self {
        let lifetime = match limit {
            _ if !is_kept => BLOCK_LIFETIME,
            Limit::Window { .. } | Limit::Quota { .. } => reset,
            // The excess of a bucket refers to one second.
            Limit::Bucket { .. } | Limit::Slots { .. } => reset.max(Duration::from_secs(1)),
        };
        Self {
            limit,
            count: 0,
            resets_at: now,
            over_until: now,
            refunded_at: None,
            block: None,
            block_ends_at: now,
            is_borrowing: false,
            requests: [1, 0],
            tick,
            is_kept,
            expires_at: now.saturating_add(lifetime),
        }
    }

    fn count_request(&mut self, tick: u64) {
        match tick - mem::replace(&mut self.tick, tick) {
            0 => {}
            1 => self.requests = [0, self.requests[0]],
            _ => self.requests = [0, 0],
        }
        self.requests[0] = self.requests[0].saturating_add(1);
    }

    fn decide(&mut self, charge: Charge, now: Duration) -> Option<Outcome> {
        let hits = u32::try_from(charge.hits)
            .ok()
            .filter(|_| charge.limit == self.limit)?;
        let outcome = Outcome::at(charge, self.count, self.resets_at.saturating_sub(now));
        if now < self.over_until && outcome.verdict == Verdict::Over && !charge.is_within_minimum {
            // The time of a bucket is that for one hit.
            let longer = charge.limit.refill_time(hits.saturating_sub(1).into());
            return Some(Outcome {
                verdict: Verdict::OverCached,
                reset: outcome.reset.saturating_add(longer.unwrap_or_default()),
                ..outcome
            });
        }
        let block = self
            .block
            .as_mut()
            .filter(|block| now < self.block_ends_at && block.tokens >= hits.max(1))?;
        block.tokens -= hits;
        self.count = outcome.after;
        // The owner has counted these tokens within the limit, whatever came after them.
        let count = charge.ceiling().saturating_sub(hits.into());
        Some(Outcome {
            receipt: block.receipt,
            ..Outcome::at(charge, outcome.before.min(count), outcome.reset)
        })
    }

    fn plan(&mut self, charge: Charge, servers: NonZeroU32, tick: u64, now: Duration) -> Plan {
        self.count_request(tick);
        if let Some(outcome) = self.decide(charge, now) {
            return Plan::Decided(outcome);
        }
        let Ok(hits) = u32::try_from(charge.hits) else {
            return Plan::Ask { wanted: 0 };
        };
        let requests = self.requests[0].max(self.requests[1]);
        let wants_block = hits > 0
            && requests >= MIN_REQUESTS_FOR_BLOCK
            && charge.limit.tolerates(hits.into(), servers)
            && !mem::replace(&mut self.is_borrowing, true);
        let wanted = if wants_block {
            requests.saturating_mul(hits)
        } else {
            0
        };
        Plan::Ask { wanted }
    }

    fn note(&mut self, request: &Pending, outcome: Outcome, now: Duration) {
        let charge = request.ask.charge;
        let is_over = outcome.verdict == Verdict::Over;
        let is_counted =
            outcome.verdict == Verdict::Within || (is_over && charge.limit.counts_refusals());
        self.limit = charge.limit;
        self.count = if is_counted || request.ask.is_admitted {
            outcome.after
        } else {
            outcome.before
        };
        // The owner answered between the request and now: promises end early, and memory late.
        self.resets_at = request.asked_at.saturating_add(outcome.reset);
        // A bucket names the time for these hits. Fewer hits may fit sooner.
        let is_repeated =
            is_over && (charge.limit.is_window() || (charge.hits <= 1 && charge.overdraft == 0));
        let over_for = if is_repeated && self.refunded_at < Some(request.asked_at) {
            outcome.reset.min(MAX_OVER)
        } else {
            Duration::ZERO
        };
        self.over_until = request.asked_at + over_for;
        let lifetime = if self.is_kept {
            outcome.reset
        } else {
            over_for.max(BLOCK_LIFETIME)
        };
        self.expires_at = self.expires_at.max(now.saturating_add(lifetime));
    }

    fn take_block(&mut self, key: Key) -> Option<(Charge, Block)> {
        let block = self.block.take().filter(|block| block.tokens > 0)?;
        Some((Charge::new(key, self.limit, 0), block))
    }
}
