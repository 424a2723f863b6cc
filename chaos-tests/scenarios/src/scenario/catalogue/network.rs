//! Scenarios with faults of hosts and of the network between them.

use super::{BACK_TICKS, OVERLOAD, UTILISED, flood, isolated, long, on_floor, short};
use crate::{
    scenario::{
        declared::Declared,
        expect::{Edge, Expect},
        runner::Scenario,
        testbed::{Needs, RATE, alone, even, ms},
    },
    stage::{Fault, Party, Script, TargetHost},
};

pub(super) const SCENARIOS: &[Scenario] = &[
    short(
        "lost-and-repeated-reports",
        "Packets of the control network are lost or duplicated, or reset their connection.",
        |_| {
            let rough = Fault::Rough {
                lost: 15,
                repeated: 25,
                reset: 40,
            };
            Declared::on(
                flood(13_000).fault(ms(2_000), ms(6_000), rough),
                vec![UTILISED, Expect::Recovery(Edge::End, ms(3_000))],
            )
        },
    ),
    // Delays the control network by up to three ticks for a round trip; then a leader dies.
    long(
        "slow-network",
        "Every packet of the control network is delayed by up to 140 ms and reordered, and the leader dies.",
        |_| {
            let slow = Fault::Slow {
                delay: ms(60),
                jitter: ms(80),
            };
            Declared::on(
                flood(15_000).fault(ms(2_000), ms(7_000), slow).fault(
                    ms(4_500),
                    ms(1_000),
                    Fault::Killed(TargetHost::Leader),
                ),
                vec![UTILISED],
            )
        },
    ),
    // Cuts a follower off for less than a lease, then for two leases.
    short(
        "follower-cut",
        "A follower is cut off from all others, for less than a lease and for two of them.",
        |_| {
            Declared::on(
                flood(15_000)
                    .fault(ms(2_500), ms(1_200), isolated(TargetHost::Follower(0)))
                    .fault(ms(6_000), ms(4_500), isolated(TargetHost::Follower(0))),
                vec![
                    UTILISED,
                    Expect::OnFloor(1, on_floor()),
                    Expect::Back(0, BACK_TICKS),
                    Expect::Back(1, BACK_TICKS),
                    Expect::NobodyElseFalls,
                    Expect::LeaderChanges(0, 0),
                ],
            )
        },
    ),
    short("host-lost", "A host's link is down for two leases.", |_| {
        Declared::on(
            flood(11_500).fault(
                ms(2_500),
                ms(4_500),
                Fault::LinkDown(TargetHost::Follower(0)),
            ),
            vec![
                UTILISED,
                Expect::Back(0, BACK_TICKS),
                Expect::NobodyElseFalls,
            ],
        )
    }),
    // Unlike in `stale-holder`, the host's reports go on, so the leader still asks for its budget if the first
    // unanswered proposal was a mere renewal.
    long(
        "deaf-holder",
        "The host that holds the whole budget stops hearing the leader at the moment at which others need it.",
        |_| {
            let hosts = Needs::ORDINARY.hosts;
            let deaf = Fault::Cut {
                from: Party::Host(TargetHost::Leader),
                to: Party::Host(TargetHost::Follower(0)),
                both: false,
            };
            Declared::on(
                Script::default()
                    .phase("to one follower", alone(hosts, 0, OVERLOAD), ms(2_700))
                    .phase("even flood", even(hosts, 2.0 * OVERLOAD), ms(8_800))
                    .fault(ms(2_700), ms(3_800), deaf)
                    .leader_last(),
                vec![UTILISED, Expect::NobodyElseFalls],
            )
        },
    ),
    long(
        "one-way",
        "The leader can send but not receive; then it can receive but not send.",
        |_| {
            let cut = |from, to| Fault::Cut {
                from,
                to,
                both: false,
            };
            let leader = Party::Host(TargetHost::Leader);
            Declared::on(
                flood(17_000)
                    .fault(ms(2_000), ms(3_500), cut(leader, Party::OtherHosts))
                    .fault(ms(9_500), ms(3_500), cut(Party::OtherHosts, leader)),
                vec![UTILISED],
            )
        },
    ),
    long(
        "reboot",
        "A host loses power, and boots with an empty kernel.",
        |_| {
            Declared::on(
                flood(13_000).fault(
                    ms(2_500),
                    ms(3_000),
                    Fault::PoweredOff(TargetHost::Follower(0)),
                ),
                vec![UTILISED, Expect::NobodyElseFalls],
            )
        },
    ),
    long("join", "A fourth host joins under flood.", |_| {
        let hosts = 4;
        let three = vec![RATE, RATE, RATE, 0.0];
        Declared {
            needs: Needs {
                hosts,
                waiting: 1,
                ..Needs::ORDINARY
            },
            script: Script::default()
                .phase("to three", three, ms(6_500))
                .phase("to all four", even(hosts, 3.0), ms(4_500))
                .fault(ms(2_000), ms(1_000), Fault::Joined),
            expects: vec![UTILISED, Expect::Fair(0.99)],
        }
    }),
    long("ten-join", "Ten hosts join a fleet of two at once.", |_| {
        let hosts = 12;
        let mut two = vec![0.0; hosts];
        two[..2].fill(RATE);
        Declared {
            needs: Needs {
                hosts,
                waiting: 10,
                ..Needs::ORDINARY
            },
            script: Script::default()
                .phase("to two", two, ms(14_000))
                .phase("to all twelve", even(hosts, 3.0), ms(6_000))
                .fault(ms(2_000), ms(1_000), Fault::Joined),
            expects: vec![UTILISED],
        }
    }),
];
