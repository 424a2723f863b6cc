//! One copy of the rows of an experiment.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec,
    vec::Vec,
};
use core::time::Duration;

use weir_model::experiment::Experiment;

use super::{
    events::{Batch, Event, MAX_UNMATCHED, Moment},
    facts::{Changes, Cursor, Exposure, Losses, SHARDS, Total},
    shard::Shard,
    sums::Sums,
};

/// Maximum number of users. Beyond it those with the smallest hashes stay, which are a uniform sample.
pub const MAX_USERS: usize = 1_000_000;

/// Maximum number of entries, of which a user has one, or one for each origin of outcomes.
/// Beyond it the sample shrinks too.
const MAX_ENTRIES: usize = 2 * MAX_USERS;

/// The sample shrinks by this part of its hashes at a time.
const SHRINKING_PART: u64 = 64;

/// The time for which an outcome waits for its user's exposure. It may also precede that by as much, since the clocks
/// of gates differ.
const MAX_WAIT: Duration = Duration::from_secs(30);

/// The time after a window in which its last outcomes are still on their way.
const SETTLING: Duration = Duration::from_secs(3);

/// The number of latest batches whose repetition is recognised. A gate repeats only its oldest one.
const MAX_RECEIPTS: usize = 1_024;

/// Maximum number of origins with losses. Those of further ones are not reported.
const MAX_ORIGINS: usize = 4_096;

/// The number of facts from which [`Changes`] take no further shard, so that they fit a message.
const FULL_CHANGES: usize = 4_096;

/// A change of the rows. The same steps in the same order give the same rows, so a file can store steps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A gate hands over events.
    Take(Batch),
    /// Another copy has these facts.
    Merge(Changes),
    /// A second has passed in which exposures could arrive from all other copies.
    Wait,
    /// The copy continues from a saved state.
    Resume(Intake),
}

/// The state of a copy that no other copy has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intake {
    /// The origin of its totals.
    pub origin: u32,
    /// The identities of the latest batches, oldest first.
    pub receipts: Vec<u64>,
    /// The outcomes without an exposure, each with the seconds for which it has waited.
    pub waiting: Vec<(Event, u32)>,
}

/// One copy of the rows.
///
/// Invariants after each step: no user's hash is excluded, no waiting outcome's user has an exposure, and all bounds
/// hold.
#[derive(Clone, Debug)]
pub struct Rows {
    arms: usize,
    within: Duration,
    shards: Vec<Shard>,
    /// See [`Changes::excluded`].
    excluded: u64,
    /// The losses of each origin, with the version of their last change.
    losses: BTreeMap<u32, (Losses, u64)>,
    /// A number that grows with each change of `losses`, and with each outcome that begins to wait.
    serial: u64,
    origin: u32,
    receipts: VecDeque<u64>,
    /// By user and serial number.
    waiting: BTreeMap<(u64, u64), (Event, u32)>,
}

impl Rows {
    /// Creates an empty copy. No other copy may have the same `origin`.
    #[must_use]
    pub fn new(experiment: &Experiment, origin: u32) -> Self {
        Self {
            arms: experiment.arms.len(),
            within: experiment.within,
            shards: vec![Shard::default(); SHARDS],
            excluded: 0,
            losses: BTreeMap::new(),
            serial: 0,
            origin,
            receipts: VecDeque::new(),
            waiting: BTreeMap::new(),
        }
    }

    /// Takes a step. Returns false if it has changed nothing.
    pub fn apply(&mut self, step: &Step) -> bool {
        let has_changed = match step {
            Step::Take(batch) => self.take(batch),
            Step::Merge(changes) => self.merge(changes),
            Step::Wait => self.wait(),
            Step::Resume(intake) => {
                self.resume(intake);
                true
            }
        };
        while has_changed && self.is_too_large() {
            self.exclude(self.excluded + (!self.excluded / SHRINKING_PART).max(1));
        }
        has_changed
    }

    /// Returns the state that [`Self::changes`] leave out.
    #[must_use]
    pub fn intake(&self) -> Intake {
        Intake {
            origin: self.origin,
            receipts: self.receipts.iter().copied().collect(),
            waiting: self.waiting.values().copied().collect(),
        }
    }

    /// Returns a hash of each shard, for [`Self::cursor_of`] at another copy.
    pub fn digests(&mut self) -> Vec<u64> {
        self.shards.iter_mut().map(Shard::digest).collect()
    }

    /// Returns the cursor of a copy with these digests. It skips the shards in which both copies agree.
    pub fn cursor_of(&mut self, digests: &[u64]) -> Cursor {
        let mut cursor = Cursor::default();
        for ((shard, digest), version) in
            self.shards.iter_mut().zip(digests).zip(&mut cursor.shards)
        {
            if shard.digest() == *digest {
                *version = shard.version();
            }
        }
        cursor
    }

    /// Returns facts beyond a cursor, and advances it. The result is true if more may remain.
    pub fn changes(&self, cursor: &mut Cursor) -> (Changes, bool) {
        let losses = self
            .losses
            .iter()
            .filter(|(_, (_, version))| *version > cursor.losses);
        let mut changes = Changes {
            excluded: self.excluded,
            losses: losses
                .map(|(origin, (losses, _))| (*origin, *losses))
                .collect(),
            ..Changes::default()
        };
        cursor.losses = self.serial;
        for _ in 0..SHARDS {
            let shard = &self.shards[cursor.next];
            shard.append_since(cursor.shards[cursor.next], &mut changes);
            cursor.shards[cursor.next] = shard.version();
            cursor.next = (cursor.next + 1) % SHARDS;
            if changes.exposures.len() + changes.totals.len() >= FULL_CHANGES {
                return (changes, true);
            }
        }
        (changes, false)
    }

