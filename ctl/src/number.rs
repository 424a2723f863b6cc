//! Formatted numbers: three digits and a prefix.

use std::time::Duration;

use weir_system::unix_ms;
pub(crate) use weir_traffic::number::{grouped, short};

/// Formats a number, marked as one for each key if the limit is keyed: `500/key`.
pub(crate) fn for_each(number: f64, key: bool) -> String {
    let number = short(number);
    if key { format!("{number}/key") } else { number }
}

/// Formats the budget or the share of a limit as [`for_each`] does, or as `block`.
pub(crate) fn allowed(rate: f64, key: bool, is_block: bool) -> String {
    match is_block {
        true => String::from("block"),
        false => for_each(rate, key),
    }
}

/// Formats an estimate with its bounds: `~30.0k`, or `~10.0k..30.0k` if they differ.
pub(crate) fn about(least: f64, most: f64) -> String {
    let [from, to] = [short(least), short(most)];
    if most - least <= 0.05 * most {
        format!("~{to}")
    } else {
        format!("~{from}..{to}")
    }
}

/// Formats a number with a noun that has a regular plural: `1 host`, `3 hosts`.
pub(crate) fn counted(number: usize, what: &str) -> String {
    match number {
        1 => format!("1 {what}"),
        more => format!("{more} {what}s"),
    }
}

/// Formats a duration: `80 ms`, `2.5 s`, `3 min`, `2 h`, `5 days`.
pub(crate) fn span(milliseconds: u64) -> String {
    let seconds = Duration::from_millis(milliseconds).as_secs();
    match seconds {
        0 => format!("{milliseconds} ms"),
        1..10 => format!("{}.{} s", seconds, milliseconds % 1_000 / 100),
        _ => weir_experiment::text::span(seconds),
    }
}

/// Formats the age of a time in milliseconds since 1970: `3 min ago`.
pub(crate) fn ago(at_ms: i64) -> String {
    let age_ms = unix_ms().saturating_sub(u64::try_from(at_ms).unwrap_or(0));
    format!("{} ago", span(age_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_three_digits() {
        for (number, expected) in [
            (0.0, "0"),
            (-0.0, "0"),
            (1e-9, "0"),
            (1.0 / 86_400.0, "0.000012"),
            (1.0 / 60.0, "0.017"),
            (0.0999, "0.10"),
            (7.0, "7"),
            (0.25, "0.25"),
            (99.97, "100"),
            (999.0, "999"),
            (999.6, "1.00k"),
            (1_000.0, "1.00k"),
            (30_000.0, "30.0k"),
            (299_960.0, "300k"),
            (999_949.0, "1.00M"),
            (4e11, "400G"),
            (1.5e12, "1.50T"),
        ] {
            assert_eq!(short(number), expected, "{number}");
        }
    }

    #[test]
    fn estimates_show_their_bounds() {
        for (least, most, expected) in [
            (0.0, 0.0, "~0"),
            (29_000.0, 30_000.0, "~30.0k"),
            (10_000.0, 30_000.0, "~10.0k..30.0k"),
            (0.0, 4.0, "~0..4"),
        ] {
            assert_eq!(about(least, most), expected);
        }
        assert_eq!(for_each(500.0, true), "500/key");
        assert_eq!(for_each(500.0, false), "500");
    }

    #[test]
    fn spans_have_one_unit() {
        for (milliseconds, expected) in [
            (0, "0 ms"),
            (999, "999 ms"),
            (1_000, "1.0 s"),
            (9_990, "9.9 s"),
            (10_500, "10 s"),
            (125_000, "2 min"),
            (7_200_000, "2 h"),
            (172_800_000, "2 days"),
        ] {
            assert_eq!(span(milliseconds), expected, "{milliseconds}");
        }
    }
}
