//! Scenarios with changes of traffic.

use weir_reference::rng::Rng;

use super::{OVERLOAD, UTILISED, flood, isolated, long, short};
use crate::{
    scenario::{
        declared::Declared,
        expect::Expect,
        runner::Scenario,
        testbed::{Needs, alone, even, ms},
    },
    stage::{Fault, Script, TargetHost},
};

pub(super) const SCENARIOS: &[Scenario] = &[
    short(
        "demand-step",
        "Demand grows tenfold at once, on all hosts and on one host.",
        |_| {
            let hosts = Needs::ORDINARY.hosts;
            let low = 0.25;
            Declared::on(
                Script::default()
                    .phase("a quarter", even(hosts, low), ms(2_500))
                    .phase("ten times as much", even(hosts, 10.0 * low), ms(2_500))
                    .phase("a quarter again", even(hosts, low), ms(2_000))
                    .phase(
                        "ten times, one host",
                        alone(hosts, 1, 10.0 * low),
                        ms(2_500),
                    ),
                vec![UTILISED, Expect::Convergence(3.0), Expect::NoMissedTick],
            )
        },
    ),
    // Moves traffic faster than shares can follow, in an order that the seed chooses.
    short(
        "rebalance-storm",
        "Traffic moves faster than shares can follow.",
        |seed| {
            let hosts = Needs::ORDINARY.hosts;
            let mut rng = Rng::new(seed);
            let mut script = flood(1_500);
            let mut host = 0;
            for _ in 0..24 {
                host = (host + 1 + rng.index(hosts - 1)) % hosts;
                let length = ms(150 + rng.below(250));
                script = script.phase("", alone(hosts, host, OVERLOAD), length);
            }
            let script = script.phase("even flood", even(hosts, OVERLOAD), ms(3_000));
            Declared::on(script, vec![UTILISED, Expect::NoMissedTick])
        },
    ),
    long(
        "flows",
        "TCP flows compete with the flood; the leader dies, a host is cut off.",
        |_| Declared {
            needs: Needs {
                flows: 2,
                ..Needs::ORDINARY
            },
            script: flood(12_000)
                .fault(ms(3_000), ms(1_000), Fault::Killed(TargetHost::Leader))
                .fault(ms(7_000), ms(2_500), isolated(TargetHost::Follower(0))),
            expects: vec![UTILISED, Expect::Flows, Expect::FlowsUse(0.3)],
        },
    ),
    // Adds two hot sources to the flood, one for a strict limit and one for an elastic limit. Each sends every
    // host less than the rate of a source, but three times that rate in total. The leader dies in the middle.
    long(
        "hot-keys",
        "A source sprays all hosts, one under a strict limit and one under an elastic one; the leader dies.",
        |_| {
            let hosts = 4;
            Declared {
                needs: Needs {
                    hosts,
                    keys: true,
                    ..Needs::ORDINARY
                },
                script: Script::default()
                    .phase("even flood, hot sources", even(hosts, 1.2), ms(13_000))
                    .fault(ms(5_000), ms(1_000), Fault::Killed(TargetHost::Leader)),
                expects: vec![
                    UTILISED,
                    Expect::StrictKey,
                    Expect::ElasticKey,
                    Expect::KeysUse(0.9),
                    Expect::NobodyElseFalls,
                ],
            }
        },
    ),
];
