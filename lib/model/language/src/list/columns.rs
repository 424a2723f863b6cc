//! A line that begins with a prefix or a range, and may have further columns.

use std::net::{IpAddr, Ipv4Addr};

use weir_model::prefix::Prefix;

use crate::{
    misspelt_prefix::{self, correction},
    network,
    problem::Diagnostic,
    range::{AddressRange, padded_address},
};

/// Maximum length of a prefix in bytes. Longer words are not repeated in messages: the file may be anything.
const MAX_PREFIX_BYTES: usize = 100;
/// The words that people and word processors put between the ends of a range, in place of a hyphen.
const OTHER_RANGE_MARKS: [&str; 7] = ["–", "—", "to", "..", "...", "…", "~"];
/// The lowest access level with which `ipfilter.dat` allows a range.
const LOWEST_ALLOWING_LEVEL: u8 = 128;

/// Adds the prefixes of a line.
pub(super) fn read(line: &str, prefixes: &mut Vec<Prefix>) -> Result<(), Diagnostic> {
    let (first, rest) = word(line);
    let behind_dash = rest.trim_ascii_start().strip_prefix('-').map(word);
    match behind_dash {
        Some((last, rest)) if is_range_end(last, rest) => {
            let range = range(first, last)?;
            check_second_column(rest)?;
            if !is_allowed(rest) {
                prefixes.extend(range.prefixes());
            }
        }
        _ => {
            let prefix =
                prefix(first).map_err(|diagnostic| match misspelt_prefix::range(first) {
                    Some(_) => diagnostic.suggest("write a range as FIRST-LAST"),
                    None => diagnostic,
                })?;
            check_second_column(rest)?;
            check_not_hosts_file(prefix, rest)?;
            prefixes.push(prefix);
        }
    }
    Ok(())
}

/// Parses a word as a prefix.
pub(super) fn prefix(word: &str) -> Result<Prefix, Diagnostic> {
    let advice = "write one prefix on each line, and `#` before other text";
    if word.is_empty() {
        return Err(Diagnostic::new("the line does not begin with a prefix").suggest(advice));
    }
    check_length(word)?;
    network::prefix_with_advice(word, |_| None).map_err(|diagnostic| match correction(word) {
        Some(_) => diagnostic,
        None if word.contains('/') && begins_like_address(word) => diagnostic,
        None => diagnostic.suggest(advice),
    })
}

/// Returns true if a text begins with three numbers and their dots, or with two groups of an IPv6 address.
pub(super) fn begins_like_address(text: &str) -> bool {
    let (word, _) = word(text);
    let has_parts = |separator: u8, is_digit: fn(&u8) -> bool| {
        let bytes = word.bytes();
        let start = bytes.take_while(|byte| *byte == separator || is_digit(byte));
        start.filter(|byte| *byte == separator).count() >= 2
    };
    has_parts(b'.', u8::is_ascii_digit) || has_parts(b':', u8::is_ascii_hexdigit)
}

/// Splits a text behind its first word, which may be in quotes.
pub(super) fn word(text: &str) -> (&str, &str) {
    let text = text.trim_ascii_start();
    let text = text.strip_prefix('"').unwrap_or(text);
    let is_end = |byte| matches!(byte, b' ' | b'\t' | b',' | b';' | b'#' | b'-' | b'"');
    let (word, rest) = text.split_at(text.bytes().position(is_end).unwrap_or(text.len()));
    (word, rest.strip_prefix('"').unwrap_or(rest))
}

/// Returns false if the word behind a dash begins a remark, as in `192.0.2.7 - scanner`.
fn is_range_end(word: &str, rest: &str) -> bool {
    match word.as_bytes() {
        [] => rest.is_empty(),
        [first, ..] => first.is_ascii_digit() || begins_like_address(word),
    }
}

fn range(first: &str, last: &str) -> Result<AddressRange, Diagnostic> {
    check_length(first).and(check_length(last))?;
    let ends = padded_address(first).zip(padded_address(last));
    let range = ends.and_then(|(first, last)| AddressRange::new(first, last));
    range.ok_or_else(|| {
        let (first, last) = (first.escape_debug(), last.escape_debug());
        Diagnostic::new(format!("\"{first}-{last}\" is not a range"))
            .suggest("write two whole addresses of one family, the lower one first")
    })
}

fn check_length(word: &str) -> Result<(), Diagnostic> {
    match word.len() {
        ..=MAX_PREFIX_BYTES => Ok(()),
        bytes => Err(Diagnostic::new(format!("{bytes} bytes are not a prefix"))
            .suggest("write one prefix on each line")),
    }
}

/// Returns the word behind the first column. A semicolon behind a blank begins a comment; without the blank it
/// separates the columns of a spreadsheet.
fn second_column(rest: &str) -> &str {
    let behind = rest.strip_prefix(';');
    let behind = behind.or_else(|| rest.trim_ascii_start().strip_prefix(','));
    word(behind.unwrap_or(rest)).0
}

/// Refuses a second column that may belong to the first: the end of a range, a netmask, a length, or another
/// entry. To ignore it would silently shorten the list.
fn check_second_column(rest: &str) -> Result<(), Diagnostic> {
    let second = second_column(rest);
    if OTHER_RANGE_MARKS.contains(&second)
        && let Some((_, behind)) = rest.split_once(second)
        && padded_address(word(behind).0).is_some()
    {
        return Err(
            Diagnostic::new(format!("\"{second}\" stands between two addresses"))
                .suggest("write a range as FIRST-LAST"),
        );
    }
    let (address, _) = second.split_once('/').unwrap_or((second, ""));
    let is_length = matches!(second.as_bytes(), [b'/'] | [b'/', b'0'..=b'9', ..]);
    if !is_length && padded_address(address).is_none() {
        return Ok(());
    }
    check_length(second)?;
    let advice = if is_length || second.starts_with("255.") {
        "join it to the address with a slash, like 192.0.2.0/24"
    } else {
        "write one prefix on each line, or a range as FIRST-LAST"
    };
    let second = second.escape_debug();
    Err(Diagnostic::new(format!("the second column is \"{second}\"")).suggest(advice))
}

/// Refuses the lines of a list of names, such as `0.0.0.0 example.org`.
fn check_not_hosts_file(prefix: Prefix, rest: &str) -> Result<(), Diagnostic> {
    let is_sink = prefix.length() == 32
        && matches!(
            prefix.address(),
            IpAddr::V4(Ipv4Addr::UNSPECIFIED | Ipv4Addr::LOCALHOST)
        );
    if is_sink && second_column(rest).contains('.') {
        return Err(Diagnostic::new("this line of a hosts file blocks a name")
            .suggest("use a list of addresses"));
    }
    Ok(())
}

/// Returns true if the columns behind a range are `, LEVEL , NAME` with a level that allows it.
fn is_allowed(rest: &str) -> bool {
    let Some(columns) = rest.trim_ascii_start().strip_prefix(',') else {
        return false;
    };
    let (level, rest) = word(columns);
    rest.trim_ascii_start().starts_with(',')
        && (level.parse::<u8>()).is_ok_and(|level| level >= LOWEST_ALLOWING_LEVEL)
}
