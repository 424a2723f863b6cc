//! Management traffic, which passes before bans and limits.
//!
//! An entry of the allow-list has ports or protocols, and sources. Packets *to* one of its ports can only
//! reach that port. Packets *from* one are replies to the host's own connections, but any sender can choose
//! its source port. So they pass only if the entry names their source, or if the host has opened the
//! connection.
//!
//! The entries of the default list are not firm: a stored ban drops the SYN with which its source would open a connection
//! through them.

use core::hint::cold_path;

use weir_abi::maps;

use crate::{
    connections::{is_first_syn, reply_to},
    environment::{Environment, Origin},
    packet::{Packet, Transport, protocol},
};

/// The relation of a packet to the allow-list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Management {
    /// No entry contains it.
    No,
    /// These entries, one bit each, contain its source, and its destination port or its protocol.
    Request(u32),
    /// The same for the first SYN of a connection, if none of the entries is firm.
    Opening(u32),
    /// It passes by its source port.
    Reply,
}

/// Looks a packet up in the allow-list.
#[inline(always)]
pub(crate) fn management<E: Environment>(environment: &E, packet: &Packet) -> Management {
    let (requested, replying) = if packet.transport == Transport::Ports {
        (
            entries_with_port(environment, packet, packet.destination_port),
            entries_with_port(environment, packet, packet.source_port),
        )
    } else {
        let index = maps::management_protocol(packet.protocol);
        (environment.management_port(index), 0)
    };
    if requested | replying == 0 {
        return Management::No;
    }
    cold_path();
    by_source(environment, packet, requested, replying)
}

/// Compares the source with the entries that contain the packet's destination port or protocol, and with those
/// that contain its source port. A separate function in the kernel, since few packets have any.
#[inline(never)]
fn by_source<E: Environment>(
    environment: &E,
    packet: &Packet,
    requested: u32,
    replying: u32,
) -> Management {
    let source = environment.management_source(&packet.source);
    let entries = requested & source.entries;
    if entries != 0 {
        let opens = packet.protocol == protocol::TCP && is_first_syn(packet.tcp_flags);
        if opens && entries & source.firm == 0 {
            Management::Opening(entries)
        } else {
            Management::Request(entries)
        }
    } else if replying & source.named != 0
        || (replying & source.entries != 0 && reply_to(environment, packet) == Some(Origin::Host))
    {
        Management::Reply
    } else {
        Management::No
    }
}

/// Returns the allow-list's entries that contain a port of the packet's protocol, one bit each.
#[inline(always)]
pub(crate) fn entries_with_port<E: Environment>(
    environment: &E,
    packet: &Packet,
    port: u16,
) -> u32 {
    // Random source ports would bring the whole table into the cache.
    if u32::from(port) > environment.highest_management_port() {
        return 0;
    }
    let table = if packet.protocol == protocol::TCP {
        maps::PORTS as u32
    } else {
        0
    };
    environment.management_port(table + u32::from(port))
}
