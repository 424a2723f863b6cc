//! Declared scenarios, without I/O: fleet, faults and expected results.
//!
//! Before each fault there is a calm interval, and after it one that is long enough to judge the recovery.

mod ensemble;
mod healing;
mod leaders;
mod load;
mod network;
mod operation;
mod random;

use std::time::Duration;

use super::{
    bans,
    declared::Declared,
    defaults,
    expect::Expect,
    experiment, floods, locks, operations, outages, regions,
    runner::{Kind, Scenario},
    take_over,
    testbed::{Needs, RATE, even, ms},
    zookeeper_lost,
};
use crate::{
    fleet::Timing,
    stage::{Fault, Party, Script, TargetHost},
};

/// Returns all scenarios.
pub(crate) fn scenarios() -> impl Iterator<Item = &'static Scenario> {
    let scripts = [
        leaders::SCENARIOS,
        network::SCENARIOS,
        load::SCENARIOS,
        ensemble::SCENARIOS,
        operation::SCENARIOS,
        healing::SCENARIOS,
        random::SCENARIOS,
    ];
    scripts
        .into_iter()
        .flatten()
        .chain(&PROCEDURES)
        .chain(&regions::SCENARIOS)
}

const PROCEDURES: [Scenario; 14] = [
    Scenario {
        name: "kept-shares",
        story: "All daemons and ZooKeeper die under `keep`, and clients lose nothing.",
        is_short: true,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 1,
            run: outages::short,
        },
    },
    Scenario {
        name: "kept-shares-for-minutes",
        story: "A follower, the leader with ZooKeeper, and then everything die for a minute each under `keep`.",
        is_short: false,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 3,
            run: outages::minutes,
        },
    },
    Scenario {
        name: "no-planned-gap",
        story: "Each host gets other kernel programs and another `management` beside busy processors.",
        is_short: false,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 1,
            run: outages::planned,
        },
    },
    Scenario {
        name: "defaults",
        story: "The shortest files go through dead daemons, a minute without ZooKeeper and leader, changes and floods.",
        is_short: false,
        kind: Kind::WithGates(defaults::run),
    },
    Scenario {
        name: "lock-cut-off",
        story: "The ZooKeeper server of a lock's holder is cut off, and still answers reads.",
        is_short: true,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 3,
            run: locks::cut_off,
        },
    },
    Scenario {
        name: "locks",
        story: "Three hosts hand a lock over while servers and daemons are cut off, killed and paused.",
        is_short: false,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 3,
            run: locks::all_faults,
        },
    },
    Scenario {
        name: "take-over",
        story: "The leader is alternately killed and paused.",
        is_short: false,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 1,
            run: take_over::run,
        },
    },
    Scenario {
        name: "operations",
        story: "A change on trial outlives its leader; members are drained and removed.",
        is_short: true,
        kind: Kind::Procedure {
            hosts: 4,
            servers: 1,
            run: operations::run,
        },
    },
    Scenario {
        name: "experiment",
        story: "Sources get the rates of their arms, and a harmful limit is rolled back, while leaders are killed.",
        is_short: false,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 1,
            run: experiment::run,
        },
    },
    Scenario {
        name: "zookeeper-lost",
        story: "ZooKeeper's leader dies, then there is no quorum for 30 s.",
        is_short: false,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 3,
            run: zookeeper_lost::run,
        },
    },
    Scenario {
        name: "floods",
        story: "Known clients pass a flood from random sources, while the leader is killed and their host reboots.",
        is_short: true,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 1,
            run: floods::run,
        },
    },
    Scenario {
        name: "bans",
        story: "Bans begin, are lifted and end while a daemon, the leader and ZooKeeper are killed.",
        is_short: true,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 1,
            run: bans::each_fault_once,
        },
    },
    Scenario {
        name: "bans-often",
        story: "Bans begin, are lifted and end while daemons, leaders and three ZooKeeper servers are killed in turn.",
        is_short: false,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 3,
            run: bans::many_faults,
        },
    },
    Scenario {
        name: "ban-figures",
        story: "Single bans spread, one ends without its daemon, and 100,000 are imported.",
        is_short: false,
        kind: Kind::Procedure {
            hosts: 3,
            servers: 3,
            run: bans::measure,
        },
    },
];

/// Returns a scenario of the short form.
const fn short(name: &'static str, story: &'static str, declare: fn(u64) -> Declared) -> Scenario {
    Scenario {
        is_short: true,
        ..long(name, story, declare)
    }
}

/// Returns a scenario that only the full suite runs.
const fn long(name: &'static str, story: &'static str, declare: fn(u64) -> Declared) -> Scenario {
    Scenario {
        name,
        story,
        is_short: false,
        kind: Kind::Declared(declare),
    }
}

/// Offered traffic, as a multiple of the rate.
const OVERLOAD: f64 = 2.5;
/// Maximum time from a leader's death to full use of the budget.
const LEADER_RECOVERY: Duration = ms(2_500);
const UTILISED: Expect = Expect::Utilisation(0.97);
const BACK_TICKS: f64 = 5.0;

fn flood(length: u64) -> Script {
    Script::default().phase(
        "even flood",
        even(Needs::ORDINARY.hosts, OVERLOAD),
        ms(length),
    )
}

/// Returns the time from a fault until every isolated kernel is on its floor: one lease.
fn on_floor() -> Duration {
    Timing::default().lease
}

/// Returns the time from a fault until other hosts have the budget of isolated ones: a take-over, W and some
/// ticks.
fn reused() -> Duration {
    Timing::default().recovery()
}

const fn isolated(who: TargetHost) -> Fault {
    Fault::Cut {
        from: Party::Host(who),
        to: Party::Everybody,
        both: true,
    }
}

fn skewed(first: usize) -> Vec<f64> {
    let mut rates = vec![RATE * 1.4, RATE * 0.4, RATE * 0.2];
    rates.rotate_right(first);
    rates
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stage::script::Action;

    fn declared(scenario: &Scenario) -> Option<fn(u64) -> Declared> {
        match scenario.kind {
            Kind::Declared(declare) | Kind::Repeated(declare) => Some(declare),
            Kind::Procedure { .. } | Kind::WithGates(_) | Kind::World(_) => None,
        }
    }

    #[test]
    fn every_script_ends_after_its_faults_and_fits_its_fleet() {
        for scenario in scenarios() {
            let Some(declare) = declared(scenario) else {
                continue;
            };
            for seed in 0..50 {
                let Declared { needs, script, .. } = declare(seed);
                // Only the thirty replacements, which need `forget_after`, may take minutes.
                let longest = needs.forget_after.map_or(ms(40_000), |_| ms(300_000));
                assert!(script.length < longest, "{}", scenario.name);
                for (time, action) in &script.actions {
                    assert!(*time < script.length, "{} {action:?}", scenario.name);
                    if let Action::Shape { rates, .. } = action {
                        assert_eq!(rates.len(), needs.hosts, "{}", scenario.name);
                    }
                }
            }
        }
    }

    #[test]
    fn a_seed_is_a_script() {
        let random = declared(&random::SCENARIOS[0]).unwrap();
        assert_eq!(random(7).script, random(7).script);
        assert_ne!(random(7).script, random(8).script);
    }
}
