//! A line that `crowdsec-custom-bouncer` writes with `feed_via_stdin`.

use std::time::Duration;

use serde::Deserialize;
use thiserror::Error;
use weir_model::{
    ban::{MAX_DURATION, TooWide, banned_prefix},
    prefix::{Prefix, PrefixError},
    time::go_duration,
};
use weir_proto::bans::MAX_LABEL_BYTES;

/// A decision of the type `ban`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Decision {
    /// The prefix that it names.
    pub(super) value: Prefix,
    /// The prefix of its ban, which is wider for an IPv6 address.
    pub(super) prefix: Prefix,
    /// The time that it has left, at most [`MAX_DURATION`]; zero if it is deleted or has ended.
    pub(super) left: Duration,
    /// Its scenario, made fit for the reason of a ban.
    pub(super) reason: String,
}

/// The reason why a line is skipped.
#[derive(Debug, Error)]
pub(super) enum Skipped {
    #[error("it has more than {0} bytes")]
    TooLong(usize),
    #[error("it is no decision: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("the {key} is {found:?}, expected {expected}")]
    Unexpected {
        key: &'static str,
        found: String,
        expected: &'static str,
    },
    #[error(transparent)]
    TooWide(#[from] TooWide),
}

#[derive(Deserialize)]
struct Line {
    action: String,
    value: String,
    scope: String,
    #[serde(rename = "type")]
    kind: String,
    duration: Option<String>,
    scenario: Option<String>,
}

impl Decision {
    pub(super) fn parse(line: &[u8]) -> Result<Self, Skipped> {
        let line: Line = serde_json::from_slice(line)?;
        let unexpected = |key, found: &str, expected| Skipped::Unexpected {
            key,
            found: label(found),
            expected,
        };
        if !line.kind.eq_ignore_ascii_case("ban") {
            return Err(unexpected("type", &line.kind, "ban"));
        }
        if !matches!(&*line.scope.to_ascii_lowercase(), "ip" | "range") {
            return Err(unexpected("scope", &line.scope, "Ip or Range"));
        }
        let value = prefix(&line.value)
            .ok_or_else(|| unexpected("value", &line.value, "an address or a prefix"))?;
        let duration = line.duration.unwrap_or_default();
        let left = match &*line.action {
            "add" => time_left(&duration)
                .ok_or_else(|| unexpected("duration", &duration, "one like 3h59m58.7s"))?,
            "del" => Duration::ZERO,
            action => return Err(unexpected("action", action, "add or del")),
        };
        Ok(Self {
            value,
            prefix: banned_prefix(value)?,
            left,
            reason: label(&line.scenario.unwrap_or_default()),
        })
    }
}

/// Parses a value. CrowdSec passes a range on as it was typed, so bits after its length may be set.
fn prefix(value: &str) -> Option<Prefix> {
    match value.parse() {
        Ok(prefix) | Err(PrefixError::HostBits { masked: prefix }) => Some(prefix),
        Err(_) => None,
    }
}

/// Parses a duration, which is negative after the end of a decision.
fn time_left(text: &str) -> Option<Duration> {
    match text.strip_prefix('-') {
        Some(past) => go_duration(past).map(|_| Duration::ZERO),
        None => go_duration(text).map(|left| left.min(MAX_DURATION)),
    }
}

/// Returns the start of a text, with blanks for control characters.
fn label(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_LABEL_BYTES)].replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;
    use weir_proto::bans::check_label;

    use super::*;

    const LINE: &str = r#"{"duration":"3h59m59.5s","id":1,"origin":"cscli","scenario":"ssh-bf","scope":"Ip","type":"ban","value":"198.51.100.7","action":"add"}"#;

    fn changed(from: &str, to: &str) -> Result<Decision, Skipped> {
        Decision::parse(LINE.replace(from, to).as_bytes())
    }

    #[test]
    fn decisions_become_bans() {
        for (from, to, expected) in [
            ("Ip", "ip", "198.51.100.7/32 14399500 ssh-bf"),
            (".7", ".7/24", "198.51.100.0/24 14399500 ssh-bf"),
            (
                "198.51.100.7",
                "2001:db8::7",
                "2001:db8::/64 14399500 ssh-bf",
            ),
            ("3h59m59.5s", "721.5ms", "198.51.100.7/32 721 ssh-bf"),
            ("3h", "-3h", "198.51.100.7/32 0 ssh-bf"),
            ("3h", "9000h", "198.51.100.7/32 31536000000 ssh-bf"),
            ("add", "del", "198.51.100.7/32 0 ssh-bf"),
            ("ssh-bf", r"a\nb", "198.51.100.7/32 14399500 a b"),
            ("\"ssh-bf\"", "null", "198.51.100.7/32 14399500 "),
        ] {
            let Decision {
                prefix,
                left,
                reason,
                ..
            } = changed(from, to).unwrap();
            assert_eq!(format!("{prefix} {} {reason}", left.as_millis()), expected);
        }
        let long = format!("a{}", "é".repeat(50));
        assert_eq!(changed("ssh-bf", &long).unwrap().reason, long[..63]);
    }

    #[test]
    fn other_lines_are_skipped_with_a_reason() {
        for (from, to, expected) in [
            ("\"ban\"", "\"captcha\"", "the type is \"captcha\""),
            ("Ip", "Country", "the scope is \"Country\""),
            ("add", r"\u001b[2J", "the action is \" [2J\""),
            ("3h59m59.5s", "soon", "the duration is \"soon\""),
            (".7", ".777", "the value is \"198.51.100.777\""),
            (".7", ".7/8", "198.0.0.0/8 is too wide"),
            ("value", "other", "missing field `value`"),
            ("}", "", "it is no decision"),
        ] {
            let message = changed(from, to).unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
        }
    }

    #[test]
    fn damaged_lines_give_only_bans_that_a_daemon_accepts() {
        let pieces = [
            "-", "9999", "/", "/1", ":", "é", r"\n", r"\u009b", "h", ".", "",
        ];
        let mut accepted = 0;
        for seed in 0..5_000 {
            let mut rng = Rng::with_seed(seed);
            let mut line = LINE.as_bytes().to_vec();
            for _ in 0..rng.u8(1..4) {
                let at = rng.usize(..line.len());
                let piece = pieces[rng.usize(..pieces.len())].repeat(rng.usize(1..4).pow(4));
                line.splice(at..at + rng.usize(..2), piece.into_bytes());
            }
            if let Ok(decision) = Decision::parse(&line) {
                accepted += 1;
                assert_eq!(
                    banned_prefix(decision.prefix),
                    Ok(decision.prefix),
                    "seed {seed}"
                );
                assert_eq!(check_label(&decision.reason), Ok(()), "seed {seed}");
                assert!(decision.left <= MAX_DURATION, "seed {seed}");
            }
        }
        assert!(accepted > 100, "{accepted}");
    }
}
