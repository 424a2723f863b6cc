//! Limits on requests.

mod conditions;
mod facts;
mod minimum;
mod per;
mod responses;

use alloc::{collections::BTreeMap, format, string::String, vec::Vec};
use core::{
    fmt,
    num::{NonZeroU32, NonZeroU64},
    time::Duration,
};

pub use self::{
    conditions::Conditions,
    facts::{RequestFacts, Spelling},
    minimum::{Minimum, Part},
    per::{Per, PrefixLengths},
    responses::{RefusalTemplate, Statuses},
};
use super::{cost::AnswerCost, route::Route};
use crate::time::month_of;

const DAY_S: u64 = 86_400;

/// A limit on requests, or on a number in their answers.
///
/// Elastic limits are exceeded by at most 10 %. So the file's `excess` may be 10 % or more, and
/// changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestLimit {
    /// The name.
    pub name: String,
    /// True if the file lists neither `routes` nor `actions`. Such a limit per address also counts unknown paths.
    pub is_for_all_routes: bool,
    /// False if the file lists `actions` and no `routes`.
    pub has_routes: bool,
    /// True if the file lists `actions`.
    pub has_actions: bool,
    /// The parts of a counter's key, in the order of the file. Empty means one counter for all.
    pub per: Vec<Per>,
    /// The lengths by which addresses count.
    pub prefix: PrefixLengths,
    /// The conditions that must all hold for a request.
    pub only: Conditions,
    /// The conditions of which one is enough to leave a request out.
    pub except: Conditions,
    /// The statuses after which a request stays charged. Empty means all.
    pub counted_statuses: Vec<Statuses>,
    /// True for `mode = "shadow"`: the limit counts, and refuses nothing.
    pub is_shadow: bool,
    /// The response to a request over the limit.
    pub refusal: RefusalTemplate,
    /// The numbers for clients whose plan is not in `plans`.
    pub allowance: Allowance,
    /// The numbers of each plan, of the same variant as `allowance`. `None` means unlimited.
    pub plans: BTreeMap<String, Option<Allowance>>,
    /// The number in the answer that a request costs. Never with [`Allowance::Concurrent`].
    pub cost: Option<AnswerCost>,
    /// True for `promise = "strict"`.
    pub is_strict: bool,
    /// The longest time for which a request is held. Only with [`Allowance::Rate`].
    pub wait: Option<Duration>,
    /// The time for which a persistent offender's packets are dropped. Only for address limits.
    pub drop_for: Option<Duration>,
    /// The time for which a key is refused after a refusal, in whole seconds. Only with `per`, and neither with
    /// [`Allowance::Concurrent`] nor with `minimum`.
    pub block_for: Option<Duration>,
    /// False if the headers of a response name the limit only when it refuses.
    pub is_advertised: bool,
    /// The parts of the rate that are guaranteed to its clients. Only with [`Allowance::Rate`], and without `wait`.
    pub minimum: Option<Minimum>,
    /// True for `reset = true`: applications may reset its keys.
    pub is_resettable: bool,
    /// The IANA name of the zone in which its days and months begin. `None` means UTC.
    pub time_zone: Option<String>,
    /// True for `scope = "world"`: the regions of a world share the limit. Never with [`Allowance::Concurrent`],
    /// `minimum` or `wait`.
    pub is_worldwide: bool,
}

impl RequestLimit {
    /// Returns true if the limit can count only requests whose response passes the gate.
    #[must_use]
    pub const fn needs_response(&self) -> bool {
        self.cost.is_some() || matches!(self.allowance, Allowance::Concurrent { .. })
    }

    /// Returns true if the limit applies before authentication. On routes, such a limit has no plans.
    #[must_use]
    pub fn is_address_limit(&self) -> bool {
        matches!(self.per[..], [Per::Address]) && !self.reads_body()
    }

    /// Returns the names of the fields that the limit reads in a request's body. A name may come several times.
    pub fn body_fields(&self) -> impl Iterator<Item = &str> {
        let counted = self.all_parts().filter_map(|part| match part {
            Per::Body(name) => Some(name),
            _ => None,
        });
        let compared = self.only.body.iter().chain(&self.except.body);
        counted
            .chain(compared.map(|(name, _)| name))
            .map(String::as_str)
    }

    /// Returns true if the limit needs the body of a request.
    #[must_use]
    pub fn reads_body(&self) -> bool {
        self.body_fields().next().is_some()
    }

