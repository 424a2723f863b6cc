//! The numbers of an override, in every spelling that a requests file allows.

use serde::{Deserializer, de::Error as _};
use weir_model::{
    requests::{Allowance, Numbers, Override},
    time::LONGEST_PERIOD,
};

use crate::{
    Diagnostic,
    json_lines::Record,
    quantity::Reading,
    requests::amount::{self, Counted},
};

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

impl Record for Override {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::deserialize_with(deserializer, |kind, text| {
            let (numbers, _warning) = numbers(kind, text).map_err(D::Error::custom)?;
            Ok(numbers)
        })
    }
}
