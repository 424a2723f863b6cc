//! Connections that this host has opened.
//!
//! A lookup of sockets finds most of them. It misses a socket that is bound to another interface, a connection whose
//! addresses are translated, and the sockets of containers. A program on the way out keeps records of those.

use weir_abi::{Connection, ConnectionKey};

use crate::{
    environment::{Environment, Origin, Socket},
    packet::{Packet, Transport, flag, protocol},
};

/// A port to which no socket is connected, so that a lookup with it finds only a listening one.
const NO_PEER: u16 = 0;

const SECOND_NS: u64 = 1_000_000_000;
/// The time for which a record outlasts a datagram, a SYN, or a packet after a FIN.
const SHORT_LIFETIME_NS: u64 = 60 * SECOND_NS;
/// The same for other segments. TCP's keep-alives begin after two hours (RFC 9293, section 3.8.4).
const LONG_LIFETIME_NS: u64 = 3 * 3_600 * SECOND_NS;

/// Returns the origin of the connection on which a packet is a reply; `None` if it is no reply.
#[inline(always)]
pub(crate) fn reply_to<E: Environment>(environment: &E, packet: &Packet) -> Option<Origin> {
    if packet.transport != Transport::Ports || is_first_syn(packet.tcp_flags) {
        return None;
    }
    environment.find_origin(packet)
}

/// Looks up the connection of a TCP or UDP packet.
///
/// A connected socket is not enough, since a server has one for each client, which chooses its own source
/// port. But a server also listens on the local port of these sockets.
#[inline(always)]
pub fn find_origin<E: Environment>(environment: &E, packet: &Packet) -> Option<Origin> {
    let is_connected = environment.socket(packet, packet.source_port) == Socket::Connected
        || is_recorded(environment, Origin::Host, packet);
    if is_connected && environment.socket(packet, NO_PEER) == Socket::None {
        return Some(Origin::Host);
    }
    is_recorded(environment, Origin::Inside, packet).then_some(Origin::Inside)
}

/// Returns true if an arriving packet has a record that lasts. A separate function in the kernel, since its key
/// takes much of the stack.
#[inline(never)]
fn is_recorded<E: Environment>(environment: &E, origin: Origin, packet: &Packet) -> bool {
    let key = ConnectionKey {
        local: packet.destination.words,
        remote: packet.source.words,
        local_port: packet.destination_port,
        remote_port: packet.source_port,
        family: packet.source.family as u16,
        protocol: packet.protocol.into(),
    };
    let record = environment.connection(origin, &key);
    record.is_some_and(|record| environment.now() < record.end_ns)
}

/// Returns true if a packet that leaves the host makes a record. A datagram must come from a connected socket with an
/// ephemeral port, which the caller checks.
#[inline(always)]
#[must_use]
pub const fn opens_record(key: &ConnectionKey, tcp_flags: u8) -> bool {
    key.protocol == protocol::UDP as u16 || is_first_syn(tcp_flags)
}

/// Returns a record after a packet of its connection has left the host.
#[inline(always)]
#[must_use]
pub const fn record_after(
    before: Connection,
    key: &ConnectionKey,
    tcp_flags: u8,
    now: u64,
) -> Connection {
    let opens = opens_record(key, tcp_flags);
    let is_closing = !opens && (before.is_closing != 0 || tcp_flags & (flag::FIN | flag::RST) != 0);
    let lifetime = if tcp_flags & flag::RST != 0 {
        0
    } else if opens || is_closing {
        SHORT_LIFETIME_NS
    } else {
        LONG_LIFETIME_NS
    };
    Connection {
        end_ns: now.wrapping_add(lifetime),
        is_closing: is_closing as u64,
    }
}

#[inline(always)]
pub(crate) const fn is_first_syn(tcp_flags: u8) -> bool {
    tcp_flags & (flag::SYN | flag::ACK) == flag::SYN
}
