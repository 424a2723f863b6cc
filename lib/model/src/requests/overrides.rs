//! Overrides: exceptions for single customers, which are stored apart from the document.

use alloc::{boxed::Box, string::String, vec::Vec};
use core::{fmt, mem::discriminant, ops::RangeInclusive};

use thiserror::Error;

use super::limit::{Allowance, Per, RequestLimit};

/// One setting of one customer. The customer and [`Setting::subject`] identify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Override {
    /// The customer as `AUTH/NAME`, or as the calls of actions name it.
    pub customer: Box<str>,
    /// The exception.
    pub setting: Setting,
    /// The operator who has set it; empty if that is unknown.
    pub author: Box<str>,
    /// The operator's note, which may be empty.
    pub reason: Box<str>,
    /// The end, in milliseconds since 1970.
    pub ends_at_ms: Option<u64>,
}

/// The content of an override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Setting {
    /// This plan replaces that of the credential.
    Plan(Box<str>),
    /// All requests and calls are refused.
    Suspension,
    /// The limit with this name has other numbers.
    Limit(Box<str>, Numbers),
    /// Monthly quotas begin on this day, which is one of [`Setting::DAYS`].
    MonthStarts(u8),
}

/// A customer's own numbers for a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Numbers {
    /// The limit does not count the customer.
    Unlimited,
    /// Numbers of requests. The burst of a rate has no meaning here, since it follows from the limit's.
    Requests(Allowance),
    /// Numbers of tokens, likewise.
    Tokens(Allowance),
}

/// The meaning of a stored override under a document.
#[derive(Clone, Copy, Debug)]
pub struct Fit {
    /// The reason why it has no effect, if there is one.
    pub misfit: Option<Misfit>,
    /// The [unit](RequestLimit::unit) of the limit that it changes.
    pub unit: Option<&'static str>,
}

/// The reason why an override has no meaning in a document, so that gates ignore it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Misfit {
    /// The `[[auth]]` in the customer's name does not exist.
    #[error("there is no such [[auth]]")]
    Auth,
    /// No limit names the plan.
    #[error("no limit has this plan")]
    Plan,
    /// The limit does not exist.
    #[error("there is no such limit")]
    Limit,
    /// The customer has no counter of its own.
    #[error("the limit's `per` lacks \"customer\"")]
    Per,
    /// One is a rate and the other a quota, for example.
    #[error("the limit is of another kind")]
    Kind,
    /// One counts requests, and the other tokens.
    #[error("the limit has another unit")]
    Unit,
    /// Neither the limit nor one of its plans has the period.
    #[error("the limit has another period")]
    Period,
    /// The first day of a month has no effect.
    #[error("no monthly quota has \"customer\" in its `per`")]
    Month,
}

impl Override {
    /// Maximum length of a customer's name, which is that of a whole call. A longer one is refused.
    pub const MAX_CUSTOMER_BYTES: usize = 16 << 10;
    /// Maximum number of overrides of a fleet, or in a file. Further ones are refused.
    pub const MAX_COUNT: usize = 100_000;
    /// Maximum number of overrides of one customer. Further ones are refused.
    pub const MAX_PER_CUSTOMER: usize = 32;
    /// Maximum length of a reason. A longer one is refused.
    pub const MAX_REASON_BYTES: usize = 64;

    /// Returns the shard of a customer: FNV-1a with a final mix. It must never change, since stored overrides depend
    /// on it.
    #[must_use]
    #[inline]
    pub fn shard_of(customer: &[u8]) -> u8 {
        let add = |hash: u64, &byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        let hash = customer.iter().fold(0xcbf2_9ce4_8422_2325, add);
        (hash ^ (hash >> 32))
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .to_be_bytes()[0]
    }

    /// Returns the values that identify the override, and by which overrides are sorted.
    #[must_use]
    pub fn identity(&self) -> (&str, &str) {
        (&self.customer, self.setting.subject())
    }

    /// Returns true if its record has a key that format 1 of its table lacks.
    #[must_use]
    pub fn is_extended(&self) -> bool {
        matches!(self.setting, Setting::MonthStarts(_)) || self.has_outer_blanks()
    }

    /// Returns true if the customer's name begins or ends with a blank, as only that of a call can.
    #[must_use]
    pub fn has_outer_blanks(&self) -> bool {
        self.customer.trim() != &*self.customer
    }

    /// Sorts overrides. Of those with the same identity only the last one stays.
    pub fn sort(overrides: &mut Vec<Self>) {
        overrides.reverse();
        overrides.sort_by(|one, other| one.identity().cmp(&other.identity()));
        overrides.dedup_by(|one, other| one.identity() == other.identity());
    }

    /// Returns true if the override has not ended.
    #[must_use]
    #[inline]
    pub fn lasts_at(&self, now_ms: u64) -> bool {
        self.ends_at_ms.is_none_or(|end| now_ms < end)
    }
}

impl Setting {
    /// The subject of a plan. No limit has such a name.
    pub const PLAN: &str = "(plan)";
    /// The subject of a suspension.
    pub const SUSPENSION: &str = "(suspension)";
    /// The subject of the first day of a month.
    pub const MONTH_STARTS: &str = "(month)";
    /// The days on which a month can start.
    pub const DAYS: RangeInclusive<u8> = 1..=31;
    /// The name of the limits' own numbers, unless the document has a plan of that name.
    pub const DEFAULT_PLAN: &str = "default";

