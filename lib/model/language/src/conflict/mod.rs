//! Warnings about limits that make each other superfluous, or that affect the management of hosts.
//!
//! A packet has to pass every limit that applies to it. So a limit has no effect if another one applies to
//! all of its packets and allows no more.

mod prefer;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use weir_model::{
    policy::{
        Fragments, Key, LengthRange, Limit, MAX_RULES_PER_SERVICE, Match, Mode, PortRange, Promise,
        Protocol, Replies,
    },
    prefix::Prefix,
};

use crate::{
    document::Value,
    intersection::has_none_of,
    language::Scope,
    management,
    problem::{Diagnostic, Severity},
    syntax::LimitText,
};

/// The ports used to manage a fleet, with their names: ports of hosts, of ZooKeeper (its defaults), and of
/// Weir.
const MANAGEMENT: [(u16, Transport, &str); 7] = [
    (22, Transport::Tcp, "SSH"),
    (179, Transport::Tcp, "BGP"),
    (2181, Transport::Tcp, "ZooKeeper"),
    (2888, Transport::Tcp, "ZooKeeper"),
    (3784, Transport::Udp, "BFD"),
    (3888, Transport::Tcp, "ZooKeeper"),
    (7946, Transport::Tcp, "Weir's gRPC"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Tcp,
    Udp,
}

impl Transport {
    fn is_of(self, protocol: Protocol) -> bool {
        match protocol {
            Protocol::Any => true,
            Protocol::Tcp => self == Self::Tcp,
            Protocol::Udp => self == Self::Udp,
            Protocol::Icmp | Protocol::Other(_) => false,
        }
    }
}

/// The positions of a limit's keys in the file.
pub(super) struct LimitPositions<'d> {
    pub(super) name: Value<'d>,
    pub(super) prefer: Option<Value<'d>>,
    ports: Option<Value<'d>>,
}

impl<'d> LimitPositions<'d> {
    pub(super) fn of(text: &LimitText<'d>) -> Self {
        Self {
            name: text.name.value.clone(),
            prefer: text.prefer.clone(),
            ports: text.matching.ports.clone(),
        }
    }
}

