//! A leader whose thread is busy lengthens the period of reports and plans, but not that of its signs
//! of life. Otherwise one lost message would look like a lost leader.

use std::time::Duration;

use weir_coord_core::leader::{Command, Input};
use weir_model::message::{FromNode, ToNode};

use crate::{
    fleet::{BEGINNING, TIMING, id, leader, member, new_node},
    limits::limit,
    node,
};

const NODES: usize = 6;
const VOTERS: usize = 3;
const TICKS: usize = 400;

/// Runs a leader that needs this time for the reports of all nodes. Returns each node's messages by tick:
/// none, a commit alone, or a proposal.
fn messages(work: Duration) -> Vec<Vec<Option<bool>>> {
    let mut now = BEGINNING;
    let members = (1..=NODES).map(member).collect();
    let limit = limit("web", 100_000, 10_000, 0, false);
    let mut leader = leader((1, 1), 1..=VOTERS, members, limit, now);
    let mut nodes: Vec<_> = (1..=NODES).map(new_node).collect();
    let mut received = vec![Vec::new(); NODES];
    for _ in 0..TICKS {
        now = now + TIMING.tick;
        received.iter_mut().for_each(|ticks| ticks.push(None));
        let mut reports = 0;
        for node in &mut nodes {
            if node.begin_report(now) {
                reports += 1;
                let report = FromNode::Report(node.report(now, &[]));
                leader.handle(Input::FromNode(report), now);
            }
        }
        leader.handle(Input::Tick(work * reports / NODES as u32), now);
        while let Some(command) = leader.poll_command() {
            if let Command::Send { to, message } = command {
                let index = (0..NODES).find(|index| id(index + 1) == to).unwrap();
                let is_proposal = matches!(message, ToNode::Propose(_));
                let latest = received[index].last_mut().unwrap();
                *latest = (*latest).max(Some(is_proposal));
                nodes[index].handle(message, now);
                for answer in node::answers(&mut nodes[index], now) {
                    leader.handle(Input::FromNode(answer), now);
                }
            }
        }
    }
    received
}

#[test]
fn nodes_hear_a_busy_leader_as_often_as_before() {
    for (work_ms, ticks) in [(100, 2), (150, 4)] {
        let received = messages(Duration::from_millis(work_ms));
        for (index, received) in received.iter().enumerate() {
            let settled = &received[TICKS - 120..];
            let proposals = settled.iter().filter(|message| **message == Some(true));
            assert_eq!(proposals.count(), settled.len() / ticks, "{received:?}");
            let silence = if index < VOTERS { 1 } else { 2 };
            let is_heard = |ticks: &[Option<bool>]| ticks.iter().any(Option::is_some);
            assert!(settled.windows(silence).all(is_heard), "{received:?}");
        }
    }
}