    /// Returns the setting of a month's first day.
    ///
    /// # Errors
    ///
    /// A message, if no month has this day.
    pub fn month_starts(day: u32) -> Result<Self, &'static str> {
        let day = u8::try_from(day)
            .ok()
            .filter(|day| Self::DAYS.contains(day));
        day.map(Self::MonthStarts)
            .ok_or("\"month_starts\" is a day from 1 to 31")
    }

    /// Returns the name of the thing that is set. A customer has one override for each.
    #[must_use]
    #[inline]
    pub fn subject(&self) -> &str {
        match self {
            Self::Plan(_) => Self::PLAN,
            Self::Suspension => Self::SUSPENSION,
            Self::Limit(name, _) => name,
            Self::MonthStarts(_) => Self::MONTH_STARTS,
        }
    }
}

impl Numbers {
    /// The prefixes of formatted amounts, with their factors. Stored overrides have them.
    pub(super) const PREFIXES: [(u32, &str); 2] = [(1_000_000, "M"), (1_000, "k")];

    /// Returns the numbers that a limit or one of its plans has.
    #[must_use]
    pub const fn of(limit: &RequestLimit, allowance: Option<Allowance>) -> Self {
        match (allowance, &limit.cost) {
            (None, _) => Self::Unlimited,
            (Some(allowance), None) => Self::Requests(allowance),
            (Some(allowance), Some(_)) => Self::Tokens(allowance),
        }
    }

    /// Returns formatted numbers in the unit of their limit, if that is known. Records and JSON have `tokens` also
    /// for credits and units.
    #[must_use]
    pub fn in_unit(formatted: &str, unit: Option<&str>) -> String {
        formatted.replace("tokens", unit.unwrap_or("tokens"))
    }

    /// Returns the numbers in force in a limit; `None` if they are unlimited.
    ///
    /// # Errors
    ///
    /// The reason why they do not apply to this limit.
    #[inline]
    pub fn in_limit(self, limit: &RequestLimit) -> Result<Option<Allowance>, Misfit> {
        if !limit.per.contains(&Per::Customer) {
            return Err(Misfit::Per);
        }
        let (Self::Requests(mut own) | Self::Tokens(mut own)) = self else {
            return Ok(None);
        };
        if discriminant(&own) != discriminant(&limit.allowance) {
            return Err(Misfit::Kind);
        }
        if matches!(self, Self::Tokens(_)) != limit.cost.is_some() {
            return Err(Misfit::Unit);
        }
        let base = limit
            .allowances()
            .find(|base| base.period() == own.period());
        let base = base.ok_or(Misfit::Period)?;
        own.scale_burst(base.capacity(), base);
        Ok(Some(own))
    }
}

/// Formats the numbers as in a file, such as `250k requests/month`.
impl fmt::Display for Numbers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (allowance, unit) = match *self {
            Self::Unlimited => return f.write_str("unlimited"),
            Self::Requests(allowance) => (allowance, "requests"),
            Self::Tokens(allowance) => (allowance, "tokens"),
        };
        let amount = match allowance {
            Allowance::Rate { tokens, .. } => tokens.get(),
            Allowance::Quota { .. } | Allowance::Concurrent { .. } => allowance.capacity(),
        };
        let mut prefixes = Self::PREFIXES.into_iter();
        let prefix =
            prefixes.find(|(factor, _)| amount >= 10_000 && amount.is_multiple_of(*factor));
        let (factor, prefix) = prefix.unwrap_or((1, ""));
        write!(f, "{}{prefix} {unit}", amount / factor)?;
        allowance
            .period()
            .map_or(Ok(()), |period| write!(f, "/{period}"))
    }
}

/// The overrides of one customer at one time. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terms<'a> {
    /// The overrides, some of which may have ended.
    pub overrides: &'a [Override],
    /// The time, in milliseconds since 1970.
    pub now_ms: u64,
}

impl<'a> Terms<'a> {
    /// Returns the overrides that have not ended.
    pub fn lasting(self) -> impl Iterator<Item = &'a Override> {
        self.overrides
            .iter()
            .filter(move |one| one.lasts_at(self.now_ms))
    }

    /// Returns true if the customer is suspended.
    #[must_use]
    #[inline]
    pub fn is_suspended(self) -> bool {
        self.lasting()
            .any(|one| matches!(one.setting, Setting::Suspension))
    }

    /// Returns the plan that an override names. It applies only if the document has it, or it is
    /// [`Setting::DEFAULT_PLAN`].
    #[must_use]
    #[inline]
    pub fn plan(self) -> Option<&'a str> {
        self.lasting().find_map(|one| match &one.setting {
            Setting::Plan(plan) => Some(&**plan),
            Setting::Suspension | Setting::Limit(..) | Setting::MonthStarts(_) => None,
        })
    }

    /// Returns the day from 1 to 31 on which the customer's monthly quotas begin, if an override names one.
    #[must_use]
    #[inline]
    pub fn month_starts(self) -> Option<u8> {
        self.lasting().find_map(|one| match one.setting {
            Setting::MonthStarts(day) => Some(day),
            Setting::Plan(_) | Setting::Suspension | Setting::Limit(..) => None,
        })
    }

    /// Returns the numbers of the override that applies to a limit, if any; `Some(None)` if they are unlimited.
    #[must_use]
    #[inline]
    pub fn of_limit(self, limit: &RequestLimit) -> Option<Option<Allowance>> {
        let found = self
            .lasting()
            .find(|one| one.setting.subject() == limit.name)?;
        let Setting::Limit(_, numbers) = found.setting else {
            return None;
        };
        numbers.in_limit(limit).ok()
    }

    /// Returns the customer's numbers in a limit, given the plan that applies; `None` if they are unlimited.
    #[must_use]
    #[inline]
    pub fn allowance(self, limit: &RequestLimit, plan: Option<&str>) -> Option<Allowance> {
        self.of_limit(limit)
            .unwrap_or_else(|| limit.allowance_for(plan))
    }
}
