//! A test of rule 10, *members*: a failed change of voters is requested again. It may fail because
//! ZooKeeper has no quorum, or because the leader has no candidacy. Without repetition, the fleet
//! continues with a lost voter until it loses the next one.

use std::time::Duration;

use weir_coord_core::{
    follower::Follower,
    leader::{Command, Input},
};
use weir_model::message::FromNode;

use crate::{
    fleet::{BEGINNING, TIMING, id, leader, member, new_node},
    limits::limit,
    node,
};

#[test]
fn a_failed_change_of_voters_is_requested_again() {
    let mut now = BEGINNING;
    let limit = limit("web", 100_000, 10_000, 0, false);
    let members = (1..=4).map(member).collect();
    let mut leader = leader((1, 1), 1..=3, members, limit, now);
    let mut nodes: Vec<Follower> = (1..=4).map(new_node).collect();
    let mut asked = Vec::new();
    for tick in 0..600 {
        now = now + TIMING.tick;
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
    let voters = vec![id(1), id(2), id(4)];
    assert!(asked.iter().all(|(_, asked)| *asked == voters), "{asked:?}");
    assert!(
        asked.len() > 1,
        "requested only once in a minute: {asked:?}"
    );
}
