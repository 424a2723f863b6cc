//! Numbers for people.

/// Below this number, [`short`] prints 0. It is less than one packet a month in packets/s.
const LEAST: f64 = 1e-7;

/// Formats a non-negative number with three digits, or with two below 0.1: `30.0k`, `1.25M`, `7`, `0.017`.
#[must_use]
pub fn short(number: f64) -> String {
    const PREFIXES: [(f64, &str); 4] = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")];
    // An empty sum is -0.0, which would be printed with its sign.
    let number = if number < LEAST { 0.0 } else { number };
    // 999.95 would be printed as 1000.0, so it uses the next prefix.
    let prefixed = PREFIXES.iter().find(|(unit, _)| number >= 0.9995 * unit);
    let (value, prefix) = match prefixed {
        Some((unit, prefix)) => (number / unit, *prefix),
        None => (number, ""),
    };
    let digits = match value {
        value if prefix.is_empty() && value.fract() == 0.0 => 0,
        value if value < 0.095 => (1.0 - value.log10().floor()) as usize,
        value if value < 9.995 => 2,
        value if value < 99.95 => 1,
        _ => 0,
    };
    format!("{value:.digits$}{prefix}")
}

/// Formats all digits of a number, in groups of three: `100,412`.
#[must_use]
pub fn grouped(number: u64) -> String {
    match number / 1_000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), number % 1_000),
    }
}

/// Formats a part of the whole: `4.05 %`.
#[must_use]
pub fn percent(part: f64) -> String {
    format!("{} %", short(100.0 * part))
}

/// Formats a time in milliseconds: `12.5 ms`, `1.20 s`.
#[must_use]
pub fn milliseconds(time: f64) -> String {
    match time < 999.5 {
        true => format!("{} ms", short(time)),
        false => format!("{} s", short(time / 1e3)),
    }
}
