//! Reads the log in the order of arrival.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
    io::{self, BufRead, BufReader, Read as _},
    net::IpAddr,
    time::Duration,
};

use serde::Deserialize;
use weir_language::FileKind;
use weir_model::requests::RequestLimit;

use crate::{log_time::Time, source::Source};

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
    pub(super) overriding_methods: Vec<String>,
    #[serde(default)]
    pub(super) host: String,
    pub(super) path: String,
    #[serde(default)]
    pub(super) is_preflight: bool,
    #[serde(default)]
    pub(super) is_subrequest: bool,
    /// True if the status is the client's doing, after the service had the request.
    #[serde(default)]
    pub(super) is_ended_by_client: bool,
    pub(super) auth: Option<String>,
    pub(super) customer: Option<String>,
    pub(super) user: Option<String>,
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

/// Opens a log, by default that of this host's gate. The error is a message for the operator.
pub(crate) fn open(log: Option<&Source>) -> Result<Entries<impl BufRead + use<>>, String> {
    let default = Source::File(DEFAULT_LOG.into());
    let log = log.unwrap_or(&default);
    let advice = "name the file of the gate's `[log] access` with --log";
    let (other_kind, reader) = log
        .open_with_kind()
        .map_err(|error| format!("{log}: {error}; {advice}"))?;
    Ok(Entries {
        name: log.to_string(),
        other_kind,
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
    /// The kind of file that it seems to be, which matters only if no line is an entry.
    pub(crate) other_kind: Option<FileKind>,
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
