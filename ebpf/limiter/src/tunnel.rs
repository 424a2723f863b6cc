//! Tunnels, whose inner packets limits do not check.

use weir_abi::TUNNEL_PORTS;

use crate::packet::{Packet, Transport, protocol};

/// Returns true if the packet's header shows that it belongs to a tunnel.
#[inline(always)]
pub(crate) fn is_tunnel(packet: &Packet) -> bool {
    match packet.protocol {
        protocol::IPV4
        | protocol::IPV6
        | protocol::GRE
        | protocol::ESP
        | protocol::IPIP
        | protocol::ETHER_IP
        | protocol::L2TP
        | protocol::MPLS => true,
        protocol::UDP => {
            matches!(packet.transport, Transport::Ports)
                && TUNNEL_PORTS.contains(&packet.destination_port)
        }
        _ => false,
    }
}
