//! Tests of rule 10, *members*: the leader requests a change of voters.

use std::time::Duration;

use weir_coord_core::{
    follower::Follower,
    leader::{Command, Input},
    timing::Timing,
};
use weir_model::{NodeId, message::FromNode};

use crate::{
    fleet::{BEGINNING, TIMING, id, leader_with, member, new_node},
    limits::limit,
    node,
};

/// Runs four idle members for a minute, of which the third is powered off after 3 s. Returns the requested changes by tick.
fn requested_changes(timing: Timing) -> Vec<(u32, Vec<NodeId>)> {
    let mut now = BEGINNING;
    let limit = limit("web", 100_000, 10_000, 0, false);
    let members = (1..=4).map(member).collect();
    let mut leader = leader_with(timing, (1, 1), 1..=3, members, limit, now);
    let mut nodes: Vec<Follower> = (1..=4).map(new_node).collect();
    let mut asked = Vec::new();
    for tick in 0..600 {
        now = now + timing.tick;
        // The third node, a voter, is powered off.
        let is_up = |number: usize| number != 3 || tick < 30;
        for number in (1..=4).filter(|number| is_up(*number)) {
            let report = FromNode::Report(nodes[number - 1].report(now, &[]));
            leader.handle(Input::FromNode(report), now);
        }
        leader.handle(Input::Tick(Duration::ZERO), now);
        while let Some(command) = leader.poll_command() {
            match command {
                // The change fails, because the shell cannot write it.
                Command::ChangeVoters(voters) => asked.push((tick, voters)),
                Command::Send { to, message } => {
                    let number = (1..=4).find(|number| id(*number) == to).unwrap();
                    if is_up(number) {
                        let node = &mut nodes[number - 1];
                        node.handle(message, now);
                        for answer in node::answers(node, now) {
                            leader.handle(Input::FromNode(answer), now);
                        }
                    }
                }
                Command::StepDown(reason) => panic!("{reason:?}"),
                _ => {}
            }
        }
    }
    asked
}

/// A change may fail because ZooKeeper has no quorum, or because the leader has no candidacy. Without repetition, the
/// fleet continues with a lost voter until it loses the next one.
#[test]
fn a_failed_change_of_voters_is_requested_again() {
    let asked = requested_changes(TIMING);
    let voters = vec![id(1), id(2), id(4)];
    assert!(asked.iter().all(|(_, asked)| *asked == voters), "{asked:?}");
    assert!(
        asked.len() > 1,
        "requested only once in a minute: {asked:?}"
    );
}

/// An idle fleet renews a long lease so seldom that its members' last answers are many ticks old.
#[test]
fn a_lost_voter_is_replaced_under_a_long_lease() {
    for seconds in [5, 6, 10, 30] {
        let lease = Duration::from_secs(seconds);
        let asked = requested_changes(Timing { lease, ..TIMING });
        let first = asked.first().map(|(_, voters)| &voters[..]);
        assert_eq!(first, Some(&[id(1), id(2), id(4)][..]), "lease {lease:?}");
    }
}
