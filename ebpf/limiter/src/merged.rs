//! Frames that a card, a hypervisor or the kernel has merged from several packets.
//!
//! Such a frame has the headers once, and then the payloads of all packets. All but the last have the same length
//! (Linux, `Documentation/networking/segmentation-offloads.rst`).

use crate::{
    frame::{Frame, MAX_OFFSET},
    link::VLAN_BYTES,
    packet::{Packet, Transport, protocol},
    parse::UDP_BYTES,
};

/// Maximum number of packets that a frame is charged for. Linux counts them in 16 bits.
const MAX_PACKETS: u32 = u16::MAX as u32;
/// Maximum number of datagrams that Linux merges (`UDP_MAX_SEGMENTS`).
const MAX_DATAGRAMS: u32 = 128;

/// The known facts about the packets in a merged frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Merging {
    /// Their number; 0 if it is unknown, as with virtio.
    pub packets: u32,
    /// The bytes of payload in each.
    pub payload_bytes: u32,
}

/// Gives a packet that was parsed from a merged frame the number and the bytes of the original ones.
#[inline(always)]
pub fn unmerge(frame: &impl Frame, merging: Merging, packet: &mut Packet) {
    let transport = usize::from(packet.header_offset & MAX_OFFSET);
    let has_ports = packet.transport == Transport::Ports;
    let is_udp = has_ports && packet.protocol == protocol::UDP;
    let transport_bytes = if is_udp {
        UDP_BYTES
    } else if has_ports {
        usize::from(frame.half(transport + 12).unwrap_or(0) >> 12) * 4
    } else {
        0
    };
    let parsed_bytes = (transport + transport_bytes + frame.removed_tags() * VLAN_BYTES) as u32;
    let each = merging.payload_bytes.max(1);
    let packets = match merging.packets {
        0 => packet.bytes.saturating_sub(parsed_bytes).div_ceil(each),
        known => known,
    };
    let packets = packets.clamp(1, MAX_PACKETS);
    // In a tunnel each packet also had inner headers, which the parser does not read.
    let beside_payloads = packet.bytes.saturating_sub(packets.wrapping_mul(each));
    let header_bytes = parsed_bytes.max(beside_payloads).min(MAX_OFFSET.into());
    packet.packets = packets;
    packet.bytes = packet.bytes.saturating_add((packets - 1) * header_bytes);
    if is_udp {
        let initials = quic_initials(frame, transport + UDP_BYTES, each as usize, packets);
        packet.is_quic_initial = initials != 0;
        packet.openings = initials.max(1);
    }
}

/// Counts the datagrams that look like the first one of a QUIC connection.
#[inline(always)]
fn quic_initials(frame: &impl Frame, first: usize, each: usize, datagrams: u32) -> u32 {
    let mut initials = 0;
    let mut offset = first;
    for _ in 0..datagrams.min(MAX_DATAGRAMS) {
        initials += u32::from(frame.is_quic_initial_at(offset));
        offset = offset.wrapping_add(each);
    }
    initials
}
