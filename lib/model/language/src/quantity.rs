//! Amounts with units: rates, sizes, durations and percentages, exact and without floating point.
//!
//! Examples are `100k packets/s`, `1.5 Gbit/s` and `6 connections/30s`. A prefix is decimal (k = 1,000) and
//! may belong to the number or to the unit. A byte has eight bits.
//!
//! People and templates use other spellings, such as `1e+06 packets per second`. Unambiguous ones are
//! accepted; a [`Reading`] has the plain spelling for the stored document.

use std::time::Duration;

use weir_model::{policy::Cost, time::LONGEST_PERIOD};

pub use crate::{
    number::whole,
    reading::{Reading, Wording},
};
use crate::{
    number::{Decimal, Fault, Number},
    problem::Diagnostic,
    unit::{self, Unit},
};

/// A rate of `tokens` in each `period`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// The counted unit.
    pub cost: Cost,
    /// The number of tokens.
    pub tokens: u64,
    /// The period, at most [`LONGEST_PERIOD`].
    pub period: Duration,
}

/// A number of packets, bits or connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// The counted unit.
    pub cost: Cost,
    /// The number of tokens.
    pub tokens: u64,
}

/// A part of a whole, `numerator / denominator`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fraction {
    /// At most `denominator`.
    pub numerator: u64,
    /// Not zero.
    pub denominator: u64,
}

impl Fraction {
    /// Returns this part of `whole`, rounded down.
    #[must_use]
    pub fn of(self, whole: u64) -> u64 {
        let part = u128::from(whole) * u128::from(self.numerator) / u128::from(self.denominator);
        // At most `whole`, as the fraction is at most one.
        u64::try_from(part).unwrap_or(whole)
    }
}

/// The periods of plain spellings.
const PLAIN_PERIODS: [(&str, Duration); 3] = [
    ("s", Duration::from_secs(1)),
    ("min", Duration::from_secs(60)),
    ("h", Duration::from_secs(3_600)),
];
const RATE_EXAMPLES: &str = "a rate like \"100k packets/s\", \"1 Gbit/s\" or \"30 packets/min\"";
const SIZE_EXAMPLES: &str = "a number like \"20k packets\" or \"10 Mbit\"";
const DURATION_EXAMPLES: &str = "a duration like \"100ms\" or \"2s\"";

/// Parses a rate such as `100k packets/s`.
///
/// # Errors
///
/// Returns the expected form and, if possible, a correction.
pub fn rate(text: &str) -> Result<Reading<Rate>, Diagnostic> {
    let Some((amount, every)) = text.split_once('/').or_else(|| text.split_once(" per ")) else {
        return abbreviated(text);
    };
    let (period, has_plain_period) = period(text, every)?;
    let number = number(amount, RATE_EXAMPLES)?;
    let Some(unit) = Unit::of(number.rest)? else {
        return Err(without_unit(amount).suggest(format!(
            "write \"{0} packets/{1}\" or \"{0} connections/{1}\"",
            amount.trim(),
            plain_name(period).unwrap_or(every.trim())
        )));
    };
    let cost = unit.cost;
    let counted_in = format!("{} in its period", cost.name());
    let tokens = tokens(text, &number, unit, &counted_in, || {
        whole_rate(&number, unit, period)
    })?;
    let rate = Rate {
        cost,
        tokens,
        period,
    };
    let is_plain = number.is_plain && unit.is_plain && has_plain_period && text.contains('/');
    Ok(Reading {
        meaning: rate,
        wording: match rate.in_plain_words() {
            Some(words) if !is_plain => Wording::Other(words),
            _ => Wording::Plain,
        },
        warning: point_for_thousands(text, &number, || counted(tokens, cost)),
    })
}

impl Rate {
    /// Returns the rate in its plain spelling, if it has a whole number of tokens in
    /// one of the plain periods.
    pub(super) fn in_plain_words(self) -> Option<String> {
        PLAIN_PERIODS.iter().find_map(|(name, period)| {
            let tokens = u128::from(self.tokens) * period.as_nanos();
            let is_whole = tokens.is_multiple_of(self.period.as_nanos());
            let tokens = u64::try_from(tokens / self.period.as_nanos()).ok()?;
            is_whole.then(|| format!("{}/{name}", counted(tokens, self.cost)))
        })
    }
}

