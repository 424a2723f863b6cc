//! The packet filter of a `[[limit]]`, key by key.

use weir_model::{
    policy::{Cost, Fragments, Match, PortRange, Protocol, Replies, TcpFlags},
    prefix::Prefix,
};

use crate::{
    document::{Table, Value},
    headers,
    language::{MAX_PORT_RANGES, MAX_PREFIXES_PER_LIMIT},
    problem::{Diagnostic, Severity},
    quantity::Rate,
    reach,
    reading::ParsedValue,
};

/// Maximum number of entries of `ports`, before they are merged.
const MAX_PORTS: usize = 1_024;

/// The keys of a match, as written.
pub(super) struct MatchText<'d> {
    pub(super) matches: Match,
    /// The positions of the prefixes in `matches.to`.
    pub(super) to: Vec<Value<'d>>,
    /// The inner `None` means that the value is invalid.
    pub(super) protocol: Option<Option<ParsedValue<'d, Protocol>>>,
    pub(super) ports: Option<Value<'d>>,
    source_ports: Option<Value<'d>>,
    tcp_flags: Option<Value<'d>>,
    icmp_types: Option<Value<'d>>,
    replies: Option<Value<'d>>,
}

/// Reads the keys of a match. [`check`] verifies their combination.
pub(super) fn read<'d>(table: &mut Table<'d>) -> MatchText<'d> {
    let (to_places, to) = prefixes(table.optional("to"));
    let (from_places, from) = prefixes(table.optional("from"));
    reach::check_families((&to_places, &to), (&from_places, &from));
    let [to_file, from_file] = ["to_file", "from_file"].map(|key| table.optional(key)?.list_path());
    let known_sources = match &from_file {
        // The content of a host's list is unknown here.
        Some(_) => None,
        None if from.is_empty() => Some(&Prefix::ANYWHERE[..]),
        None => Some(&from[..]),
    };
    let except = exceptions(table.optional("except"), known_sources);
    let except_file = table
        .optional("except_file")
        .and_then(|value| value.list_path());
    let replies = table.optional("replies");
    let protocol = table.optional("proto").map(|value| {
        let meaning = headers::protocol(&value)?;
        Some(ParsedValue { meaning, value })
    });
    let icmp_types = table.optional("icmp_types");
    let length = table.optional("length");
    let ports = table.optional("ports");
    let source_ports = table.optional("source_ports");
    let tcp_flags = table.optional("tcp_flags");
    let fragments = table
        .optional("fragments")
        .and_then(|value| value.one_of(&[("any", Fragments::Any), ("only", Fragments::Only)]));
    MatchText {
        matches: Match {
            to,
            to_file,
            protocol: match &protocol {
                Some(Some(protocol)) => protocol.meaning,
                None if icmp_types.is_some() => Protocol::Icmp,
                _ => Protocol::Any,
            },
            ports: ports.as_ref().map(port_ranges).unwrap_or_default(),
            source_ports: source_ports.as_ref().map(port_ranges).unwrap_or_default(),
            from,
            from_file,
            except,
            except_file,
            replies: replies
                .as_ref()
                .and_then(treatment_of_replies)
                .unwrap_or_default(),
            icmp_types: icmp_types
                .as_ref()
                .map(headers::icmp_types)
                .unwrap_or_default(),
            length: length.as_ref().and_then(headers::length),
            tcp_flags: tcp_flags.as_ref().and_then(flags).unwrap_or_default(),
            fragments: fragments.unwrap_or_default(),
            arms: None,
        },
        to: to_places,
        protocol,
        ports,
        source_ports,
        tcp_flags,
        icmp_types,
        replies,
    }
}

fn treatment_of_replies(value: &Value<'_>) -> Option<Replies> {
    value.one_of(&[("limit", Replies::Limit), ("pass", Replies::Pass)])
}

/// Checks the combination of protocol, ports, flags, and the unit of the rate. `rate` is `None` if
/// it is invalid.
pub(super) fn check(
    text: &MatchText<'_>,
    rate: Option<&ParsedValue<'_, Rate>>,
    quic: Option<&ParsedValue<'_, bool>>,
) {
    // An invalid protocol has its own error; others would be based on a value that the author did
    // not write.
    if matches!(text.protocol, Some(None)) {
        return;
    }
    let protocol = text.matches.protocol;
    let counts_quic = quic.is_some_and(|quic| quic.meaning);
    for ports in text.ports.iter().chain(&text.source_ports) {
        check_ports(ports, protocol, counts_quic);
    }
    if let Some(flags) = &text.tcp_flags
        && protocol != Protocol::Tcp
    {
        let why = lacks(protocol);
        flags.key_error(
            Diagnostic::new(format!(
                "`tcp_flags` with proto \"{protocol}\", which {why} flags"
            ))
            .suggest("write `proto = \"tcp\"`"),
        );
    }
    if let Some(types) = text
        .icmp_types
        .as_ref()
        .filter(|_| protocol != Protocol::Icmp)
    {
        types.key_error(
            Diagnostic::new(format!("`icmp_types` with proto \"{protocol}\""))
                .suggest("write `proto = \"icmp\"`, which includes ICMPv6"),
        );
    }
    if let Some(replies) = &text.replies
        && text.matches.replies == Replies::Pass
        && matches!(protocol, Protocol::Icmp | Protocol::Other(_))
    {
        replies.warning(
            Diagnostic::new(format!(
                "`replies` has no effect with proto \"{protocol}\": only TCP and UDP have connections"
            ))
            .suggest("remove it"),
        );
    }
    let Some(rate) = rate else { return };
    if rate.meaning.cost == Cost::Connections {
        check_connections(text, rate, quic);
    } else if let Some(quic) = quic.filter(|quic| quic.meaning) {
        let counted = rate.meaning.cost.name();
        quic.value.key_error(
            Diagnostic::new(format!("`quic` with a rate of {counted}"))
                .suggest("remove it, or give the rate in connections"),
        );
    }
}

