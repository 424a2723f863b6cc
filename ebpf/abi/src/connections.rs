//! Records of connections that have left the host.

use crate::Plain;

/// The key of [`crate::maps::OWN_CONNECTIONS`] and [`crate::maps::INSIDE_CONNECTIONS`], as on the wire.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionKey {
    /// The address of this host, in memory order. IPv4 uses the first word.
    pub local: [u32; 4],
    /// The address of the peer, in the same form.
    pub remote: [u32; 4],
    /// The port of this host, in host byte order.
    pub local_port: u16,
    /// The port of the peer.
    pub remote_port: u16,
    /// 4 or 6.
    pub family: u16,
    /// The IANA protocol number of TCP or UDP.
    pub protocol: u16,
}

// SAFETY: integers that fill the size.
unsafe impl Plain for ConnectionKey {}

/// The record of a connection. Only packets that leave the host write it.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Connection {
    /// The time from which arriving packets are no longer replies.
    pub end_ns: u64,
    /// Non-zero once this side has sent a FIN.
    pub is_closing: u64,
}

// SAFETY: u64 throughout.
unsafe impl Plain for Connection {}

const _: () = assert!(size_of::<ConnectionKey>() == 40);
