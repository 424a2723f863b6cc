//! Limits, charges and their outcomes.

use core::{
    num::{NonZeroU32, NonZeroU64},
    time::Duration,
};

use crate::{
    boundaries::Boundaries,
    bucket::interval_ns,
    family::Family,
    key::Key,
    loan_role::RegionId,
    window::{CALENDAR_MONTH, Period},
};

/// An elastic limit may be exceeded by one part in this number.
const EXCESS_DIVISOR: u64 = 10;
/// All blocks of a key together hold at most one part in this number of its limit. Requests can be
/// refused that much below the limit, while another server holds tokens that it does not use.
const LENT_DIVISOR: u64 = 32;

/// The numbers of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// Fixed windows that start at the Unix epoch. Refused hits count as well, as Envoy expects.
    Window {
        /// The length of a window.
        seconds: NonZeroU64,
        /// The hits that a window allows.
        quota: u32,
    },
    /// Fixed windows in which refused hits cost nothing.
    Quota {
        /// The length of a window, or [`Limit::CALENDAR_MONTH`].
        seconds: NonZeroU64,
        /// The hits that a window allows.
        quota: u32,
        /// The windows, unless they are those of UTC and of the first day of each month.
        boundaries: Option<Boundaries>,
    },
    /// A token bucket. Refused hits cost nothing.
    Bucket {
        /// The period of the rate.
        seconds: NonZeroU64,
        /// The tokens that return in each period.
        tokens: NonZeroU64,
        /// The size of the bucket.
        burst: u32,
    },
    /// Requests in flight. Each takes one slot, whatever its hits.
    Slots {
        /// The number of slots.
        slots: u32,
    },
}

impl Limit {
    /// The length of windows that are the months of the calendar: the mean month, in seconds.
    pub const CALENDAR_MONTH: NonZeroU64 = CALENDAR_MONTH;

    /// Returns the highest count that is within the limit.
    #[must_use]
    pub fn capacity(self) -> u64 {
        self.size().into()
    }

    /// Returns the quota, the burst or the slots.
    #[must_use]
    #[inline]
    pub const fn size(self) -> u32 {
        match self {
            Self::Window { quota, .. } | Self::Quota { quota, .. } => quota,
            Self::Bucket { burst, .. } => burst,
            Self::Slots { slots } => slots,
        }
    }

    /// Returns the time in which a bucket regains some tokens; `None` for another kind of limit.
    #[must_use]
    pub fn refill_time(self, missing: u64) -> Option<Duration> {
        let Self::Bucket {
            seconds, tokens, ..
        } = self
        else {
            return None;
        };
        Some(Duration::from_nanos(
            interval_ns(seconds, tokens).saturating_mul(missing),
        ))
    }

    /// Returns its windows; `None` if it has none.
    pub(crate) const fn window(self) -> Option<Period> {
        match self {
            Self::Window { seconds, .. } => Some(Period {
                seconds,
                boundaries: None,
                may_have_zone: false,
            }),
            Self::Quota {
                seconds,
                boundaries,
                ..
            } => Some(Period {
                seconds,
                boundaries,
                may_have_zone: true,
            }),
            Self::Bucket { .. } | Self::Slots { .. } => None,
        }
    }

    pub(crate) const fn is_window(self) -> bool {
        self.window().is_some()
    }

    pub(crate) const fn is_slots(self) -> bool {
        matches!(self, Self::Slots { .. })
    }

    pub(crate) const fn counts_refusals(self) -> bool {
        matches!(self, Self::Window { .. })
    }

    /// Returns one server's part of the limit, rounded down. It holds at least one request of `tokens`, if the whole
    /// limit does.
    pub(crate) fn share(mut self, servers: NonZeroU32, tokens: u32) -> Self {
        let size = (self.size() / servers).max(tokens.max(1).min(self.size()));
        match &mut self {
            Self::Window { quota, .. } | Self::Quota { quota, .. } => *quota = size,
            Self::Bucket { seconds, burst, .. } => {
                *seconds = seconds.saturating_mul(servers.into());
                *burst = size;
            }
            Self::Slots { slots } => *slots = size,
        }
        self
    }