/// Adds warnings about combinations of limits, unless there are errors, since correcting those may change
/// the limits. `positions` has one entry for each of `limits`.
pub(super) fn check(limits: &[Limit], positions: &[LimitPositions<'_>], scope: Scope) {
    if positions
        .first()
        .is_none_or(|position| position.name.is_among_errors())
    {
        return;
    }
    let destinations = Destinations::of(limits);
    for (index, limit) in limits.iter().enumerate() {
        let shadows = destinations.candidates(limit);
        let shadow = shadows.into_iter().filter(|other| *other != index);
        let shadow = shadow.filter(|other| {
            let other_limit = &limits[*other];
            let is_mutual = makes_idle(limit, other_limit);
            // Of two equal limits, the later one is superfluous.
            makes_idle(other_limit, limit) && (!is_mutual || *other < index)
        });
        if let Some(other) = shadow.min() {
            positions[index]
                .name
                .warning(idle(&limits[other], positions[other].name.line()));
        }
        check_management(limit, &positions[index], scope);
    }
    prefer::check(limits, positions, &destinations);
    match scope {
        Scope::Fleet => note_management(limits, positions),
        Scope::OneHost => note_spared(limits, positions),
    }
}

fn idle(other: &Limit, line: u32) -> Diagnostic {
    Diagnostic::new(format!(
        "this limit changes nothing: all of its packets also have to pass \"{}\" on line {line}, \
         which allows no more",
        other.name
    ))
    .suggest("lower its rate or burst, narrow the other one, or remove it")
}

/// Limits indexed by the prefixes of their `to`.
pub(super) struct Destinations {
    everywhere: Vec<usize>,
    /// The limits with `to_file`, whose content is unknown here.
    listed: Vec<usize>,
    by_prefix: BTreeMap<Prefix, Vec<usize>>,
    /// The prefix lengths that occur: few, even if there are many prefixes.
    lengths: BTreeSet<u8>,
}

impl Destinations {
    fn of(limits: &[Limit]) -> Self {
        let mut by_prefix: BTreeMap<Prefix, Vec<usize>> = BTreeMap::new();
        let mut lengths = BTreeSet::new();
        let mut everywhere = Vec::new();
        let mut listed = Vec::new();
        for (index, limit) in limits.iter().enumerate() {
            if limit.matches.is_to_any() {
                everywhere.push(index);
            }
            if limit.matches.to_file.is_some() {
                listed.push(index);
            }
            for prefix in &limit.matches.to {
                by_prefix.entry(*prefix).or_default().push(index);
                lengths.insert(prefix.length());
            }
        }
        Self {
            everywhere,
            listed,
            by_prefix,
            lengths,
        }
    }

    /// Returns the limits whose `to` may cover that of a limit: those that cover its first prefix. There
    /// are at most [`MAX_RULES_PER_SERVICE`], or the file has an error.
    fn candidates(&self, limit: &Limit) -> Vec<usize> {
        let mut found = self.everywhere.clone();
        if let Some(first) = limit.matches.to.first() {
            found.extend(self.covering(*first));
        }
        found.truncate(2 * MAX_RULES_PER_SERVICE);
        found
    }

    /// Returns the limits whose destinations may cover a prefix of this limit's `to`, or any destination. There
    /// are at most [`MAX_RULES_PER_SERVICE`] for each prefix, or the file has an error.
    pub(super) fn covering_a_part_of(&self, limit: &Limit) -> BTreeSet<usize> {
        let anywhere = self.everywhere.iter().chain(&self.listed).copied();
        let wider = limit.matches.to.iter().flat_map(|to| self.covering(*to));
        anywhere.chain(wider).collect()
    }

    /// Returns the limits with a prefix in `to` that covers this one.
    fn covering(&self, prefix: Prefix) -> impl Iterator<Item = usize> {
        let address: IpAddr = prefix.address();
        let lengths = self.lengths.range(..=prefix.length());
        let wider = lengths.filter_map(move |length| Prefix::containing(address, *length));
        let limits = wider.filter_map(|wider| self.by_prefix.get(&wider));
        limits.flatten().copied()
    }
}

/// Returns true if `narrow`, which sees the same packets, drops everything that `limit` would drop. Then
/// `limit` has no effect.
fn makes_idle(narrow: &Limit, limit: &Limit) -> bool {
    let is_same_cost = narrow.cost == limit.cost
        && narrow.overhead_bytes == limit.overhead_bytes
        && narrow.quic == limit.quic;
    let is_stricter = is_same_cost
        && keys_cover(narrow.per, limit.per)
        && promises_less(narrow, limit)
        && allows_no_more(narrow, limit)
        && !acts_beside(narrow, limit);
    narrow.mode == Mode::Enforce
        && (narrow.is_block() || is_stricter)
        && covers(&narrow.matches, &limit.matches)
        // Only a limit that names traffic of the default `management` applies to it.
        && (management::is_usually_named([narrow]) || !management::is_usually_named([limit]))
}

/// Returns true if a limit has an effect even beside one that allows no more: it bans, or its headroom is reached
/// because the other has the same rate.
fn acts_beside(narrow: &Limit, limit: &Limit) -> bool {
    let rate = |limit: &Limit| limit.scale.tokens_per_second(limit.budget.rate);
    limit.ban_for.is_some() || limit.prefers_known && rate(narrow) >= rate(limit)
}

/// Returns true if all packets of one bucket of the narrow limit are in one bucket of the wide one.
fn keys_cover(wide: Option<Key>, narrow: Option<Key>) -> bool {
    match (wide, narrow) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(wide), Some(narrow)) => {
            wide.address == narrow.address
                && wide.length_v4 <= narrow.length_v4
                && wide.length_v6 <= narrow.length_v6
        }
    }
}

/// Returns true if the guarantee of one limit is at least as strict as that of the other.
fn promises_less(one: &Limit, other: &Limit) -> bool {
    match (one.promise, other.promise) {
        (Promise::Strict, _) | (Promise::Local, Promise::Local) => true,
        (Promise::Elastic, Promise::Elastic) => one.excess <= other.excess,
        _ => false,
    }
}

/// Returns true if one limit, with its excess, allows no more than the other without its excess.
fn allows_no_more(one: &Limit, other: &Limit) -> bool {
    let rate = |limit: &Limit| limit.scale.tokens_per_second(limit.budget.rate);
    let burst = |limit: &Limit| limit.scale.tokens(limit.budget.burst);
    let lent = other.scale.tokens(other.elastic_burst());
    rate(one) <= rate(other) && burst(one) <= burst(other) - lent
}