    /// Returns `scope`, `block_for`, `advertise`, `reset` and `time_zone` in words, unless they are the defaults.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let seconds = self
            .block_for
            .and_then(|time| NonZeroU64::new(time.as_secs()));
        let block = seconds.map(|seconds| {
            let time = format!("{}", Window::Seconds(seconds));
            let count = if time.starts_with(char::is_numeric) {
                ""
            } else {
                "1"
            };
            format!("blocks for {count}{time}")
        });
        let hidden = (!self.is_advertised).then(|| "not advertised".into());
        let reset = self.is_resettable.then(|| "resettable".into());
        let zone = self
            .time_zone
            .as_ref()
            .map(|zone| format!("midnight in {zone}"));
        let scope = self.is_worldwide.then(|| "worldwide".into());
        [scope, block, hidden, reset, zone]
            .into_iter()
            .flatten()
            .collect()
    }

    /// Returns true if the limit also applies to requests without a route.
    #[must_use]
    pub fn counts_unknown_paths(&self) -> bool {
        self.is_address_limit()
            && self.is_for_all_routes
            && self.only.routes.is_empty()
            && self.cost.is_none()
    }

    /// Returns true if a request stays charged after a response with this status.
    #[must_use]
    pub fn counts_status(&self, status: u16) -> bool {
        self.counted_statuses.is_empty()
            || self
                .counted_statuses
                .iter()
                .any(|statuses| statuses.contains(status))
    }

    /// Returns the numbers for a client with this plan; `None` if it is unlimited.
    #[must_use]
    pub fn allowance_for(&self, plan: Option<&str>) -> Option<Allowance> {
        let of_plan = plan.and_then(|plan| self.plans.get(plan));
        of_plan.copied().unwrap_or(Some(self.allowance))
    }

    /// Returns the numbers of the limit, followed by those of its plans.
    pub fn allowances(&self) -> impl Iterator<Item = Allowance> + Clone {
        [self.allowance]
            .into_iter()
            .chain(self.plans.values().flatten().copied())
    }

    /// Returns true if the limit or one of its plans is a [long quota](Allowance::is_long_quota).
    #[must_use]
    pub fn has_long_quota(&self) -> bool {
        self.allowances().any(Allowance::is_long_quota)
    }

    /// Returns the time of the earliest request that may still count at `now_s`. Both are seconds since the Unix epoch.
    /// `has_own_months` is true if some customer's months begin on a day of its own.
    #[must_use]
    pub fn counts_since_s(&self, now_s: u64, has_own_months: bool) -> u64 {
        let has_zone = self.time_zone.is_some();
        let has_own_months = has_own_months && self.per.contains(&Per::Customer);
        let since_s = |allowance: &Allowance| match *allowance {
            Allowance::Rate {
                seconds,
                tokens,
                burst,
            } => {
                let periods = u64::from(burst.div_ceil(tokens.get()));
                let wait_s = self.wait.map_or(0, |wait| wait.as_secs() + 1);
                now_s.saturating_sub(seconds.get().saturating_mul(periods).saturating_add(wait_s))
            }
            Allowance::Quota { window, .. } => match window {
                // A change of the clocks adds less than a day.
                Window::DAY if has_zone => now_s.saturating_sub(2 * DAY_S),
                Window::CalendarMonth if has_zone || has_own_months => {
                    now_s.saturating_sub(32 * DAY_S)
                }
                Window::Seconds(seconds) => now_s - now_s % seconds,
                Window::CalendarMonth => month_of(now_s / DAY_S).0 * DAY_S,
            },
            Allowance::Concurrent { .. } => now_s,
        };
        let of_plans = self.plans.values().flatten().map(since_s);
        of_plans.fold(since_s(&self.allowance), u64::min)
    }

    /// Formats the numbers of the limit or of a plan as in a file, such as `20 requests/s`.
    #[must_use]
    pub fn describe(&self, allowance: Allowance) -> String {
        let unit = self.unit();
        match allowance {
            Allowance::Rate {
                seconds, tokens, ..
            } => format!("{tokens} {unit}/{}", Window::Seconds(seconds)),
            Allowance::Quota { window, quota } => format!("{quota} {unit}/{window}"),
            Allowance::Concurrent { slots } => format!("{slots} {unit}"),
        }
    }

    /// Returns the name of the things that the limit counts.
    #[must_use]
    pub const fn unit(&self) -> &'static str {
        match self.cost {
            Some(AnswerCost {
                credit_unit: Some(unit),
                ..
            }) => unit,
            Some(_) => "tokens",
            None => "requests",
        }
    }

    /// Returns the amount that a request takes without the cost of a route: the reserve, or 1.
    #[must_use]
    pub fn base_hits(&self) -> u32 {
        let reserve = self.cost.as_ref().and_then(|cost| cost.reserve);
        reserve.map_or(1, NonZeroU32::get)
    }

    /// Returns the amount that a request on `route` takes before it is forwarded.
    #[must_use]
    pub fn hits(&self, route: &Route) -> u32 {
        match (&self.cost, self.allowance) {
            (Some(_), _) | (None, Allowance::Concurrent { .. }) => self.base_hits(),
            (None, _) => route.cost,
        }
    }
}