/// Returns the relation of a protocol to ports and flags, for messages.
const fn lacks(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Any => "includes protocols without",
        Protocol::Icmp | Protocol::Tcp | Protocol::Udp => "has no",
        Protocol::Other(_) => "limits match without",
    }
}

/// Checks that the limit applies only to packets with ports. That includes a limit that counts
/// connections of both TCP and QUIC.
fn check_ports(ports: &Value<'_>, protocol: Protocol, counts_quic: bool) {
    let has_ports = match protocol {
        Protocol::Tcp | Protocol::Udp => true,
        Protocol::Any => counts_quic,
        Protocol::Icmp | Protocol::Other(_) => false,
    };
    if !has_ports {
        let why = lacks(protocol);
        ports.key_error(
            Diagnostic::new(format!(
                "`{}` with proto \"{protocol}\", which {why} ports",
                ports.key()
            ))
            .suggest("write `proto = \"udp\"` or `proto = \"tcp\"`"),
        );
    }
}

/// Checks that a limit that counts connections applies to TCP or QUIC, the only protocols whose
/// packets show that they open a connection.
fn check_connections(
    text: &MatchText<'_>,
    rate: &ParsedValue<'_, Rate>,
    quic: Option<&ParsedValue<'_, bool>>,
) {
    let protocol = text.matches.protocol;
    let place = match &text.protocol {
        Some(Some(protocol)) => &protocol.value,
        _ => &rate.value,
    };
    match (protocol, quic.filter(|quic| quic.meaning)) {
        (Protocol::Tcp, None) => {}
        (Protocol::Any | Protocol::Udp, Some(quic)) => quic.value.remark(
            Severity::Note,
            Diagnostic::new(
                "QUIC Initial packets are counted, and a client sends two to four of them to open one \
                 connection",
            )
            .suggest("for QUIC write four times the rate that you mean"),
        ),
        (Protocol::Tcp, Some(quic)) => quic.value.key_error(
            Diagnostic::new("`quic` with proto \"tcp\", which excludes QUIC")
                .suggest("write `proto = \"any\"`, or remove `quic`"),
        ),
        (Protocol::Any | Protocol::Udp, None) | (Protocol::Other(_), _) => place.error(
            Diagnostic::new(format!(
                "a rate of connections counts those of TCP, and proto is \"{protocol}\""
            ))
            .suggest("write `proto = \"tcp\"`, or `quic = true` to count those of QUIC too"),
        ),
        (Protocol::Icmp, _) => place.error(
            Diagnostic::new("a rate of connections with proto \"icmp\", which has none")
                .suggest("write `proto = \"tcp\"`, or give the rate in packets"),
        ),
    }
    // The packet that opens a connection has SYN and no ACK.
    let opening = TcpFlags::SYN | TcpFlags::ACK;
    let TcpFlags { mask, value } = text.matches.tcp_flags;
    if let Some(flags) = &text.tcp_flags
        && (value ^ TcpFlags::SYN) & mask & opening != 0
    {
        flags.key_error(
            Diagnostic::new(
                "a rate of connections with `tcp_flags` that exclude the packet that opens one, SYN \
                 without ACK",
            )
            .suggest("remove `tcp_flags`, or give the rate in packets"),
        );
    }
}

/// Returns the prefixes of `to` or `from` with their positions. A prefix inside another one has no
/// effect: it is left out, with a warning.
fn prefixes(value: Option<Value<'_>>) -> (Vec<Value<'_>>, Vec<Prefix>) {
    let read = value
        .filter(|value| !is_too_long(value))
        .and_then(|value| value.prefixes(MAX_PREFIXES_PER_LIMIT))
        .unwrap_or_default();
    let covered_by = covers(&read);
    read.into_iter()
        .zip(covered_by)
        .filter_map(|((value, prefix), wider)| match wider {
            None => Some((value, prefix)),
            Some(wider) => {
                value.warning(
                    Diagnostic::new(format!("{prefix} is already covered by {wider}"))
                        .suggest("remove it"),
                );
                None
            }
        })
        .unzip()
}