    /// Returns true if one such charge from each server fits the allowed excess.
    pub(crate) fn tolerates(self, hits: u64, servers: NonZeroU32) -> bool {
        hits <= self.base() / EXCESS_DIVISOR / NonZeroU64::from(servers)
    }

    /// Returns one server's part of the allowed excess over the whole capacity. It is 0 for a limit such as 5 a day.
    pub(crate) fn tolerance(self, servers: NonZeroU32) -> u64 {
        self.capacity() / EXCESS_DIVISOR / NonZeroU64::from(servers)
    }

    /// Returns the largest block for one server at a count: a fair part of half of what is left.
    pub(crate) fn largest_block(self, count: u64, servers: NonZeroU32) -> u64 {
        let left = self.capacity().saturating_sub(count);
        (left / 2).min(self.base() / LENT_DIVISOR) / NonZeroU64::from(servers)
    }

    /// Returns the amount to which tolerances refer: the quota, or the tokens of one second.
    fn base(self) -> u64 {
        match self {
            Self::Bucket {
                seconds, tokens, ..
            } => self.capacity().min(tokens.get() / seconds),
            _ => self.capacity(),
        }
    }
}

/// A change of one counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Charge {
    /// The counter.
    pub key: Key,
    /// Its limit.
    pub limit: Limit,
    /// The hits to add. Zero only reads the counter; a negative number subtracts.
    pub hits: i64,
    /// True if the limit is never exceeded, whatever fails. It needs a fleet.
    pub is_strict: bool,
    /// True if the limit refuses no request. Its keys give way to others when room is scarce.
    pub is_shadow: bool,
    /// The tokens beyond a bucket's burst for which the request can wait.
    pub overdraft: u32,
    /// The other claims on the limit's tokens.
    pub sharing: Sharing,
    /// True if the bucket of the request's holder has admitted it.
    pub is_within_minimum: bool,
    /// The further effect of a charge that empties its counter.
    pub clearing: Option<Clearing>,
}

const _: () = assert!(size_of::<Charge>() <= 64, "a charge fits a cache line");

/// The other claims on a limit's tokens. A limit has at most one kind of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// There are none.
    None,
    /// Requests wait for the tokens of the future.
    Wait {
        /// The largest `overdraft` that any request of this limit can have.
        max_overdraft: u32,
    },
    /// Some clients have minimums.
    Minimum {
        /// The last tokens of a bucket, which only charges within a minimum may take.
        headroom: u32,
    },
    /// The regions of a world divide the tokens. See [`Charge::apportioned`].
    World {
        /// The quota or burst of all regions together.
        whole: u32,
        /// A hash of the world's seed, with which the key was made; 0 outside a world.
        seed_check: u16,
        /// The keys with which it may share the ceiling of a quota.
        family: Family,
    },
    /// Nobody can spend the token, which stands for the block of a key. So a strict bucket that was lost is full.
    Block,
}

impl Sharing {
    /// Returns the claims on a limit of one fleet. At most one of the numbers is above 0.
    #[must_use]
    #[inline]
    pub const fn in_fleet(max_overdraft: u32, headroom: u32) -> Self {
        match (max_overdraft, headroom) {
            (0, 0) => Self::None,
            (0, _) => Self::Minimum { headroom },
            _ => Self::Wait { max_overdraft },
        }
    }
}

/// The further effect of a charge that empties its counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clearing {
    /// Earlier hits are no longer refunded.
    Reset,
    /// The key's elastic buckets of all periods are emptied. The count in the outcome is the number of those in use.
    AllPeriods,
}

impl Charge {
    /// Returns a charge of an elastic limit that does not wait.
    #[must_use]
    pub const fn new(key: Key, limit: Limit, hits: i64) -> Self {
        Self {
            key,
            limit,
            hits,
            is_strict: false,
            is_shadow: false,
            overdraft: 0,
            sharing: Sharing::None,
            is_within_minimum: false,
            clearing: None,
        }
    }