/// The numbers of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allowance {
    /// A token bucket.
    Rate {
        /// The period of the rate.
        seconds: NonZeroU64,
        /// The tokens that return in each period.
        tokens: NonZeroU32,
        /// The size of the bucket, at least 1.
        burst: u32,
    },
    /// A window of the wall clock.
    Quota {
        /// The window.
        window: Window,
        /// The amount that each window allows; may be 0.
        quota: u32,
    },
    /// Requests in flight.
    Concurrent {
        /// Their highest number; may be 0.
        slots: u32,
    },
}

impl Allowance {
    /// Returns the key that has these numbers in a file.
    #[must_use]
    pub const fn key(self) -> &'static str {
        match self {
            Self::Rate { .. } => "rate",
            Self::Quota { .. } => "quota",
            Self::Concurrent { .. } => "concurrent",
        }
    }

    /// Returns the period of a rate or a quota. Each period of a limit has counters of its own.
    #[must_use]
    pub const fn period(self) -> Option<Window> {
        match self {
            Self::Rate { seconds, .. } => Some(Window::Seconds(seconds)),
            Self::Quota { window, .. } => Some(window),
            Self::Concurrent { .. } => None,
        }
    }

    /// Returns true for a quota of an hour or more. No change drops its counts without `--force`.
    #[must_use]
    pub const fn is_long_quota(self) -> bool {
        match self {
            Self::Quota {
                window: Window::Seconds(seconds),
                ..
            } => seconds.get() >= 3_600,
            Self::Quota {
                window: Window::CalendarMonth,
                ..
            } => true,
            Self::Rate { .. } | Self::Concurrent { .. } => false,
        }
    }

    /// Gives a rate the burst that has the same ratio to it as `base_burst` to the rate of `base`.
    pub fn scale_burst(&mut self, base_burst: u32, base: Self) {
        if let Self::Rate {
            seconds,
            tokens,
            burst,
        } = self
            && let Self::Rate {
                seconds: base_seconds,
                tokens: base_tokens,
                ..
            } = base
        {
            let product =
                |tokens: NonZeroU32, seconds: u64| u128::from(tokens.get()) * u128::from(seconds);
            let scaled = u128::from(base_burst) * product(*tokens, base_seconds.get())
                / product(base_tokens, seconds.get());
            *burst = u32::try_from(scaled).unwrap_or(u32::MAX).max(1);
        }
    }

    /// Returns the largest amount that is admitted at once.
    #[must_use]
    pub const fn capacity(self) -> u32 {
        match self {
            Self::Rate { burst, .. } => burst,
            Self::Quota { quota, .. } => quota,
            Self::Concurrent { slots } => slots,
        }
    }
}

/// The window of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Window {
    /// Windows of this length, counted from the Unix epoch.
    Seconds(NonZeroU64),
    /// The months of the calendar.
    CalendarMonth,
}

impl Window {
    /// The days of the calendar.
    pub const DAY: Self = Self::Seconds(NonZeroU64::new(DAY_S).expect("it is not zero"));

    /// The units of formatted windows above a second, with their seconds. Stored overrides have them.
    pub(super) const UNITS: [(u64, &str); 3] = [(86_400, "day"), (3_600, "h"), (60, "min")];

    /// Returns true for a day or a month, to which a time zone applies.
    #[must_use]
    pub const fn follows_calendar(self) -> bool {
        matches!(self, Self::DAY | Self::CalendarMonth)
    }
}

/// Formats the window as in a file: `s`, `15min`, `month`.
impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Seconds(seconds) = self else {
            return f.write_str("month");
        };
        let mut units = Self::UNITS.into_iter();
        let unit = units.find(|(length, _)| seconds.get().is_multiple_of(*length));
        let (length, name) = unit.unwrap_or((1, "s"));
        match seconds.get() / length {
            1 => f.write_str(name),
            count => write!(f, "{count}{name}"),
        }
    }
}