/// Returns the prefixes of `except`. Prefixes that exclude no source, or all of them, cause a
/// warning or an error.
fn exceptions(value: Option<Value<'_>>, from: Option<&[Prefix]>) -> Vec<Prefix> {
    let Some(value) = value else {
        return Vec::new();
    };
    // An empty list excludes nothing, as written.
    if value.is_empty_list() {
        return Vec::new();
    }
    let (places, except) = prefixes(Some(value.clone()));
    let Some(from) = from else {
        return except;
    };
    for (place, prefix) in places.iter().zip(&except) {
        if !from.iter().any(|from| from.overlaps(*prefix)) {
            place.warning(
                Diagnostic::new(format!("{prefix} is not in `from`, so it excludes nothing"))
                    .suggest("remove it"),
            );
        }
    }
    let is_left_out = |from: &Prefix| except.iter().any(|except| except.contains(*from));
    if from.iter().all(is_left_out) {
        value.key_error(
            Diagnostic::new("`except` excludes every source: no packet could match")
                .suggest("write narrower prefixes"),
        );
    }
    except
}

/// Adds an error for a list that is too long, and suggests a separate file.
fn is_too_long(value: &Value<'_>) -> bool {
    let (key, found) = (value.key(), value.length());
    let is_too_long = found > MAX_PREFIXES_PER_LIMIT;
    if is_too_long {
        let diagnostic = Diagnostic::new(format!(
            "`{key}` has {found} entries, expected at most {MAX_PREFIXES_PER_LIMIT}"
        ));
        value.error(diagnostic.suggest(format!(
                "write them to a file on each host, one a line, and name it: `{key}_file = \"/etc/weir/{key}.txt\"`"
)));
    }
    is_too_long
}

/// Returns for each prefix the widest other prefix that covers it. Of equal prefixes, the first
/// covers the others.
fn covers(prefixes: &[(Value<'_>, Prefix)]) -> Vec<Option<Prefix>> {
    let mut sorted: Vec<(Prefix, usize)> = Vec::with_capacity(prefixes.len());
    sorted.extend(prefixes.iter().map(|(_, prefix)| *prefix).zip(0..));
    sorted.sort_unstable();
    let mut covers = Vec::new();
    covers.resize(prefixes.len(), None);
    // Sorted by address and then by length, a prefix is followed by those that it covers.
    let mut widest: Option<Prefix> = None;
    for (prefix, index) in sorted {
        match widest.filter(|widest| widest.contains(prefix)) {
            Some(wider) => covers[index] = Some(wider),
            None => widest = Some(prefix),
        }
    }
    covers
}

/// Returns the port ranges, sorted, with overlapping and adjacent ones merged.
fn port_ranges(value: &Value<'_>) -> Vec<PortRange> {
    let merged = value.port_ranges(MAX_PORTS).unwrap_or_default();
    if merged.len() > MAX_PORT_RANGES {
        value.error(
            Diagnostic::new(format!(
                "`{}` has {} separate ranges, expected at most {MAX_PORT_RANGES}",
                value.key(),
                merged.len()
            ))
            .suggest("use wider ranges, or several limits"),
        );
    }
    merged
}

/// Parses `["syn", "!ack"]`: the first flag must be set, the second must be clear.
fn flags(value: &Value<'_>) -> Option<TcpFlags> {
    let elements = value.list(TcpFlags::NAMES.len())?;
    if elements.is_empty() {
        value.error(
            Diagnostic::new("an empty list would match every segment")
                .suggest("remove the key to match any flags"),
        );
    }
    let mut flags = TcpFlags::default();
    for element in elements {
        let Some((bit, must_be_set)) = element.parsed(flag) else {
            continue;
        };
        if let Some(text) = element.string()
            && text.contains(|letter: char| letter.is_ascii_uppercase())
        {
            element.store_string(&text.to_ascii_lowercase());
        }
        if flags.mask & bit != 0 {
            element.error(
                Diagnostic::new("the flag is already in the list")
                    .suggest("name each flag once, with or without !"),
            );
        }
        flags.mask |= bit;
        if must_be_set {
            flags.value |= bit;
        }
    }
    Some(flags)
}

/// Returns the bit of `syn` or `!syn`, and true if it must be set.
fn flag(text: &str) -> Result<(u8, bool), Diagnostic> {
    let (name, must_be_set) = match text.strip_prefix('!') {
        Some(name) => (name, false),
        None => (text, true),
    };
    let found = TcpFlags::NAMES
        .iter()
        .find_map(|(known, bit)| known.eq_ignore_ascii_case(name).then_some(*bit));
    found.map(|bit| (bit, must_be_set)).ok_or_else(|| {
        let names: Vec<&str> = TcpFlags::NAMES.iter().map(|(name, _)| *name).collect();
        Diagnostic::new(format!("\"{}\" is not a TCP flag", text.escape_debug())).suggest(format!(
            "write one of {}, or with ! before it for one that must be clear",
            names.join(", ")
        ))
    })
}
