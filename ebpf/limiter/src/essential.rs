//! Essential packets, without which the host loses its network. They bypass limits.
//!
//! Hosts on a link find each other by messages that no router forwards (RFC 4861, RFC 2710, RFC
//! 3810). These always pass, like ARP. Others can be sent from anywhere: ICMP errors (RFC 792, RFC
//! 4443), DHCP (RFC 2131, RFC 8415), and answers to the host's own requests. Of each kind as many
//! pass as a host needs, and limits apply to the rest. RFC 4890, section 4.4.1, lists the ICMPv6
//! messages that a host must receive.

use core::hint::cold_path;

use weir_bucket::{Entitlement, KeyTable, Memory, charge};

use crate::{
    connections::reply_to,
    environment::{Environment, Origin},
    packet::{Address, Family, Packet, Transport, protocol},
    packet_state::PacketState,
};

const ICMP_UNREACHABLE: u8 = 3;
const ICMP_FRAGMENTATION_NEEDED: u8 = 4;
const ICMP_SOURCE_QUENCH: u8 = 4;
const ICMP_TIME_EXCEEDED: u8 = 11;
const ICMP_PARAMETER_PROBLEM: u8 = 12;
/// "Packet too big" of ICMPv6. ICMP has no messages of this type, so here it represents
/// "fragmentation needed".
const TOO_BIG: u8 = 2;
const DHCP_SERVER: u16 = 67;
const DHCP_CLIENT: u16 = 68;
const DHCP6_CLIENT: u16 = 546;
const DHCP6_SERVER: u16 = 547;
const DNS: u16 = 53;
const NTP: u16 = 123;

/// Number of buckets in [`Environment::spared`].
pub const SPARED_KINDS: usize = 4 * TYPES as usize;
const TYPES: u32 = 256;

/// A kind of packets, which share a bucket in [`Environment::spared`].
#[derive(Clone, Copy)]
struct Kind {
    number: u32,
    /// Time between two packets in nanoseconds.
    interval: u64,
    /// Burst in packets.
    burst: u64,
}

impl Kind {
    /// Returns a kind with a low rate. It is enough to detect a failed connection, or to renew an
    /// address.
    #[inline(always)]
    const fn few(number: u32) -> Self {
        Self {
            number,
            interval: 1_000_000_000,
            burst: 5,
        }
    }

    /// Returns a kind with 1,000 packets a second.
    #[inline(always)]
    const fn many(number: u32) -> Self {
        Self {
            number,
            interval: 1_000_000,
            burst: 1_000,
        }
    }

    /// Returns the kind of an ICMP type. Messages about packets that are too big get the higher
    /// rate, since connections hang without them.
    #[inline(always)]
    const fn icmp(family: u32, icmp_type: u8) -> Self {
        let number = family * TYPES + icmp_type as u32;
        if icmp_type == TOO_BIG {
            Self::many(number)
        } else {
            Self::few(number)
        }
    }

    /// Returns the kind of datagrams to one of DHCP's ports.
    #[inline(always)]
    const fn dhcp(port: u16) -> Self {
        Self::few(2 * TYPES + port as u32 % TYPES)
    }

    const ANSWERS: Self = Self::many(3 * TYPES);
}

/// Returns true if the packet is essential and may bypass limits.
#[inline(always)]
pub(crate) fn is_essential<E: Environment>(environment: &E, state: &mut PacketState) -> bool {
    let packet = &state.packet;
    let is_v6 = matches!(packet.destination.family, Family::V6);
    let kind = match packet.transport {
        Transport::Icmp if is_v6 => match packet.icmp_type {
            // Errors; listener discovery, router and neighbour discovery; its inverse; certificates
            // of routers; multicast routers.
            1..=4 => Kind::icmp(1, packet.icmp_type),
            130..=137 | 141..=143 | 148 | 149 | 151..=153 => {
                if is_on_link(packet) {
                    return true;
                }
                Kind::icmp(1, packet.icmp_type)
            }
            _ => return false,
        },
        Transport::Icmp => match packet.icmp_type {
            ICMP_UNREACHABLE if packet.icmp_code == ICMP_FRAGMENTATION_NEEDED => {
                Kind::icmp(0, TOO_BIG)
            }
            ICMP_UNREACHABLE | ICMP_SOURCE_QUENCH | ICMP_TIME_EXCEEDED | ICMP_PARAMETER_PROBLEM => {
                Kind::icmp(0, packet.icmp_type)
            }
            _ => return false,
        },
        Transport::Ports if packet.protocol == protocol::UDP && is_dhcp(packet, is_v6) => {
            Kind::dhcp(packet.destination_port)
        }
        _ => return false,
    };
    cold_path();
    has_room(environment, state, kind)
}

