//! Minimums in a shared rate.
//!
//! Each holder has a bucket with its part of the limit's rate and of the headroom, which is half of the limit's
//! burst. A request that fits this bucket may take any token of the limit. All others borrow, and leave the headroom
//! untouched. So requests within minimums find tokens for as long as the parts add up to at most the whole.

use alloc::{collections::BTreeMap, format, string::String, vec::Vec};
use core::{
    fmt,
    num::{NonZeroU32, NonZeroU64},
};

use super::{Allowance, Per, RequestLimit};
use crate::change::list;

/// A holder's rate keeps the limit's period from this number of tokens on, since rounding then costs at most 1 %.
const MIN_ROUNDED_TOKENS: u64 = 100;

/// The `minimum` of a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Minimum {
    /// The values that tell holders apart, within each counter of the limit. It is not empty.
    pub per: Vec<Per>,
    /// The part of a holder whose plan is not in `plans`.
    pub part: Part,
    /// The part for each plan.
    pub plans: BTreeMap<String, Part>,
}

/// A part of a limit, in millionths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Part(pub u32);

impl Part {
    /// The number of millionths in the whole.
    pub const WHOLE: u64 = 1_000_000;
    /// The largest sum of parts that is guaranteed. The rest covers the excess of the holders' elastic buckets.
    pub const MAX: Self = Self(900_000);

    /// Returns a holder's bucket in a limit with these numbers, rounded down; `None` if that leaves nothing.
    #[must_use]
    pub fn of(self, limit: Allowance) -> Option<Allowance> {
        let Allowance::Rate {
            seconds,
            tokens,
            burst,
        } = limit
        else {
            return None;
        };
        let millionths = u64::from(tokens.get()) * u64::from(self.0);
        let is_precise = |periods: &u64| {
            let millionths = millionths * periods;
            millionths >= MIN_ROUNDED_TOKENS * Self::WHOLE || millionths.is_multiple_of(Self::WHOLE)
        };
        let periods = [1, 60, 3_600]
            .into_iter()
            .find(is_precise)
            .unwrap_or(86_400);
        let whole = |millionths: u64| NonZeroU32::new((millionths / Self::WHOLE).try_into().ok()?);
        Some(Allowance::Rate {
            seconds: seconds.checked_mul(NonZeroU64::new(periods)?)?,
            tokens: whole(millionths * periods)?,
            burst: whole(u64::from(burst / 2) * u64::from(self.0))?.get(),
        })
    }

    /// Returns the least burst of a limit with which a holder of this part can be admitted `hits` at once: within its
    /// minimum, or by borrowing if the part is zero.
    #[must_use]
    pub fn burst_for(self, hits: u32) -> u64 {
        match self.0 {
            0 => (2 * u64::from(hits)).saturating_sub(1),
            part => 2 * (u64::from(hits) * Self::WHOLE).div_ceil(part.into()),
        }
    }
}

impl Minimum {
    /// Returns the part of a holder with this plan.
    #[must_use]
    pub fn part_for(&self, plan: Option<&str>) -> Part {
        *plan
            .and_then(|plan| self.plans.get(plan))
            .unwrap_or(&self.part)
    }

    /// Returns the plan as a holder's key has it. All plans that are not listed form one class.
    #[must_use]
    pub fn class<'p>(&self, plan: Option<&'p str>) -> Option<&'p str> {
        plan.filter(|plan| self.plans.contains_key(*plan))
    }
}

impl RequestLimit {
    /// Returns the tokens of a bucket with these numbers that only requests within a minimum may take.
    #[must_use]
    pub const fn headroom(&self, allowance: Allowance) -> u32 {
        match self.minimum {
            Some(_) => allowance.capacity() / 2,
            None => 0,
        }
    }

    /// Returns the largest amount that the limit ever admits at once with these numbers.
    #[must_use]
    pub const fn largest_amount(&self, allowance: Allowance) -> u32 {
        allowance.capacity() - self.headroom(allowance)
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", f64::from(self.0) / 1e4)
    }
}

impl fmt::Display for Minimum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} per {}", self.part, list(&self.per))?;
        if self.plans.is_empty() {
            return Ok(());
        }
        let plans = self
            .plans
            .iter()
            .map(|(plan, part)| format!("{plan} = {part}"));
        write!(f, " ({})", list(&Vec::from_iter(plans)))
    }
}
