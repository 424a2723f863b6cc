//! Measured variants and their order.

use std::path::Path;

use crate::{
    frame::Family,
    row::{Conditions, Method},
    variant::{Variant, Weir},
};

/// Variants that are compared under the same conditions.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub keys: u32,
    pub family: Family,
    /// Variants, which take turns in each round.
    pub variants: Vec<Variant>,
}

impl Group {
    /// Returns the conditions of the successive measurements.
    pub(crate) fn conditions(&self) -> Vec<Conditions> {
        let conditions = |method, cold| Conditions {
            keys: self.keys,
            method,
            family: self.family.version(),
            cold,
        };
        let mut all = vec![
            conditions(Method::BpfStats, false),
            conditions(Method::Softirq, false),
        ];
        // A test run repeats one frame.
        if self.keys == 1 {
            all.push(conditions(Method::TestRun, false));
        }
        if self.keys == LARGEST_POOL {
            all.push(conditions(Method::BpfStats, true));
        }
        all
    }
}

/// Numbers of sources.
const POOLS: [u32; 4] = [1, 1_000, FULL_POOL, LARGEST_POOL];
/// Largest number of sources for all other limiters in the short form.
const FULL_POOL: u32 = 100_000;
/// Number of sources whose tables exceed the caches.
const LARGEST_POOL: u32 = 1_000_000;

/// Returns all groups. `weir_node` is the daemon to measure.
pub(crate) fn full(weir_node: &Path) -> Vec<Group> {
    let weirs = [
        Weir::AGGREGATE,
        Weir::KEYED,
        Weir::WHOLE,
        Weir::WHOLE_AGGREGATE_DROPS,
    ];
    let others = [
        Variant::BareDrop,
        Variant::TouchingDrop,
        Variant::TcDrop,
        Variant::XdpAggregate,
        Variant::XdpLru,
        Variant::XdpHash,
        Variant::NftDrop,
        Variant::Nft,
        Variant::IptablesDrop,
        Variant::Hashlimit,
    ];
    let group = |keys| group(keys, &others, &weirs, weir_node);
    let groups = POOLS.into_iter().map(group);
    groups.chain([ipv6_group(FULL_POOL, weir_node)]).collect()
}

/// Returns the groups with bars, and one of each other kind.
pub(crate) fn quick(weir_node: &Path) -> Vec<Group> {
    let others = [
        Variant::BareDrop,
        Variant::XdpLru,
        Variant::TouchingDrop,
        Variant::NftDrop,
        Variant::Nft,
        Variant::IptablesDrop,
        Variant::Hashlimit,
    ];
    let group = |keys, others| group(keys, others, &[Weir::WHOLE, Weir::KEYED], weir_node);
    vec![
        group(1, &others),
        group(FULL_POOL, &others),
        group(LARGEST_POOL, &others[..2]),
        ipv6_group(1_000, weir_node),
    ]
}

/// Returns the limiters whose accuracy is measured: Weir and XDP limiters without compare-and-swap.
pub(crate) fn exactness(weir_node: &Path) -> [Variant; 4] {
    [
        Variant::Weir(Weir::KEYED, weir_node.to_owned()),
        Variant::Weir(Weir::AGGREGATE, weir_node.to_owned()),
        Variant::XdpLru,
        Variant::XdpAggregate,
    ]
}

/// Returns the limiters behind which a client's latency is measured.
pub(crate) fn latency(weir_node: &Path) -> [Variant; 3] {
    [
        Variant::Weir(Weir::KEYED, weir_node.to_owned()),
        Variant::Nft,
        Variant::Hashlimit,
    ]
}

fn group(keys: u32, others: &[Variant], weirs: &[Weir], weir_node: &Path) -> Group {
    // With many sources such a rate would admit the packets.
    let ticking = (keys == 1).then_some(Weir::WHOLE_TICKING);
    let weirs = weirs.iter().copied().chain(ticking);
    let weirs = weirs.map(|weir| Variant::Weir(weir.with_room_for(keys), weir_node.to_owned()));
    Group {
        keys,
        family: Family::V4,
        variants: others.iter().cloned().chain(weirs).collect(),
    }
}

/// Returns a group for IPv6, whose sources have longer addresses.
fn ipv6_group(keys: u32, weir_node: &Path) -> Group {
    let others = [Variant::BareDrop, Variant::NftDrop, Variant::Nft];
    Group {
        family: Family::V6,
        ..group(keys, &others, &[Weir::WHOLE], weir_node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_variant_has_its_empty_program() {
        let weir_node = Path::new("weir-node");
        for group in full(weir_node).into_iter().chain(quick(weir_node)) {
            assert!(
                group
                    .variants
                    .iter()
                    .any(|variant| variant.name() == "weir")
            );
            for variant in &group.variants {
                assert!(group.variants.contains(&variant.floor()), "{variant:?}");
            }
        }
    }

    #[test]
    fn every_method_is_used() {
        let groups = quick(Path::new("weir-node"));
        let conditions: Vec<_> = groups.iter().flat_map(Group::conditions).collect();
        for method in [Method::BpfStats, Method::TestRun, Method::Softirq] {
            assert!(conditions.iter().any(|one| one.method == method));
        }
        assert!(conditions.iter().any(|one| one.cold));
    }
}