/// Returns true if `wide` matches every packet that `narrow` matches. The result may be false if only
/// several prefixes or ports together cover the others.
fn covers(wide: &Match, narrow: &Match) -> bool {
    let Match {
        to,
        to_file,
        protocol,
        ports,
        source_ports,
        from,
        from_file,
        except,
        except_file,
        replies,
        icmp_types,
        length,
        tcp_flags,
        fragments,
        // Limits files have no arms.
        arms: _,
    } = wide;
    let flags = narrow.tcp_flags;
    addresses_cover((to, to_file), (&narrow.to, &narrow.to_file))
        && addresses_cover((from, from_file), (&narrow.from, &narrow.from_file))
        && except.iter().all(|left_out| has_none_of(narrow, *left_out))
        && (except_file.is_none() || *except_file == narrow.except_file)
        && (*replies == Replies::Limit || *replies == narrow.replies)
        && (icmp_types.is_empty()
            || !narrow.icmp_types.is_empty()
                && narrow
                    .icmp_types
                    .iter()
                    .all(|kind| icmp_types.contains(kind)))
        && length.is_none_or(|wide| {
            let is_within = |narrow: LengthRange| {
                wide.shortest <= narrow.shortest && narrow.longest <= wide.longest
            };
            narrow.length.is_some_and(is_within)
        })
        && (*protocol == Protocol::Any || *protocol == narrow.protocol)
        && ports_cover(ports, &narrow.ports)
        && ports_cover(source_ports, &narrow.source_ports)
        && tcp_flags.mask & flags.mask == tcp_flags.mask
        && tcp_flags.mask & flags.value == tcp_flags.value
        && (*fragments == Fragments::Any || *fragments == narrow.fragments)
}

/// Prefixes, and the path of a list with further ones.
type Addresses<'m> = (&'m [Prefix], &'m Option<String>);

/// Compares addresses. Lists are compared by path, since their content is unknown here.
fn addresses_cover(wide: Addresses<'_>, narrow: Addresses<'_>) -> bool {
    let is_any = |(prefixes, list): Addresses<'_>| prefixes.is_empty() && list.is_none();
    let is_covered = |prefix: &Prefix| wide.0.iter().any(|wider| wider.contains(*prefix));
    let is_listed = narrow.1.is_none() || narrow.1 == wide.1;
    is_any(wide) || !is_any(narrow) && is_listed && narrow.0.iter().all(is_covered)
}

fn ports_cover(wide: &[PortRange], narrow: &[PortRange]) -> bool {
    let is_covered = |range: &PortRange| {
        let covers = |wider: &PortRange| wider.first <= range.first && range.last <= wider.last;
        wide.iter().any(covers)
    };
    wide.is_empty() || (!narrow.is_empty() && narrow.iter().all(is_covered))
}

/// Warns about a limit that names a management port.
fn check_management(limit: &Limit, position: &LimitPositions<'_>, scope: Scope) {
    let (Some(ports), Some(hit)) = (&position.ports, management_of(limit)) else {
        return;
    };
    if scope == Scope::OneHost {
        ports.remark(
            Severity::Note,
            Diagnostic::new(format!(
                "this limit applies to {hit}, unless the source is in `management` of a node file"
            )),
        );
        return;
    }
    ports.remark(
        Severity::Warning,
        Diagnostic::new(format!(
            "the fleet is managed over {hit}: this limit applies to that traffic unless its source is in \
             `management` of the node file; the default list exempts only the fleet's own hosts on its own ports"
        ))
        .suggest(
            "remove the port; or put the managers' prefixes into `except`, and apply with \
             --confirm-within",
        ),
    );
}