/// Parses the period after the slash, and returns true with it if its spelling is plain. `text` is the
/// whole rate.
pub(super) fn period(text: &str, every: &str) -> Result<(Duration, bool), Diagnostic> {
    let every = every.trim();
    let complain = || {
        Diagnostic::new(format!("\"{}\" is not a period", every.escape_debug()))
            .suggest("a rate is per s, min, h or day, or per several of them, like 30s")
    };
    let (count, name) = match Number::at_start_of(every) {
        Ok(number) => (Some(number.value), number.rest),
        Err(_) => (None, every),
    };
    if name == "m" {
        let meant = text.trim_end().strip_suffix('m').unwrap_or(text);
        return Err(Diagnostic::new("\"m\" can be a minute or a month")
            .suggest(format!("write \"{}min\"", meant.trim_start())));
    }
    let unit = unit::nanos(name).ok_or_else(complain)?;
    let nanos = count.map_or(Ok(unit), |count| count.times(unit));
    let period = Duration::from_nanos(nanos.map_err(|_| complain())?);
    if period.is_zero() {
        return Err(complain());
    }
    if period > LONGEST_PERIOD {
        return Err(
            Diagnostic::new(format!("\"{}\" is too long a period", every.escape_debug()))
                .suggest("a period is at most 31 days"),
        );
    }
    Ok((period, count.is_none() && plain_name(period) == Some(name)))
}

fn plain_name(period: Duration) -> Option<&'static str> {
    let mut periods = PLAIN_PERIODS.iter();
    periods.find_map(|(name, plain)| (*plain == period).then_some(*name))
}

/// Returns a suggestion for a rate without a whole number of tokens in its period.
fn whole_rate(number: &Number<'_>, unit: Unit, period: Duration) -> String {
    let Decimal { digits, divisor } = number.value;
    let rate = Rate {
        cost: unit.cost,
        tokens: digits.saturating_mul(unit.tokens),
        period: period.saturating_mul(u32::try_from(divisor).unwrap_or(u32::MAX)),
    };
    match rate.in_plain_words() {
        Some(words) => format!("write \"{words}\""),
        None if rate.period <= LONGEST_PERIOD => {
            let tokens = counted(rate.tokens, rate.cost);
            format!("write \"{tokens}/{}s\"", rate.period.as_secs())
        }
        None => String::from("write fewer decimals"),
    }
}

/// Parses a size such as `20k packets`.
///
/// # Errors
///
/// Returns the expected form and, if possible, a correction.
pub fn size(text: &str) -> Result<Reading<Size>, Diagnostic> {
    if let Some((size, _)) = text.split_once('/') {
        return Err(
            Diagnostic::new(format!("\"{}\" is a rate", text.escape_debug()))
                .suggest(format!("write \"{}\"", size.trim().escape_debug())),
        );
    }
    let number = number(text, SIZE_EXAMPLES)?;
    let Some(unit) = Unit::of(number.rest)? else {
        let text = text.trim();
        return Err(without_unit(text).suggest(format!(
            "write \"{text} packets\", \"{text} connections\" or \"{text} bit\", as the rate counts"
        )));
    };
    let cost = unit.cost;
    let tokens = tokens(text, &number, unit, cost.name(), || {
        String::from("write a whole number")
    })?;
    let words = counted(tokens, cost);
    Ok(Reading {
        meaning: Size { cost, tokens },
        wording: match number.is_plain && unit.is_plain {
            true => Wording::Plain,
            false => Wording::Other(words.clone()),
        },
        warning: point_for_thousands(text, &number, || words),
    })
}

/// Parses a duration such as `100ms`, in us, ms, s, min, h or day.
///
/// # Errors
///
/// Returns the expected form.
pub fn duration(text: &str) -> Result<Duration, Diagnostic> {
    let complain = || Diagnostic::new(format!("\"{}\" is not a duration", text.escape_debug()));
    let expected = || complain().suggest(format!("write {DURATION_EXAMPLES}"));
    if let Some(meant) = from_clock_notation(text) {
        return Err(complain().suggest(format!("write \"{meant}\"")));
    }
    let number = Number::at_start_of(text);
    let number = number.map_err(|ambiguity| ambiguity.unwrap_or_else(expected))?;
    if number.rest.is_empty() {
        let written = number.written;
        return Err(complain().suggest(format!("write \"{written}s\" or \"{written}ms\"")));
    }
    if number.rest == "w" {
        return Err(complain().suggest(format!("write \"{} weeks\"", number.written)));
    }
    // No duration is given in months, so `m` means minutes.
    let name = if number.rest == "m" {
        "min"
    } else {
        number.rest
    };
    let unit = unit::nanos(name).ok_or_else(expected)?;
    let nanos = number.value.times(unit).map_err(|fault| match fault {
        Fault::Overflow => too_large(text),
        Fault::Partial => expected(),
    })?;
    Ok(Duration::from_nanos(nanos))
}

