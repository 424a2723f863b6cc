//! Matches packets against rules, and computes their cost.

use weir_abi::{Cost, PortRange, Protocol, Rule, maps};

use crate::{
    link::ETHERNET_BYTES,
    packet::{Family, Packet, Transport, flag, protocol},
};

/// Returns true if the rule applies. `sets` has a bit for each source list that contains the
/// source. `EXTENDED` must be true for an [extended](Rule::is_extended) rule.
///
/// A fragment that arrived before the first one has no ports, flags and type, so rules with any of
/// them do not apply. The first one costs as much as all of them together.
#[inline(always)]
pub(crate) fn applies<const EXTENDED: bool>(rule: &Rule, packet: &Packet, sets: u64) -> bool {
    has_protocol(rule, packet)
        && has_source(rule, sets)
        && has_ports::<EXTENDED>(rule, packet)
        && has_kind(rule, packet, packet.is_quic_initial)
        && (!EXTENDED || (has_icmp_type(rule, packet) && has_length(rule, packet)))
}

/// Returns false if the rule applies to no packet of this one's [flow](crate::flow_cache), whatever its source.
#[inline(always)]
pub(crate) fn may_apply_to_flow(rule: &Rule, packet: &Packet) -> bool {
    has_protocol(rule, packet)
        && is_within::<true>(packet.destination_port, &rule.ports, rule.port_ranges)
        && has_kind(rule, packet, packet.protocol == protocol::UDP)
}

/// Returns true unless the rule is only for other flags, for fragments, or for packets that open a connection.
#[inline(always)]
fn has_kind(rule: &Rule, packet: &Packet, is_quic_initial: bool) -> bool {
    has_flags(rule, packet)
        && (rule.fragments_only == 0 || packet.is_fragment)
        && (rule.cost != Cost::Connections as u8 || opens(rule, packet, is_quic_initial))
}

#[inline(always)]
fn has_icmp_type(rule: &Rule, packet: &Packet) -> bool {
    if rule.has_icmp_types == 0 {
        return true;
    }
    let types = match packet.destination.family {
        Family::V4 => &rule.icmp_types[0],
        Family::V6 => &rule.icmp_types[1],
    };
    types.contains(packet.icmp_type) && !matches!(packet.transport, Transport::LaterFragment)
}

/// Returns true if the rule has the packet's length. For a merged packet that is the mean length of the
/// original ones.
#[inline(always)]
fn has_length(rule: &Rule, packet: &Packet) -> bool {
    if rule.has_lengths == 0 {
        return true;
    }
    let bytes = if packet.packets > 1 {
        (packet.bytes / packet.packets).saturating_sub(ETHERNET_BYTES as u32)
    } else {
        // The longest packets of IPv6 have 40 bytes more than a rule can say.
        packet.ip_bytes.min(u32::from(u16::MAX))
    };
    let [shortest, longest] = rule.lengths;
    u32::from(shortest) <= bytes && bytes <= u32::from(longest)
}

#[inline(always)]
fn has_flags(rule: &Rule, packet: &Packet) -> bool {
    let [mask, value] = rule.tcp_flags;
    mask == 0
        || packet.tcp_flags & mask == value && !matches!(packet.transport, Transport::LaterFragment)
}

/// Returns true if the packet opens a connection. A later fragment does not, since its first one
/// did.
#[inline(always)]
fn opens(rule: &Rule, packet: &Packet, is_quic_initial: bool) -> bool {
    packet.tcp_flags & (flag::SYN | flag::ACK) == flag::SYN || (rule.quic != 0 && is_quic_initial)
}

#[inline(always)]
fn has_protocol(rule: &Rule, packet: &Packet) -> bool {
    let icmp = match packet.destination.family {
        Family::V4 => protocol::ICMP,
        Family::V6 => protocol::ICMP_V6,
    };
    if rule.protocol == Protocol::Any as u8 {
        return true;
    }
    let wanted = if rule.protocol == Protocol::Icmp as u8 {
        icmp
    } else {
        rule.protocol
    };
    packet.protocol == wanted || hides_protocol(packet)
}

/// Returns true if the protocol is in another fragment, since a fragmented packet may begin with
/// extension headers of IPv6 (RFC 8200). Such a packet must not bypass rules with a protocol.
#[inline(always)]
fn hides_protocol(packet: &Packet) -> bool {
    matches!(packet.transport, Transport::LaterFragment)
        && matches!(packet.destination.family, Family::V6)
        && protocol::is_extension(packet.protocol)
}

/// Returns true if the rule applies to a source in these lists.
#[inline(always)]
pub(crate) fn has_source(rule: &Rule, sets: u64) -> bool {
    rule.source_set == 0 || sets & set_of(rule) != 0
}

/// Returns the bit of the list that must contain the source; 0 if there is none.
#[inline(always)]
pub(crate) fn set_of(rule: &Rule) -> u64 {
    u64::from(rule.source_set != 0) << (rule.source_set.wrapping_sub(1) & 63)
}

#[inline(always)]
fn has_ports<const EXTENDED: bool>(rule: &Rule, packet: &Packet) -> bool {
    if rule.port_ranges == 0 && rule.source_port_ranges == 0 {
        return true;
    }
    match packet.transport {
        Transport::Ports => {
            is_within::<EXTENDED>(packet.destination_port, &rule.ports, rule.port_ranges)
                && is_within::<EXTENDED>(
                    packet.source_port,
                    &rule.source_ports,
                    rule.source_port_ranges,
                )
        }
        Transport::LaterFragment | Transport::Icmp | Transport::Other => false,
    }
}

/// Returns true if a port is in one of the first `count` ranges, or if there are none.
#[inline(always)]
fn is_within<const EXTENDED: bool>(
    port: u16,
    ranges: &[PortRange; maps::PORT_RANGES_PER_RULE],
    count: u8,
) -> bool {
    if count == 0 {
        return true;
    }
    let ranges = if EXTENDED {
        ranges
    } else {
        &ranges[..maps::PORT_RANGES_PER_PLAIN_RULE]
    };
    for (index, range) in (0_u32..).zip(ranges) {
        if index >= u32::from(count) {
            return false;
        }
        if range.first <= port && port <= range.last {
            return true;
        }
    }
    false
}

/// Returns the cost of a packet in tokens, including the fragments before it. A merged packet costs
/// as much as the original ones.
#[inline(always)]
pub(crate) fn tokens(rule: &Rule, packet: &Packet) -> u32 {
    // Both are far below 2^31.
    let packets = packet
        .packets
        .wrapping_add(u32::from(packet.earlier_packets));
    if rule.cost == Cost::Bits as u8 {
        let overhead = u32::from(rule.overhead_bytes).saturating_mul(packets);
        let bytes = packet.bytes.saturating_add(packet.earlier_bytes);
        let bytes = bytes.saturating_add(overhead);
        bytes.saturating_mul(8)
    } else if rule.cost == Cost::Connections as u8 {
        packet.openings
    } else {
        packets
    }
}

/// A cost above any burst, which no bucket admits.
const UNPAYABLE: u64 = 1 << 61;

/// Converts tokens to units. An overflow becomes a cost above any burst.
#[inline(always)]
pub(crate) fn units(rule: &Rule, tokens: u32) -> u64 {
    let tokens = u64::from(tokens);
    let bits = u32::from(rule.fraction_bits) & 63;
    if tokens >> (61_u32.saturating_sub(bits) & 63) == 0 {
        tokens << bits
    } else {
        UNPAYABLE
    }
}

const _: () = assert!(maps::SOURCE_SETS == 64);