    /// Returns the same charge with other hits, which do not wait.
    #[must_use]
    pub const fn with_hits(self, hits: i64) -> Self {
        Self {
            hits,
            overdraft: 0,
            clearing: None,
            ..self
        }
    }

    /// Returns a charge that empties the same counter.
    #[must_use]
    pub const fn cleared(self, clearing: Option<Clearing>) -> Self {
        Self {
            clearing,
            ..self.with_hits(-i64::MAX)
        }
    }

    /// Returns the same charge as if its limit had no minimums.
    #[must_use]
    pub const fn without_headroom(mut self) -> Self {
        if let Sharing::Minimum { .. } = self.sharing {
            self.sharing = Sharing::None;
        }
        self
    }

    /// Returns the number of [`Sharing::Minimum`], or 0.
    #[must_use]
    #[inline]
    pub const fn headroom(self) -> u32 {
        match self.sharing {
            Sharing::Minimum { headroom } => headroom,
            _ => 0,
        }
    }

    /// Returns the number of [`Sharing::Wait`], or 0.
    #[must_use]
    #[inline]
    pub const fn max_overdraft(self) -> u32 {
        match self.sharing {
            Sharing::Wait { max_overdraft } => max_overdraft,
            _ => 0,
        }
    }

    /// Returns true if the regions of a world divide its limit.
    #[must_use]
    #[inline]
    pub const fn is_in_world(&self) -> bool {
        matches!(
            self.sharing,
            Sharing::World {
                seed_check: 1..,
                ..
            }
        )
    }

    /// Returns the tokens that it takes.
    pub(crate) fn tokens(self) -> u32 {
        self.hits.max(0).try_into().unwrap_or(u32::MAX)
    }

    /// Returns true if its window or period is longer than a minute. A key may then have been used up at other
    /// servers long ago.
    pub(crate) fn is_lasting(self) -> bool {
        match self.limit {
            // The part of a rate is stated for many periods, so the time of a refill stands for one.
            Limit::Bucket {
                seconds,
                tokens,
                burst,
            } if self.is_in_world() => seconds.get().saturating_mul(burst.into()) / tokens > 60,
            Limit::Window { seconds, .. }
            | Limit::Quota { seconds, .. }
            | Limit::Bucket { seconds, .. } => seconds.get() > 60,
            Limit::Slots { .. } => false,
        }
    }

    /// Returns the tokens that the charge must leave in its bucket.
    pub(crate) const fn withheld(self) -> u32 {
        if self.is_within_minimum {
            0
        } else {
            self.headroom()
        }
    }

    /// Returns the highest count up to which the charge is admitted without a wait.
    pub(crate) fn ceiling(self) -> u64 {
        self.limit.capacity().saturating_sub(self.withheld().into())
    }

    /// Returns true if the charge is over its limit at this count. Negative hits never are.
    #[must_use]
    pub fn exceeds(self, count: u64) -> bool {
        let most = self.ceiling() + u64::from(self.overdraft);
        self.hits >= 0 && count.saturating_add_signed(self.hits) > most
    }

    /// Returns the charge with a key that also depends on the limit's kind, period and guarantee, but not on its
    /// other numbers.
    #[must_use]
    pub fn scoped(self) -> Self {
        let period = |seconds: NonZeroU64| weir_bucket::mix(seconds.get());
        let scope = match self.limit {
            Limit::Window { seconds, .. } => period(seconds),
            Limit::Bucket { seconds, .. } => !period(seconds),
            Limit::Quota { seconds, .. } => period(seconds).rotate_left(1),
            Limit::Slots { .. } => u64::MAX,
        };
        let key = self
            .key
            .scoped(scope ^ (u64::from(self.is_strict) * Key::STRICT_SCOPE));
        Self { key, ..self }
    }
}

