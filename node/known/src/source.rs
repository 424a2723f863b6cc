//! One known source.

use core::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};

use weir_bucket::{Allowance, known_hash};
use weir_model::{Nanos, prefix::Prefix};

use crate::{arena::Id, average::Average};

/// An IPv4 address, or an IPv6 /64. It is packed, since a host keeps a million.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed)]
pub(crate) struct Address {
    pub(crate) is_v6: bool,
    /// The IPv4 address, or the upper half of the IPv6 address.
    pub(crate) bits: u64,
}

impl Address {
    pub(crate) fn of(address: IpAddr) -> Self {
        let bits = match address {
            IpAddr::V4(address) => u64::from(address.to_bits()),
            IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
        };
        let is_v6 = address.is_ipv6();
        Self { is_v6, bits }
    }

    /// Returns the first source that overlaps a prefix, and the number of bits in which the others differ.
    pub(crate) fn range_of(prefix: Prefix) -> (Self, u32) {
        let first = Self::of(prefix.address());
        let width = if first.is_v6 {
            Ipv6Addr::BITS / 2
        } else {
            Ipv4Addr::BITS
        };
        (first, width.saturating_sub(u32::from(prefix.length())))
    }

    pub(crate) const fn hash(self, seed: u64) -> u64 {
        known_hash(seed, self.is_v6, self.bits)
    }

    /// Returns the address with this many of its lowest bits cleared.
    pub(crate) const fn without_bits(self, count: u32) -> Self {
        let bits = self.bits & u64::MAX.unbounded_shl(count);
        Self { bits, ..self }
    }

    /// Returns the first address of its /24 or /48.
    pub(crate) const fn network(self) -> Self {
        self.without_bits(if self.is_v6 { 16 } else { 8 })
    }
}

/// A time of the boot clock in seconds. It wraps, so it can be earlier than the boot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Since(u32);

impl Since {
    /// Returns the time that is `age` before `now`.
    pub(crate) const fn new(age: Duration, now: Nanos) -> Self {
        Self(((now.0 / 1_000_000_000) as u32).wrapping_sub(age.as_secs() as u32))
    }

    pub(crate) fn age(self, now: Nanos) -> Duration {
        let seconds = Self::new(Duration::ZERO, now).0.wrapping_sub(self.0) as i32;
        Duration::from_secs(seconds.max(0) as u64)
    }
}

/// A source of one limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source {
    pub(crate) address: Address,
    pub(crate) limit: Id,
    /// Its usual rate, if it [is established](Self::is_established).
    pub(crate) average: Average,
    /// True if it was learned while calm. Otherwise it is a newcomer, and has only temporary entries.
    pub(crate) is_established: bool,
    /// Time of its first sample, or of a newcomer's first report.
    pub(crate) since: Since,
    /// Its youngest entry in the queue, which has its largest allowance.
    pub(crate) top: Option<Id>,
    /// The largest allowance of its entries that are not suspended.
    pub(crate) allowance: Allowance,
    /// The index of its word in its line.
    pub(crate) word: u8,
    /// Time of its last temporary raise, in wrapping tenths of a second.
    pub(crate) raised: u16,
}

impl Source {
    /// Returns a source without entries. A newcomer has no average.
    pub(crate) fn new(limit: Id, address: Address, average: Option<Average>, since: Since) -> Self {
        Self {
            address,
            limit,
            average: average.unwrap_or(Average::new(0.0, Default::default())),
            is_established: average.is_some(),
            since,
            top: None,
            allowance: Allowance::SUSPENDED,
            word: 0,
            raised: 0,
        }
    }
}

/// The state of a known source.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SourceState {
    /// Its protected tokens per second. For a suspended source it is the rate that it gets back first.
    pub allowance: f64,
    /// Time since its first sample or report, in whole seconds. Time without a daemon does not count.
    pub age: Duration,
    /// True if none of its packets is protected at present.
    pub is_suspended: bool,
    /// True if it was reported under pressure, and has not been learned while calm.
    pub is_newcomer: bool,
}
