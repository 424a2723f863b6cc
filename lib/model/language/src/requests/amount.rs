//! Amounts in requests files: `20 requests/s`, `1M tokens/month`, `4k tokens`, `1 MB`.

use std::{
    num::{NonZeroU32, NonZeroU64},
    ops::RangeInclusive,
    time::Duration,
};

use weir_model::requests::Window;

use crate::{
    Diagnostic, Value,
    number::{Decimal, Number},
    quantity::{self, Reading, Wording},
    suggest::closest,
    unit::{self, PREFIXES},
};

const REQUEST_WORDS: [&str; 7] = ["requests", "request", "reqs", "req", "r", "calls", "call"];
/// Names for a cost that comes from the answer.
const COST_WORDS: [&str; 6] = ["tokens", "token", "units", "unit", "credits", "credit"];
const MONTH_WORDS: [&str; 5] = ["month", "mo", "1month", "1 month", "calendar month"];
const ABBREVIATIONS: [(&str, &str); 3] = [("rps", "s"), ("qps", "s"), ("rpm", "min")];
const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// The thing that a limit counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Counted {
    Requests,
    /// A number in the answer.
    Cost,
    /// The calls of actions, in a limit without routes.
    Calls,
    /// The tokens that calls state, in a limit without routes.
    StatedTokens,
}

impl Counted {
    /// Returns the thing that a limit without routes counts, which the unit of its rate or quota selects.
    pub(super) fn by_calls(amount: &str) -> Self {
        let amount = amount.to_ascii_lowercase();
        match COST_WORDS.iter().any(|word| amount.contains(word)) {
            true => Self::StatedTokens,
            false => Self::Calls,
        }
    }

    pub(super) const fn is_tokens(self) -> bool {
        matches!(self, Self::Cost | Self::StatedTokens)
    }

    fn check_unit(self, name: &str, is_tokens: bool) -> Result<(), Diagnostic> {
        let own = match (self, is_tokens) {
            (Self::Requests, true) => {
                return Err(Diagnostic::new(format!("a limit in {name} needs \"cost\""))
                    .suggest("add `cost = { response_json = \"usage.total_tokens\" }`, or count requests"));
            }
            (Self::Calls, true) => "requests",
            (Self::StatedTokens, false) => "tokens",
            _ => return Ok(()),
        };
        Err(
            Diagnostic::new(format!("this limit counts {own}, not {name}"))
                .suggest(format!("write all its amounts in {own}")),
        )
    }
}

/// Returns `credits` or `units`, if an amount is written in them.
pub(super) fn credit_unit(amount: &str) -> Option<&'static str> {
    let amount = amount.to_ascii_lowercase();
    ["credits", "units"]
        .into_iter()
        .find(|unit| amount.contains(unit.trim_end_matches('s')))
}

/// A rate of whole tokens in whole seconds.
#[derive(Clone, Copy)]
pub(crate) struct Rate {
    pub(crate) tokens: NonZeroU32,
    pub(crate) seconds: NonZeroU64,
    /// The amount before the slash, rounded down.
    pub(super) written: u32,
}

/// A number times the prefix of its unit.
struct Amount {
    number: Decimal,
    factor: u64,
    warning: Option<Diagnostic>,
}

impl Amount {
    /// Parses a number with a unit. `period` completes the example for a missing unit.
    fn parse(text: &str, counted: Counted, period: &str) -> Result<Self, Diagnostic> {
        let number = quantity::number(text, &format!("it like \"20 requests{period}\""))?;
        let is_in =
            |words: &[&str], name: &str| words.iter().any(|word| word.eq_ignore_ascii_case(name));
        for (prefix, factor) in PREFIXES {
            let Some(name) = number.rest.strip_prefix(prefix).map(str::trim_start) else {
                continue;
            };
            if name.is_empty() {
                let unit = if counted == Counted::StatedTokens {
                    "tokens"
                } else {
                    "requests"
                };
                let advice = format!("write \"{} {unit}{period}\"", text.trim());
                return Err(quantity::without_unit(text).suggest(advice));
            }
            if is_in(&COST_WORDS, name) || is_in(&REQUEST_WORDS, name) {
                counted.check_unit(name, is_in(&COST_WORDS, name))?;
                return Ok(Self {
                    number: number.value,
                    factor,
                    warning: quantity::point_for_thousands(text, &number, || {
                        number.value.to_string()
                    }),
                });
            }
        }
        Err(unknown_unit(&number))
    }