/// The decision about a charge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Within the limit.
    Within,
    /// Over the limit.
    Over,
    /// Over the limit, by a recent answer of the owner.
    OverCached,
    /// Refused, because the key is new and the bound of keys is reached.
    TooManyKeys,
    /// Refused, because a strict limit has no owner, no disk, or not all of its counters, because a server without the
    /// owner has used its share of an elastic limit, or because a worldwide quota may have tokens only in a region that
    /// is unreachable.
    Unavailable,
}

impl Verdict {
    /// Returns true for a refusal because the limit is used up.
    #[must_use]
    pub const fn is_over(self) -> bool {
        matches!(self, Self::Over | Self::OverCached)
    }
}

/// The place where hits were counted. They return to this place only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// The partition's epoch.
    pub epoch: u64,
    /// The end of a window in seconds since the Unix epoch, the owner's clock for a strict bucket, or the number
    /// of a slot.
    pub position: u64,
    /// The number of the counter's last reset; 0 if it had none recently.
    pub generation: u64,
    /// The region that has counted the hits, if it is another one.
    pub region: Option<RegionId>,
}

impl Receipt {
    /// The epoch of hits that a server has counted against its own share.
    pub(crate) const WITHOUT_OWNER: u64 = u64::MAX;

    /// Returns the receipt of a counter without a recent reset.
    pub(crate) const fn new(epoch: u64, position: u64) -> Self {
        Self {
            epoch,
            position,
            generation: 0,
            region: None,
        }
    }

    /// Returns true if the counter, whose receipt is now `present`, was reset since this receipt.
    pub(crate) const fn precedes_reset(self, present: Self) -> bool {
        self.generation < present.generation
    }

    /// Returns true if the counter, whose receipt is now `present`, still has the hits of this receipt.
    #[must_use]
    pub fn is_valid_at(self, present: Self) -> bool {
        self.region == present.region
            && self.epoch == present.epoch
            && self.position == present.position
            && !self.precedes_reset(present)
    }
}

/// The part that other regions had in a decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Remote {
    /// They had none.
    #[default]
    None,
    /// The request has waited for them, and is admitted.
    Admitted,
    /// The request has waited for them, and is refused. In the answer for another region: this one is short itself.
    Refused,
    /// A region that could not be asked may have tokens. Only a refusal and a read state this.
    Unreachable,
}

/// The result of a charge. The count of a bucket is the number of its missing tokens.
///
/// Counts are exact if the owner decided. Otherwise they continue the owner's last answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The decision.
    pub verdict: Verdict,
    /// The count before the charge.
    pub before: u64,
    /// The count with its hits, also if they were refused.
    pub after: u64,
    /// The time until the window ends. For a bucket: until it is full, or until hits beyond its burst or within
    /// its headroom fit.
    pub reset: Duration,
    /// The place where admitted hits were counted.
    pub receipt: Receipt,
    /// An estimate of the tokens that other regions could give before the charge. The counts are this region's.
    pub elsewhere: u32,
    /// The part of other regions in the decision.
    pub remote: Remote,
    /// The unreachable region whose tokens a quota lacks, if that has made it [`Verdict::Unavailable`].
    pub missed_region: Option<RegionId>,
}

impl Outcome {
    /// Returns the outcome of a charge at a count.
    #[must_use]
    pub fn at(charge: Charge, count: u64, reset: Duration) -> Self {
        let is_over = charge.exceeds(count);
        Self {
            verdict: if is_over {
                Verdict::Over
            } else {
                Verdict::Within
            },
            before: count,
            after: count.saturating_add_signed(charge.hits),
            reset,
            receipt: Receipt::default(),
            elsewhere: 0,
            remote: Remote::None,
            missed_region: None,
        }
    }

    /// Returns a refusal with counts that show the limit as used up.
    #[must_use]
    pub fn refusal(verdict: Verdict, charge: Charge, reset: Duration) -> Self {
        Self {
            verdict,
            ..Self::at(charge, charge.limit.capacity(), reset)
        }
    }

    /// Returns the refusal of a charge that cannot be decided. Most causes end within a second.
    #[must_use]
    pub fn unavailable(charge: Charge) -> Self {
        Self::refusal(Verdict::Unavailable, charge, Duration::from_secs(1))
    }

