//! The pairs of variants that are compared.

use std::path::Path;

use crate::{
    laboratory::Verdict,
    row::Method,
    variant::{Bucket, Variant, Weir},
};

/// Numbers of sources. Only limits with `per` depend on them.
pub(crate) const POOLS: [u32; 3] = [1, NETFILTER_POOL, 1_000_000];
/// Numbers of sources in the short form.
pub(crate) const QUICK_POOLS: [u32; 2] = [1, NETFILTER_POOL];
/// Number of sources with which nftables and iptables take part.
const NETFILTER_POOL: u32 = 100_000;
/// Name of the variant with an aggregate limit behind a keyed one.
pub(super) const BOTH_LIMITS: &str = "keyed+aggregate";

/// Two variants: the cost of the first is divided by that of the second.
#[derive(Clone, Debug)]
pub(super) struct Pair {
    pub method: Method,
    pub variants: [Variant; 2],
}

/// Variants that get the same packets, and give them the same verdict.
#[derive(Clone, Debug)]
pub(super) struct Group {
    pub verdict: Verdict,
    pub keys: u32,
    /// Limits in this build and in the other one.
    pub builds: Vec<Pair>,
    /// Other limiters, and a keyed limit in this build.
    pub rivals: Vec<Pair>,
}

impl Group {
    /// Returns the group for a number of sources. `builds` are this daemon and the other one.
    pub(super) fn new(verdict: Verdict, keys: u32, builds: [&Path; 2]) -> Self {
        // A test run repeats one frame, so it has one source.
        let method = match keys {
            1 => Method::TestRun,
            _ => Method::BpfStats,
        };
        let limits = limits(verdict).into_iter();
        let limits = limits.filter(|limits| keys == 1 || limits.keyed.is_some());
        let pair = |limits: Weir| Pair {
            method,
            variants: builds.map(|build| Variant::Weir(limits.with_room_for(keys), build.into())),
        };
        let builds: Vec<Pair> = limits.map(pair).collect();
        let [lru, nft, hashlimit] = match verdict {
            Verdict::Pass => [
                Variant::XdpLruWithin,
                Variant::NftWithin,
                Variant::HashlimitWithin,
            ],
            Verdict::Drop => [Variant::XdpLru, Variant::Nft, Variant::Hashlimit],
        };
        let mut rivals = vec![(lru, method)];
        if keys == NETFILTER_POOL {
            rivals.extend([(nft, Method::Softirq), (hashlimit, Method::Softirq)]);
        }
        let rivals = rivals.into_iter().map(|(rival, method)| Pair {
            method,
            variants: [rival, builds[0].variants[0].clone()],
        });
        Self {
            verdict,
            keys,
            rivals: rivals.collect(),
            builds,
        }
    }

    /// Returns the empty program or rule whose cost is subtracted from that of a variant.
    pub(super) fn floor(&self, variant: &Variant) -> Variant {
        match (variant.floor(), self.verdict) {
            (Variant::BareDrop, Verdict::Pass) => Variant::BarePass,
            (floor, _) => floor,
        }
    }

    /// Returns everything that a round measures, once each.
    pub(super) fn measurements(&self) -> Vec<(Variant, Method)> {
        let mut all = Vec::new();
        for pair in self.builds.iter().chain(&self.rivals) {
            let variants = pair.variants.iter();
            for variant in variants.flat_map(|variant| [self.floor(variant), variant.clone()]) {
                let measurement = (variant, pair.method);
                if !all.contains(&measurement) {
                    all.push(measurement);
                }
            }
        }
        all
    }
}

/// Returns limits that give packets this verdict, a single keyed one first.
fn limits(verdict: Verdict) -> Vec<Weir> {
    let weir = |name, keyed, aggregate| Weir {
        name,
        keyed,
        aggregate,
        ..Weir::NOTHING
    };
    let (wide, narrow) = (Some(Bucket::Wide), Some(Bucket::Narrow));
    // With two limits, the first admits the packets, so that both count.
    let last = match verdict {
        Verdict::Pass => wide,
        Verdict::Drop => narrow,
    };
    let mut limits = vec![
        weir("keyed", last, None),
        weir("aggregate", None, last),
        weir(BOTH_LIMITS, wide, last),
    ];
    if verdict == Verdict::Pass {
        limits.push(Weir {
            other_rules: 1,
            ..weir("no-match", None, None)
        });
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(verdict: Verdict, keys: u32) -> Group {
        Group::new(verdict, keys, [Path::new("this"), Path::new("other")])
    }

    fn names(pairs: &[Pair]) -> Vec<String> {
        pairs.iter().map(|pair| pair.variants[0].name()).collect()
    }

    #[test]
    fn both_builds_get_the_same_limits() {
        for Pair { variants, .. } in group(Verdict::Drop, 1_000_000).builds {
            let [Variant::Weir(this, first), Variant::Weir(other, second)] = variants else {
                panic!("{variants:?}");
            };
            assert_eq!(this, other);
            assert_eq!([first, second], [Path::new("this"), Path::new("other")]);
        }
    }

    #[test]
    fn only_keyed_limits_depend_on_the_number_of_sources() {
        let all = ["keyed", "aggregate", "keyed+aggregate", "no-match"];
        assert_eq!(names(&group(Verdict::Pass, 1).builds), all);
        assert_eq!(names(&group(Verdict::Drop, 1).builds), all[..3]);
        let many = group(Verdict::Pass, 1_000_000);
        assert_eq!(names(&many.builds), ["keyed", "keyed+aggregate"]);
    }

    #[test]
    fn rivals_are_measured_beside_a_keyed_limit_and_their_empty_rules() {
        let group = group(Verdict::Pass, NETFILTER_POOL);
        assert_eq!(names(&group.rivals), ["xdp-lru", "nft", "hashlimit"]);
        let measurements = group.measurements().into_iter();
        let by_softirq = measurements.filter(|(_, method)| *method == Method::Softirq);
        let by_softirq: Vec<_> = by_softirq.map(|(variant, _)| variant.name()).collect();
        let expected = "nft-drop nft bare-pass keyed iptables-drop hashlimit";
        assert_eq!(by_softirq.join(" "), expected);
    }
}
