//! The form of an override in ZooKeeper, in files, and on its way to gates:
//! `{"customer":"partners/acme","limit":"exports","quota":"250k requests/month","author":"root@edge-1"}`.

use alloc::{
    boxed::Box,
    string::{String, ToString},
};
use core::{
    num::{NonZeroU32, NonZeroU64},
    ops::Range,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error, ser::SerializeMap as _};

use super::{Allowance, Numbers, Override, Setting, Window};
use crate::time::LONGEST_PERIOD;

/// The seconds since 1970 of the years 2001 to 2286. As milliseconds they have passed long ago.
const TIMES_IN_SECONDS: Range<u64> = 1_000_000_000..10_000_000_000;

/// Unknown fields are errors, since a misspelt end would make an override last for ever.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    customer: Box<str>,
    /// True if blanks at the ends of the name are meant.
    #[serde(default)]
    verbatim: bool,
    plan: Option<Box<str>>,
    month_starts: Option<u32>,
    #[serde(default)]
    suspended: bool,
    limit: Option<Box<str>>,
    rate: Option<String>,
    quota: Option<String>,
    concurrent: Option<String>,
    #[serde(default)]
    unlimited: bool,
    #[serde(default)]
    author: Box<str>,
    #[serde(default)]
    reason: Box<str>,
    ends_at_ms: Option<u64>,
}

impl Record {
    fn into_override<E: Error>(
        self,
        numbers: impl Fn(&str, &str) -> Result<Numbers, E>,
    ) -> Result<Override, E> {
        if !self.verbatim && self.customer.trim() != &*self.customer {
            return Err(E::custom("the customer's name begins or ends with a blank"));
        }
        if self
            .ends_at_ms
            .is_some_and(|end| TIMES_IN_SECONDS.contains(&end))
        {
            return Err(E::custom(
                "\"ends_at_ms\" counts milliseconds since 1970, not seconds",
            ));
        }

        let numbers = match (self.rate, self.quota, self.concurrent, self.unlimited) {
            (None, None, None, false) => None,
            (Some(text), None, None, false) => Some(numbers("rate", &text)?),
            (None, Some(text), None, false) => Some(numbers("quota", &text)?),
            (None, None, Some(text), false) => Some(numbers("concurrent", &text)?),
            (None, None, None, true) => Some(Numbers::Unlimited),
            _ => return Err(E::custom("an override has one kind of numbers")),
        };
        let setting = match (
            self.plan,
            self.suspended,
            self.limit,
            numbers,
            self.month_starts,
        ) {
            (Some(plan), false, None, None, None) => Setting::Plan(plan),
            (None, true, None, None, None) => Setting::Suspension,
            (None, false, Some(name), Some(numbers), None) => Setting::Limit(name, numbers),
            (None, false, None, None, Some(day)) => {
                Setting::month_starts(day).map_err(E::custom)?
            }
            _ => {
                return Err(E::custom(
                    "an override has either \"plan\", or \"suspended\", or \"limit\" with its numbers, or \"month_starts\"",
                ));
            }
        };
        Ok(Override {
            customer: self.customer,
            setting,
            author: self.author,
            reason: self.reason,
            ends_at_ms: self.ends_at_ms,
        })
    }
}

impl Override {
    /// Reads a record. `numbers` parses the text of its key `rate`, `quota` or `concurrent`.
    ///
    /// # Errors
    ///
    /// The first problem of the record.
    pub fn deserialize_with<'de, D: Deserializer<'de>>(
        deserializer: D,
        numbers: impl Fn(&str, &str) -> Result<Numbers, D::Error>,
    ) -> Result<Self, D::Error> {
        Record::deserialize(deserializer)?.into_override(numbers)
    }
}

/// Reads a record that Weir has written. People use more spellings in files, which `weir-language` reads.
impl<'de> Deserialize<'de> for Override {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::deserialize_with(deserializer, |key, text| {
            stored_numbers(key, text).ok_or_else(|| {
                Error::custom(format_args!("{text:?} is not the stored form of {key:?}"))
            })
        })
    }
}

impl Serialize for Override {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut record = serializer.serialize_map(None)?;
        record.serialize_entry("customer", &self.customer)?;
        if self.has_outer_blanks() {
            record.serialize_entry("verbatim", &true)?;
        }
        match &self.setting {
            Setting::Plan(plan) => record.serialize_entry("plan", plan)?,
            Setting::Suspension => record.serialize_entry("suspended", &true)?,
            Setting::MonthStarts(day) => record.serialize_entry("month_starts", day)?,
            Setting::Limit(name, numbers) => {
                record.serialize_entry("limit", name)?;
                match numbers {
                    Numbers::Unlimited => record.serialize_entry("unlimited", &true)?,
                    Numbers::Requests(allowance) | Numbers::Tokens(allowance) => {
                        record.serialize_entry(allowance.key(), &numbers.to_string())?;
                    }
                }
            }
        }
        for (key, text) in [("author", &self.author), ("reason", &self.reason)] {
            if !text.is_empty() {
                record.serialize_entry(key, text)?;
            }
        }
        if let Some(end) = &self.ends_at_ms {
            record.serialize_entry("ends_at_ms", end)?;
        }
        record.end()
    }
}

/// Reverses the `Display` of [`Numbers`].
fn stored_numbers(key: &str, text: &str) -> Option<Numbers> {
    let (amount, rest) = text.split_once(' ')?;
    let (digits, prefix) = split_digits(amount);
    let mut prefixes = Numbers::PREFIXES.into_iter().chain([(1, "")]);
    let (factor, _) = prefixes.find(|(_, name)| *name == prefix)?;
    let amount = digits.parse::<u32>().ok()?.checked_mul(factor)?;
    let (unit, window) = match rest.split_once('/') {
        Some((unit, window)) => (unit, Some(stored_window(window)?)),
        None => (rest, None),
    };
    let allowance = match (key, window) {
        ("rate", Some(Window::Seconds(seconds))) => Allowance::Rate {
            seconds,
            tokens: NonZeroU32::new(amount)?,
            burst: amount,
        },
        ("quota", Some(window)) => Allowance::Quota {
            window,
            quota: amount,
        },
        ("concurrent", None) => Allowance::Concurrent { slots: amount },
        _ => return None,
    };
    match unit {
        "requests" => Some(Numbers::Requests(allowance)),
        "tokens" => Some(Numbers::Tokens(allowance)),
        _ => None,
    }
}

/// Reverses the `Display` of [`Window`].
fn stored_window(text: &str) -> Option<Window> {
    if text == "month" {
        return Some(Window::CalendarMonth);
    }
    let (digits, unit) = split_digits(text);
    let count: u32 = if digits.is_empty() {
        1
    } else {
        digits.parse().ok()?
    };
    let mut units = Window::UNITS.into_iter().chain([(1, "s")]);
    let (length_s, _) = units.find(|(_, name)| *name == unit)?;
    NonZeroU64::new(u64::from(count) * length_s)
        .filter(|seconds| seconds.get() <= LONGEST_PERIOD.as_secs())
        .map(Window::Seconds)
}

/// Returns the leading digits of a text, and the rest.
fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}
