//! A checked limit, and the names of its counters and metrics.

use alloc::{string::String, vec::Vec};
use core::{
    fmt,
    num::{NonZeroU32, NonZeroU64},
    ops::Range,
};

use super::entry::Entry;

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

    const fn seconds(self) -> u64 {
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
    /// The hits that a window allows.
    pub requests: u32,
    /// The unit of the window.
    pub unit: Unit,
    /// The number of units in a window, if not one.
    pub multiplier: Option<NonZeroU32>,
}

impl Rate {
    /// Returns the length of a window.
    #[must_use]
    pub fn window_seconds(self) -> NonZeroU64 {
        let units = self.multiplier.map_or(1, NonZeroU32::get);
        NonZeroU64::new(self.unit.seconds() * u64::from(units)).unwrap_or(NonZeroU64::MIN)
    }
}

/// A limit of the configuration.
#[derive(Clone, Debug)]
pub struct Limit<M> {
    /// Its index in [`Limits::all`](super::Limits::all).
    pub index: usize,
    /// The domain and the composites that lead to it, joined by dots.
    pub path: String,
    /// Its numbers; `None` if it is unlimited.
    pub rate: Option<Rate>,
    /// Its name; may be empty.
    pub name: String,
    /// True if it counts, but never refuses.
    pub shadow_mode: bool,
    /// True if it refuses only together with all other such limits of a request.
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
    pub share_threshold: bool,
    pub value_to_metric: bool,
}

impl<M> Limit<M> {
    /// Returns the limit with other numbers.
    #[must_use]
    pub fn with_rate(&self, rate: Rate) -> Self
    where
        M: Clone,
    {
        Self {
            rate: Some(rate),
            ..self.clone()
        }
    }

    /// Returns the keys of the entries whose values select one of several counters.
    pub fn counted_keys(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(|step| {
            let (key, value) = self.path[step.composite.clone()].split_at(step.key_bytes);
            let has_many = value.is_empty() || (value.contains('*') && !step.share_threshold);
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

    /// Returns the name of the metrics for a matching descriptor, or `None` if it is always the path.
    pub(super) fn metric_name(&self, domain: &str, entries: &[Entry]) -> Option<String> {
        let shows_value =
            |step: &Step| !step.share_threshold && (self.detailed_metric || step.value_to_metric);
        if !self.steps.iter().any(shows_value) {
            return None;
        }
        let mut name = String::with_capacity(2 * self.path.len());
        name.push_str(domain);
        for (step, entry) in self.steps.iter().zip(entries) {
            name.push('.');
            match (shows_value(step), self.detailed_metric) {
                (false, _) => name.push_str(&self.path[step.composite.clone()]),
                (true, true) => entry.write_composite(&mut name),
                (true, false) => entry.write_name(&mut name),
            }
        }
        Some(name)
    }
}

/// Formats the limit as the reference server lists it.
impl<M> fmt::Display for Limit<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: unit={} requests_per_unit={}, shadow_mode: {}, quota_mode: {}",
            self.path,
            self.rate.map_or("UNKNOWN", |rate| rate.unit.name()),
            self.rate.map_or(0, |rate| rate.requests),
            self.shadow_mode,
            self.quota_mode,
        )
    }
}
