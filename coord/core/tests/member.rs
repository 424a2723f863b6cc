//! Tests of a member without a fleet: its reactions to ZooKeeper.

use std::time::Duration;

use weir_coord_core::{
    candidacy::QueuePosition,
    member::{
        Event, HostUpdate, Inherited, Leadership, Member, MemberConfig, Output, RecordsAge,
        Request, VoterAnswer,
    },
    record::{LiveNode, LiveRecord, PolicyRecord, Roster, TermRecord},
    rules::Rules,
};
use weir_model::{
    Generation, Incarnation, PolicyVersion, Term,
    clock::FleetClock,
    message::{Commit, FromNode, ProposalId, Propose, Refuse, Timestamp, ToNode},
    policy::PartsPerMillion,
};

use crate::{
    fleet::{BEGINNING, TIMING, id, member, new_node},
    node::answers,
};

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

fn roster(version: i32, members: &[usize]) -> Roster {
    Roster {
        version,
        members: members.iter().copied().map(member).collect(),
    }
}

fn term(term: u64, leader: usize) -> TermRecord {
    TermRecord {
        term: Term(term),
        leader: Some(id(leader)),
        voters: (1..=3).map(id).collect(),
        loan: Duration::ZERO,
        is_voted: true,
        ..TermRecord::NO_LEADER
    }
}

/// Returns the proposal that comes before a removal.
fn withdrawal() -> ToNode {
    ToNode::Propose(empty_proposal())
}

fn empty_proposal() -> Propose {
    Propose {
        position: ProposalId::default(),
        leader: id(2),
        policy: PolicyVersion(0),
        replaced: None,
        anchor: Timestamp::default(),
        lease: Duration::ZERO,
        membership: None,
        period: None,
        rows: Default::default(),
        hot: None,
        register: None,
    }
}

fn position(generation: u64) -> ProposalId {
    ProposalId {
        term: Term(2),
        generation: Generation(generation),
    }
}

fn proposal_to(incarnation: u64, generation: u64) -> ToNode {
    let anchor = Timestamp {
        incarnation: Incarnation(incarnation),
        at: BEGINNING,
    };
    ToNode::Propose(Propose {
        position: position(generation),
        anchor,
        ..empty_proposal()
    })
}

fn commit_with_median(generation: u64, median: i64) -> ToNode {
    ToNode::Commit(Commit {
        position: position(generation),
        may_stop: false,
        boot_unix_ms: Some(median),
        borrowed: PartsPerMillion(0),
    })
}

/// A median is relative to the boot clock in the reports that the leader has, which may be those of an earlier boot.
#[test]
fn a_median_counts_only_after_a_proposal_to_this_incarnation() {
    let mut node = registered(1);
    for (message, clock) in [
        (proposal_to(0, 5), FleetClock::Unknown),
        (commit_with_median(5, 1_000), FleetClock::Unknown),
        (proposal_to(1, 6), FleetClock::Unknown),
        (proposal_to(1, 7), FleetClock::Unknown),
        (commit_with_median(6, 9_000), FleetClock::Median(9_000)),
        (commit_with_median(5, 1_000), FleetClock::Median(9_000)),
    ] {
        node.record_leader_message(&message, BEGINNING);
        assert_eq!(node.fleet_clock(), clock, "{message:?}");
    }
}

/// After ZooKeeper has lost data, a host keeps the higher number in its reports.
#[test]
fn a_median_counts_after_a_registration_with_a_lower_number() {
    let mut node = registered(1);
    let _ = node.registered(Incarnation(1_000));
    let _ = node.registered(Incarnation(20));
    node.record_leader_message(&proposal_to(1_000, 5), BEGINNING);
    node.record_leader_message(&commit_with_median(5, 9_000), BEGINNING);
    assert_eq!(node.fleet_clock(), FleetClock::Median(9_000));
}

/// Rule 20: ZooKeeper loses its data between the write of `term` and the read of the roster.
#[test]
fn no_term_begins_with_an_older_roster_than_its_record_names() {
    for (newer_by, leads) in [(0, true), (1, false)] {
        let mut node = registered(1);
        let inherited = three_members();
        let record = TermRecord {
            roster_version: inherited.roster.version + newer_by,
            ..term(1, 1)
        };
        node.begin_term(record, inherited, BEGINNING);
        assert_eq!(node.leader().is_some(), leads);
    }
}

/// Guarantee 8: ZooKeeper's answer to the take-over arrives after the term of another node.
#[test]
fn an_overtaken_candidate_follows_the_later_leader() {
    let mut node = registered(1);
    node.set_queue_position(QueuePosition::Lowest, BEGINNING);
    let _ = node.set_term(term(2, 2), BEGINNING);
    node.begin_term(term(1, 1), three_members(), BEGINNING);
    assert!(node.leader().is_none());
    let followed = std::iter::from_fn(|| node.poll_output()).filter_map(|output| match output {
        Output::Follow(leader) => Some(leader.map(|(leader, _)| leader)),
        _ => None,
    });
    assert_eq!(followed.last(), Some(Some(id(2))));
}

