//! Finds the destination ports that the limits do not tell apart, for [`weir_abi::Index::ports`].

use std::collections::BTreeSet;

use weir_abi::{Rule, TUNNEL_PORTS, maps::PORTS};

/// The first and the last port of each range that a rule has.
#[derive(Debug, Default)]
pub(crate) struct PortRanges(BTreeSet<(u16, u16)>);

impl PortRanges {
    pub(crate) fn add(&mut self, rule: &Rule) {
        let ranges = rule.ports.iter().take(rule.port_ranges.into());
        self.0.extend(ranges.map(|range| (range.first, range.last)));
    }

    /// Returns the representative of each port. Those of `management` represent only themselves.
    ///
    /// The ports are cut into runs wherever a range begins or ends, and the last port of a run represents it. All runs
    /// outside the ranges have one representative.
    pub(crate) fn representatives(self, management: &BTreeSet<u16>) -> Vec<u16> {
        let mut ranges = self.0;
        ranges.extend(
            management
                .iter()
                .chain(&TUNNEL_PORTS)
                .map(|port| (*port, *port)),
        );
        // The numbers of ranges that end at each port, and of those that begin there.
        let mut bounds = vec![[0_u32; 2]; PORTS];
        for (first, last) in ranges {
            bounds[usize::from(last)][0] += 1;
            bounds[usize::from(first)][1] += 1;
        }
        let mut ports = vec![0; PORTS];
        let (mut open, mut run, mut outside) = (0, None, None);
        for port in (0..=u16::MAX).rev() {
            let [ending, beginning] = bounds[usize::from(port)];
            open += ending;
            if ending > 0 {
                run = None;
            }
            let representative = if open == 0 { &mut outside } else { &mut run };
            ports[usize::from(port)] = *representative.get_or_insert(port);
            open -= beginning;
            if beginning > 0 {
                run = None;
            }
        }
        ports
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    fn of_ranges(ranges: &[(u16, u16)]) -> Vec<u16> {
        PortRanges(ranges.iter().copied().collect()).representatives(&BTreeSet::from([22]))
    }

    #[test]
    fn ports_outside_all_ranges_share_a_representative() {
        let ports = of_ranges(&[(53, 53), (8_000, 8_099), (8_050, 8_050)]);
        let some = [0, 22, 53, 54, 4_789, 8_000, 8_050, 8_051, 8_100].map(|port| ports[port]);
        let other = u16::MAX;
        assert_eq!(
            some,
            [other, 22, 53, other, 4_789, 8_049, 8_050, 8_099, other]
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 40, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn each_range_has_a_port_and_its_representative_or_neither(
            ends in prop::collection::vec(
                prop::array::uniform2(prop_oneof![0..20_u16, any::<u16>(), 65_530..=u16::MAX]),
                0..8,
            ),
        ) {
            let mut ranges: Vec<_> = ends.iter().map(|[one, other]| (*one.min(other), *one.max(other))).collect();
            let ports = of_ranges(&ranges);
            ranges.extend(TUNNEL_PORTS.map(|port| (port, port)));
            for (port, representative) in (0..=u16::MAX).zip(ports) {
                for &(first, last) in &ranges {
                    let range = first..=last;
                    prop_assert_eq!(range.contains(&port), range.contains(&representative));
                }
            }
        }
    }
}
