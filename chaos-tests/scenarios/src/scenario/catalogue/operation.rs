//! Scenarios with upgrades, policy changes, clock changes and exhausted descriptors.

use super::{OVERLOAD, UTILISED, flood, long, on_floor, reused, short};
use crate::{
    scenario::{
        declared::Declared,
        expect::{Edge, Expect},
        runner::Scenario,
        testbed::{Needs, RATE, even, ms},
    },
    stage::{Fault, Script, TargetHost},
};

pub(super) const SCENARIOS: &[Scenario] = &[
    // Replaces one daemon after the other, the leader last. The operator waits W after each start: until then
    // the daemon abstains as a voter, and two abstentions of three voters would leave no majority.
    short(
        "upgrade",
        "One daemon after the other is replaced under flood.",
        |_| {
            let upgraded =
                |script: Script, at, who| script.fault(ms(at), ms(100), Fault::Upgraded(who));
            let script = upgraded(flood(17_000), 2_000, TargetHost::Follower(0));
            let script = upgraded(script, 6_500, TargetHost::Follower(1));
            let script = upgraded(script, 11_000, TargetHost::Leader);
            Declared::on(
                script,
                vec![UTILISED, Expect::NeverUnder(0.9, 300), Expect::NobodyFalls],
            )
        },
    ),
    long(
        "policy-change",
        "The rate is halved under flood, and doubled again.",
        |_| {
            let lower = (RATE / 2.0) as u64;
            Declared::on(
                flood(13_000)
                    .fault(ms(2_500), ms(1_000), Fault::Rate(lower))
                    .fault(ms(8_000), ms(1_000), Fault::Rate(RATE as u64)),
                vec![
                    UTILISED,
                    Expect::BudgetAfter(0, RATE / 2.0),
                    Expect::NobodyElseFalls,
                ],
            )
        },
    ),
    long(
        "unconfirmed-change",
        "A change on trial is undone automatically under flood.",
        |_| {
            let trial = Fault::Trial {
                rate: (RATE / 2.0) as u64,
                within: ms(3_000),
            };
            Declared::on(
                flood(12_000).fault(ms(2_500), ms(4_500), trial),
                vec![
                    UTILISED,
                    Expect::BudgetAfter(0, RATE / 2.0),
                    Expect::NobodyElseFalls,
                ],
            )
        },
    ),
    long(
        "drain",
        "A host gives its share back under flood, and takes part again.",
        |_| {
            Declared::on(
                flood(12_000).fault(
                    ms(2_500),
                    ms(4_000),
                    Fault::Drained(TargetHost::Follower(0)),
                ),
                vec![
                    UTILISED,
                    Expect::OnFloor(0, ms(1_500)),
                    Expect::Recovery(Edge::Begin, ms(1_500)),
                    Expect::NobodyElseFalls,
                ],
            )
        },
    ),
    // The second reboot comes W after the first, when the first host votes again.
    long(
        "locked-reboots",
        "A follower, then the leader reboots with `weir lock --keep --drain` under flood.",
        |_| {
            let rebooted =
                |script: Script, at, who| script.fault(ms(at), ms(2_000), Fault::Rebooted(who));
            let script = rebooted(flood(18_000), 2_000, TargetHost::Follower(0));
            let script = rebooted(script, 10_000, TargetHost::Leader);
            Declared::on(
                script,
                vec![
                    UTILISED,
                    Expect::NeverUnder(0.9, 300),
                    Expect::NobodyElseFalls,
                ],
            )
        },
    ),
    // Removes the leader from the fleet while it runs.
    long(
        "leader-removed",
        "An operator removes the running leader.",
        |_| {
            let hosts = 4;
            Declared {
                needs: Needs {
                    hosts,
                    ..Needs::ORDINARY
                },
                script: Script::default()
                    .phase("even flood", even(hosts, OVERLOAD), ms(13_000))
                    .fault(ms(2_500), ms(500), Fault::Removed(TargetHost::Leader)),
                expects: vec![
                    UTILISED,
                    Expect::GivenBack(0, on_floor()),
                    Expect::Recovery(Edge::Begin, reused()),
                    Expect::LeaderChanges(1, 2),
                    Expect::NobodyElseFalls,
                ],
            }
        },
    ),
    long(
        "no-descriptors",
        "Two daemons run out of file descriptors.",
        |_| {
            Declared::on(
                flood(10_000)
                    .fault(
                        ms(2_000),
                        ms(4_000),
                        Fault::NoDescriptors(TargetHost::Leader),
                    )
                    .fault(
                        ms(2_500),
                        ms(3_500),
                        Fault::NoDescriptors(TargetHost::Follower(0)),
                    ),
                vec![UTILISED, Expect::NoMissedTick, Expect::LeaderChanges(0, 0)],
            )
        },
    ),
    // Stops a daemon, so that no process reads its ring. It samples every packet under low traffic, so the
    // following flood fills the ring at once. The kernel counts samples without room.
    long(
        "full-ring",
        "The ring of events is not read while most packets are dropped.",
        |_| {
            let flooded = vec![RATE * 5.0, RATE / 2.0, RATE / 2.0];
            Declared::on(
                Script::default()
                    .phase("next to nothing", vec![RATE / 20.0; 3], ms(2_500))
                    .phase("mostly to one", flooded, ms(8_000))
                    .fault(ms(2_300), ms(1_800), Fault::Paused(TargetHost::Host(0))),
                vec![UTILISED, Expect::RingFull(0)],
            )
        },
    ),
    short(
        "clock-jump",
        "Wall clocks jump by hours and days, including the leader's.",
        |_| {
            let day = 86_400;
            let script = flood(11_000)
                .fault(
                    ms(2_000),
                    ms(3_000),
                    Fault::WallClock(TargetHost::Leader, day),
                )
                .fault(
                    ms(3_000),
                    ms(3_000),
                    Fault::WallClock(TargetHost::Follower(0), -day),
                )
                .fault(
                    ms(4_000),
                    ms(4_000),
                    Fault::WallClock(TargetHost::Follower(1), 3_600),
                )
                .fault(
                    ms(6_000),
                    ms(2_000),
                    Fault::WallClock(TargetHost::Leader, -3_600),
                );
            Declared {
                needs: Needs {
                    wall_clocks: true,
                    ..Needs::ORDINARY
                },
                script,
                expects: vec![
                    Expect::Utilisation(0.97),
                    Expect::NoMissedTick,
                    Expect::NobodyFalls,
                    Expect::LeaderChanges(0, 0),
                    Expect::Fair(0.99),
                ],
            }
        },
    ),
];