#[test]
fn a_distant_candidate_gives_way_once_for_each_newcomer_while_the_leader_is_heard() {
    let mut node = registered(1);
    let _ = node.set_term(term(2, 2), BEGINNING);
    node.set_queue_position(QueuePosition::After(id(2)), BEGINNING);
    let gives_way = |node: &mut Member, now| {
        node.note_distance(now);
        let requests = requests(node);
        requests.iter().any(|one| matches!(one, Request::Resign))
    };
    assert!(!gives_way(&mut node, BEGINNING + TIMING.leader_timeout()));
    assert!(gives_way(&mut node, BEGINNING));
    assert!(!gives_way(&mut node, BEGINNING));

    let record = LiveRecord {
        node: id(3),
        name: String::new(),
        address: String::new(),
        version: String::new(),
        weight: 1,
        boot_id: String::new(),
        reads: 0,
        zone: None,
        limit_slots: None,
    };
    let incarnation = Incarnation(7);
    node.set_live(vec![LiveNode {
        record,
        incarnation,
    }]);
    assert!(gives_way(&mut node, BEGINNING));
}

#[test]
fn a_drain_that_is_repeated_in_a_later_term_reaches_the_roster() {
    for terms_after_request in [0, 1] {
        let mut node = registered(1);
        let begin_term = |node: &mut Member, number| {
            let record = TermRecord {
                voters: vec![id(1)],
                ..term(number, 1)
            };
            let inherited = Inherited {
                roster: roster(2, &[1, 2]),
                in_force: PolicyRecord::settled(PolicyVersion(0)),
                partitions: None,
            };
            node.begin_term(record, inherited, BEGINNING);
        };
        begin_term(&mut node, 2);
        node.drain(id(2), true, BEGINNING);
        for later in 0..terms_after_request {
            begin_term(&mut node, 3 + later);
            node.drain(id(2), true, BEGINNING);
        }
        let mut voter = new_node(1);
        let mut drained = Vec::new();
        for now in (1..50).map(|tick| BEGINNING + TIMING.tick * tick) {
            node.tick(Duration::ZERO, now);
            while let Some(output) = node.poll_output() {
                match output {
                    Output::Send { to, message } if to == id(1) => voter.handle(message, now),
                    Output::ZooKeeper(Request::Admit(record)) if record.is_drained => {
                        drained.push(record.node)
                    }
                    _ => {}
                }
            }
            for message in answers(&mut voter, now) {
                node.handle_message(message, now);
            }
        }
        assert_eq!(drained, [id(2)], "{terms_after_request} later terms");
    }
}

/// Returns a leader that has asked for a term with more voters, and whose present term a node has refused since.
fn leader_between_terms() -> Member {
    let mut node = registered(1);
    let record = TermRecord {
        voters: vec![id(1)],
        ..term(2, 1)
    };
    let _ = node.set_term(record.clone(), BEGINNING);
    node.begin_term(record, three_members(), BEGINNING);
    let mut followers = [1, 2, 3].map(|number| (id(number), new_node(number)));
    for (_, follower) in &mut followers {
        follower.set_policy(PolicyVersion(0), []);
    }
    for now in (1..200).map(|tick| BEGINNING + TIMING.tick * tick) {
        node.tick(Duration::ZERO, now);
        while let Some(output) = node.poll_output() {
            match output {
                Output::Send { to, message } => {
                    let receiver = followers.iter_mut().find(|(node, _)| *node == to);
                    receiver.unwrap().1.handle(message, now);
                }
                Output::ZooKeeper(Request::TakeOver(_)) => {
                    let refusal = Refuse {
                        node: id(1),
                        promised: Term(3),
                        leader: None,
                        policy: PolicyVersion(0),
                    };
                    node.handle_message(FromNode::Refuse(refusal), now);
                    return node;
                }
                _ => {}
            }
        }
        for (_, follower) in &mut followers {
            node.handle_message(FromNode::Report(follower.report(now, &[])), now);
            for message in answers(follower, now) {
                node.handle_message(message, now);
            }
        }
    }
    panic!("the leader has asked for no further term");
}

fn three_members() -> Inherited {
    Inherited {
        roster: roster(3, &[1, 2, 3]),
        in_force: PolicyRecord::settled(PolicyVersion(0)),
        partitions: None,
    }
}

