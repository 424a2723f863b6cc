//! Tests of a member without a fleet: its reactions to ZooKeeper.

use std::time::Duration;

use weir_coord_core::{
    candidacy::QueuePosition,
    member::{Member, MemberConfig, Output, Request},
    record::{Roster, TermRecord},
    rules::Rules,
};
use weir_model::Incarnation;

use crate::fleet::{BEGINNING, TIMING, id, member};

fn registered(number: usize) -> Member {
    let mut node = Member::new(MemberConfig {
        node: id(number),
        address: String::new(),
        timing: TIMING,
        rules: Rules::ALL,
        partitions: weir_model::partition::PARTITIONS,
    });
    let _ = node.registered(Incarnation(1));
    let _ = node.set_term(TermRecord::NO_LEADER, BEGINNING);
    node
}

fn requests(node: &mut Member) -> Vec<Request> {
    std::iter::from_fn(|| node.poll_output())
        .filter_map(|output| match output {
            Output::ZooKeeper(request) => Some(request),
            _ => None,
        })
        .collect()
}

#[test]
fn the_first_candidate_takes_over() {
    let mut node = registered(1);
    node.set_queue_position(QueuePosition::Lowest, BEGINNING);
    assert!(matches!(requests(&mut node)[..], [Request::TakeOver(_)]));
}

/// Its new session may have the first candidacy again.
#[test]
fn a_removed_node_gives_way_to_the_next_candidate() {
    let mut node = registered(1);
    let roster = |version, members: &[usize]| Roster {
        version,
        members: members.iter().copied().map(member).collect(),
    };
    let _ = node.set_roster(roster(1, &[1, 2]), BEGINNING);
    let _ = node.set_roster(roster(2, &[2]), BEGINNING);
    assert_eq!(requests(&mut node), [Request::Resign]);

    let mut times = 0;
    for tick in 0..40 {
        let now = BEGINNING + TIMING.tick * tick;
        node.set_queue_position(QueuePosition::Queued, now);
        node.set_queue_position(QueuePosition::Lowest, now);
        node.tick(Duration::ZERO, now);
        let sent = requests(&mut node);
        assert!(sent.iter().all(|request| *request == Request::Resign));
        times += sent.len();
    }
    assert_eq!(times, 2, "once in a lease");
}