    fn whole(&self, text: &str) -> Result<u32, Diagnostic> {
        let whole = self.number.times(self.factor).ok();
        whole
            .and_then(|whole| u32::try_from(whole).ok())
            .ok_or_else(|| {
                let (text, most) = (text.trim().escape_debug(), u32::MAX);
                Diagnostic::new(format!("\"{text}\" is not a whole number from 0 to {most}"))
            })
    }

    fn reading<T>(self, meaning: T) -> Reading<T> {
        Reading {
            meaning,
            wording: Wording::Plain,
            warning: self.warning,
        }
    }
}

fn unknown_unit(number: &Number<'_>) -> Diagnostic {
    let found = number.rest;
    let diagnostic = Diagnostic::new(format!("unknown unit \"{}\"", found.escape_debug()));
    // A prefix such as the "k" of "1.5k reqests" stays in the advice.
    let (prefix, name) = found.split_at(found.rfind(' ').map_or(0, |space| space + 1));
    diagnostic.suggest(match closest(name, ["requests", "tokens"]).filter(|meant| *meant != name) {
        Some(meant) => format!("did you mean \"{}{meant}\"?", prefix.escape_debug()),
        None if unit::Unit::of(found).is_ok() => {
            "limits on the packets that a host receives have a file of their own; Weir does not have this for \
             downloads, so let a proxy in front pace responses"
                .into()
        }
        None => "units are requests and tokens, with k, M or G".into(),
    })
}

/// Parses an amount for each period. The period is `None` for the calendar month.
fn periodic(text: &str, counted: Counted) -> Result<(Amount, Option<Duration>), Diagnostic> {
    let Some((amount, every)) = text.split_once('/').or_else(|| text.split_once(" per ")) else {
        let lower = text.trim().to_ascii_lowercase();
        for (short, period) in ABBREVIATIONS {
            if let Some(number) = lower.strip_suffix(short) {
                return periodic(&format!("{number} requests/{period}"), counted);
            }
        }
        Amount::parse(text, counted, "/s")?;
        let text = text.trim().escape_debug();
        return Err(Diagnostic::new(format!("\"{text}\" has no period"))
            .suggest(format!("write \"{text}/s\", or per min, h, day or month")));
    };
    let every = every.trim();
    let is_month = |word: &&str| word.eq_ignore_ascii_case(every);
    let period = match MONTH_WORDS.iter().any(is_month) {
        true => None,
        false => Some(quantity::period(text, every)?.0),
    };
    Ok((
        Amount::parse(amount, counted, &format!("/{every}"))?,
        period,
    ))
}

/// Parses a rate such as `20 requests/s` or `0.5 requests/s`.
pub(crate) fn rate(text: &str, counted: Counted) -> Result<Reading<Rate>, Diagnostic> {
    let (amount, period) = periodic(text, counted)?;
    let period = period.ok_or_else(|| {
        Diagnostic::new("months differ in length, so no rate is per month")
            .suggest("write \"quota\" instead of \"rate\"")
    })?;
    let tokens = u128::from(amount.number.digits) * u128::from(amount.factor);
    if tokens == 0 {
        return Err(Diagnostic::new("a rate of 0 never refills")
            .suggest("to refuse all requests, write `quota = \"0 requests/day\"`"));
    }
    // The smallest multiple of the period that has whole seconds and whole tokens.
    let divisor = u128::from(amount.number.divisor);
    let for_tokens = divisor / gcd(tokens, divisor);
    let for_seconds = NANOS_PER_SECOND / gcd(period.as_nanos(), NANOS_PER_SECOND);
    let times = for_tokens * for_seconds / gcd(for_tokens, for_seconds);
    let rate = || {
        let seconds = period.as_nanos() * times / NANOS_PER_SECOND;
        let written = (tokens / divisor).try_into().ok()?;
        let tokens = tokens.checked_mul(times)? / divisor;
        Some(Rate {
            written,
            tokens: NonZeroU32::new(tokens.try_into().ok()?)?,
            seconds: NonZeroU64::new(u32::try_from(seconds).ok()?.into())?,
        })
    };
    let rate = rate().ok_or_else(|| {
        Diagnostic::new(format!("\"{}\" has too many digits", text.escape_debug()))
            .suggest(format!("a period has at most {} tokens", u32::MAX))
    })?;
    Ok(amount.reading(rate))
}