#[test]
fn a_leader_that_replaces_its_own_term_resigns_only_if_that_fails() {
    for succeeds in [true, false] {
        let mut node = leader_between_terms();
        assert!(node.leader().is_none() && node.keeps_the_lead());
        match succeeds {
            true => node.begin_term(term(3, 1), three_members(), BEGINNING),
            false => node.take_over_failed(false, BEGINNING),
        }
        assert_eq!(node.keeps_the_lead(), succeeds);
        let has_resigned = std::iter::from_fn(|| node.poll_output())
            .any(|output| matches!(output, Output::Log(Event::Resigned { .. })));
        assert_eq!(has_resigned, !succeeds);
    }
}

#[test]
fn a_member_that_was_dropped_while_away_wants_to_join_again() {
    let mut node = registered(1);
    let _ = node.set_roster(roster(1, &[1, 2]), BEGINNING);
    let update = node.set_roster(roster(2, &[2]), BEGINNING);
    assert_eq!(update, Some(HostUpdate::Member(None)));
    assert!(!node.is_removed());
}

#[test]
fn a_member_of_a_roster_that_a_repair_has_replaced_wants_to_join_again() {
    for (members, is_removed) in [(&[2, 3, 4][..], false), (&[], true)] {
        let mut node = registered(1);
        let _ = node.set_roster(roster(1, &[1]), BEGINNING);
        node.record_leader_message(&withdrawal(), BEGINNING);
        let _ = node.set_roster(roster(5, members), BEGINNING);
        assert_eq!(node.is_removed(), is_removed);
    }
}

#[test]
fn older_records_are_not_accepted() {
    let mut node = registered(1);
    let _ = node.set_term(term(5, 2), BEGINNING);
    let _ = node.set_roster(roster(9, &[1, 2, 3]), BEGINNING);
    assert_eq!(node.set_roster(roster(4, &[2]), BEGINNING), None);
    assert!(node.sees_data_loss());
    for older in [term(4, 2), term(5, 3), TermRecord::NO_LEADER] {
        let _ = node.set_term(older, BEGINNING);
        assert_eq!(node.term(), Some(&term(5, 2)));
    }
    assert_eq!(node.members().len(), 3);

    // The roster of the repair has a lower version too, and may be read before its term.
    assert_eq!(node.set_roster(roster(6, &[1, 2]), BEGINNING), None);
    let repaired = TermRecord {
        roster_version: 6,
        ..term(6, 2)
    };
    let _ = node.set_term(repaired, BEGINNING);
    assert!(!node.sees_data_loss());
    assert_eq!(node.members().len(), 2);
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
    let _ = node.set_roster(roster(1, &[1, 2]), BEGINNING);
    node.record_leader_message(&withdrawal(), BEGINNING);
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

#[test]
fn a_late_proposal_does_not_hide_a_removal() {
    let mut node = registered(1);
    let _ = node.set_roster(roster(1, &[1, 2]), BEGINNING);
    node.record_leader_message(&proposal(2, Duration::ZERO), BEGINNING);
    node.record_leader_message(&proposal(1, TIMING.lease), BEGINNING);
    let _ = node.set_roster(roster(2, &[2]), BEGINNING);
    assert!(node.is_removed());
}

/// Rule 18: the only voter of term 1 has followed term 2, whose record it had not read when ZooKeeper lost it.
#[test]
fn a_former_voter_leaves_the_repair_to_the_leader_of_a_later_term() {
    let mut node = registered(1);
    node.set_connected(true);
    let known = TermRecord {
        voters: vec![id(1)],
        ..term(1, 1)
    };
    let _ = node.set_term(known, BEGINNING);
    node.record_leader_message(&proposal(2, TIMING.lease), BEGINNING);
    let _ = node.set_term(TermRecord::NO_LEADER, BEGINNING);
    let answer = VoterAnswer {
        voter: id(2),
        term: Term(1),
        suspects: false,
        newest: None,
        leadership: Some(Leadership::Missing(RecordsAge {
            voters_since: None,
            term: Term(2),
            roster_version: None,
        })),
    };
    let mut repairs = |ticks: std::ops::Range<u32>, answer: Option<&VoterAnswer>| {
        for now in ticks.map(|tick| BEGINNING + TIMING.tick * tick) {
            if let Some(answer) = answer {
                node.record_answer(answer.clone(), now);
            }
            node.tick(Duration::ZERO, now);
        }
        let requests = requests(&mut node);
        requests
            .iter()
            .any(|one| matches!(one, Request::TakeOver(_)))
    };
    assert!(!repairs(0..30, Some(&answer)));
    assert!(repairs(30..60, None), "that leader is gone");
}

/// Returns a proposal of node 2 in a term.
fn proposal(term: u64, lease: Duration) -> ToNode {
    let mut message = withdrawal();
    if let ToNode::Propose(propose) = &mut message {
        propose.position.term = Term(term);
        propose.lease = lease;
    }
    message
}