    /// Adds up the users whose window has closed. With open ones, an arm that only hastens outcomes would win.
    #[must_use]
    pub fn sums(&self, now: Moment) -> Sums {
        let mut sums = Sums::new(self.arms);
        let last_closed = now
            .0
            .checked_sub(Moment(0).after(self.within + SETTLING).0)
            .map(Moment);
        for (Exposure { user, arm, at }, values) in self.shards.iter().flat_map(Shard::rows) {
            if Some(at) <= last_closed {
                sums.add(arm.into(), user, values);
            } else {
                sums.in_window[usize::from(arm)] += 1;
            }
        }
        for (losses, _) in self.losses.values() {
            sums.losses = sums.losses.combined(*losses, u64::saturating_add);
        }
        sums.sampled_share = !self.excluded as f64 / u64::MAX as f64;
        sums
    }

    fn take(&mut self, batch: &Batch) -> bool {
        if self.receipts.contains(&batch.id) {
            return false;
        }
        if self.receipts.len() >= MAX_RECEIPTS {
            self.receipts.pop_front();
        }
        self.receipts.push_back(batch.id);
        self.lose(|losses| losses.dropped = batch.dropped);
        for &event in &batch.events {
            let Event {
                user,
                arm,
                at,
                values,
            } = event;
            if values.is_some() {
                self.count(event, 0);
            } else {
                self.expose(Exposure { user, arm, at });
            }
        }
        true
    }

    /// Exposures come first. A copy that has lost its last steps then counts its waiting outcomes again before it gets
    /// its own totals back, which contain them already.
    fn merge(&mut self, changes: &Changes) -> bool {
        let mut has_changed = self.exclude(changes.excluded);
        for &exposure in &changes.exposures {
            has_changed |= self.expose(exposure);
        }
        for &total in &changes.totals {
            has_changed |= self.shard(total.user).combine(total, u32::max);
        }
        for &(origin, losses) in &changes.losses {
            has_changed |= self.combine_losses(origin, losses, u64::max);
        }
        has_changed
    }

    fn wait(&mut self) -> bool {
        let before = self.waiting.len();
        self.waiting.retain(|_, (_, seconds)| {
            *seconds = seconds.saturating_add(1);
            u64::from(*seconds) <= MAX_WAIT.as_secs()
        });
        let expired = before - self.waiting.len();
        self.lose(|losses| losses.never_exposed = expired as u64);
        before > 0
    }

    fn resume(&mut self, intake: &Intake) {
        self.origin = intake.origin;
        self.receipts = intake.receipts.iter().copied().collect();
        for &(event, seconds) in &intake.waiting {
            self.count(event, seconds);
        }
    }

    fn expose(&mut self, exposure: Exposure) -> bool {
        let user = exposure.user;
        let is_new = usize::from(exposure.arm) < self.arms
            && user <= !self.excluded
            && self.shard(user).expose(exposure);
        while is_new
            && let Some((&key, &(event, seconds))) =
                self.waiting.range((user, 0)..=(user, u64::MAX)).next()
        {
            self.waiting.remove(&key);
            self.count(event, seconds);
        }
        is_new
    }

    /// Counts an outcome that has waited for some seconds, or lets it wait on.
    fn count(&mut self, event: Event, seconds: u32) {
        let total = Total {
            user: event.user,
            origin: self.origin,
            values: event.values.unwrap_or_default(),
        };
        match self.shard(event.user).exposed_at(event.user) {
            Some(first) if event.at > first.after(self.within) => {
                self.lose(|losses| losses.late = 1)
            }
            Some(first) if event.at.after(MAX_WAIT) < first => {
                self.lose(|losses| losses.never_exposed = 1)
            }
            Some(_) => {
                self.shard(event.user).combine(total, u32::saturating_add);
            }
            None if event.user > !self.excluded => {}
            None => {
                self.serial += 1;
                self.waiting
                    .insert((event.user, self.serial), (event, seconds));
                if self.waiting.len() > MAX_UNMATCHED {
                    self.waiting.pop_last();
                    self.lose(|losses| losses.dropped = 1);
                }
            }
        }
    }

    /// Adds to the losses of this copy what `set` writes into empty ones.
    fn lose(&mut self, set: impl FnOnce(&mut Losses)) {
        let mut added = Losses::default();
        set(&mut added);
        self.combine_losses(self.origin, added, u64::saturating_add);
    }

    fn combine_losses(
        &mut self,
        origin: u32,
        losses: Losses,
        combine: fn(u64, u64) -> u64,
    ) -> bool {
        let before = self.losses.get(&origin).map(|(losses, _)| *losses);
        let after = before.unwrap_or_default().combined(losses, combine);
        let is_change = after != before.unwrap_or_default()
            && (before.is_some() || self.losses.len() < MAX_ORIGINS);
        if is_change {
            self.serial += 1;
            self.losses.insert(origin, (after, self.serial));
        }
        is_change
    }

    fn is_too_large(&self) -> bool {
        let sum = |count: fn(&Shard) -> usize| self.shards.iter().map(count).sum::<usize>();
        self.excluded < u64::MAX
            && (sum(Shard::users) > MAX_USERS || sum(Shard::entries) > MAX_ENTRIES)
    }

    fn exclude(&mut self, excluded: u64) -> bool {
        if excluded <= self.excluded {
            return false;
        }
        self.excluded = excluded;
        self.shards
            .iter_mut()
            .for_each(|shard| shard.keep_up_to(!excluded));
        self.waiting.retain(|(user, _), _| *user <= !excluded);
        true
    }

    fn shard(&mut self, user: u64) -> &mut Shard {
        &mut self.shards[user as usize % SHARDS]
    }
}