    /// Returns the outcome that a charge would have at the counter from which this outcome was read.
    #[must_use]
    pub fn projected(self, charge: Charge) -> Self {
        let mut outcome = Self::at(charge, self.before, self.reset);
        outcome.elsewhere = self.elsewhere;
        let with_loans = Charge {
            overdraft: charge.overdraft.saturating_add(self.elsewhere),
            ..charge
        };
        if outcome.verdict == Verdict::Over && !with_loans.exceeds(self.before) {
            (outcome.verdict, outcome.remote) = (Verdict::Within, Remote::Admitted);
        }
        if outcome.verdict == Verdict::Over
            && self.remote == Remote::Unreachable
            && charge.limit.is_window()
        {
            return Self {
                remote: self.remote,
                ..Self::unavailable(charge)
            };
        }
        if let Some(until_full) = self.until_full(charge.limit) {
            let refill_time = |tokens| charge.limit.refill_time(tokens).unwrap_or_default();

            outcome.reset = until_full.saturating_add(refill_time(charge.hits.unsigned_abs()));
            if outcome.after > charge.ceiling() {
                outcome.reset = outcome.reset.saturating_sub(refill_time(charge.ceiling()));
            }
        }
        outcome
    }

    /// Returns [`Self::projected`] for a worldwide limit, of which no region's counter holds more than `largest_part`.
    /// A larger cost is refused, whatever all regions have together.
    #[must_use]
    pub fn projected_in_world(self, charge: Charge, largest_part: u32) -> Self {
        if charge.hits - i64::from(charge.overdraft) <= largest_part.into() {
            return self.projected(charge);
        }
        let alone = Self {
            elsewhere: 0,
            remote: Remote::None,
            ..self
        };
        Self {
            elsewhere: self.elsewhere,
            ..alone.projected(charge)
        }
    }

    /// Returns the outcome at a limit with minimums as a client sees it. The remainder is the larger of its own
    /// tokens and those that it can borrow, and a refusal ends when either suffices. `own` is the charge of the
    /// holder's bucket with its outcome, if the client has a minimum.
    #[must_use]
    pub fn for_client(self, charge: Charge, own: Option<(Charge, Self)>) -> Self {
        let capacity = charge.limit.capacity();
        let headroom = if self.has_owner() {
            charge.headroom().into()
        } else {
            0
        };
        let borrowing = |count: u64| count.saturating_add(headroom).min(capacity);
        let mut seen = Self {
            before: borrowing(self.before),
            after: borrowing(self.after),
            ..self
        };
        let Some((own_charge, own)) = own else {
            return seen;
        };
        let own_capacity = own_charge.limit.capacity();
        let within = |count: u64, own_count| {
            count.max(capacity.saturating_sub(own_capacity.saturating_sub(own_count)))
        };
        let own_after = if charge.is_within_minimum {
            own.after
        } else {
            own.before
        };
        seen.before = seen.before.min(within(self.before, own.before));
        seen.after = seen.after.min(within(self.after, own_after));
        if self.verdict.is_over() && own.verdict.is_over() && !own_charge.exceeds(0) {
            // The limit itself may be in debt for longer than the holder.
            let lead = charge.limit.refill_time(headroom).unwrap_or_default();
            seen.reset = own.reset.clamp(self.reset.saturating_sub(lead), self.reset);
        }
        seen
    }

    /// Returns the time until a bucket is full with the count `after`; `None` for another kind of limit.
    #[must_use]
    pub fn until_full(self, limit: Limit) -> Option<Duration> {
        let burst = limit.capacity();
        let omitted = limit.refill_time(if self.after > burst { burst } else { 0 })?;
        Some(self.reset.saturating_add(omitted))
    }

    /// Returns false if the charge was decided without the key's owner.
    #[must_use]
    pub fn has_owner(self) -> bool {
        self.verdict != Verdict::Unavailable && self.receipt.epoch != Receipt::WITHOUT_OWNER
    }
}
