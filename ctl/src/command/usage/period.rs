//! The days whose usage is added up.

use jiff::{Timestamp, civil::Date, tz::TimeZone};

use crate::cli::{Division, Month, Usage};

/// Whole days in a time zone. Each end may be open.
#[derive(Default)]
pub(super) struct Period {
    /// The month, if the period was given as one.
    pub(super) month: Option<Month>,
    pub(super) from: Option<Date>,
    /// The first day after it.
    pub(super) to: Option<Date>,
    pub(super) is_by_day: bool,
    /// `None` for UTC.
    zone: Option<TimeZone>,
}

/// A time with its day in the period's zone.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment {
    pub(super) unix_s: i64,
    pub(super) day: Date,
}

impl Period {
    /// Fails for a period without a day.
    pub(super) fn new(arguments: &Usage) -> Result<Self, String> {
        let (from, to) = match arguments.month {
            Some(month) => (month.first_day(), Month(month.0 + 1).first_day()),
            None => (arguments.from, arguments.to),
        };
        if let Some((from, to)) = from.zip(to).filter(|(from, to)| from >= to) {
            return Err(format!(
                "--to {to} must be after --from {from}, since it is the first day that is left out"
            ));
        }
        Ok(Self {
            month: arguments.month,
            from,
            to,
            is_by_day: arguments.by == Some(Division::Day),
            zone: arguments.time_zone.clone(),
        })
    }

    pub(super) fn zone_name(&self) -> &str {
        self.zone
            .as_ref()
            .and_then(TimeZone::iana_name)
            .unwrap_or("UTC")
    }

    pub(super) fn moment(&self, time: Timestamp) -> Moment {
        Moment {
            unix_s: time.as_second(),
            day: self
                .zone
                .as_ref()
                .unwrap_or(&TimeZone::UTC)
                .to_datetime(time)
                .date(),
        }
    }

    pub(super) fn has_begun(&self, at: Moment) -> bool {
        self.from.is_none_or(|from| at.day >= from)
    }

    pub(super) fn has_ended(&self, at: Moment) -> bool {
        self.to.is_some_and(|to| at.day >= to)
    }

    pub(super) fn contains(&self, at: Moment) -> bool {
        self.has_begun(at) && !self.has_ended(at)
    }
}
