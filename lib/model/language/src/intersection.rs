//! The test for packets that two limits have in common.

use weir_model::{
    policy::{Match, PortRange, Protocol},
    prefix::Prefix,
};

/// Returns true if a packet may match two limits whose destinations overlap. The content of lists is unknown
/// here, so the result may be true for limits that never meet.
///
/// It is false for limits on different protocols, although both apply to an IPv6 fragment that hides its protocol.
pub(super) fn can_match_one_packet(one: &Match, theirs: &Match) -> bool {
    let Match {
        to: _,
        to_file: _,
        protocol,
        ports,
        source_ports,
        from: _,
        from_file: _,
        except: _,
        except_file: _,
        // A limit that leaves out replies or whole packets still shares the rest.
        replies: _,
        fragments: _,
        icmp_types,
        length,
        tcp_flags,
        // Limits files have no arms.
        arms: _,
    } = one;
    let flags = theirs.tcp_flags;
    protocols_meet(*protocol, theirs.protocol)
        && ports_meet(ports, &theirs.ports)
        && ports_meet(source_ports, &theirs.source_ports)
        && tcp_flags.mask & flags.mask & (tcp_flags.value ^ flags.value) == 0
        && (icmp_types.is_empty()
            || theirs.icmp_types.is_empty()
            || (icmp_types.iter()).any(|kind| theirs.icmp_types.contains(kind)))
        && length.zip(theirs.length).is_none_or(|(one, other)| {
            one.shortest <= other.longest && other.shortest <= one.longest
        })
        && !excludes_sources_of(one, theirs)
        && !excludes_sources_of(theirs, one)
}

fn protocols_meet(one: Protocol, other: Protocol) -> bool {
    // `icmp` includes ICMPv6, which also has a number of its own.
    const ICMPV6: Protocol = Protocol::Other(58);
    match (one, other) {
        (Protocol::Any, _) | (_, Protocol::Any) => true,
        (Protocol::Icmp, ICMPV6) | (ICMPV6, Protocol::Icmp) => true,
        _ => one == other,
    }
}

fn ports_meet(one: &[PortRange], other: &[PortRange]) -> bool {
    let meets = |range: &PortRange| {
        let mut others = other.iter();
        others.any(|other| range.first <= other.last && other.first <= range.last)
    };
    one.is_empty() || other.is_empty() || one.iter().any(meets)
}

/// Returns true if a limit matches none of the sources of the other.
fn excludes_sources_of(limit: &Match, other: &Match) -> bool {
    let is_list_excluded = other.from_file.is_none() || other.from_file == limit.except_file;
    !other.is_from_any()
        && is_list_excluded
        && other.from.iter().all(|from| has_none_of(limit, *from))
}

/// Returns true if a limit matches no source of a prefix.
pub(super) fn has_none_of(limit: &Match, sources: Prefix) -> bool {
    let meets = |from: &Prefix| from.overlaps(sources);
    limit.except.iter().any(|except| except.contains(sources))
        || limit.from_file.is_none() && !limit.from.is_empty() && !limit.from.iter().any(meets)
}
