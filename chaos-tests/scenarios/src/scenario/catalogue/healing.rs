//! Scenarios in which hosts come and go, or state is lost, under packets and strict requests.

use super::{OVERLOAD, UTILISED, flood, long, short};
use crate::{
    scenario::{
        declared::Declared,
        expect::Expect,
        runner::{Kind, Scenario},
        testbed::{Needs, even, ms},
    },
    stage::{Fault, Script, TargetHost},
};

/// A quota that outlasts the requests of a minute.
const QUOTA: u64 = 300;

/// Number of hosts that an autoscaler replaces, and the time between two of them.
const REPLACEMENTS: u64 = 30;
const REPLACED_EVERY_MS: u64 = 9_000;

pub(super) const SCENARIOS: &[Scenario] = &[
    long(
        "hosts-replaced",
        "An autoscaler replaces 30 hosts, half of them without a shutdown.",
        |_| replacements(),
    ),
    Scenario {
        name: "all-restarted",
        story: "All hosts stop and start together, in any order.",
        is_short: false,
        kind: Kind::Repeated(|_| {
            let script = flood(1_600).fault(ms(1_000), ms(500), Fault::AllRestarted);
            with_gates(script, Vec::new())
        }),
    },
    long(
        "two-hosts",
        "Each of two hosts reboots in turn; the other one refuses nothing.",
        |_| {
            let mut script = Script::default().phase("even flood", even(2, OVERLOAD), ms(38_000));
            for (turn, host) in (0..).zip([0, 1, 0, 1]) {
                let fault = Fault::ShutDown(TargetHost::Host(host));
                script = script.fault(ms(2_000 + 9_000 * turn), ms(4_000), fault);
            }
            let mut declared = with_gates(script, vec![UTILISED, Expect::NoRefusal]);
            declared.needs.hosts = 2;
            declared
        },
    ),
    long(
        "upgrade-with-gates",
        "Daemon and gate of one host after the other are replaced; no count is lost.",
        |_| {
            let mut script = flood(22_000);
            for (turn, host) in (0..).zip(0..Needs::ORDINARY.hosts) {
                let fault = Fault::Upgraded(TargetHost::Host(host));
                script = script.fault(ms(3_000 + 6_000 * turn), ms(100), fault);
            }
            with_gates(script, vec![UTILISED, Expect::NoRefusal])
        },
    ),
    // The copy lacks the term that follows the leader's death.
    long(
        "zookeeper-restored",
        "ZooKeeper is restored from an older copy; the leader writes what it lacks.",
        |_| {
            let script = flood(24_000)
                .fault(ms(1_000), ms(100), Fault::Copied)
                .fault(ms(2_000), ms(1_000), Fault::Upgraded(TargetHost::Leader))
                .fault(ms(8_000), ms(1_000), Fault::DataLost { is_empty: false });
            with_gates(script, vec![UTILISED, Expect::NobodyElseFalls])
        },
    ),
    short(
        "zookeeper-emptied",
        "ZooKeeper comes back empty; no packet and no request notices.",
        |_| {
            let script =
                flood(10_000).fault(ms(1_000), ms(100), Fault::DataLost { is_empty: true });
            with_gates(
                script,
                vec![UTILISED, Expect::NobodyFalls, Expect::NoRefusal],
            )
        },
    ),
    long(
        "gate-cut-off",
        "A firewall closes the port between one gate and the others.",
        |_| {
            let fault = Fault::GateCut(TargetHost::Follower(0));
            with_gates(
                flood(14_000).fault(ms(2_000), ms(8_000), fault),
                vec![UTILISED],
            )
        },
    ),
    long(
        "state-cut",
        "A host is killed, and finds its state files cut short or missing.",
        |_| {
            let script = flood(28_000)
                .fault(ms(3_000), ms(500), Fault::StateCut(TargetHost::Follower(0)))
                .fault(ms(11_000), ms(500), Fault::StateCut(TargetHost::Leader))
                .fault(ms(19_000), ms(500), Fault::StateDeleted(TargetHost::Leader));
            with_gates(script, vec![UTILISED])
        },
    ),
];

fn replacements() -> Declared {
    let mut script = flood(2_000 + REPLACEMENTS * REPLACED_EVERY_MS);
    for turn in 0..REPLACEMENTS {
        let fault = Fault::Replaced {
            who: TargetHost::Host(turn as usize % Needs::ORDINARY.hosts),
            is_orderly: turn % 2 == 1,
        };
        script = script.fault(ms(2_000 + turn * REPLACED_EVERY_MS), ms(1_000), fault);
    }
    let mut declared = with_gates(script, vec![UTILISED]);
    declared.needs.quota = Some(5 * QUOTA);
    declared.needs.forget_after = Some(ms(20_000));
    declared
}

fn with_gates(script: Script, expects: Vec<Expect>) -> Declared {
    Declared {
        needs: Needs {
            servers: 1,
            quota: Some(QUOTA),
            ..Needs::ORDINARY
        },
        script,
        expects,
    }
}
