//! A checked limit, and the names of its counters and metrics.

use alloc::{string::String, vec::Vec};
use core::{
    fmt,
    num::{NonZeroU32, NonZeroU64},
    ops::Range,
    time::Duration,
};

use super::entry::Entry;
use crate::limit::Limit as CounterLimit;

/// The unit of a window, with its number in Envoy's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A second.
    Second = 1,
    /// A minute.
    Minute = 2,
    /// An hour.
    Hour = 3,
    /// A day.
    Day = 4,
    /// 30 days.
    Month = 5,
    /// 365 days.
    Year = 6,
    /// 7 days.
    Week = 7,
}

impl Unit {
    const ALL: [Self; 7] = [
        Self::Second,
        Self::Minute,
        Self::Hour,
        Self::Day,
        Self::Week,
        Self::Month,
        Self::Year,
    ];

    /// Returns the unit with this name, in any letter case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|unit| unit.name().eq_ignore_ascii_case(name))
    }

    /// Returns the unit with this number in Envoy's messages.
    #[must_use]
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|unit| *unit as i32 == number)
    }

    /// Returns the unit of this length.
    #[must_use]
    pub fn from_seconds(seconds: u64) -> Option<Self> {
        Self::ALL.into_iter().find(|unit| unit.seconds() == seconds)
    }

    /// Returns its name in Envoy's messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Second => "SECOND",
            Self::Minute => "MINUTE",
            Self::Hour => "HOUR",
            Self::Day => "DAY",
            Self::Week => "WEEK",
            Self::Month => "MONTH",
            Self::Year => "YEAR",
        }
    }

    pub(super) const fn seconds(self) -> u64 {
        const DAY: u64 = 86_400;
        match self {
            Self::Second => 1,
            Self::Minute => 60,
            Self::Hour => 3_600,
            Self::Day => DAY,
            Self::Week => 7 * DAY,
            Self::Month => 30 * DAY,
            Self::Year => 365 * DAY,
        }
    }
}

/// The numbers of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// The hits that a window allows, or the tokens that return to a bucket in that time.
    pub requests: u32,
    /// The unit of the window.
    pub unit: Unit,
    /// The number of units in a window, if not one.
    pub multiplier: Option<NonZeroU32>,
    /// The size of the token bucket, if the limit is one.
    pub burst: Option<NonZeroU32>,
}

impl Rate {
    /// Returns the number of units in a window.
    #[must_use]
    pub fn units(self) -> u32 {
        self.multiplier.map_or(1, NonZeroU32::get)
    }

    /// Returns the length of a window.
    #[must_use]
    pub fn window_seconds(self) -> NonZeroU64 {
        NonZeroU64::new(self.unit.seconds() * u64::from(self.units())).unwrap_or(NonZeroU64::MIN)
    }

    /// Returns the hits that an unused counter allows at once.
    #[must_use]
    pub fn capacity(self) -> u32 {
        self.burst.map_or(self.requests, NonZeroU32::get)
    }

    /// Returns the longest time for which a hit counts: a window, or the refill of an empty bucket.
    #[must_use]
    pub fn lifetime(self) -> Duration {
        let window = Duration::from_secs(self.window_seconds().get());
        self.burst.map_or(window, |burst| {
            window.saturating_mul(burst.get()) / self.requests.max(1)
        })
    }

    /// Returns the limit of its counters. With `calendar_months`, a window of one month follows the calendar.
    #[must_use]
    pub fn counter_limit(self, calendar_months: bool) -> CounterLimit {
        let seconds = self.window_seconds();
        if let (Some(burst), Some(tokens)) = (self.burst, NonZeroU64::new(self.requests.into())) {
            return CounterLimit::Bucket {
                seconds,
                tokens,
                burst: burst.get(),
            };
        }
        let follows_calendar = calendar_months && self.unit == Unit::Month && self.units() == 1;
        CounterLimit::Window {
            seconds: if follows_calendar {
                CounterLimit::CALENDAR_MONTH
            } else {
                seconds
            },
            quota: self.requests,
        }
    }
}

/// Formats the numbers with the keys of a limits file.
impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "unit={} requests_per_unit={}",
            self.unit.name(),
            self.requests
        )?;
        if let Some(units) = self.multiplier {
            write!(f, " unit_multiplier={units}")?;
        }
        if let Some(burst) = self.burst {
            write!(f, " burst={burst}")?;
        }
        Ok(())
    }
}

/// The treatment of dots in keys and values, in the names of metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dots {
    /// They stay, and look like the dots between levels.
    Kept,
    /// They become `_`.
    Replaced,
}