/// Returns the spelling of hours, minutes and seconds: `5min` for `00:05:00`.
pub(super) fn from_clock_notation(text: &str) -> Option<String> {
    let parts: Option<Vec<u32>> = text
        .trim()
        .split(':')
        .map(|part| part.parse().ok())
        .collect();
    Some(match <[u32; 3]>::try_from(parts?).ok()?.map(u64::from) {
        [hours, 0, 0] => format!("{hours}h"),
        [hours, minutes, 0] => format!("{}min", hours * 60 + minutes),
        [hours, minutes, seconds] => format!("{}s", (hours * 60 + minutes) * 60 + seconds),
    })
}

/// Parses a percentage such as `0.5%`, from 0 to 100.
///
/// # Errors
///
/// Returns the expected form.
pub fn percentage(text: &str) -> Result<Reading<Fraction>, Diagnostic> {
    let complain = || {
        Diagnostic::new(format!(
            "\"{}\" is not a percentage from 0 to 100",
            text.escape_debug()
        ))
        .suggest("write it like \"0.5%\"")
    };
    let number = Number::at_start_of(text);
    let number = number.map_err(|ambiguity| ambiguity.unwrap_or_else(complain))?;
    let Decimal { digits, divisor } = number.value;
    let fraction = Fraction {
        numerator: digits,
        denominator: divisor * 100,
    };
    let is_percentage = matches!(number.rest, "%" | "percent");
    if !is_percentage || fraction.numerator > fraction.denominator {
        return Err(complain());
    }
    Ok(Reading {
        meaning: fraction,
        wording: match number.is_plain && number.rest == "%" {
            true => Wording::Plain,
            false => Wording::Other(format!("{}%", number.value)),
        },
        warning: None,
    })
}

/// Parses the number of an amount.
pub(super) fn number<'t>(text: &'t str, examples: &str) -> Result<Number<'t>, Diagnostic> {
    let complain = || {
        Diagnostic::new(format!("\"{}\" has no number", text.trim().escape_debug()))
            .suggest(format!("write {examples}"))
    };
    Number::at_start_of(text).map_err(|ambiguity| ambiguity.unwrap_or_else(complain))
}

/// Returns the number of tokens of an amount, which has to be whole. `expected` names the tokens, and
/// `advice` is for a number whose point does not separate thousands.
fn tokens(
    text: &str,
    number: &Number<'_>,
    unit: Unit,
    expected: &str,
    advice: impl FnOnce() -> String,
) -> Result<u64, Diagnostic> {
    let tokens = number.value.times(unit.tokens);
    tokens.map_err(|fault| match fault {
        Fault::Overflow => too_large(text),
        Fault::Partial => Diagnostic::new(format!(
            "\"{}\" is not a whole number of {expected}",
            text.escape_debug()
        ))
        .suggest(match with_thousands(text, number) {
            Some(meant) => format!("write \"{meant}\" if the point separates thousands"),
            None => advice(),
        }),
    })
}

pub(super) fn without_unit(text: &str) -> Diagnostic {
    Diagnostic::new(format!("\"{}\" has no unit", text.trim().escape_debug()))
}

fn too_large(text: &str) -> Diagnostic {
    Diagnostic::new(format!("\"{}\" is too large", text.escape_debug()))
        .suggest("write a smaller number")
}

/// Returns the text without the point, if the point may separate thousands.
fn with_thousands(text: &str, number: &Number<'_>) -> Option<String> {
    let digits = number.with_point_for_thousands()?;
    Some(text.trim().replacen(number.written, &digits, 1))
}

/// Warns that `10.000 packets` means ten, if the point may separate thousands.
pub(super) fn point_for_thousands(
    text: &str,
    number: &Number<'_>,
    meaning: impl FnOnce() -> String,
) -> Option<Diagnostic> {
    let meant = with_thousands(text, number).filter(|_| number.ends_in_needless_zero())?;
    let diagnostic = Diagnostic::new(format!(
        "\"{}\" is {} here: a point begins the decimals",
        text.trim().escape_debug(),
        meaning()
    ));
    Some(diagnostic.suggest(format!("write \"{meant}\" if it separates thousands")))
}

