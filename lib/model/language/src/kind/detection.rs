//! Tells the kind of a text, valid or not, from the keys that only one kind has.

use std::net::IpAddr;

use toml::de::{DeTable, DeValue};

use super::FileKind;
use crate::{
    experiment::is_experiment_file,
    quantity,
    requests::{
        amount::{self, Counted},
        is_requests_file,
    },
    text::{as_toml, lossy_text},
};

const NODE_KEYS: [&str; 14] = [
    "interfaces",
    "zookeeper",
    "grpc",
    "coordinator",
    "timing",
    "xdp",
    "management",
    "locks",
    "otlp",
    "node.id",
    "node.name",
    "node.zone",
    "node.weight",
    "admin.socket",
];
const GATE_KEYS: [&str; 14] = [
    "requests",
    "secrets",
    "workers",
    "https",
    "client",
    "timeouts",
    "services.socket_directories",
    "peers",
    "ratelimit",
    "api",
    "log",
    "node.socket",
    "admin.listen",
    "admin.token_file",
];
/// Keys of both. They are enough for a gate, but not for a node.
const HOST_KEYS: [&str; 5] = ["http", "state_dir", "admin", "node", "services"];
const PACKET_LIMIT_KEYS: [&str; 7] = [
    "proto",
    "ports",
    "to",
    "from",
    "to_file",
    "from_file",
    "block",
];
const REQUEST_LIMIT_KEYS: [&str; 4] = ["quota", "concurrent", "routes", "actions"];

impl FileKind {
    /// The number of bytes at the start of a file that nearly always show its kind.
    pub const START_BYTES: usize = 64 << 10;

    /// Returns the kind of a text; `None` if nothing in it belongs to one.
    #[must_use]
    pub fn of(text: &str) -> Option<Self> {
        kinds(text).first().copied()
    }

    /// Returns the kind that the end of a name suggests, for a file that is empty or broken from its first line.
    #[must_use]
    pub fn of_extension(extension: &str) -> Option<Self> {
        match extension {
            "keys" => Some(Self::Keys),
            "customers" => Some(Self::Overrides),
            "yaml" | "yml" => Some(Self::Descriptors),
            "txt" | "list" | "netset" | "zone" | "csv" => Some(Self::PrefixList),
            _ => None,
        }
    }

    /// Returns the kind that the first bytes of a file show.
    #[must_use]
    pub fn of_start(bytes: &[u8]) -> Option<Self> {
        let start = &bytes[..bytes.len().min(Self::START_BYTES)];
        // The cut may divide a character, and a list may have another encoding.
        let text = as_toml(lossy_text(start));
        Self::of(if start.len() < Self::START_BYTES {
            &text
        } else {
            whole_lines(&text)
        })
    }
}

/// Returns all kinds of which a text has keys, the most likely first.
pub(super) fn kinds(text: &str) -> Vec<FileKind> {
    let comments = text
        .split_inclusive('\n')
        .take_while(|line| is_without_content(line.trim()));
    let text = &text[comments.map(str::len).sum()..];
    if text.len() > FileKind::START_BYTES {
        let found = in_whole(whole_lines(
            &text[..text.floor_char_boundary(FileKind::START_BYTES)],
        ));
        if !found.is_empty() {
            return found;
        }
    }
    in_whole(text)
}

/// Returns true for an empty line, a comment, or the start of a document in YAML.
fn is_without_content(line: &str) -> bool {
    line.is_empty() || line.starts_with(['#', ';', '%']) || line.starts_with("---")
}

/// Leaves out a last line that was cut, unless it is the only one.
fn whole_lines(text: &str) -> &str {
    text.rsplit_once('\n').map_or(text, |(lines, _)| lines)
}

fn in_whole(text: &str) -> Vec<FileKind> {
    let mut lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !is_without_content(line));
    let Some(first) = lines.next() else {
        return Vec::new();
    };
    if first.starts_with('{') {
        return Vec::from_iter(of_json(text));
    }
    if ["domain:", "descriptors:"]
        .iter()
        .any(|key| first.replace(['"', '\'', ' '], "").starts_with(key))
    {
        return vec![FileKind::Descriptors];
    }
    // The first line of a list may be a header, which has none of TOML's signs.
    let second = lines.next().filter(|_| !first.contains(['=', ']']));
    if [first].into_iter().chain(second).any(is_entry_of_list) {
        return vec![FileKind::PrefixList];
    }
    of_toml(text)
}

