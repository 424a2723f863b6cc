//! Parser for link-layer headers, IPv4, IPv6, and the ports above them.
//!
//! Every loop has a bound, and every read is checked. A packet that ends too early, or has too many
//! headers, is reported as such. Sources: RFC 791, RFC 8200, RFC 4302 (the authentication header
//! counts its length in another unit), RFC 9293, RFC 9000 and 9369 (QUIC).

use core::hint::cold_path;

use crate::{
    frame::{Frame, MAX_OFFSET, is_quic_initial, through_memory},
    link::{ETHERNET_BYTES, IPV4, IPV6, Link, VLAN, VLAN_BYTES, link},
    packet::{Address, Family, Packet, Transport, protocol},
};

/// The result of parsing a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parsed {
    /// Neither IPv4 nor IPv6, such as ARP.
    NotIp,
    /// A packet in a tunnel of the link layer, such as MPLS.
    Tunnel,
    /// Headers that end too early or contradict themselves, or too many VLAN tags.
    Malformed,
    /// IPv6 with more than `MAX_EXTENSION_HEADERS` extension headers.
    TooManyHeaders,
    /// An IP packet.
    Ip,
}

/// Maximum number of IPv6 extension headers. RFC 8200 lists six that may each occur once, one of
/// them twice.
const MAX_EXTENSION_HEADERS: usize = 8;
/// The longest header has a length of 255, in units of eight bytes after the first.
const MAX_EXTENSION_HEADER_BYTES: usize = 256 * 8;

const ETHERTYPE: usize = 12;
const IPV4_BYTES: usize = 20;
const IPV6_BYTES: usize = 40;
const PORTS_BYTES: usize = 4;
pub(crate) const UDP_BYTES: usize = 8;
/// The bytes of a payload that tell a QUIC Initial packet from others.
const QUIC_BYTES: usize = 6;

/// Parses the headers of a frame into `packet`, which is valid only if the result is
/// [`Parsed::Ip`].
#[inline(always)]
pub fn parse(frame: &impl Frame, packet: &mut Packet) -> Parsed {
    *packet = Packet {
        bytes: frame.length(),
        // Every IP header replaces these, so clearing them would only take time.
        source: packet.source,
        destination: packet.destination,
        ip_bytes: packet.ip_bytes,
        ..Packet::NONE
    };
    match frame.half(ETHERTYPE) {
        Some(ethertype @ (IPV4 | IPV6)) => network(frame, ethertype, packet),
        Some(ethertype) => {
            cold_path();
            behind_tags(frame, ethertype, packet)
        }
        None => Parsed::Malformed,
    }
}

/// Returns the frame without its first tag of 802.1Q, if it has one. Returns `None` if it is too short for a plain packet.
#[inline(always)]
pub(crate) fn without_tag<F: Frame>(frame: &F) -> Option<F> {
    const SHORTEST: usize = ETHERNET_BYTES + IPV4_BYTES + PORTS_BYTES;
    let frame = frame.with_at_least(SHORTEST)?;
    match frame.half(ETHERTYPE)? {
        VLAN => frame.without(VLAN_BYTES).with_at_least(SHORTEST),
        _ => Some(frame),
    }
}

/// Parses a plain IPv4 packet: TCP or UDP, without tags, options and fragments. Returns `None` for any other frame.
/// `bytes` is the length of the whole frame.
#[inline(always)]
pub(crate) fn plain_ipv4(frame: &impl Frame, bytes: u32) -> Option<Packet> {
    // The words are compared in memory order, which saves swapping their bytes.
    const START: u32 = u32::from_ne_bytes([0x08, 0x00, 0x45, 0]);
    const START_MASK: u32 = u32::from_ne_bytes([0xff, 0xff, 0xff, 0]);
    const FRAGMENT_MASK: u32 = u32::from_ne_bytes([0x3f, 0xff, 0, 0]);
    let frame = frame.with_at_least(ETHERNET_BYTES + IPV4_BYTES + PORTS_BYTES)?;
    let middle = frame.word(ETHERNET_BYTES + 6)?;
    if frame.word(ETHERTYPE)? & START_MASK != START || middle & FRAGMENT_MASK != 0 {
        return None;
    }
    let packet = Packet {
        bytes,
        source: Address::v4(frame.word(ETHERNET_BYTES + 12)?),
        destination: Address::v4(frame.word(ETHERNET_BYTES + 16)?),
        protocol: middle.to_ne_bytes()[3],
        ..Packet::NONE
    };
    with_ports(&frame, ETHERNET_BYTES + IPV4_BYTES, packet)
}