/// Returns true if the packet answers a pending DNS or NTP request of the host.
#[inline(always)]
pub(crate) fn is_answer<E: Environment>(environment: &E, state: &mut PacketState) -> bool {
    let packet = &state.packet;
    let has_port = matches!(packet.transport, Transport::Ports)
        && packet.protocol == protocol::UDP
        && matches!(packet.source_port, DNS | NTP);
    if !has_port {
        return false;
    }
    cold_path();
    reply_to(environment, packet) == Some(Origin::Host)
        && has_room(environment, state, Kind::ANSWERS)
}

/// Returns the source port from which on no packet of this one's protocol, TCP or UDP, is essential or an answer.
#[inline(always)]
pub(crate) const fn first_ordinary_source_port(packet: &Packet) -> u32 {
    match packet.protocol {
        protocol::UDP => DHCP6_SERVER as u32 + 1,
        _ => 0,
    }
}

/// Returns true if an IPv6 message comes from the host's own link. Routers lower the hop limit. Messages
/// about multicast listeners have a hop limit of 1 and a link-local or unspecified source. Some routers
/// forward such sources, so the destination must be one that nobody can address from afar.
#[inline(always)]
fn is_on_link(packet: &Packet) -> bool {
    const MULTICAST: u32 = 0xff;
    let is_multicast = u32::from_be(packet.destination.words[0]) >> 24 == MULTICAST;
    packet.hop_limit == u8::MAX
        || ((is_link_local(&packet.source) || packet.source.words == [0; 4])
            && (is_multicast || is_link_local(&packet.destination)))
}

#[inline(always)]
const fn is_link_local(address: &Address) -> bool {
    const LINK_LOCAL: u32 = 0xfe80_0000;
    const LINK_LOCAL_MASK: u32 = 0xffc0_0000;
    u32::from_be(address.words[0]) & LINK_LOCAL_MASK == LINK_LOCAL
}

#[inline(always)]
fn is_dhcp(packet: &Packet, is_v6: bool) -> bool {
    // Most packets come from a higher port than any of these.
    if packet.source_port > DHCP6_SERVER {
        return false;
    }
    let (client, server) = if is_v6 {
        (DHCP6_CLIENT, DHCP6_SERVER)
    } else {
        (DHCP_CLIENT, DHCP_SERVER)
    };
    let (source, destination) = (packet.source_port, packet.destination_port);
    // A relay sends to the server from the server's port.
    (source == server && (destination == client || destination == server))
        || (source == client && destination == server)
}

/// Charges a packet to its kind's bucket. If another CPU interferes, limits apply to the packet.
#[inline(always)]
fn has_room<E: Environment>(environment: &E, state: &mut PacketState, kind: Kind) -> bool {
    let Some(word) = environment.spared(kind.number) else {
        return false;
    };
    state.clock.update(environment);
    // A unit is a nanosecond.
    let entitlement = Entitlement {
        position: state.clock.now,
        burst: kind.burst * kind.interval,
    };
    // SAFETY: `spared` returns valid words, which are accessed in this way alone.
    unsafe {
        let level = <E::Keys as KeyTable>::Memory::load(word);
        match charge(level, entitlement, kind.interval) {
            Some(charged) => {
                <E::Keys as KeyTable>::Memory::compare_exchange(word, level, charged) == level
            }
            None => false,
        }
    }
}
