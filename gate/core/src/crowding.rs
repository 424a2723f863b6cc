//! The networks that fill a limit's table of keys.
//!
//! A network may create keys while it has less than a fixed part of the room that is still free. The threshold falls
//! as the table fills, so any number of networks leaves room for another one. Switches divide their buffers in the same
//! way (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet switches", 1998).

use alloc::{collections::BTreeMap, vec::Vec};
use core::{net::IpAddr, time::Duration};

use weir_model::{prefix::Prefix, requests::PrefixLengths};

/// The usual networks of a client, a site and a provider.
const NETWORKS: [PrefixLengths; 3] = [
    PrefixLengths::CLIENT,
    PrefixLengths { v4: 24, v6: 48 },
    PrefixLengths { v4: 16, v6: 32 },
];
/// A network is heavy when its keys reach one part in this number of the free room.
const ROOM_DIVISOR: usize = 64;
/// The least number of active subnets with which a wider network is heavy. Fewer are dealt with one by one.
const MIN_SUBNETS: usize = 64;
/// Maximum number of networks in a census. At this bound the lighter half is forgotten.
const MAX_NETWORKS: usize = 16_384;
/// Maximum number of shared counters of one limit. With more heavy networks, several have the same counter.
const MAX_SHARED_COUNTERS: usize = 1 << 17;

/// The room for the keys of one limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    /// The number of keys that still fit.
    pub free: usize,
    /// The number that fits an empty table.
    pub bound: usize,
}

impl Room {
    /// Returns true if new keys belong in a [`Census`], so that the heavy networks are known when room is scarce.
    #[must_use]
    pub const fn is_half_used(self) -> bool {
        self.free <= self.bound / 2
    }

    /// Returns the number of counters that the heavy networks of one limit may share, if `limits` limits can need some.
    #[must_use]
    pub fn shared_counters(self, limits: usize) -> usize {
        (shared_room(self.bound) / limits.max(1)).clamp(1, MAX_SHARED_COUNTERS)
    }

    const fn is_scarce(self) -> bool {
        self.free <= self.bound / 4
    }
}

/// Returns the room that is kept for the shared counters of all limits, if one limit may have `max_keys` keys.
pub(crate) const fn shared_room(max_keys: usize) -> usize {
    max_keys / 4
}

/// Returns the networks around a client that can have several keys, from narrow to wide. The limit counts by
/// `lengths`, and with `has_chosen_values` also by values that the client can make up.
#[must_use]
pub fn networks(client: IpAddr, lengths: PrefixLengths, has_chosen_values: bool) -> Vec<Prefix> {
    let own = lengths.network(client);
    let usual = NETWORKS.iter().map(|lengths| lengths.network(client));
    let wider = usual.filter(|network| network.length() < own.length());
    has_chosen_values
        .then_some(own)
        .into_iter()
        .chain(wider)
        .collect()
}

/// The new keys of one limit by network, as one gate sees them.
#[derive(Debug, Default)]
pub struct Census(BTreeMap<Prefix, Tally>);

#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    /// The keys of a narrowest network, or the active subnets of a wider one.
    members: usize,
    /// The time at which the first of them expires, and the tally begins anew.
    ends_at: Duration,
}

impl Census {
    /// Records a new key of a client with these [`networks`].
    pub fn record(&mut self, networks: &[Prefix], lifetime: Duration, now: Duration) {
        if self.0.len() + networks.len() > MAX_NETWORKS {
            self.forget_lighter_half(now);
        }
        for &network in networks {
            let tally = self.0.entry(network).or_default();
            if now < tally.ends_at {
                tally.members += 1;
                return;
            }
            *tally = Tally {
                members: 1,
                ends_at: now.saturating_add(lifetime),
            };
        }
    }

    /// Returns the widest of a client's [`networks`] that gets no further keys.
    ///
    /// A wider network has many innocent clients. It is heavy only if one more key for each of its active subnets
    /// would fill the table.
    #[must_use]
    pub fn heavy_network(&self, networks: &[Prefix], room: Room, now: Duration) -> Option<Prefix> {
        let (narrowest, wider) = networks.split_first().filter(|_| room.is_scarce())?;
        let members = |network| {
            self.0
                .get(network)
                .filter(|tally| now < tally.ends_at)
                .map_or(0, |tally| tally.members)
        };
        let wide = wider
            .iter()
            .rfind(|&network| members(network) >= room.free.max(MIN_SUBNETS));
        // Two keys make no flood, however small the table is.
        let is_heavy = room.free == 0 || members(narrowest) > (room.free / ROOM_DIVISOR).max(2);
        wide.or(is_heavy.then_some(narrowest)).copied()
    }

    fn forget_lighter_half(&mut self, now: Duration) {
        self.0.retain(|_, tally| now < tally.ends_at);
        if let Some(surplus) = self.0.len().checked_sub(MAX_NETWORKS / 2) {
            let mut ranks: Vec<_> = self
                .0
                .iter()
                .map(|(&network, tally)| (tally.members, network))
                .collect();
            let (_, &mut lightest_kept, _) = ranks.select_nth_unstable(surplus);
            self.0
                .retain(|&network, tally| (tally.members, network) >= lightest_kept);
        }
    }
}

#[cfg(test)]
mod tests {
    use core::net::Ipv6Addr;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// A table whose keys outlast the test.
    struct Crowd {
        census: Census,
        room: Room,
    }

    impl Crowd {
        fn new(bound: usize) -> Self {
            Self {
                census: Census::default(),
                room: Room { free: bound, bound },
            }
        }

        /// Returns the length of the network whose counter a new client of this site shares.
        fn arrive(&mut self, provider: u16, site: u16, now: Duration) -> Option<u8> {
            let client = Ipv6Addr::new(0x3fff, provider, site, 0, 0, 0, 0, 1);
            let networks = networks(client.into(), PrefixLengths::CLIENT, false);
            let heavy = self.census.heavy_network(&networks, self.room, now);
            if heavy.is_none() {
                self.room.free -= 1;
                if self.room.is_half_used() {
                    self.census.record(&networks, HOUR, now);
                }
            }
            assert!(self.census.0.len() <= MAX_NETWORKS);
            heavy.map(Prefix::length)
        }
    }

    #[test]
    fn heavy_sites_leave_room_for_their_neighbours() {
        for bound in [100, 1_000, 1_000_000] {
            let mut crowd = Crowd::new(bound);
            for site in (0..16).cycle().take(bound + 16) {
                crowd.arrive(0, site, Duration::ZERO);
            }
            assert!(crowd.room.is_scarce(), "{bound}");
            assert_eq!(crowd.arrive(0, 15, Duration::ZERO), Some(48), "{bound}");
            assert_eq!(crowd.arrive(0, 16, Duration::ZERO), None, "{bound}");
            assert_eq!(crowd.arrive(0, 15, HOUR), None, "{bound}");
        }
    }

    #[test]
    fn a_provider_with_more_sites_than_the_census_holds_is_found() {
        let mut crowd = Crowd::new(100_000);
        for site in (0..=u16::MAX).cycle().take(110_000) {
            crowd.arrive(0, site, Duration::ZERO);
        }
        assert_eq!(crowd.arrive(0, 7, Duration::ZERO), Some(32));
        assert!((0..5_000).all(|site| crowd.arrive(1, site, Duration::ZERO).is_none()));
    }
}
