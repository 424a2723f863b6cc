//! The words and numbers of a report, for the command and the console alike.

use alloc::{
    format,
    string::{String, ToString as _},
};
use core::fmt;

use crate::report::{Measure, Row, Verdict};

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Better => "better",
            Self::NotKnownYet => "not known yet",
            Self::NoDifference => "no difference that matters",
            Self::Worse => "worse",
            Self::NotValid => "not valid",
        })
    }
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Share(metric) => metric.built_in_name().unwrap_or_default(),
            Self::Own(name) => name,
            Self::LatencyP50 => "latency p50",
            Self::LatencyP99 => "latency p99",
            Self::Volume => "volume",
        })
    }
}

/// Maximum number of decimals.
const MAX_DECIMALS: usize = 6;

impl Row {
    /// Returns true if its effect is a part of the first arm's value.
    pub(crate) const fn is_relative(&self) -> bool {
        !matches!(self.metric, Measure::Share(_) | Measure::Own(_))
    }

    /// Formats a value: `4.1 %`, `2.05` or `12 ms`. A share gets the decimals that tell all `values` apart.
    pub(crate) fn value(&self, value: f64, values: &[f64]) -> String {
        match self.metric {
            Measure::LatencyP50 | Measure::LatencyP99 => milliseconds(value),
            Measure::Volume => grouped(value, 0),
            _ if self.cap.is_some() => amount(value),
            _ => {
                let gaps = values.iter().flat_map(|one| {
                    values
                        .iter()
                        .chain(&[0.0, 1.0])
                        .map(move |other| (one - other).abs())
                });
                let smallest = gaps.filter(|gap| *gap > 0.0).fold(1.0, f64::min);
                format!(
                    "{:.*} %",
                    decimals(smallest * 100.0, 1).clamp(1, 2),
                    value * 100.0
                )
            }
        }
    }

    /// Formats a difference with its sign, and without its unit: `−0.82`.
    #[must_use]
    pub fn signed(&self, difference: f64) -> String {
        match self.cap {
            Some(_) => with_sign(difference, amount),
            None => signed_hundredths(difference),
        }
    }

    /// Returns the unit that follows a difference.
    pub(crate) const fn unit(&self) -> &'static str {
        match self.cap {
            Some(_) => "",
            None if self.is_relative() => " %",
            None => " points",
        }
    }

    /// Formats the size of a difference, with its unit.
    #[must_use]
    pub fn size(&self, difference: f64) -> String {
        match self.cap {
            Some(_) => amount(difference),
            None => points(difference),
        }
    }
}

/// Formats a share: `92.41 %`.
#[must_use]
pub fn percent(share: f64) -> String {
    format!("{:.2} %", share * 100.0)
}

/// Formats the size of a difference between shares: `0.20 points`.
#[must_use]
pub fn points(difference: f64) -> String {
    let decimals = if difference < 0.000_1 { 4 } else { 2 };
    format!("{:.decimals$} points", difference * 100.0)
}

/// Formats an amount: `0.042`, `2.05`, `1,794`.
#[must_use]
pub fn amount(amount: f64) -> String {
    grouped(
        amount,
        if amount < 1_000.0 {
            decimals(amount, 2).max(2)
        } else {
            0
        },
    )
}

/// Formats a number that is not negative, with commas between thousands.
#[must_use]
pub fn grouped(number: f64, decimals: usize) -> String {
    let mut text = format!("{number:.decimals$}");
    let digits = text.find('.').unwrap_or(text.len());
    for place in (1..digits).rev().skip(2).step_by(3) {
        text.insert(place, ',');
    }
    text
}

/// Formats a time: `80 s`, `3 min`, `5 h`, `14 days`.
#[must_use]
pub fn span(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Formats a fraction in hundredths, with its sign and two digits: `+20`, `−0.82`.
pub(crate) fn signed_hundredths(fraction: f64) -> String {
    with_sign(fraction * 100.0, |size| {
        grouped(size, decimals(size, 2).min(3))
    })
}

fn with_sign(number: f64, format: impl Fn(f64) -> String) -> String {
    match number {
        0.0 => "0".to_string(),
        ..0.0 => format!("−{}", format(-number)),
        _ => format!("+{}", format(number)),
    }
}

/// Returns the decimals with which a number has this many significant digits.
fn decimals(number: f64, digits: u32) -> usize {
    let is_enough = |decimals: &usize| {
        number * f64::from(10_u32.pow(*decimals as u32))
            >= 0.995 * f64::from(10_u32.pow(digits - 1))
    };
    (0..=MAX_DECIMALS).find(is_enough).unwrap_or(0)
}

fn milliseconds(seconds: f64) -> String {
    let decimals = usize::from(seconds < 0.01);
    format!("{:.decimals$} ms", seconds * 1e3)
}