const fn gcd(one: u128, other: u128) -> u128 {
    if other == 0 {
        one
    } else {
        gcd(other, one % other)
    }
}

/// Parses a quota such as `5000 requests/month`.
pub(super) fn quota(text: &str, counted: Counted) -> Result<Reading<(Window, u32)>, Diagnostic> {
    let (mut amount, period) = periodic(text, counted)?;
    let window = match period {
        None => Window::CalendarMonth,
        Some(period) => NonZeroU64::new(period.as_secs())
            .filter(|_| period.subsec_nanos() == 0)
            .map(Window::Seconds)
            .ok_or_else(|| Diagnostic::new("the window of a quota has whole seconds"))?,
    };
    if text.contains("week") {
        let warning = "windows count from 1 January 1970, so weeks begin on Thursday";
        amount.warning = Some(Diagnostic::new(warning));
    }
    let quota = amount.whole(text)?;
    Ok(amount.reading((window, quota)))
}

/// Parses a number without a period, such as `40 requests`. `meaning` explains why it has none.
pub(super) fn count(
    text: &str,
    counted: Counted,
    meaning: &str,
) -> Result<Reading<u32>, Diagnostic> {
    if let Some((amount, _)) = text.split_once('/').or_else(|| text.split_once(" per ")) {
        let advice = format!("write \"{}\"", amount.trim().escape_debug());
        return Err(Diagnostic::new(meaning).suggest(advice));
    }
    let amount = Amount::parse(text, counted, "")?;
    let count = amount.whole(text)?;
    Ok(amount.reading(count))
}

/// Parses a size such as `1 MB` or `64 KiB`; `None` for `unlimited`.
///
/// # Errors
///
/// The text is no size.
pub fn bytes(text: &str) -> Result<Reading<Option<u64>>, Diagnostic> {
    const EXAMPLES: &str = "a size like \"1 MB\", \"64 KiB\" or \"unlimited\"";
    if is_unlimited(text) {
        return Ok(Reading::plain(None));
    }
    let number = quantity::number(text, EXAMPLES)?;
    if number.rest.is_empty() {
        return Err(quantity::without_unit(text).suggest(format!("write {EXAMPLES}")));
    }
    let unit = number.rest.to_ascii_lowercase();
    let mut words = ["bytes", "byte", "b"].into_iter();
    let prefix = words.find_map(|word| unit.strip_suffix(word));
    let prefix = prefix.unwrap_or(&unit).trim_end();
    let mut prefixes = PREFIXES.into_iter();
    let found = prefixes.find(|(known, _)| known.eq_ignore_ascii_case(prefix));
    let bytes = found.and_then(|(_, factor)| number.value.times(factor).ok());
    let bytes = bytes.ok_or_else(|| {
        let text = text.escape_debug();
        Diagnostic::new(format!("\"{text}\" is not a whole number of bytes"))
            .suggest(format!("write {EXAMPLES}"))
    })?;
    Ok(Reading {
        warning: quantity::point_for_thousands(text, &number, || format!("{bytes} bytes")),
        ..Reading::plain(Some(bytes))
    })
}

pub(super) fn is_unlimited(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("unlimited")
}

/// Returns a duration within bounds.
pub(crate) fn duration(value: &Value<'_>, bounds: RangeInclusive<Duration>) -> Option<Duration> {
    value.amount(|text| {
        let found = quantity::duration(text)?;
        if bounds.contains(&found) {
            return Ok(Reading::plain(found));
        }
        let (key, least, most) = (value.key(), bounds.start(), bounds.end());
        Err(Diagnostic::new(format!(
            "\"{key}\" is {found:?}, expected {least:?} to {most:?}"
        )))
    })
}
