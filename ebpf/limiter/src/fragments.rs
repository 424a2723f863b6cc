//! Fragmented datagrams, of which only the first fragment has ports.
//!
//! The ports of the first fragment are stored, and apply to later ones. So a flood against one
//! service does not affect the fragments of others, and no datagram bypasses a limit in fragments.
//! To fragments that arrive before the first one, only limits without ports apply; the first one
//! then costs as much as all of them together. As in receivers, the first of two first fragments
//! counts.

use crate::packet::{Family, Packet, Transport};

/// Maximum time for which a receiver waits for missing fragments (RFC 8200, section 4.5).
const LIFETIME_NS: u64 = 60_000_000_000;

/// The identification of a datagram by receivers (RFC 791, RFC 8200).
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DatagramKey {
    source: [u32; 4],
    destination: [u32; 4],
    id: u32,
    /// Protocol of IPv4; 0 for IPv6, where it may differ between fragments.
    protocol: u32,
}

/// The record of a datagram's fragments so far.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Datagram {
    /// Arrival of the earliest one, in nanoseconds of the boot clock.
    at_ns: u64,
    source_port: u16,
    destination_port: u16,
    protocol: u8,
    /// The flags of TCP, or the type of ICMP.
    detail: u8,
    has_ports: u8,
    /// Non-zero after the first fragment has arrived. Until then the fields from `source_port` on
    /// are 0.
    has_first: u8,
    /// Number of fragments that arrived before it.
    earlier_packets: u32,
    earlier_bytes: u32,
}

impl DatagramKey {
    /// Returns the key of a fragment's datagram.
    #[inline(always)]
    pub(crate) const fn of(packet: &Packet) -> Self {
        Self {
            source: packet.source.words,
            destination: packet.destination.words,
            id: packet.fragment_id,
            protocol: match packet.source.family {
                Family::V4 => packet.protocol as u32,
                Family::V6 => 0,
            },
        }
    }
}

impl Datagram {
    /// Returns the known record, or a new one if receivers no longer wait for its fragments.
    #[inline(always)]
    pub(crate) fn known_or_new(known: Option<Self>, now: u64) -> Self {
        match known {
            Some(known) if now.wrapping_sub(known.at_ns) < LIFETIME_NS => known,
            _ => Self {
                at_ns: now,
                ..Self::default()
            },
        }
    }

    /// Adds a fragment. Sets the ports of a later one to those of the first one. Returns true if
    /// the record has changed.
    #[inline(always)]
    pub(crate) fn add(&mut self, packet: &mut Packet) -> bool {
        let is_later = matches!(packet.transport, Transport::LaterFragment);
        if self.has_first != 0 {
            if is_later {
                self.describe(packet);
            }
            return false;
        }
        if is_later {
            self.earlier_packets = self.earlier_packets.saturating_add(1);
            self.earlier_bytes = self.earlier_bytes.saturating_add(packet.bytes);
        } else {
            packet.earlier_packets = self.earlier_packets.min(u32::from(u16::MAX)) as u16;
            packet.earlier_bytes = self.earlier_bytes;
            self.take_from(packet);
        }
        true
    }

    #[inline(always)]
    fn take_from(&mut self, packet: &Packet) {
        self.source_port = packet.source_port;
        self.destination_port = packet.destination_port;
        self.protocol = packet.protocol;
        // At least one of them is zero.
        self.detail = packet.tcp_flags | packet.icmp_type;
        self.has_ports = u8::from(matches!(packet.transport, Transport::Ports));
        self.has_first = 1;
    }

    #[inline(always)]
    fn describe(&self, packet: &mut Packet) {
        packet.source_port = self.source_port;
        packet.destination_port = self.destination_port;
        packet.protocol = self.protocol;
        if self.has_ports != 0 {
            packet.transport = Transport::Ports;
            packet.tcp_flags = self.detail;
        } else {
            packet.transport = Transport::Other;
            packet.icmp_type = self.detail;
        }
    }
}
