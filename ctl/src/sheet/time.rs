//! Dates and times, as spreadsheets and databases write them. Without an offset they are in UTC.

use std::ops::Range;

use jiff::{
    Timestamp,
    civil::{Date, Time},
};

/// The seconds since 1970 of the years 2001 to 2286.
const SECONDS: Range<u64> = 1_000_000_000..10_000_000_000;
/// The spellings of a date. One that two of them read differently is refused.
const DATES: [&str; 12] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%d.%m.%Y",
    "%d/%m/%Y",
    "%m/%d/%Y",
    "%d-%m-%Y",
    "%m-%d-%Y",
    "%d %b %Y",
    "%d %B %Y",
    "%d-%b-%Y",
    "%b %d, %Y",
    "%B %d, %Y",
];
/// The spellings of a time without an offset.
const TIMES: [&str; 4] = ["%H:%M", "%H:%M:%S%.f", "%I:%M %p", "%I:%M:%S %p"];
/// The first year that is accepted. It rules out years of two digits.
const FIRST_YEAR: i16 = 1971;
const NO_DATE: &str = "is not a date";

/// Returns milliseconds since 1970, or the problem as the predicate of a sentence.
pub(super) fn unix_ms(text: &str) -> Result<u64, &'static str> {
    if let Ok(number) = text.strip_suffix(".0").unwrap_or(text).parse::<u64>() {
        return match number {
            _ if SECONDS.contains(&number) => Ok(number * 1_000),
            _ if SECONDS.contains(&(number / 1_000)) => Ok(number),
            _ => Err("is a number, but not a time in seconds or milliseconds since 1970"),
        };
    }
    let (day, clock) = match text.find(':') {
        Some(colon) => text.split_at(text[..colon].rfind([' ', 'T']).ok_or(NO_DATE)?),
        None => (text, "T00:00"),
    };
    // Databases write the last day of 9999 for no end, and timestamps stop shortly before it.
    let day = date(day.trim_end_matches([' ', ',']))?.min(Date::constant(9999, 12, 1));
    let clock = clock[1..].trim_end_matches(" UTC");
    let written = match TIMES
        .iter()
        .find_map(|form| Time::strptime(form, clock).ok())
    {
        Some(time) => format!("{day}T{time}Z"),
        None => format!("{day}T{}", clock.replace(' ', "")),
    };
    let time: Timestamp = written.parse().or(Err("has no valid time of day"))?;
    time.as_millisecond().try_into().or(Err(NO_DATE))
}

fn date(text: &str) -> Result<Date, &'static str> {
    let readings = DATES
        .iter()
        .filter_map(|form| Date::strptime(form, text).ok());
    let mut readings = readings.filter(|date| date.year() >= FIRST_YEAR);
    let first = readings.next().ok_or(NO_DATE)?;
    match readings.all(|other| other == first) {
        true => Ok(first),
        false => Err("is ambiguous, since the day or the month may come first"),
    }
}