/// Returns true if a line has an address before its comment, and is no setting of TOML or YAML.
fn is_entry_of_list(line: &str) -> bool {
    let entry = line.split(['#', ';']).next().unwrap_or_default();
    let mut words =
        entry.split(|letter: char| !letter.is_ascii_alphanumeric() && !".:".contains(letter));
    !entry.contains('=')
        && !entry.contains(": ")
        && words.any(|word| word.parse::<IpAddr>().is_ok())
}

fn of_json(text: &str) -> Option<FileKind> {
    let has_key = |key: &str| {
        text.split(&format!("\"{key}\""))
            .skip(1)
            .any(|rest| rest.trim_start().starts_with(':'))
    };
    // Access logs and usage records have customers and addresses too.
    let is_log = has_key("time") && (has_key("status") || has_key("specversion"));
    let is_prefix = |string: &str| {
        string
            .split('/')
            .next()
            .is_some_and(|address| address.parse::<IpAddr>().is_ok())
    };
    let kinds = [
        (
            FileKind::Backup,
            has_key("format") && text.contains("\"weir backup\""),
        ),
        (FileKind::Descriptors, has_key("descriptors")),
        (FileKind::Keys, has_key("sha256") && has_key("customer")),
        (FileKind::Overrides, !is_log && has_key("customer")),
        (
            FileKind::PrefixList,
            !is_log && text.split('"').any(is_prefix),
        ),
    ];
    kinds
        .into_iter()
        .find_map(|(kind, is_present)| is_present.then_some(kind))
}

fn of_toml(text: &str) -> Vec<FileKind> {
    let root = DeValue::Table(DeTable::parse_recoverable(text).0.into_inner());
    let limits = find(&root, "limit").and_then(DeValue::as_array);
    let has_limit_of = |kind| {
        limits.is_some_and(|limits| {
            limits
                .iter()
                .any(|limit| of_limit(limit.get_ref()) == Some(kind))
        })
    };
    let fleet = find(&root, "fleet");
    let is_for_packets = has_limit_of(FileKind::Packets)
        || fleet.is_some_and(DeValue::is_table)
        || has_any(&root, &["bans"]);
    let is_for_requests = is_requests_file(text)
        || !is_for_packets && (has_limit_of(FileKind::Requests) || has_any(&root, &["defaults"]));
    let is_for_node = fleet.is_some_and(DeValue::is_str) && !has_any(&root, &["version"])
        || has_any(&root, &NODE_KEYS);
    let is_for_gate = has_any(&root, &GATE_KEYS);
    let is_for_either = !is_for_node && !is_for_gate && has_any(&root, &HOST_KEYS);
    let is_for_regions = has_any(&root, &["region", "regions", "source"]) && limits.is_none();
    let kinds = [
        (FileKind::Experiment, is_experiment_file(text)),
        (FileKind::Requests, is_for_requests),
        (FileKind::Packets, is_for_packets),
        (FileKind::Gate, is_for_either),
        (FileKind::Node, is_for_node || is_for_either),
        (FileKind::Gate, is_for_gate),
        (FileKind::Regions, is_for_regions),
    ];
    kinds
        .into_iter()
        .filter_map(|(kind, is_present)| is_present.then_some(kind))
        .collect()
}

fn of_limit(limit: &DeValue<'_>) -> Option<FileKind> {
    let rate = find(limit, "rate")
        .and_then(DeValue::as_str)
        .unwrap_or_default();
    if has_any(limit, &PACKET_LIMIT_KEYS) || quantity::rate(rate).is_ok() {
        return Some(FileKind::Packets);
    }
    let counts_requests = rate.contains("request") || amount::rate(rate, Counted::Cost).is_ok();
    (counts_requests || has_any(limit, &REQUEST_LIMIT_KEYS)).then_some(FileKind::Requests)
}

fn has_any(table: &DeValue<'_>, paths: &[&str]) -> bool {
    paths.iter().any(|path| find(table, path).is_some())
}

/// Returns the value at a path such as `node.id`.
fn find<'v, 't>(table: &'v DeValue<'t>, path: &str) -> Option<&'v DeValue<'t>> {
    path.split('.').try_fold(table, |value, key| {
        Some(value.as_table()?.get(key)?.get_ref())
    })
}