/// Parses an abbreviated rate such as `5 Mbps`.
fn abbreviated(text: &str) -> Result<Reading<Rate>, Diagnostic> {
    let complain = || Diagnostic::new(format!("\"{}\" is not a rate", text.escape_debug()));
    let number = Number::at_start_of(text);
    let number = number.map_err(|ambiguity| {
        ambiguity.unwrap_or_else(|| complain().suggest(format!("write {RATE_EXAMPLES}")))
    })?;
    let written = number.written;
    if number.rest.is_empty() {
        return Err(complain().suggest(format!(
            "it needs a unit and a period: write \"{written} packets/s\" or \"{written} bit/s\""
        )));
    }
    match unit::abbreviation(number.rest) {
        Some((prefix, word)) if word == "byte" => {
            Err(complain().suggest(format!("did you mean \"{written} {prefix}{word}/s\"?")))
        }
        Some((prefix, word)) => {
            rate(&format!("{written}{prefix} {word}/s")).map(|reading| Reading {
                wording: match reading.wording {
                    Wording::Plain => Wording::Other(format!("{written}{prefix} {word}/s")),
                    other => other,
                },
                ..reading
            })
        }
        None => Err(complain().suggest(match Unit::of(number.rest) {
            Ok(Some(_)) => format!(
                "it has no period: write \"{}/s\"",
                text.trim().escape_debug()
            ),
            _ => format!("write {RATE_EXAMPLES}"),
        })),
    }
}

