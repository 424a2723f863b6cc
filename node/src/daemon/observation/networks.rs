//! The networks with the most traffic for each limit, and the part that no listed prefix accounts for.
//!
//! In a flood from many sources, the heaviest single source is an honest client. So the samples are also counted by
//! two wider prefixes, and a network is named if no longer prefix explains its traffic. A flood from random sources
//! forms no such network, and remains as the unlisted part.

use std::{cmp::Reverse, net::IpAddr};

use weir_model::{LimitId, Nanos, Policy, prefix::Prefix};

use super::top_sources::{TopSources, Traffic, WeightedSample};

/// The lengths of networks for IPv4 and IPv6, longest first.
const LENGTHS: [(u8, u8); 2] = [(24, 48), (16, 32)];
/// Number of networks of one length with a counter, for each limit. Both lengths together take half the memory of
/// the sources. If there are more networks, the smallest counter is an upper bound for the others.
const MAX_NETWORKS_PER_LIMIT: usize = 64;
/// A network is named only if it accounts for this part of the limit's traffic: 1/20.
const PART_DIVISOR: u64 = 20;

// Every network with that part has a counter, and most of its count is certain.
const _: () = assert!(MAX_NETWORKS_PER_LIMIT as u64 >= 3 * PART_DIVISOR);

/// The counted networks of all limits. They must get the same samples as the sources, at the same times, so that
/// both cover the same limits and windows.
#[derive(Debug)]
pub(super) struct TopNetworks {
    /// In the order of [`LENGTHS`].
    levels: [TopSources; LENGTHS.len()],
}

/// The traffic of a limit beside its heaviest sources, in tokens.
#[derive(Clone, Debug)]
pub(crate) struct Breakdown {
    /// The named networks, heaviest first. Their numbers include the sources and networks in them.
    pub(crate) networks: Vec<Traffic>,
    pub(crate) unlisted: Unlisted,
    /// All tokens that arrived.
    pub(crate) offered: u64,
}

/// The traffic outside the listed sources and the named networks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unlisted {
    /// Upper bound of the tokens that arrived.
    pub(crate) offered: u64,
    /// Lower bound of the tokens that were dropped.
    pub(crate) dropped: u64,
    /// Maximum error of both numbers, in tokens.
    pub(crate) error: u64,
}

impl TopNetworks {
    /// Creates an empty set whose first window begins at `now`.
    pub(super) fn new(now: Nanos) -> Self {
        Self {
            levels: LENGTHS.map(|_| TopSources::with_counters(now, MAX_NETWORKS_PER_LIMIT)),
        }
    }

    /// Counts one packet for the networks around its source.
    pub(super) fn observe(&mut self, packet: WeightedSample) {
        for (level, lengths) in self.levels.iter_mut().zip(LENGTHS) {
            let source = widened(packet.source, lengths);
            level.observe(WeightedSample { source, ..packet });
        }
    }

    /// Begins the next window if the current one has ended.
    pub(super) fn rotate_windows(&mut self, now: Nanos) {
        for level in &mut self.levels {
            level.rotate_windows(now);
        }
    }

    /// Removes limits that the new policy has changed.
    pub(super) fn set_policy(&mut self, policy: &Policy) {
        for level in &mut self.levels {
            level.retain(|id, revision| {
                let limit = policy.limit(id);
                limit.is_some_and(|limit| limit.revision == revision)
            });
        }
    }

    /// Returns the traffic of a limit beside the `most` heaviest of its `sources`, with up to `most` networks of
    /// each length.
    pub(super) fn breakdown(&self, sources: &TopSources, limit: LimitId, most: usize) -> Breakdown {
        let (offered, dropped) = sources.totals(limit);
        let least = offered.div_ceil(PART_DIVISOR);
        let mut narrower = sources.top(limit, usize::MAX);
        // The listed prefixes that lie in no other. They do not overlap, so their traffic can be added.
        let mut outermost: Vec<Traffic> = narrower.iter().take(most).copied().collect();
        let mut networks = Vec::new();
        for level in &self.levels {
            let counted = level.top(limit, usize::MAX);
            let is_named = |one: &&Traffic| unexplained(one, &outermost, &narrower) >= least;
            let heavy = counted.iter().take_while(|one| one.lower_bound() >= least);
            let named: Vec<Traffic> = heavy.filter(is_named).take(most).copied().collect();
            outermost.retain(|inner| !named.iter().any(|one| one.source.contains(inner.source)));
            outermost.extend(&named);
            networks.extend(named);
            narrower = counted;
        }
        networks.sort_by_key(|one| (Reverse(one.lower_bound()), one.source));
        Breakdown {
            networks,
            unlisted: unlisted(offered, dropped, &outermost),
            offered,
        }
    }
}

