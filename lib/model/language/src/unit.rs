//! Units of counted tokens and of time.

use weir_model::policy::Cost;

use crate::{problem::Diagnostic, suggest::closest};

/// Prefixes of units. The plain ones come first.
pub(super) const PREFIXES: [(&str, u64); 14] = [
    ("", 1),
    ("k", 1_000),
    ("M", 1_000_000),
    ("G", 1_000_000_000),
    ("T", 1_000_000_000_000),
    ("K", 1_000),
    // `m` cannot mean thousandths, which packets and bits do not have.
    ("m", 1_000_000),
    ("g", 1_000_000_000),
    ("Ki", 1 << 10),
    ("Mi", 1 << 20),
    ("Gi", 1 << 30),
    ("kilo", 1_000),
    ("mega", 1_000_000),
    ("giga", 1_000_000_000),
];
const PLAIN_PREFIXES: usize = 4;
/// Names of units. The plain ones come first.
const WORDS: [(&str, Cost, u64); 14] = [
    ("packets", Cost::Packets, 1),
    ("packet", Cost::Packets, 1),
    ("connections", Cost::Connections, 1),
    ("connection", Cost::Connections, 1),
    ("bits", Cost::Bits, 1),
    ("bit", Cost::Bits, 1),
    ("bytes", Cost::Bits, 8),
    ("byte", Cost::Bits, 8),
    ("pkts", Cost::Packets, 1),
    ("pkt", Cost::Packets, 1),
    ("conns", Cost::Connections, 1),
    ("conn", Cost::Connections, 1),
    ("octets", Cost::Bits, 8),
    ("octet", Cost::Bits, 8),
];
const PLAIN_WORDS: usize = 8;

/// The unit of a rate or size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unit {
    pub(super) cost: Cost,
    /// The number of tokens in one unit, including the prefix, and eight bits for a byte.
    pub(super) tokens: u64,
    /// True if it has its plain spelling.
    pub(super) is_plain: bool,
}

impl Unit {
    /// Parses a unit such as `k packets` or `Mbit`; `None` if the text is empty or only a prefix.
    pub(super) fn of(text: &str) -> Result<Option<Self>, Diagnostic> {
        if PREFIXES.iter().any(|(prefix, _)| *prefix == text) {
            return Ok(None);
        }
        for (prefix_index, (prefix, factor)) in PREFIXES.iter().enumerate() {
            let Some(name) = text.strip_prefix(prefix).map(str::trim_start) else {
                continue;
            };
            let is_name = |(word, ..): &(&str, Cost, u64)| word.eq_ignore_ascii_case(name);
            let Some(index) = WORDS.iter().position(is_name) else {
                continue;
            };
            let (word, cost, tokens) = WORDS[index];
            return Ok(Some(Self {
                cost,
                tokens: factor * tokens,
                is_plain: prefix_index < PLAIN_PREFIXES && index < PLAIN_WORDS && word == name,
            }));
        }
        Err(unknown(text))
    }
}

fn unknown(text: &str) -> Diagnostic {
    let diagnostic = Diagnostic::new(format!("unknown unit \"{}\"", text.escape_debug()));
    // The case of `b` is mixed up too often to guess the unit from it.
    if let Some(prefix) = text.strip_suffix(['b', 'B'])
        && PREFIXES.iter().any(|(known, _)| *known == prefix)
    {
        return diagnostic.suggest(format!("write \"{prefix}bit\" or \"{prefix}byte\""));
    }
    let words = WORDS.iter().map(|(word, ..)| *word);
    diagnostic.suggest(match closest(text, words) {
        Some(meant) => format!("did you mean \"{meant}\"?"),
        None => "units are packets, connections, bit and byte, with k, M or G".to_string(),
    })
}

/// Returns the prefix and the unit of an abbreviated rate per second, such as `Mbps` or `pps`.
pub(super) fn abbreviation(text: &str) -> Option<(&str, &'static str)> {
    let units = [
        ("pps", "packets"),
        ("cps", "connections"),
        ("bps", "bit"),
        ("Bps", "byte"),
    ];
    units.into_iter().find_map(|(short, word)| {
        let prefix = text.strip_suffix(short)?.trim_end();
        let is_known = PREFIXES.iter().any(|(known, _)| *known == prefix);
        is_known.then_some((prefix, word))
    })
}

/// Returns the nanoseconds of a unit of time: singular, plural or abbreviated.
pub(super) fn nanos(name: &str) -> Option<u64> {
    const SECOND: u64 = 1_000_000_000;
    Some(match name.to_lowercase().as_str() {
        "us" | "µs" | "μs" | "usec" => 1_000,
        "ms" | "msec" => 1_000_000,
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
        "min" | "mins" | "minute" | "minutes" => 60 * SECOND,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600 * SECOND,
        "d" | "day" | "days" => 86_400 * SECOND,
        "week" | "weeks" => 604_800 * SECOND,
        _ => return None,
    })
}