/// Adds a note to each limit without ports about the traffic that bypasses it on a single host.
fn note_spared(limits: &[Limit], positions: &[LimitPositions<'_>]) {
    for (limit, position) in limits.iter().zip(positions) {
        let is_hit = limit.matches.ports.is_empty() && management_of(limit).is_some();
        if is_hit {
            position.name.remark(
                Severity::Note,
                Diagnostic::new(
                    "SSH, BGP and BFD bypass this limit: with `weir run` from any source, with a node file from \
                     the sources in its `management`",
                )
                .suggest("to limit them, add a limit with the port in `ports`"),
            );
        }
    }
}

/// Adds one note for a document whose limits affect management ports without naming them.
fn note_management(limits: &[Limit], positions: &[LimitPositions<'_>]) {
    let broad = limits.iter().zip(positions);
    let mut broad = broad.filter_map(|(limit, position)| {
        let hit = management_of(limit).filter(|_| is_about_everything(limit))?;
        Some((hit, position, limit.matches.protocol))
    });
    let Some((hit, position, protocol)) = broad.next() else {
        return;
    };
    let further = match protocol {
        Protocol::Any => {
            ". OSPF, VRRP, IGMP and ESP are limited too, unless `protocols` in `management` names them"
        }
        _ => "",
    };
    let others = match broad.count() {
        0 => String::new(),
        1 => String::from(", and so does another"),
        more => format!(", and so do {more} others"),
    };
    position.name.remark(
        Severity::Note,
        Diagnostic::new(format!(
            "this limit applies to all traffic to a host{others}. That includes {hit}, over which the fleet is \
             managed, unless the source is in `management` of the node file{further}"
        ))
        .suggest("apply with --confirm-within"),
    );
}

/// Returns true if a limit applies to all traffic to a host, which includes management. Most documents have
/// such a limit on purpose.
fn is_about_everything(limit: &Limit) -> bool {
    let matches = &limit.matches;
    matches.is_to_any() && matches.ports.is_empty() && matches.is_from_any()
}

/// Describes the management ports on which a limit drops packets; `None` if there are none.
fn management_of(limit: &Limit) -> Option<String> {
    let ports = &limit.matches.ports;
    let includes = |port: u16| {
        let within = |range: &PortRange| (range.first..=range.last).contains(&port);
        ports.is_empty() || ports.iter().any(within)
    };
    let mut hit = MANAGEMENT.iter().filter(|(port, transport, _)| {
        limit.mode == Mode::Enforce && transport.is_of(limit.matches.protocol) && includes(*port)
    });
    let (port, _, what) = hit.next()?;
    let others = match hit.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Some(format!("port {port} ({what}){others}"))
}

#[cfg(test)]
mod tests {
    use crate::check;

    const WIDE: &str = "name = \"wide\"\nrate = \"1k packets/s\"\n";

    /// Returns the messages about combinations of limits.
    fn messages(limits: &[&str]) -> Vec<String> {
        let (_, others) = parted(limits);
        others
    }

    /// Returns the messages about management, and all others.
    fn parted(limits: &[&str]) -> (Vec<String>, Vec<String>) {
        let tables = limits.iter().map(|limit| format!("[[limit]]\n{limit}"));
        let outcome = check(&format!("version = 1\n{}", tables.collect::<String>()));
        assert!(outcome.value.is_some(), "{:?}", outcome.problems);
        let messages = outcome.problems.iter().map(ToString::to_string);
        messages.partition(|messages| messages.contains("the fleet is managed"))
    }

    #[test]
    fn a_limit_behind_a_narrower_one_changes_nothing() {
        let narrow = "name = \"narrow\"\nto = [\"192.0.2.53\"]\nproto = \"udp\"\nports = [53]\n";
        let found = messages(&[WIDE, &format!("{narrow}rate = \"2k packets/s\"\n")]);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(
            found[0].starts_with("6:8: warning: this limit changes nothing"),
            "{found:?}"
        );
        assert!(found[0].contains("\"wide\" on line 3"), "{found:?}");
        let keyed = format!("{narrow}per = {{}}\npromise = \"strict\"\n");
        let found = messages(&[
            WIDE,
            &format!("{keyed}rate = \"2k packets/s\"\nburst = \"6400 packets\"\n"),
        ]);
        assert!(
            found
                .iter()
                .any(|messages| messages.contains("changes nothing")),
            "{found:?}"
        );
    }

    #[test]
    fn exceptions_outside_the_other_limit_are_ignored() {
        let wide = "name = \"wide\"\nrate = \"1k packets/s\"\nexcept = [\"10.0.0.1\"]\n";
        for sources in ["except = [\"10.0.0.0/24\"]", "from = [\"10.0.1.0/24\"]"] {
            let narrow = format!("name = \"a\"\nrate = \"2k packets/s\"\n{sources}\n");
            let found = messages(&[wide, &narrow]);
            assert_eq!(found.len(), 1, "{sources}: {found:?}");
        }
    }

    #[test]
    fn the_later_of_two_equal_limits_is_superfluous() {
        let found = messages(&[WIDE, &WIDE.replace("wide", "same")]);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].starts_with("6:8:"), "{found:?}");
    }

    #[test]
    fn limits_with_an_effect_cause_no_warning() {
        let others: [(&str, &str); 10] = [
            (
                WIDE,
                "name = \"a\"\nrate = \"2k packets/s\"\nproto = \"esp\"\n",
            ),
            (
                WIDE,
                "name = \"a\"\nrate = \"900 packets/s\"\nproto = \"udp\"\n",
            ),
            (
                WIDE,
                "name = \"a\"\nrate = \"2k packets/s\"\nburst = \"10 packets\"\nto = [\"192.0.2.1\"]\n",
            ),
            (WIDE, "name = \"a\"\nrate = \"1 Mbit/s\"\n"),
            (
                "name = \"wide\"\nrate = \"1k packets/s\"\nmode = \"shadow\"\n",
                "name = \"a\"\nrate = \"2k packets/s\"\n",
            ),
            (
                "name = \"wide\"\nrate = \"1k packets/s\"\npromise = \"local\"\n",
                "name = \"a\"\nrate = \"2k packets/s\"\n",
            ),
            (
                "name = \"wide\"\nrate = \"1k packets/s\"\nto = [\"192.0.2.0/24\"]\n",
                "name = \"a\"\nrate = \"2k packets/s\"\nto = [\"192.0.2.1\", \"198.51.100.1\"]\n",
            ),
            (
                "name = \"wide\"\nrate = \"1k packets/s\"\nproto = \"udp\"\nports = [\"1-99\"]\n",
                "name = \"a\"\nrate = \"2k packets/s\"\nproto = \"udp\"\nports = [\"50-100\"]\n",
            ),
            (
                "name = \"wide\"\nrate = \"1k packets/s\"\nexcept = [\"10.0.0.0/24\"]\n",
                "name = \"a\"\nrate = \"2k packets/s\"\nexcept = [\"10.0.0.1\"]\n",
            ),
            (
                "name = \"wide\"\nrate = \"1k packets/s\"\nproto = \"tcp\"\ntcp_flags = [\"syn\"]\n",
                "name = \"a\"\nrate = \"2k packets/s\"\nproto = \"tcp\"\n",
            ),
        ];
        for (wide, other) in others {
            let found = messages(&[wide, other]);
            assert!(
                !found
                    .iter()
                    .any(|messages| messages.contains("changes nothing")),
                "{wide}{other}{found:?}"
            );
        }
    }

    #[test]
    fn limits_on_management_ports_cause_a_warning() {
        let limit = |rest: &str| format!("name = \"a\"\nrate = \"1k packets/s\"\n{rest}");
        for (rest, expected) in [
            (
                "proto = \"tcp\"\nports = [22]\n",
                Some("6:9: warning: the fleet is managed over port 22 (SSH):"),
            ),
            (
                "proto = \"tcp\"\nports = [\"2000-3000\"]\n",
                Some("port 2181 (ZooKeeper) and 1 more"),
            ),
            (
                "proto = \"tcp\"\nports = [7946]\n",
                Some("port 7946 (Weir's gRPC)"),
            ),
            ("proto = \"udp\"\nports = [22]\n", None),
            ("proto = \"tcp\"\nports = [22]\nmode = \"shadow\"\n", None),
            ("proto = \"tcp\"\nports = [80]\n", None),
            (
                "proto = \"udp\"\nports = [3784]\n",
                Some("6:9: warning: the fleet is managed over port 3784 (BFD):"),
            ),
            (
                "",
                Some("host. That includes port 22 (SSH) and 6 more, over"),
            ),
            ("", Some("OSPF, VRRP, IGMP and ESP")),
            ("proto = \"tcp\"\n", Some("port 22 (SSH) and 5 more")),
            ("proto = \"icmp\"\n", None),
            ("mode = \"shadow\"\n", None),
            ("to = [\"192.0.2.1\"]\n", None),
            ("from = [\"192.0.2.1\"]\n", None),
        ] {
            let (hits, _) = parted(&[&limit(rest)]);
            match (expected, hits.as_slice()) {
                (None, []) => {}
                (Some(expected), [hit]) if hit.contains(expected) => {}
                _ => panic!("{rest}: {hits:?}"),
            }
        }
    }

    #[test]
    fn limits_on_all_traffic_to_a_host_are_noted_once() {
        let other = WIDE.replace("wide", "other");
        let (hits, _) = parted(&[WIDE, &other]);
        assert_eq!(hits.len(), 1, "{hits:?}");
        assert!(hits[0].starts_with("3:8: note: "), "{hits:?}");
        assert!(
            hits[0].contains("a host, and so does another. That includes port 22"),
            "{hits:?}"
        );
    }
}