/// Formats a number with its unit: `1 packet`, `2 packets`.
pub(super) fn counted(tokens: u64, cost: Cost) -> String {
    let plural = cost.name();
    match tokens {
        1 => format!("1 {}", plural.trim_end_matches('s')),
        _ => format!("{tokens} {plural}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const MINUTE: Duration = Duration::from_secs(60);
    const DAY: Duration = Duration::from_secs(86_400);

    fn advice<T>(read: Result<T, Diagnostic>) -> String {
        let diagnostic = read.err().expect("a diagnostic");
        diagnostic.suggestion.expect("advice")
    }

    #[test]
    fn plain_rates_are_stored_as_written() {
        for (text, cost, tokens, period) in [
            ("1 packet/s", Cost::Packets, 1, SECOND),
            ("100k packets/s", Cost::Packets, 100_000, SECOND),
            ("100 k packets / s", Cost::Packets, 100_000, SECOND),
            ("1.5M packets/s", Cost::Packets, 1_500_000, SECOND),
            ("1_000 packets/min", Cost::Packets, 1_000, MINUTE),
            ("30 packets/h", Cost::Packets, 30, MINUTE * 60),
            ("400 Gbit/s", Cost::Bits, 400_000_000_000, SECOND),
            ("1Mbit/s", Cost::Bits, 1_000_000, SECOND),
            ("1 kbyte/s", Cost::Bits, 8_000, SECOND),
            ("0.125 byte/s", Cost::Bits, 1, SECOND),
            ("2 bytes/min", Cost::Bits, 16, MINUTE),
            ("1 connection/s", Cost::Connections, 1, SECOND),
            ("2k connections/min", Cost::Connections, 2_000, MINUTE),
        ] {
            let expected = Reading {
                meaning: Rate {
                    cost,
                    tokens,
                    period,
                },
                wording: Wording::Plain,
                warning: None,
            };
            assert_eq!(rate(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn common_spellings_have_a_plain_one() {
        for (text, words) in [
            ("6 connections/30s", "12 connections/min"),
            ("100 packets/5 min", "20 packets/min"),
            ("24 packets/day", "1 packet/h"),
            ("10 packets/100ms", "100 packets/s"),
            ("10 packets/second", "10 packets/s"),
            ("100 packets per second", "100 packets/s"),
            ("3 pkts/Sec", "3 packets/s"),
            ("1e+06 packets/s", "1000000 packets/s"),
            ("10 000 packets/s", "10000 packets/s"),
            ("1,000,000 packets/s", "1000000 packets/s"),
            ("100K packets/s", "100000 packets/s"),
            ("2 mbit/s", "2000000 bits/s"),
            ("1 KiByte/s", "8192 bits/s"),
            ("1 Tbit/s", "1000000000000 bits/s"),
            ("100k pps", "100k packets/s"),
            ("50 Mbps", "50M bit/s"),
        ] {
            let read = rate(text).unwrap_or_else(|diagnostic| panic!("{text}: {diagnostic}"));
            assert_eq!(read.wording, Wording::Other(words.into()), "{text}");
            let plain = rate(words).unwrap();
            assert_eq!(plain.wording, Wording::Plain, "{words}");
            let per_hour = |rate: Rate| {
                let tokens = u128::from(rate.tokens) * 3_600_000_000_000;
                (rate.cost, tokens / rate.period.as_nanos())
            };
            assert_eq!(per_hour(read.meaning), per_hour(plain.meaning), "{text}");
        }
        for (text, tokens, period) in [
            ("500 packets/day", 500, DAY),
            ("1 packet/week", 1, DAY * 7),
            ("1 packet/7s", 1, SECOND * 7),
        ] {
            let read = rate(text).unwrap();
            assert_eq!(read.wording, Wording::Plain, "{text}");
            assert_eq!((read.meaning.tokens, read.meaning.period), (tokens, period));
        }
    }

    #[test]
    fn each_invalid_rate_has_a_suggestion() {
        for (text, expected) in [
            ("10 packets/m", "write \"10 packets/min\""),
            (
                "5/minute",
                "write \"5 packets/min\" or \"5 connections/min\"",
            ),
            ("10,000 packets/s", "write 10000 or 10"),
            ("1,5 Mbit/s", "write 1.5"),
            ("0.5 packets/s", "write \"30 packets/min\""),
            ("0.0001 packets/s", "write \"1 packet/10000s\""),
            (
                "1.234 packets/s",
                "write \"1234 packets/s\" if the point separates thousands",
            ),
            ("100 packets", "it has no period: write \"100 packets/s\""),
            ("50 MBps", "did you mean \"50 Mbyte/s\"?"),
            ("50 Mb/s", "write \"Mbit\" or \"Mbyte\""),
            (
                "1 packet/2 months",
                "a rate is per s, min, h or day, or per several of them, like 30s",
            ),
            ("1 packet/5 weeks", "a period is at most 31 days"),
        ] {
            assert_eq!(advice(rate(text)), expected, "{text}");
        }
    }

    #[test]
    fn a_point_that_may_separate_thousands_causes_a_warning() {
        let warning = rate("10.000 packets/s").unwrap().warning.unwrap();
        assert_eq!(
            warning.to_string(),
            "\"10.000 packets/s\" is 10 packets here: a point begins the decimals; write \
             \"10000 packets/s\" if it separates thousands"
        );
        assert!(size("2.500 Mbit").unwrap().warning.is_some());
        for text in [
            "2.5 Mbit/s",
            "1.234 Mbit/s",
            "0.250 Mbit/s",
            "10.00 packets/s",
        ] {
            assert_eq!(rate(text).unwrap().warning, None, "{text}");
        }
    }

    #[test]
    fn sizes_have_a_plain_spelling() {
        for (text, tokens, wording) in [
            ("20k packets", 20_000, Wording::Plain),
            ("2e3 packets", 2_000, Wording::Other("2000 packets".into())),
            ("1 conn", 1, Wording::Other("1 connection".into())),
        ] {
            let read = size(text).unwrap();
            assert_eq!((read.meaning.tokens, read.wording), (tokens, wording));
        }
    }

    #[test]
    fn durations_are_read() {
        for (text, nanos) in [
            ("100ms", 100_000_000),
            ("2s", 2_000_000_000),
            ("1.5 s", 1_500_000_000),
            ("20us", 20_000),
            ("1min", 60_000_000_000),
            ("5m", 300_000_000_000),
            ("2 seconds", 2_000_000_000),
            ("1h", 3_600_000_000_000),
            ("0s", 0),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_nanos(nanos)), "{text}");
        }
        for text in ["", "s", "-1s", "1.s", ".5s", "0.0000001us", "1ns", "1,5s"] {
            assert!(duration(text).is_err(), "{text}");
        }
        assert_eq!(advice(duration("2")), "write \"2s\" or \"2ms\"");
    }

    #[test]
    fn percentages_are_exact() {
        for (text, whole, part) in [
            ("0%", 1_000, 0),
            ("0.5%", 1_000, 5),
            ("100%", u64::MAX, u64::MAX),
            ("33.3 %", 1_000, 333),
            ("0.000000001%", 100_000_000_000, 1),
            ("5e-1 percent", 1_000, 5),
        ] {
            let read = percentage(text).map(|read| read.meaning.of(whole));
            assert_eq!(read, Ok(part), "{text}");
        }
        let read = percentage("5e-1 percent").unwrap();
        assert_eq!(read.wording, Wording::Other("0.5%".into()));
        for text in ["", "%", "5", "100.1%", "-1%", "0.0000000001%"] {
            assert!(percentage(text).is_err(), "{text}");
        }
    }
}
