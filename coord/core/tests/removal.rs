//! Tests of rule 10, *members*: the removal of members.
//!
//! The last member is not removed. It votes, and no other member could replace it as a voter. So it
//! would give back its whole share but never leave: a fleet whose only member holds nothing.
//! Guarantee 1.

use std::{collections::BTreeMap, time::Duration};

use weir_coord_core::{
    follower::Follower,
    leader::{Command, Input, Leader},
    record::{MemberRecord, StoreOutcome},
};
use weir_model::{
    Limit, Nanos, NodeId,
    message::{FromNode, LimitReport},
};

use crate::{
    fleet::{self, BEGINNING, TIMING, id, member, new_node},
    limits::limit,
    node,
};

const ONLY: usize = 1;
/// The leader and only voter.
const OTHER: usize = 2;

/// Returns a limit without floors.
fn the_limit() -> Limit {
    limit("web", 100_000, 10_000, 0, true)
}

/// A fleet with one leader, which is the only voter. All members that have power are connected.
struct World {
    leader: Leader,
    nodes: BTreeMap<NodeId, Follower>,
    /// A node that receives no messages.
    disconnected: Option<NodeId>,
    now: Nanos,
    /// The leader's commands for members and voters.
    asked: Vec<Command>,
}

impl World {
    fn new(number: usize, members: Vec<MemberRecord>) -> Self {
        let with_power = [ONLY, OTHER].into_iter().filter(|number| {
            let mut members = members.iter();
            members.any(|member| member.node == id(*number) && !member.is_powered_off)
        });
        let nodes = with_power
            .map(|number| (id(number), new_node(number)))
            .collect();
        let now = BEGINNING;
        Self {
            leader: fleet::leader((number, 1), [number], members, the_limit(), now),
            nodes,
            disconnected: None,
            now,
            asked: Vec::new(),
        }
    }

    fn ticks(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.now = self.now + TIMING.tick;
            let row = LimitReport {
                limit: the_limit().id,
                ..LimitReport::default()
            };
            for node in self.nodes.values() {
                let report = FromNode::Report(node.report(self.now, &[row]));
                self.leader.handle(Input::FromNode(report), self.now);
            }
            self.leader.handle(Input::Tick(Duration::ZERO), self.now);
            while let Some(command) = self.leader.poll_command() {
                match command {
                    Command::Remove(_) | Command::ChangeVoters(_) => self.asked.push(command),
                    Command::Admit(record) => {
                        let admitted = Input::Admitted {
                            node: record.node,
                            outcome: StoreOutcome::Committed,
                        };
                        self.leader.handle(admitted, self.now);
                    }
                    Command::Send { to, message } if self.disconnected != Some(to) => {
                        let node = self.nodes.get_mut(&to).unwrap();
                        node.handle(message, self.now);
                        for answer in node::answers(node, self.now) {
                            self.leader.handle(Input::FromNode(answer), self.now);
                        }
                    }
                    _ => {}
                }
            }
        }
    }
}

#[test]
fn the_last_member_keeps_its_share() {
    let mut world = World::new(ONLY, vec![member(ONLY)]);
    world.ticks(30);
    let remove = Input::Remove {
        node: id(ONLY),
        is_powered_off: false,
    };
    world.leader.handle(remove, world.now);
    world.ticks(570);
    let grants = world.nodes[&id(ONLY)].held();
    let held: u64 = grants.map(|grant| grant.effective(world.now).rate.0).sum();
    assert!(
        !world.asked.is_empty() || held > 0,
        "it is still a member and holds {held}"
    );
}

#[test]
fn the_last_running_member_keeps_its_share_beside_an_absent_one() {
    let mut world = World::new(ONLY, vec![member(ONLY), member(OTHER)]);
    world.nodes.remove(&id(OTHER));
    world.disconnected = Some(id(OTHER));
    world.ticks(30);
    let remove = |number, is_powered_off| Input::Remove {
        node: id(number),
        is_powered_off,
    };
    world.leader.handle(remove(ONLY, false), world.now);
    world.ticks(100);
    let mut grants = world.nodes[&id(ONLY)].held();
    assert!(grants.any(|grant| grant.effective(world.now).rate.0 > 0));
    drop(grants);
    world.leader.handle(remove(OTHER, true), world.now);
    world.ticks(10);
    assert_eq!(world.asked, [Command::Remove(id(OTHER))]);
}

/// The order in the roster does not matter: a member is not the last one just because others follow
/// it.
#[test]
fn powered_off_members_are_removed() {
    let without_power = MemberRecord {
        is_powered_off: true,
        ..member(ONLY)
    };
    let mut world = World::new(OTHER, vec![without_power, member(OTHER)]);
    world.ticks(30);
    assert_eq!(world.asked.first(), Some(&Command::Remove(id(ONLY))));
}

/// The member has no floors to give back. But it must have stopped using its unleased share before
/// another member gets its slot.
#[test]
fn a_member_is_removed_after_it_gave_up_its_unleased_share() {
    let mut world = World::new(OTHER, vec![member(ONLY), member(OTHER)]);
    world.ticks(30);
    world.disconnected = Some(id(ONLY));
    let remove = Input::Remove {
        node: id(ONLY),
        is_powered_off: false,
    };
    world.leader.handle(remove, world.now);
    world.ticks(100);
    assert_eq!(world.asked, [], "the member has not received the proposal");
    world.disconnected = None;
    world.ticks(100);
    assert_eq!(world.asked.first(), Some(&Command::Remove(id(ONLY))));
}

/// `weir remove` returns when the roster lacks the member, which may be before the result of the write.
#[test]
fn a_member_is_not_shown_once_the_roster_lacks_it() {
    let mut world = World::new(OTHER, vec![member(ONLY), member(OTHER)]);
    world.ticks(30);
    let remove = Input::Remove {
        node: id(ONLY),
        is_powered_off: false,
    };
    world.leader.handle(remove, world.now);
    world.ticks(10);
    assert_eq!(world.asked.first(), Some(&Command::Remove(id(ONLY))));
    assert_eq!(world.leader.view(world.now).len(), 2);
    let roster = Input::Members(vec![member(OTHER)]);
    world.leader.handle(roster, world.now);
    assert_eq!(world.leader.view(world.now).len(), 1);
}