/// Parses a plain IPv6 packet: TCP or UDP, without tags and extension headers. Returns `None` for any other frame.
#[inline(always)]
pub(crate) fn plain_ipv6(frame: &impl Frame, bytes: u32) -> Option<Packet> {
    const START: u32 = u32::from_ne_bytes([0x86, 0xdd, 0x60, 0]);
    const START_MASK: u32 = u32::from_ne_bytes([0xff, 0xff, 0xf0, 0]);
    let frame = frame.with_at_least(ETHERNET_BYTES + IPV6_BYTES + PORTS_BYTES)?;
    if frame.word(ETHERTYPE)? & START_MASK != START {
        return None;
    }
    let packet = Packet {
        bytes,
        source: address6(&frame, ETHERNET_BYTES + 8)?,
        destination: address6(&frame, ETHERNET_BYTES + 24)?,
        protocol: frame.half(ETHERNET_BYTES + 6)?.to_be_bytes()[0],
        ..Packet::NONE
    };
    with_ports(&frame, ETHERNET_BYTES + IPV6_BYTES, packet)
}

/// Completes a plain packet, except for its hop limit, the length in its header, and the mark of QUIC.
#[inline(always)]
fn with_ports(frame: &impl Frame, offset: usize, mut packet: Packet) -> Option<Packet> {
    if packet.protocol == protocol::TCP {
        packet.tcp_flags = tcp_flags(frame, offset)?;
    } else if packet.protocol != protocol::UDP {
        cold_path();
        return None;
    }
    packet.transport = Transport::Ports;
    packet.source_port = frame.half(offset)?;
    packet.destination_port = frame.half(offset + 2)?;
    Some(packet)
}

/// Returns true if a plain UDP packet looks like the first one of a QUIC connection, or if that cannot be read.
#[inline(always)]
pub(crate) fn is_plain_quic_initial(frame: &impl Frame, family: Family) -> bool {
    let header_bytes = match family {
        Family::V4 => IPV4_BYTES,
        Family::V6 => IPV6_BYTES,
    };
    let payload = ETHERNET_BYTES + header_bytes + UDP_BYTES;
    frame.hides_bytes_before(payload + QUIC_BYTES) || is_quic_initial(frame, payload)
}

/// Parses a frame with tags. A separate function in the kernel, so that the verifier checks regular
/// frames without it.
#[inline(never)]
fn behind_tags(frame: &impl Frame, ethertype: u16, packet: &mut Packet) -> Parsed {
    match link(frame, ethertype, &mut packet.header_offset) {
        Some(Link::Ip { ethertype, behind }) => {
            let parsed = network(&frame.without(behind), ethertype, packet);
            packet.header_offset = packet.header_offset.wrapping_add(behind as u16);
            parsed
        }
        Some(Link::Tunnel) => Parsed::Tunnel,
        Some(Link::NotIp) => Parsed::NotIp,
        None => Parsed::Malformed,
    }
}

/// Parses the network header, at its position without tags, and the header above it.
#[inline(always)]
fn network(frame: &impl Frame, ethertype: u16, packet: &mut Packet) -> Parsed {
    let above = if ethertype == IPV4 {
        ipv4(frame, ETHERNET_BYTES, packet)
    } else {
        ipv6(frame, ETHERNET_BYTES, packet)
    };
    let read = match above {
        Some(Above::Header { protocol, offset }) => {
            packet.header_offset = offset as u16;
            upper(frame, offset, protocol, packet)
        }
        Some(Above::Nothing) => Some(()),
        Some(Above::TooManyHeaders) => return Parsed::TooManyHeaders,
        None => None,
    };
    match read {
        Some(()) => Parsed::Ip,
        None => Parsed::Malformed,
    }
}

/// The content above the network header.
enum Above {
    /// A header.
    Header { protocol: u8, offset: usize },
    /// No header, since it is in another fragment.
    Nothing,
    /// More extension headers than allowed.
    TooManyHeaders,
}

/// Parses an IPv4 header. This function and the next ones return `None` for malformed headers.
#[inline(always)]
fn ipv4(frame: &impl Frame, offset: usize, packet: &mut Packet) -> Option<Above> {
    const FRAGMENT_OFFSET: u16 = 0x1fff;
    const MORE_FRAGMENTS: u16 = 0x2000;
    let frame = &frame.with_at_least(offset + IPV4_BYTES)?;
    let [version_and_length, _] = frame.half(offset)?.to_be_bytes();
    let words = version_and_length & 0xf;
    if version_and_length >> 4 != 4 || words < 5 {
        return None;
    }

    packet.destination = Address::v4(frame.word(offset + 16)?);
    packet.source = Address::v4(frame.word(offset + 12)?);
    let [hop_limit, protocol] = frame.half(offset + 8)?.to_be_bytes();
    packet.hop_limit = hop_limit;
    packet.protocol = protocol;
    packet.ip_bytes = u32::from(frame.half(offset + 2)?);
    let fragment = frame.half(offset + 6)?;
    if fragment & (FRAGMENT_OFFSET | MORE_FRAGMENTS) != 0 {
        cold_path();
        packet.is_fragment = true;
        packet.fragment_id = u32::from(frame.half(offset + 4)?);
    }
    if fragment & FRAGMENT_OFFSET != 0 {
        packet.transport = Transport::LaterFragment;
        return Some(Above::Nothing);
    }
    Some(Above::Header {
        protocol,
        offset: offset + usize::from(words) * 4,
    })
}

