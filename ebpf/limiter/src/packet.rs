//! The properties of a packet that the decision needs.
//!
//! These are flat structures without padding or unused variants. They are written to memory that
//! the kernel's verifier checks, and it rejects writes of uninitialised bytes.

use weir_abi::{Index, Marks};

/// The family of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Family {
    /// IPv4.
    V4 = 4,
    /// IPv6.
    V6 = 6,
}

/// An address as in the packet: words in memory order, so that it can be copied into a map key
/// without swapping bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub struct Address {
    /// The family.
    pub family: Family,
    /// The words. For IPv4 all but the first are zero.
    pub words: [u32; 4],
}

impl Address {
    /// Creates an IPv4 address.
    #[inline(always)]
    #[must_use]
    pub const fn v4(word: u32) -> Self {
        Self {
            family: Family::V4,
            words: [word, 0, 0, 0],
        }
    }

    /// Creates an IPv6 address.
    #[inline(always)]
    #[must_use]
    pub const fn v6(words: [u32; 4]) -> Self {
        Self {
            family: Family::V6,
            words,
        }
    }

    /// Returns its marks as a source.
    #[inline(always)]
    pub(crate) fn marks(&self, index: &Index) -> Marks {
        index.marks[Index::cell_of(matches!(self.family, Family::V6), self.words[0])]
    }
}

/// The kind of header above IP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Transport {
    /// Another protocol.
    Other,
    /// TCP or UDP, which have ports.
    Ports,
    /// ICMP or ICMPv6, which have a type.
    Icmp,
    /// A fragment without ports, whose first one has not arrived yet.
    LaterFragment,
}

/// An IP packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub struct Packet {
    /// Length of the whole frame in bytes, without check sequence; for a merged one, of all its packets.
    pub bytes: u32,
    /// Number of packets on the wire, which the kernel has merged to this one.
    pub packets: u32,
    /// Number of connections that it opens, if it opens any. Only merged datagrams of QUIC open several.
    pub(crate) openings: u32,
    /// The source address, which may be spoofed.
    pub source: Address,
    /// The destination address.
    pub destination: Address,
    /// The source port of TCP or UDP, in host byte order.
    pub source_port: u16,
    /// The destination port.
    pub destination_port: u16,
    /// The kind of header above IP.
    pub transport: Transport,
    /// The IANA protocol number, after any extension headers.
    pub protocol: u8,
    /// The type of an ICMP or ICMPv6 message.
    pub icmp_type: u8,
    /// TCP's flags, from FIN in the lowest bit to CWR; 0 for anything else.
    pub tcp_flags: u8,
    /// Position of the parser. It ends at the header above IP.
    pub(crate) header_offset: u16,
    /// True for a fragment, first or later.
    pub is_fragment: bool,
    /// True for UDP that looks like the first packet of a QUIC connection.
    pub is_quic_initial: bool,
    /// The hop limit of IPv6, or the time to live of IPv4.
    pub hop_limit: u8,
    /// The code of an ICMP or ICMPv6 message.
    pub icmp_code: u8,
    /// Number of fragments of the same datagram that arrived before the first one. They count with
    /// it.
    pub(crate) earlier_packets: u16,
    /// Their bytes.
    pub(crate) earlier_bytes: u32,
    /// Identification of a fragment's datagram; 0 for a whole packet.
    pub fragment_id: u32,
    /// The length of the IP packet according to its header, which leaves out the padding of the frame.
    pub ip_bytes: u32,
}

impl Packet {
    /// The initial value, before a frame is parsed.
    pub const NONE: Self = Self {
        bytes: 0,
        packets: 1,
        openings: 1,
        source: Address::v4(0),
        destination: Address::v4(0),
        source_port: 0,
        destination_port: 0,
        transport: Transport::Other,
        protocol: 0,
        icmp_type: 0,
        tcp_flags: 0,
        header_offset: 0,
        is_fragment: false,
        is_quic_initial: false,
        hop_limit: 0,
        icmp_code: 0,
        earlier_packets: 0,
        earlier_bytes: 0,
        fragment_id: 0,
        ip_bytes: 0,
    };
}

/// Bits of [`Packet::tcp_flags`] that matter here (RFC 9293).
pub(crate) mod flag {
    pub(crate) const FIN: u8 = 1;
    pub(crate) const SYN: u8 = 1 << 1;
    pub(crate) const RST: u8 = 1 << 2;
    pub(crate) const ACK: u8 = 1 << 4;
}

/// IANA protocol numbers that matter here.
pub(crate) mod protocol {
    pub(crate) const HOP_BY_HOP: u8 = 0;
    pub(crate) const ICMP: u8 = 1;
    pub(crate) const IPV4: u8 = 4;
    pub(crate) const TCP: u8 = 6;
    pub(crate) const UDP: u8 = 17;
    pub(crate) const IPV6: u8 = 41;
    pub(crate) const ROUTING: u8 = 43;
    pub(crate) const FRAGMENT: u8 = 44;
    pub(crate) const GRE: u8 = 47;
    pub(crate) const ESP: u8 = 50;
    pub(crate) const AUTHENTICATION: u8 = 51;
    pub(crate) const ICMP_V6: u8 = 58;
    pub(crate) const DESTINATION_OPTIONS: u8 = 60;
    pub(crate) const IPIP: u8 = 94;
    pub(crate) const ETHER_IP: u8 = 97;
    pub(crate) const L2TP: u8 = 115;
    pub(crate) const MOBILITY: u8 = 135;
    pub(crate) const MPLS: u8 = 137;

    /// Returns true for the extension headers of IPv6 that the parser skips.
    #[inline(always)]
    pub(crate) const fn is_extension(header: u8) -> bool {
        matches!(
            header,
            HOP_BY_HOP | ROUTING | FRAGMENT | AUTHENTICATION | DESTINATION_OPTIONS | MOBILITY
        )
    }
}
