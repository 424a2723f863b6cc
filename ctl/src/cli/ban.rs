//! The command line of `weir ban` and `weir unban`.

use std::{net::SocketAddr, time::Duration};

use clap::Args;
use weir_model::{
    ban::{MAX_DURATION, MIN_DURATION, banned_prefix},
    prefix::Prefix,
    time::go_duration,
};
use weir_proto::bans::{check_label, split_listed_origin};

use crate::source::Source;

/// The duration that fail2ban writes for a permanent ban.
const PERMANENT: &str = "-1s";

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  weir ban 198.51.100.7 2001:db8:7::/48 --for 1h --reason scanner\n  \
                  weir ban --for 1day --file attackers.txt\n\n\
                  A ban is identified by its prefix and its origin; repeating it replaces its end. If any \
                  prefix is invalid or protected, nothing is stored.\n\n\
                  With the default `management`, a ban also stops new SSH connections, and established ones go on. \
                  The traffic in a `management` of the node file passes."
)]
pub(crate) struct Ban {
    #[command(flatten)]
    pub(crate) targets: Targets,
    /// Duration of the bans, 1s to 365day. -1s, which fail2ban writes for a permanent ban, is 365day.
    #[arg(
        long = "for",
        value_name = "DURATION",
        value_parser = duration,
        allow_hyphen_values = true,
        required_unless_present = "crowdsec"
    )]
    pub(crate) duration: Option<Duration>,
    /// The owner of the bans, at most 64 bytes [default: the name of the answering host].
    #[arg(long, value_name = "NAME", value_parser = origin)]
    pub(crate) origin: Option<String>,
    /// The reason that `weir bans` shows, at most 64 bytes.
    #[arg(long, value_name = "TEXT", value_parser = label)]
    pub(crate) reason: Option<String>,
    /// Follow the decisions of crowdsec-custom-bouncer on standard input, until it ends.
    #[arg(long, group = "Targets", conflicts_with_all = ["prefixes", "file", "duration", "reason"])]
    pub(crate) crowdsec: bool,
}

#[derive(Args, Debug)]
#[command(
    after_help = "Examples:\n  weir unban 198.51.100.7                        all of its bans\n  \
                  weir unban 198.51.100.7 --origin edge-1/sshd   only one of them\n\n\
                  Wider bans stay, and are named. A prefix without a ban is no error."
)]
pub(crate) struct Unban {
    #[command(flatten)]
    pub(crate) targets: Targets,
    /// Remove only the bans of this origin [default: those of all origins].
    #[arg(long, value_name = "NAME", value_parser = listed_origin)]
    pub(crate) origin: Option<String>,
}

#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub(crate) struct Targets {
    /// Addresses, or prefixes no wider than /16 in IPv4 and /32 in IPv6. An IPv6 address stands for its /64.
    #[arg(value_name = "PREFIX", value_parser = prefix)]
    pub(crate) prefixes: Vec<Prefix>,
    /// A list with one prefix on each line; - for standard input.
    #[arg(long, value_name = "FILE")]
    pub(crate) file: Option<Source>,
}

fn prefix(text: &str) -> Result<Prefix, String> {
    if text == "-" {
        return Err(String::from("write `--file -` to read standard input"));
    }
    let written = weir_language::host::prefix_with_advice(text, advice);
    let written = written.map_err(|diagnostic| diagnostic.to_string())?;
    banned_prefix(written).map_err(|error| error.to_string())
}

/// Returns a suggestion for an argument that is not a prefix.
fn advice(text: &str) -> Option<String> {
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some(format!(
            "write \"{}\", since a ban covers all ports",
            address.ip()
        ));
    }
    text.contains([',', ' '])
        .then(|| String::from("write each prefix as an argument of its own"))
}

fn duration(text: &str) -> Result<Duration, String> {
    if text == PERMANENT {
        return Ok(MAX_DURATION);
    }
    if text.parse::<u64>().is_ok() {
        return Err(format!(
            "the unit is missing; for seconds, write \"{text}s\""
        ));
    }
    // CrowdSec prints durations such as `1h30m`.
    let time = weir_language::quantity::duration(text)
        .ok()
        .or_else(|| go_duration(text));
    let time = time.filter(|time| (MIN_DURATION..=MAX_DURATION).contains(time));
    time.ok_or_else(|| String::from("expected 1s to 365day, with its unit, like 90s, 10min or 1h"))
}

fn label(text: &str) -> Result<String, String> {
    check_label(text).map_err(|error| error.to_string())?;
    Ok(text.to_owned())
}

/// Refuses an empty origin, as from a variable that a script has not set.
fn origin(text: &str) -> Result<String, String> {
    match text {
        "" => Err(String::from("expected a name")),
        _ => label(text),
    }
}

/// Also accepts the longest origin with its region before it, as `weir bans` prints it.
fn listed_origin(text: &str) -> Result<String, String> {
    split_listed_origin(text).map_or_else(|| origin(text), |_| Ok(text.to_owned()))
}
