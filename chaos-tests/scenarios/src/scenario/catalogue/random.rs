//! Scenario with random faults.

use weir_reference::rng::Rng;

use super::{OVERLOAD, UTILISED, isolated, long, skewed};
use crate::{
    scenario::{
        declared::Declared,
        runner::Scenario,
        testbed::{Needs, alone, even, ms},
    },
    stage::{Fault, Party, Script, Server, TargetHost},
};

pub(super) const SCENARIOS: &[Scenario] = &[
    // Draws random faults at random times. Only unconditional guarantees are expected, and that the fleet is
    // healthy at the end.
    long(
        "random",
        "The seed chooses random faults and their times.",
        |seed| {
            let mut rng = Rng::new(seed);
            let length = 30_000;
            let hosts = Needs::ORDINARY.hosts;
            let mut script = Script::default();
            let mut left = length - 8_000;
            while left > 0 {
                let stretch = (1_000 + rng.below(5_000)).min(left);
                left -= stretch;
                let rates = match rng.below(3) {
                    0 => alone(hosts, rng.index(hosts), OVERLOAD),
                    1 => skewed(rng.index(hosts)),
                    _ => even(hosts, OVERLOAD),
                };
                script = script.phase("", rates, ms(stretch));
            }
            script = script.phase("even flood", even(hosts, OVERLOAD), ms(8_000));
            for _ in 0..4 + rng.below(5) {
                let begins = 1_000 + rng.below(length - 15_000);
                let lasts = 200 + rng.below(5_000);
                let fault = random_fault(&mut rng);
                script = script.fault(ms(begins), ms(lasts), fault);
            }
            Declared::on(script, vec![UTILISED])
        },
    ),
];

fn random_fault(rng: &mut Rng) -> Fault {
    let who = match rng.below(3) {
        0 => TargetHost::Leader,
        1 => TargetHost::Follower(0),
        _ => TargetHost::Follower(1),
    };
    let server = match rng.below(3) {
        0 => Server::Leader,
        1 => Server::Follower,
        _ => Server::Majority,
    };
    let cut = |from, to, both| Fault::Cut { from, to, both };
    match rng.below(15) {
        0..=2 => Fault::Killed(who),
        3 | 4 => Fault::Paused(who),
        5 => Fault::Upgraded(who),
        6 => Fault::LinkDown(who),
        7 => isolated(who),
        8 => cut(Party::Host(who), Party::OtherHosts, rng.one_in(2)),
        9 => cut(Party::OtherHosts, Party::Host(who), false),
        10 => cut(Party::Host(who), Party::Servers, rng.one_in(2)),
        11 => Fault::Rough {
            lost: 5 + rng.below(20) as u8,
            repeated: rng.below(30) as u8,
            reset: rng.below(50) as u16,
        },
        12 => Fault::ServersPaused(server),
        13 => Fault::Slow {
            delay: ms(rng.below(80)),
            jitter: ms(1 + rng.below(100)),
        },
        _ => Fault::PoweredOff(who),
    }
}