#[inline(always)]
fn ipv6(frame: &impl Frame, offset: usize, packet: &mut Packet) -> Option<Above> {
    let frame = &frame.with_at_least(offset + IPV6_BYTES)?;
    if frame.half(offset)? >> 12 != 6 {
        return None;
    }
    packet.destination = address6(frame, offset + 24)?;
    packet.source = address6(frame, offset + 8)?;
    let [next, hop_limit] = frame.half(offset + 6)?.to_be_bytes();
    packet.hop_limit = hop_limit;
    packet.ip_bytes = u32::from(frame.half(offset + 4)?) + IPV6_BYTES as u32;
    walk(frame, next, offset + IPV6_BYTES, packet)
}

#[inline(always)]
fn address6(frame: &impl Frame, offset: usize) -> Option<Address> {
    Some(Address::v6([
        frame.word(offset)?,
        frame.word(offset + 4)?,
        frame.word(offset + 8)?,
        frame.word(offset + 12)?,
    ]))
}

/// Skips the extension headers of IPv6, up to the protocol above IP. An atomic fragment (RFC 6946)
/// counts as a whole packet.
#[inline(always)]
fn walk(frame: &impl Frame, first: u8, offset: usize, packet: &mut Packet) -> Option<Above> {
    const FRAGMENT_OFFSET: u16 = 0xfff8;
    const MORE_FRAGMENTS: u16 = 1;
    let mut header = first;
    let mut offset = offset;
    for _ in 0..=MAX_EXTENSION_HEADERS {
        packet.protocol = header;
        if !protocol::is_extension(header) {
            return Some(Above::Header {
                protocol: header,
                offset,
            });
        }
        cold_path();
        // Reads both bytes at once. The verifier gains no bounds from a single byte at an unknown
        // offset.
        let [next, length] = frame.half(offset)?.to_be_bytes();
        let length = usize::from(length);
        let bytes = match header {
            protocol::FRAGMENT => {
                let fragment = frame.half(offset + 2)?;
                if fragment & (FRAGMENT_OFFSET | MORE_FRAGMENTS) != 0 {
                    packet.is_fragment = true;
                    packet.fragment_id = frame.word(offset + 4)?;
                }
                if fragment & FRAGMENT_OFFSET != 0 {
                    packet.protocol = next;
                    packet.transport = Transport::LaterFragment;
                    return Some(Above::Nothing);
                }
                8
            }
            protocol::AUTHENTICATION => (length + 2) * 4,
            _ => (length + 1) * 8,
        };
        header = next;
        offset = through_memory(&mut packet.header_offset, offset + bytes);
    }
    Some(Above::TooManyHeaders)
}

/// Parses the header above IP; `None` if it ends too early.
#[inline(always)]
fn upper(frame: &impl Frame, offset: usize, protocol: u8, packet: &mut Packet) -> Option<()> {
    // ICMP in IPv6, and ICMPv6 in IPv4, do not count as ICMP.
    let icmp = match packet.source.family {
        Family::V4 => protocol::ICMP,
        Family::V6 => protocol::ICMP_V6,
    };
    if protocol == protocol::TCP || protocol == protocol::UDP {
        packet.transport = Transport::Ports;
        packet.source_port = frame.half(offset)?;
        packet.destination_port = frame.half(offset + 2)?;
        if protocol == protocol::TCP {
            packet.tcp_flags = tcp_flags(frame, offset)?;
        } else {
            packet.is_quic_initial = is_quic_initial(frame, offset + UDP_BYTES);
        }
    } else if protocol == icmp {
        packet.transport = Transport::Icmp;
        [packet.icmp_type, packet.icmp_code] = frame.half(offset)?.to_be_bytes();
    }
    Some(())
}

/// Reads the flags together with the data offset. A first fragment that is too short for them (RFC 1858) is malformed.
#[inline(always)]
fn tcp_flags(frame: &impl Frame, offset: usize) -> Option<u8> {
    Some(frame.half(offset + 12)?.to_be_bytes()[1])
}

const _: () = assert!(
    ETHERNET_BYTES + 40 + (MAX_EXTENSION_HEADERS + 1) * MAX_EXTENSION_HEADER_BYTES
        <= MAX_OFFSET as usize
);
