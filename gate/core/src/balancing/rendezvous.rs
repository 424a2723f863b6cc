//! Weighted rendezvous hashing: the logarithmic method of Schindelhauer and Schomaker, "Weighted distributed
//! hash tables", SPAA 2005.
//!
//! A client and an endpoint hash to a number `u` between 0 and 1. The endpoint with the highest
//! `weight / -log(u)` gets the client. Its chance is proportional to its weight, and a change of one endpoint
//! moves no client between the others.
//!
//! Gates of all versions and architectures must agree, so the arithmetic uses integers and must not change.

use core::cmp::Ordering;

use weir_bucket::mix;

/// The number of binary places of a logarithm.
const FRACTION_BITS: u32 = 24;

/// The rank of an endpoint for one client. The highest wins.
#[derive(PartialEq, Eq)]
pub(super) struct Score {
    /// `u` times 2^64; not 0.
    draw: u64,
    weight: u64,
}

impl Score {
    pub(super) fn new(client: u64, endpoint: u64, weight: u16) -> Self {
        Self {
            draw: mix(client ^ endpoint).max(1),
            weight: weight.into(),
        }
    }

    /// Returns `-log2(u)` in fixed point. It is positive, and never grows with `u`.
    fn distance(&self) -> u64 {
        let mut logarithm = u64::from(self.draw.ilog2());
        // The mantissa lies between 1 and 2, with 31 binary places. Each squaring yields one bit.
        let mut mantissa = (self.draw << self.draw.leading_zeros()) >> 32;
        for _ in 0..FRACTION_BITS {
            let square = mantissa * mantissa;
            let bit = square >> 63;
            logarithm = (logarithm << 1) | bit;
            mantissa = square >> (31 + bit);
        }
        (u64::from(u64::BITS) << FRACTION_BITS) - logarithm
    }
}

impl Ord for Score {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_draw = self.draw.cmp(&other.draw);
        if self.weight == other.weight {
            return by_draw;
        }
        let by_quotient = (self.weight * other.distance()).cmp(&(other.weight * self.distance()));
        by_quotient.then(by_draw)
    }
}

impl PartialOrd for Score {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