impl Dots {
    /// Appends a dot, and the level that `write` appends.
    pub(super) fn append_level(self, name: &mut String, write: impl FnOnce(&mut String)) {
        name.push('.');
        let start = name.len();
        write(name);
        if self == Self::Replaced {
            let level = name[start..].replace('.', "_");
            name.replace_range(start.., &level);
        }
    }
}

/// A limit of the configuration.
#[derive(Clone, Debug)]
pub struct Limit<M> {
    /// Its index in [`Limits::all`](super::Limits::all).
    pub index: usize,
    /// The domain and the composites that lead to it, joined by dots. The windows of one descriptor share it.
    pub path: String,
    /// Its numbers; `None` if it is unlimited.
    pub rate: Option<Rate>,
    /// Its name; may be empty.
    pub name: String,
    /// True if it counts, but never refuses.
    pub shadow_mode: bool,
    /// True if it refuses only when all groups of such limits in a request are used up.
    pub quota_mode: bool,
    /// Metadata for answers in which it passed.
    pub metadata: Option<M>,
    pub(super) replaces: Vec<String>,
    pub(super) detailed_metric: bool,
    /// One step for each entry of a matching descriptor.
    pub(super) steps: Vec<Step>,
}

/// One level on the path to a limit.
#[derive(Clone, Debug)]
pub(super) struct Step {
    /// The place of its composite in [`Limit::path`].
    pub composite: Range<usize>,
    /// The length of its key, with which the composite begins.
    pub key_bytes: usize,
    pub is_prefix: bool,
    pub share_threshold: bool,
    pub value_to_metric: bool,
}

impl<M> Limit<M> {
    /// Returns the limit with another rate. A bucket keeps its size, unless the rate is zero.
    #[must_use]
    pub fn with_rate(&self, rate: Rate) -> Self
    where
        M: Clone,
    {
        let burst = self
            .rate
            .and_then(|own| own.burst)
            .filter(|_| rate.requests > 0);
        Self {
            rate: Some(Rate { burst, ..rate }),
            ..self.clone()
        }
    }

    /// Returns the keys of the entries whose values select one of several counters.
    pub fn counted_keys(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(|step| {
            let (key, value) = self.path[step.composite.clone()].split_at(step.key_bytes);
            let matches_many = step.is_prefix || value.contains('*');
            let has_many = value.is_empty() || (matches_many && !step.share_threshold);
            has_many.then_some(key)
        })
    }

    /// Returns the value that selects the counter at this level of a matching descriptor.
    pub(super) fn counted_value<'a>(&'a self, level: usize, entry: &'a Entry) -> &'a str {
        match self.steps.get(level) {
            Some(step) if step.share_threshold => {
                let pattern = &self.path[step.composite.clone()];
                let value = pattern.strip_prefix(entry.key.as_str());
                let value = value.and_then(|rest| rest.strip_prefix('_'));
                value.unwrap_or(pattern)
            }
            _ => &entry.value,
        }
    }

    /// Returns the path as the name of metrics.
    #[must_use]
    pub fn metric_path(&self, dots: Dots) -> String {
        let domain_bytes = self
            .steps
            .first()
            .map_or(0, |step| step.composite.start - 1);
        let mut name = String::from(&self.path[..domain_bytes]);
        for step in &self.steps {
            dots.append_level(&mut name, |name| {
                name.push_str(&self.path[step.composite.clone()])
            });
        }
        name
    }

    /// Returns the name of the metrics for a matching descriptor, or `None` if it is always the path.
    pub(super) fn metric_name(
        &self,
        domain: &str,
        entries: &[Entry],
        dots: Dots,
    ) -> Option<String> {
        let shows_value =
            |step: &Step| !step.share_threshold && (self.detailed_metric || step.value_to_metric);
        if !self.steps.iter().any(shows_value) {
            return None;
        }
        let mut name = String::with_capacity(2 * self.path.len());
        name.push_str(domain);
        for (step, entry) in self.steps.iter().zip(entries) {
            dots.append_level(&mut name, |name| {
                match (shows_value(step), self.detailed_metric) {
                    (false, _) => name.push_str(&self.path[step.composite.clone()]),
                    (true, true) => entry.write_composite(name),
                    (true, false) => entry.write_name(name),
                }
            });
        }
        Some(name)
    }
}

/// Formats the limit as the reference server lists it.
impl<M> fmt::Display for Limit<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.rate {
            Some(rate) => write!(f, "{}: {rate}", self.path)?,
            None => write!(f, "{}: unit=UNKNOWN requests_per_unit=0", self.path)?,
        }
        write!(
            f,
            ", shadow_mode: {}, quota_mode: {}",
            self.shadow_mode, self.quota_mode
        )?;
        if self.steps.iter().any(|step| step.is_prefix) {
            f.write_str(", match: prefix")?;
        }
        Ok(())
    }
}
