//! The table of known sources, which the daemon writes, and the kernel's reports of candidates.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use weir_abi::{Candidate, from_bytes};
use weir_bucket::{KnownLine, KnownTable};
use weir_model::LimitId;

use crate::{compile::known_seed, dataplane::Dataplane};

impl Dataplane {
    /// Returns the table of known sources. Packets see a change at once.
    #[must_use]
    pub fn known_table(&self) -> KnownTable<'_> {
        KnownTable::new(&self.maps.known)
    }

    /// Returns the number of sources for which that table is sized.
    #[must_use]
    pub fn known_capacity(&self) -> usize {
        self.maps.known.len() / KnownLine::WORDS * KnownLine::MEAN_SOURCES as usize
    }

    /// Returns the seed for [`weir_bucket::known_hash`] with the sources of a limit.
    #[must_use]
    pub const fn known_seed(&self, limit: LimitId) -> u64 {
        known_seed(self.key_seed, limit)
    }

    /// Returns up to `most` unprotected sources that have sent again since the last call, each with its limit.
    /// An IPv6 source is the first address of its /64.
    pub fn candidates(&mut self, most: usize) -> Vec<(LimitId, IpAddr)> {
        let mut candidates = Vec::new();
        for _ in 0..most {
            let Some(bytes) = self.maps.candidates.next() else {
                break;
            };
            let candidate = from_bytes::<Candidate>(&bytes);
            let with_limit = |one: Candidate| Some((self.slots.owner(one.slot)?, address(one)));
            candidates.extend(candidate.and_then(with_limit));
        }
        candidates
    }
}

fn address(candidate: Candidate) -> IpAddr {
    match candidate.family {
        4 => Ipv4Addr::from_bits(candidate.bits as u32).into(),
        _ => Ipv6Addr::from_bits(u128::from(candidate.bits) << u64::BITS).into(),
    }
}
