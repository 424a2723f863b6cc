//! Connections that this host has opened.

use crate::{
    environment::Environment,
    packet::{Packet, Transport, flag},
};

/// The kind of socket that receives a TCP segment or a UDP datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Socket {
    /// There is none.
    None,
    /// It accepts packets from any sender.
    Listening,
    /// It is connected to the sender, or is connecting or closing.
    Connected,
}

/// A port to which no socket is connected, so that a lookup with it finds only a listening one.
const NO_PEER: u16 = 0;

/// Returns true if the packet belongs to a connection that this host has opened.
///
/// A connected socket is not enough, since a server has one for each client, which chooses its own source
/// port. But a server also listens on the local port of these sockets.
#[inline(always)]
pub(crate) fn is_reply<E: Environment>(environment: &E, packet: &Packet) -> bool {
    packet.transport == Transport::Ports
        && packet.tcp_flags & (flag::SYN | flag::ACK) != flag::SYN
        && environment.socket(packet, packet.source_port) == Socket::Connected
        && environment.socket(packet, NO_PEER) == Socket::None
}