/// Returns the network of these lengths around a key, or the key itself if it is wider.
fn widened(key: Prefix, (length_v4, length_v6): (u8, u8)) -> Prefix {
    let length = match key.address() {
        IpAddr::V4(_) => length_v4,
        IpAddr::V6(_) => length_v6,
    };
    Prefix::containing(key.address(), length.min(key.length()))
        .expect("a key is no longer than an address")
}

/// Returns the tokens of a network that remain without the `listed` prefixes in it, or without the heaviest of the
/// `narrower` ones in it, whichever is less. The latter keeps a lone source that did not fit the list from being
/// named by its network.
fn unexplained(network: &Traffic, listed: &[Traffic], narrower: &[Traffic]) -> u64 {
    let is_inside = |one: &&Traffic| network.source.contains(one.source);
    let listed: u64 = listed
        .iter()
        .filter(is_inside)
        .map(Traffic::lower_bound)
        .sum();
    let heaviest = narrower
        .iter()
        .filter(is_inside)
        .map(|one| one.offered)
        .max();
    let explained = listed.max(heaviest.unwrap_or(0));
    network.lower_bound().saturating_sub(explained)
}

/// Returns the rest of these totals beside prefixes that do not overlap.
fn unlisted(offered: u64, dropped: u64, listed: &[Traffic]) -> Unlisted {
    let sum = |part: fn(&Traffic) -> u64| listed.iter().map(part).sum::<u64>();
    let offered = offered.saturating_sub(sum(Traffic::lower_bound));
    let error = sum(|one| one.error);
    Unlisted {
        offered,
        dropped: dropped.saturating_sub(sum(|one| one.dropped) + error),
        error: error.min(offered),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use proptest::prelude::*;
    use weir_model::Revision;

    use super::*;

    const LIMIT: LimitId = LimitId(7);
    const CLIENT: &str = "198.51.100.7/32";

    struct Counts {
        sources: TopSources,
        networks: TopNetworks,
    }

    impl Counts {
        fn new() -> Self {
            Self {
                sources: TopSources::new(Nanos::ZERO),
                networks: TopNetworks::new(Nanos::ZERO),
            }
        }

        /// Counts 2,000 packets. Each sender is a prefix of random sources, with its per cent of the packets.
        fn of(senders: &[(&str, u32)]) -> Self {
            let mut counts = Self::new();
            let mut random = fastrand::Rng::with_seed(1);
            for _ in 0..20 {
                for (prefix, percent) in senders {
                    let prefix = prefix.parse().unwrap();
                    for _ in 0..*percent {
                        counts.observe(source_in(prefix, &mut random), 1, 0);
                    }
                }
            }
            counts
        }

        fn observe(&mut self, source: Prefix, offered: u64, dropped: u64) {
            let packet = WeightedSample {
                at: Nanos::ZERO,
                limit: LIMIT,
                revision: Revision(1),
                source,
                offered,
                dropped,
            };
            self.sources.observe(packet);
            self.networks.observe(packet);
        }

        fn rotate_windows(&mut self, seconds: u64) {
            let now = Nanos(seconds * 1_000_000_000);
            self.sources.rotate_windows(now);
            self.networks.rotate_windows(now);
        }

        fn breakdown(&self, most: usize) -> Breakdown {
            self.networks.breakdown(&self.sources, LIMIT, most)
        }

        fn named(&self, most: usize) -> Vec<String> {
            let networks = self.breakdown(most).networks;
            networks.iter().map(|one| one.source.to_string()).collect()
        }
    }

    fn source_in(prefix: Prefix, random: &mut fastrand::Rng) -> Prefix {
        let length = u32::from(prefix.length());
        let (address, length) = match prefix.address() {
            IpAddr::V4(first) => {
                let host = random.u32(..).checked_shr(length).unwrap_or(0);
                (Ipv4Addr::from(first.to_bits() | host).into(), 32)
            }
            IpAddr::V6(first) => {
                let host = random.u128(..) >> length;
                (Ipv6Addr::from(first.to_bits() | host).into(), 64)
            }
        };
        Prefix::containing(address, length).unwrap()
    }

    #[test]
    fn a_flood_from_random_sources_is_unlisted_and_outweighs_the_heaviest_client() {
        for flood in ["0.0.0.0/0", "2000::/3"] {
            let counts = Counts::of(&[(flood, 90), (CLIENT, 10)]);
            assert_eq!(counts.sources.top(LIMIT, 1)[0].source.to_string(), CLIENT);
            assert_eq!(counts.named(5), [""; 0], "not the client's network either");
            let Breakdown {
                unlisted, offered, ..
            } = counts.breakdown(5);
            assert_eq!(offered, 2_000);
            assert!(unlisted.offered - unlisted.error >= 1_700, "{unlisted:?}");
        }
    }

    #[test]
    fn the_longest_prefix_that_explains_the_traffic_is_named() {
        type Case<'c> = (&'c [(&'c str, u32)], usize, &'c [&'c str]);
        let cases: [Case<'_>; 10] = [
            (&[("198.18.7.1/32", 90), (CLIENT, 10)], 5, &[]),
            (
                &[("198.18.7.0/24", 90), (CLIENT, 10)],
                5,
                &["198.18.7.0/24"],
            ),
            (
                &[("198.18.0.0/16", 90), (CLIENT, 10)],
                5,
                &["198.18.0.0/16"],
            ),
            (
                &[("2001:db8:7::/48", 90), (CLIENT, 10)],
                5,
                &["2001:db8:7::/48"],
            ),
            (
                &[("2001:db8::/32", 90), (CLIENT, 10)],
                5,
                &["2001:db8::/32"],
            ),
            (
                &[("198.18.7.0/24", 10), ("0.0.0.0/0", 90)],
                5,
                &["198.18.7.0/24"],
            ),
            (&[("198.18.7.0/24", 3), ("0.0.0.0/0", 97)], 5, &[]),
            // Four listed sources explain their network. One that is not listed does so too.
            (&[("198.18.7.0/30", 90), (CLIENT, 10)], 4, &[]),
            (
                &[("198.18.7.0/24", 60), ("198.18.8.0/24", 40)],
                2,
                &["198.18.7.0/24", "198.18.8.0/24"],
            ),
            // The second network has no room, so the wider one stands for it.
            (
                &[("198.18.7.0/24", 60), ("198.18.8.0/24", 40)],
                1,
                &["198.18.0.0/16", "198.18.7.0/24"],
            ),
        ];
        for (senders, most, expected) in cases {
            assert_eq!(Counts::of(senders).named(most), expected, "{senders:?}");
        }
    }

    #[test]
    fn wide_keys_are_not_repeated_as_networks() {
        for (length, expected) in [
            (24, &["198.18.0.0/16"][..]),
            (20, &["198.18.0.0/16"]),
            (16, &[]),
            (8, &[]),
        ] {
            let mut counts = Counts::new();
            for third in [0, 16, 32] {
                let address = Ipv4Addr::new(198, 18, third, 1).into();
                counts.observe(Prefix::containing(address, length).unwrap(), 100, 0);
            }
            assert_eq!(counts.named(1), expected, "/{length}");
        }
    }

    #[test]
    fn networks_end_with_the_windows_of_their_sources() {
        let mut counts = Counts::of(&[("198.18.7.0/24", 100)]);
        counts.rotate_windows(10);
        assert_eq!(counts.named(5), ["198.18.7.0/24"]);
        counts.rotate_windows(20);
        assert_eq!(counts.named(5), [""; 0]);
        assert_eq!(counts.breakdown(5).unlisted.offered, 0);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        /// Compares with exact counts, over two windows and with more prefixes than counters.
        #[test]
        fn the_bounds_of_the_unlisted_part_hold(
            packets in prop::collection::vec((any::<u32>(), 0..32_u32, 1..20_u64, any::<bool>()), 0..1_500),
            most in 1..20_usize,
        ) {
            let mut counts = Counts::new();
            let mut exact = Vec::new();
            for (number, (bits, shift, offered, is_dropped)) in packets.into_iter().enumerate() {
                if number == 750 {
                    counts.rotate_windows(10);
                }
                let source = Prefix::containing(Ipv4Addr::from(bits >> shift).into(), 32).unwrap();
                let dropped = offered * u64::from(is_dropped);
                counts.observe(source, offered, dropped);
                exact.push((source, offered, dropped));
            }
            let Breakdown { networks, unlisted, .. } = counts.breakdown(most);
            prop_assert!(networks.len() <= 2 * most);
            let listed = [networks, counts.sources.top(LIMIT, most)].concat();
            exact.retain(|(source, ..)| !listed.iter().any(|one| one.source.contains(*source)));
            let offered: u64 = exact.iter().map(|(_, offered, _)| offered).sum();
            let dropped: u64 = exact.iter().map(|(.., dropped)| dropped).sum();
            prop_assert!((unlisted.offered - unlisted.error..=unlisted.offered).contains(&offered));
            prop_assert!((unlisted.dropped..=unlisted.dropped + unlisted.error).contains(&dropped));
        }
    }
}
