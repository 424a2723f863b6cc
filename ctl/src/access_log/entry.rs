//! Reads the log in the order of arrival.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
    io::{self, BufRead, BufReader, Read as _},
    net::IpAddr,
    time::Duration,
};

use serde::Deserialize;
use weir_model::requests::RequestLimit;

use crate::source::Source;

const DEFAULT_LOG: &str = "/var/log/weir/access.log";
/// Maximum length of a line. Longer ones count as unreadable.
const MAX_LINE_BYTES: u64 = 1 << 20;
/// Number of entries that are sorted at once: a gate writes each when its answer has ended. An entry
/// that is further out of order counts as if it had arrived with those before it.
const SORTED_ENTRIES: usize = 200_000;

/// One request. Entries are ordered by their time.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    pub(super) time: Time,
    /// The number of its line, which orders the entries of one millisecond.
    #[serde(skip)]
    number: u64,
    pub(super) address: IpAddr,
    pub(super) method: String,
    #[serde(default)]
    pub(super) host: String,
    pub(super) path: String,
    #[serde(default)]
    pub(super) is_preflight: bool,
    #[serde(default)]
    pub(super) is_subrequest: bool,
    pub(super) auth: Option<String>,
    pub(super) customer: Option<String>,
    pub(super) plan: Option<String>,
    #[serde(default)]
    pub(super) status: u16,
    /// The reason for which the gate answered it itself.
    pub(super) reason: Option<String>,
    /// The limit that refused it.
    pub(super) limit: Option<String>,
    /// The limits in shadow mode that would have refused it.
    #[serde(default)]
    shadow_limits: Vec<String>,
    /// The hash for each part of `per` that the gate looked for; `None` if the request had no such value.
    #[serde(default)]
    pub(super) values: BTreeMap<String, Option<String>>,
    /// The highest number that the gate found in the answer.
    cost: Option<u64>,
    /// The number for each source of costs. Older gates do not log it.
    costs: Option<BTreeMap<String, u64>>,
    #[serde(rename = "duration_ms", deserialize_with = "milliseconds", default)]
    pub(super) duration: Duration,
}

impl Entry {
    pub(super) fn has_reason(&self, reason: &str) -> bool {
        self.reason.as_deref() == Some(reason)
    }

    pub(super) fn cost_for(&self, limit: &RequestLimit) -> Option<u64> {
        match &self.costs {
            Some(costs) => costs.get(&limit.cost.as_ref()?.source.to_string()).copied(),
            None => self.cost,
        }
    }

    /// Returns the names of the limits that the request was over, in either mode.
    pub(super) fn exceeded_limits(&self) -> impl Iterator<Item = &str> {
        let enforced = self.limit.iter().filter(|_| self.has_reason("over_limit"));
        enforced.chain(&self.shadow_limits).map(String::as_str)
    }

    /// Returns true if the routes, guards or limits in force kept the request from its service.
    pub(super) fn was_refused_by_file(&self) -> bool {
        const REASONS: [&str; 7] = [
            "no_route",
            "ambiguous_path",
            "method",
            "address_not_allowed",
            "no_credential",
            "wrong_credential",
            "missing_scope",
        ];
        self.limit.is_some() || REASONS.iter().any(|reason| self.has_reason(reason))
    }
}

fn milliseconds<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    Duration::try_from_secs_f64(f64::deserialize(from)? / 1e3).map_err(serde::de::Error::custom)
}

/// A time in UTC.
#[derive(Clone, Copy, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(try_from = "String")]
pub(super) struct Time {
    pub(super) since_epoch: Duration,
    /// Months since the year 0.
    pub(super) month: u64,
}

impl TryFrom<String> for Time {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("expected a time like 2026-12-25T22:03:16.123Z")
    }
}

impl Time {
    fn parse(text: &str) -> Option<Self> {
        let (minutes, seconds) = text.strip_suffix('Z')?.rsplit_once(':')?;
        let numbers = minutes
            .split(['-', 'T', ':'])
            .map(|part| part.parse::<u16>().ok().map(u64::from));
        let numbers: Vec<u64> = numbers.collect::<Option<_>>()?;
        let [
            year @ 1970..=9999,
            month @ 1..=12,
            day @ 1..=31,
            hour,
            minute,
        ] = numbers[..]
        else {
            return None;
        };
        // Years that begin in March have their leap day at the end.
        let months = year * 12 + month - 3;
        let (years, months_in_year) = (months / 12, months % 12);
        let leap_days = years / 4 - years / 100 + years / 400;
        let days = years * 365 + leap_days + (153 * months_in_year + 2) / 5 + day - 719_469;
        let seconds = Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?;
        let since_epoch = Duration::from_secs(((days * 24 + hour) * 60 + minute) * 60);
        Some(Self {
            since_epoch: since_epoch.checked_add(seconds)?,
            month: months + 2,
        })
    }
}

/// Opens a log, by default that of this host's gate. The error is a message for the operator.
pub(crate) fn open(log: Option<&Source>) -> Result<Entries<impl BufRead + use<>>, String> {
    let default = Source::File(DEFAULT_LOG.into());
    let log = log.unwrap_or(&default);
    let advice = "name the file of the gate's `[log] access` with --log";
    let reader = log
        .open()
        .map_err(|error| format!("{log}: {error}; {advice}"))?;
    Ok(Entries {
        name: log.to_string(),
        log: BufReader::new(reader),
        waiting: BinaryHeap::new(),
        lines: 0,
        unreadable: 0,
    })
}

/// The entries of a log.
pub(crate) struct Entries<R> {
    /// The name of the file, for messages.
    pub(crate) name: String,
    log: R,
    waiting: BinaryHeap<Reverse<Entry>>,
    /// The number of lines that were read.
    lines: u64,
    /// The number of lines that are no entries.
    pub(crate) unreadable: u64,
}

impl<R: BufRead> Entries<R> {
    /// Returns the entry that arrived next; `None` at the end.
    pub(crate) fn next(&mut self) -> io::Result<Option<Entry>> {
        let mut line = Vec::new();
        while self.waiting.len() < SORTED_ENTRIES
            && self
                .log
                .by_ref()
                .take(MAX_LINE_BYTES)
                .read_until(b'\n', &mut line)?
                > 0
        {
            let text = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line);
            match serde_json::from_slice(text) {
                Ok(entry) => self.waiting.push(Reverse(Entry {
                    number: self.lines,
                    ..entry
                })),
                Err(_) => self.unreadable += u64::from(!text.trim_ascii().is_empty()),
            }
            self.lines += 1;
            line.clear();
        }
        Ok(self.waiting.pop().map(|Reverse(entry)| entry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_count_from_the_epoch() {
        for (text, expected_ms) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("2024-02-29T23:59:59.5Z", Some(1_709_251_199_500)),
            ("2026-12-25T22:03:16.125Z", Some(1_798_236_196_125)),
            ("2026-13-25T22:03:16Z", None),
            ("2026-12-25T22:03:16+01:00", None),
        ] {
            let found = Time::parse(text).map(|time| time.since_epoch.as_millis());
            assert_eq!(found, expected_ms, "{text}");
        }
    }
}
