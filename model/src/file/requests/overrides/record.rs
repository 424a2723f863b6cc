//! The form of an override in ZooKeeper, in files, and on its way to gates:
//! `{"customer":"partners/acme","limit":"exports","quota":"250k requests/month","author":"root@edge-1"}`.

use std::{
    boxed::Box,
    ops::Range,
    string::{String, ToString},
};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer, de::Error as _, ser::SerializeMap as _,
};

use crate::{
    file::{
        Diagnostic,
        quantity::{LONGEST_PERIOD, Reading},
        requests::amount::{self, Counted},
    },
    requests::{Allowance, Numbers, Override, Setting},
};

/// The seconds since 1970 of the years 2001 to 2286. As milliseconds they have passed long ago.
const TIMES_IN_SECONDS: Range<u64> = 1_000_000_000..10_000_000_000;

/// Unknown fields are errors, since a misspelt end would make an override last for ever.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    customer: Box<str>,
    plan: Option<Box<str>>,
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

/// Parses the numbers of a plan for the key `rate`, `quota` or `concurrent`. Returns them with a warning, if any.
pub(super) fn numbers(kind: &str, text: &str) -> Result<(Numbers, Option<Diagnostic>), Diagnostic> {
    if amount::is_unlimited(text) {
        return Ok((Numbers::Unlimited, None));
    }
    let counted = Counted::by_calls(text);
    let (allowance, warning) = match kind {
        "rate" => {
            let Reading {
                meaning, warning, ..
            } = amount::rate(text, counted)?;
            let amount::Rate {
                seconds, tokens, ..
            } = meaning;
            // A fraction lengthens the period, and the stored form has to be readable.
            if seconds.get() > LONGEST_PERIOD.as_secs() {
                return Err(Diagnostic::new(
                    "a rate with such a long period needs a whole number",
                ));
            }
            (
                Allowance::Rate {
                    seconds,
                    tokens,
                    burst: tokens.get(),
                },
                warning,
            )
        }
        "quota" => {
            let Reading {
                meaning: (window, quota),
                warning,
                ..
            } = amount::quota(text, counted)?;
            (Allowance::Quota { window, quota }, warning)
        }
        _ => {
            let slots = amount::count(text, counted, "the limit counts requests in flight")?;
            (
                Allowance::Concurrent {
                    slots: slots.meaning,
                },
                slots.warning,
            )
        }
    };
    Ok(match counted.is_tokens() {
        true => (Numbers::Tokens(allowance), warning),
        false => (Numbers::Requests(allowance), warning),
    })
}

impl Record {
    fn into_override(self) -> Result<Override, Diagnostic> {
        if self.customer.trim() != &*self.customer {
            return Err(Diagnostic::new(
                "the customer's name begins or ends with a blank",
            ));
        }
        if self
            .ends_at_ms
            .is_some_and(|end| TIMES_IN_SECONDS.contains(&end))
        {
            return Err(Diagnostic::new(
                "\"ends_at_ms\" counts milliseconds since 1970, not seconds",
            ));
        }

        let numbers = match (self.rate, self.quota, self.concurrent, self.unlimited) {
            (None, None, None, false) => None,
            (Some(text), None, None, false) => Some(numbers("rate", &text)?.0),
            (None, Some(text), None, false) => Some(numbers("quota", &text)?.0),
            (None, None, Some(text), false) => Some(numbers("concurrent", &text)?.0),
            (None, None, None, true) => Some(Numbers::Unlimited),
            _ => return Err(Diagnostic::new("an override has one kind of numbers")),
        };
        let setting = match (self.plan, self.suspended, self.limit, numbers) {
            (Some(plan), false, None, None) => Setting::Plan(plan),
            (None, true, None, None) => Setting::Suspension,
            (None, false, Some(name), Some(numbers)) => Setting::Limit(name, numbers),
            _ => {
                return Err(Diagnostic::new(
                    "an override has either \"plan\", or \"suspended\", or \"limit\" with its numbers",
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

impl<'de> Deserialize<'de> for Override {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Record::deserialize(deserializer)?
            .into_override()
            .map_err(D::Error::custom)
    }
}

impl Serialize for Override {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut record = serializer.serialize_map(None)?;
        record.serialize_entry("customer", &self.customer)?;
        match &self.setting {
            Setting::Plan(plan) => record.serialize_entry("plan", plan)?,
            Setting::Suspension => record.serialize_entry("suspended", &true)?,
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
