//! Classes of senders and their addresses, without I/O.
//!
//! All classes send to the same port. Receivers tell them apart by the source port, which no limit looks at.

use std::{net::Ipv4Addr, ops::Range};

use super::frame::SourcePool;

/// Addresses of established clients.
const CLIENTS: SourcePool = SourcePool::new(Ipv4Addr::new(240, 0, 0, 0), 8);
/// Addresses of newcomers.
const NEWCOMERS: SourcePool = SourcePool::new(Ipv4Addr::new(241, 0, 0, 0), 8);
/// Addresses of a flood from one network, which is a /48 in IPv6.
const ONE_NETWORK: SourcePool = SourcePool::new(Ipv4Addr::new(242, 0, 0, 0), 16);
/// Addresses of other floods. There are so many that a random one hardly repeats within seconds.
const ANYWHERE: SourcePool = SourcePool::new(Ipv4Addr::new(248, 0, 0, 0), 5);

/// A kind of sender that receivers count separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Clients that have sent before the flood.
    Established,
    /// Clients that begin during the flood.
    Newcomer,
    Flood,
    /// Established clients whose addresses the flood forges, together with the forged packets.
    Forged,
}

impl Class {
    pub(crate) const ALL: [Self; 4] =
        [Self::Established, Self::Newcomer, Self::Flood, Self::Forged];

    /// Returns the source port of its packets.
    pub(crate) const fn source_port(self) -> u16 {
        40_001 + self as u16
    }
}

/// Sources of one class. Each packet comes from a random one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Senders {
    pub class: Class,
    pub(super) pool: SourcePool,
    /// Indices of the sources in the pool.
    pub(super) numbers: Range<u32>,
}

impl Senders {
    /// Returns the established clients with these numbers.
    pub(crate) const fn established(numbers: Range<u32>) -> Self {
        Self::new(Class::Established, CLIENTS, numbers)
    }

    /// Returns the newcomers with these numbers.
    pub(crate) const fn newcomers(numbers: Range<u32>) -> Self {
        Self::new(Class::Newcomer, NEWCOMERS, numbers)
    }

    /// Returns senders with the addresses of the established clients with these numbers.
    pub(crate) const fn forged(numbers: Range<u32>) -> Self {
        Self::new(Class::Forged, CLIENTS, numbers)
    }

    /// Returns a flood from random sources.
    pub(crate) const fn random() -> Self {
        Self::bots(ANYWHERE.len() as u32)
    }

    /// Returns a flood from this number of sources, which repeat.
    pub(crate) const fn bots(count: u32) -> Self {
        Self::new(Class::Flood, ANYWHERE, 0..count)
    }

    /// Returns a flood from all addresses of one /16, or from all /64 of one /48.
    pub(crate) const fn one_network() -> Self {
        Self::new(Class::Flood, ONE_NETWORK, 0..ONE_NETWORK.len() as u32)
    }

    const fn new(class: Class, pool: SourcePool, numbers: Range<u32>) -> Self {
        Self {
            class,
            pool,
            numbers,
        }
    }

    /// Returns the number of sources.
    pub(crate) const fn count(&self) -> u32 {
        self.numbers.end - self.numbers.start
    }
}
