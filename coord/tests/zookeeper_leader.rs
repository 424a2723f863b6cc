//! Terms and a leader's writes, with a real server and an unreliable network.

use weir_coord::zookeeper::{Event, RosterError, TakeOverFailure};
use weir_coord_core::{
    member::TakeOver,
    record::{MemberRecord, StoreOutcome},
};
use weir_model::Term;
use weir_testkit::{Fault, Proxy, request};
use zookeeper_client::Client;

use crate::support::{
    self, DEADLINE, Node, SESSION, SHORT_SESSION, candidates, id, member, observer, server,
    settings, stored_term, take_over, until,
};

#[tokio::test]
async fn a_new_term_is_above_the_stored_and_the_promised_one() {
    let server = server();
    let mut node = Node::spawn(1, settings(&server.connect_string(), SESSION));
    node.until_event(Event::Standing).await;
    assert_eq!(node.take_over(0).await.term, Term(1));
    assert_eq!(node.take_over(7).await.term, Term(8));
    assert_eq!(node.take_over(3).await.term, Term(9));
    let observer = observer(&server).await;
    assert_eq!(stored_term(&observer).await.leader, Some(id(1)));
}

#[tokio::test]
async fn no_term_has_two_leaders() {
    const ROUNDS: usize = 20;
    let server = server();
    let mut nodes = candidates(&server, 3).await;
    let mut taken = Vec::new();
    for _ in 0..ROUNDS {
        for node in &nodes {
            node.zookeeper
                .take_over(support::take_over(node.number, 0))
                .unwrap();
        }
        for node in &mut nodes {
            let answer = node.until("an answer", |event| match event {
                Event::TakenOver { record, .. } => Some(Some(record.term)),
                Event::TakeOverFailed {
                    reason: TakeOverFailure::Superseded,
                } => Some(None),
                Event::TakeOverFailed { reason } => panic!("{reason}"),
                _ => None,
            });
            taken.extend(answer.await);
        }
    }
    taken.sort();
    let before = taken.len();
    taken.dedup();
    assert_eq!(taken.len(), before, "a term was taken twice: {taken:?}");
    assert!(before >= ROUNDS, "one node wins each race");
    let observer = observer(&server).await;
    assert_eq!(stored_term(&observer).await.term, *taken.last().unwrap());
}

/// Guarantee 1.
#[tokio::test]
async fn a_replaced_leader_is_fenced_and_its_successor_reads_its_records() {
    let server = server();
    let mut old = Node::spawn(1, settings(&server.connect_string(), SESSION));
    old.until_event(Event::Standing).await;
    let term = old.take_over(0).await.term;
    assert_eq!(old.admit(member(1)).await, StoreOutcome::Committed);
    let observer = observer(&server).await;

    let mut new = Node::spawn(2, settings(&server.connect_string(), SESSION));
    new.until_not_standing().await;
    new.zookeeper.take_over(support::take_over(2, 0)).unwrap();
    let (record, inherited) = new.taken_over().await;
    assert_eq!(record.term, term.next());
    assert_eq!(inherited.roster.members, [member(1)]);

    assert_eq!(old.admit(member(2)).await, StoreOutcome::Fenced);
    assert_eq!(members(&observer).await, [id(1).to_string()]);
    assert_eq!(new.admit(member(2)).await, StoreOutcome::Committed);
}

async fn members(observer: &Client) -> Vec<String> {
    let members = observer.list_children("/roster").await;
    members.expect("a fleet")
}

/// Guarantee 1.
#[tokio::test]
async fn a_write_that_arrives_after_the_next_take_over_has_no_effect() {
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let mut old = Node::spawn(1, settings(&proxy.connect_string(), SESSION));
    old.until_event(Event::Standing).await;
    old.take_over(0).await;
    assert_eq!(old.admit(member(1)).await, StoreOutcome::Committed);
    let mut new = Node::spawn(2, settings(&server.connect_string(), SESSION));
    new.until_not_standing().await;

    proxy.set_at(request::MULTI, Fault::HoldRequests);
    old.zookeeper.admit(member(2)).unwrap();
    proxy.until(Fault::HoldRequests).await;
    // The successor has read the roster, so it must not change any more.
    new.begin_take_over();
    assert_eq!(new.taken_over().await.1.roster.members, [member(1)]);

    proxy.set(Fault::None);
    assert_eq!(old.admitted(member(2)).await, StoreOutcome::Fenced);
    assert_eq!(members(&observer(&server).await).await, [id(1).to_string()]);
}

/// Guarantee 1.
#[tokio::test]
async fn an_abandoned_write_that_arrives_late_has_no_effect() {
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let mut old = Node::spawn(1, settings(&proxy.connect_string(), SHORT_SESSION));
    old.until_event(Event::Standing).await;
    old.take_over(0).await;
    let mut new = Node::spawn(2, settings(&server.connect_string(), SESSION));

    proxy.set_at(request::MULTI, Fault::HoldRequests);
    assert_eq!(old.admit(member(1)).await, StoreOutcome::Unknown);
    // The old leader's session has expired.
    new.until_event(Event::Standing).await;
    new.take_over(0).await;

    proxy.set(Fault::None);
    old.registered().await;
    assert_eq!(old.admit(member(2)).await, StoreOutcome::Fenced);
    assert!(members(&observer(&server).await).await.is_empty());
}

#[tokio::test]
async fn a_take_over_that_succeeded_unanswered_is_accepted() {
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let mut node = Node::spawn(1, settings(&proxy.connect_string(), SESSION));
    node.until_event(Event::Standing).await;
    let observer = observer(&server).await;

    proxy.set_at(request::MULTI, Fault::LoseReplies);
    node.zookeeper.take_over(support::take_over(1, 4)).unwrap();
    until("the term is written", async || {
        stored_term(&observer).await.term == Term(5)
    })
    .await;
    proxy.set(Fault::None);
    let (record, ..) = node.taken_over().await;
    assert_eq!(record, stored_term(&observer).await);
    assert_eq!(record.term, Term(5));
    assert_eq!(node.admit(member(1)).await, StoreOutcome::Committed);
}

#[tokio::test]
async fn a_lost_take_over_is_not_accepted() {
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let mut node = Node::spawn(1, settings(&proxy.connect_string(), SESSION));
    node.until_event(Event::Standing).await;

    proxy.set_at(request::MULTI, Fault::BlackHole);
    node.zookeeper.take_over(support::take_over(1, 4)).unwrap();
    proxy.until(Fault::BlackHole).await;
    proxy.set(Fault::None);
    let reason = node.take_over_failed().await;
    assert!(matches!(reason, TakeOverFailure::Unknown(_)), "{reason}");
    assert_eq!(node.admit(member(1)).await, StoreOutcome::Fenced);
    assert_eq!(node.take_over(0).await.term, Term(1));
}

#[tokio::test]
async fn a_delayed_take_over_after_another_one_is_not_accepted() {
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let mut slow = Node::spawn(1, settings(&proxy.connect_string(), SESSION));
    slow.until_event(Event::Standing).await;
    let mut quick = Node::spawn(2, settings(&server.connect_string(), SESSION));
    quick.until_not_standing().await;

    proxy.set_at(request::MULTI, Fault::HoldRequests);
    slow.zookeeper.take_over(support::take_over(1, 0)).unwrap();
    proxy.until(Fault::HoldRequests).await;
    let record = quick.take_over(0).await;
    proxy.set(Fault::None);
    assert_eq!(slow.take_over_failed().await, TakeOverFailure::Superseded);
    let observer = observer(&server).await;
    assert_eq!(stored_term(&observer).await, record);
}

#[tokio::test]
async fn a_paused_server_delays_requests_without_loss() {
    let server = server();
    let mut node = Node::spawn(1, settings(&server.connect_string(), 2 * DEADLINE));
    node.until_event(Event::Standing).await;
    node.take_over(0).await;
    server.pause().unwrap();
    node.zookeeper.admit(member(1)).unwrap();
    server.resume().unwrap();
    assert_eq!(node.admitted(member(1)).await, StoreOutcome::Committed);
}

#[tokio::test]
async fn all_nodes_receive_an_admission_and_it_may_be_repeated() {
    let server = server();
    let mut leader = Node::spawn(1, settings(&server.connect_string(), SESSION));
    leader.until_event(Event::Standing).await;
    assert_eq!(leader.admit(member(2)).await, StoreOutcome::Fenced);
    leader.take_over(0).await;
    let mut other = Node::spawn(2, settings(&server.connect_string(), SESSION));
    assert_eq!(leader.admit(member(2)).await, StoreOutcome::Committed);
    let first = other.until_members(&[member(2)]).await;
    assert_eq!(leader.admit(member(2)).await, StoreOutcome::Committed);
    assert_eq!(leader.admit(member(1)).await, StoreOutcome::Committed);
    let second = other.until_members(&[member(1), member(2)]).await;
    assert!(second > first);

    let mut heavier = member(2);
    heavier.weight = 3;
    assert_eq!(leader.admit(heavier.clone()).await, StoreOutcome::Committed);
    assert!(other.until_members(&[member(1), heavier]).await > second);
}

#[tokio::test]
async fn an_unanswered_admission_is_read_again() {
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let mut leader = Node::spawn(1, settings(&proxy.connect_string(), SESSION));
    leader.until_event(Event::Standing).await;
    leader.take_over(0).await;
    proxy.set_at(request::MULTI, Fault::LoseReplies);
    leader.zookeeper.admit(member(2)).unwrap();
    let observer = observer(&server).await;
    until("the member is there", async || {
        observer
            .list_children("/roster")
            .await
            .is_ok_and(|members| members.len() == 1)
    })
    .await;
    proxy.set(Fault::None);
    assert_eq!(leader.admitted(member(2)).await, StoreOutcome::Committed);
    until("the lock is free", async || {
        observer
            .list_children("/locks/roster")
            .await
            .is_ok_and(|places| places.is_empty())
    })
    .await;
}

/// A removal needs the lock and the current term. An operator's statement that a member is powered
/// off needs no leader, and no leader revokes it.
#[tokio::test]
async fn all_nodes_receive_a_removal_which_needs_the_current_term() {
    let server = server();
    let mut old = Node::spawn(1, settings(&server.connect_string(), SESSION));
    old.until_event(Event::Standing).await;
    old.take_over(0).await;
    let mut other = Node::spawn(2, settings(&server.connect_string(), SESSION));
    other.until_not_standing().await;
    for number in [1, 2] {
        assert_eq!(old.admit(member(number)).await, StoreOutcome::Committed);
    }
    other.until_members(&[member(1), member(2)]).await;
    other.zookeeper.remove(id(2)).unwrap();
    assert_eq!(removed(&mut other, 2).await, StoreOutcome::Fenced);

    let nobody = other.zookeeper.power_off(id(9)).await;
    assert_eq!(nobody, Err(RosterError::NoSuchMember(id(9))));
    assert_eq!(other.zookeeper.power_off(id(2)).await, Ok(()));
    let off = MemberRecord {
        is_powered_off: true,
        ..member(2)
    };
    old.until_members(&[member(1), off.clone()]).await;
    let drained = MemberRecord {
        is_drained: true,
        ..member(2)
    };
    assert_eq!(old.admit(drained).await, StoreOutcome::Committed);
    let both = MemberRecord {
        is_drained: true,
        ..off
    };
    other.until_members(&[member(1), both]).await;

    for _ in 0..2 {
        old.zookeeper.remove(id(2)).unwrap();
        assert_eq!(removed(&mut old, 2).await, StoreOutcome::Committed);
    }
    other.until_members(&[member(1)]).await;
    other.take_over(0).await;
    old.zookeeper.remove(id(1)).unwrap();
    assert_eq!(removed(&mut old, 1).await, StoreOutcome::Fenced);
}

async fn removed(node: &mut Node, number: u128) -> StoreOutcome {
    node.until("removal", |event| match event {
        Event::Removed { node, outcome, .. } if node == id(number) => Some(outcome),
        _ => None,
    })
    .await
}

/// Voters that an operator marked as powered off do not prevent a new leader.
#[tokio::test]
async fn powered_off_voters_are_left_out_of_the_next_term() {
    let server = server();
    let mut leader = Node::spawn(1, settings(&server.connect_string(), SESSION));
    leader.until_event(Event::Standing).await;
    leader.take_over(0).await;
    for number in [1, 2, 3] {
        assert_eq!(leader.admit(member(number)).await, StoreOutcome::Committed);
    }
    let how = TakeOver {
        voters: Some(vec![id(1), id(2), id(3)]),
        ..take_over(1, 0)
    };
    leader.zookeeper.take_over(how).unwrap();
    assert_eq!(leader.taken_over().await.0.voters, [id(1), id(2), id(3)]);
    let same = leader.take_over(0).await;
    assert_eq!(same.voters, [id(1), id(2), id(3)], "silent voters stay");
    for number in [2, 3] {
        leader.zookeeper.power_off(id(number)).await.unwrap();
    }
    let record = leader.take_over(0).await;
    assert_eq!(record.voters, [id(1)]);
    assert_eq!(
        record.former,
        [[id(1), id(2), id(3)]],
        "they are waited for, or W is"
    );
}

/// The answer to the write that removes former voters is lost, and ZooKeeper stays unreachable
/// beyond the time limit. The write was applied, so the version of `term` has changed. This
/// leader's term continues.
#[tokio::test]
async fn a_leader_can_write_after_an_unanswered_removal_of_former_voters() {
    const ATTEMPTS: usize = 10;
    let server = server();
    let proxy = Proxy::start(server.connect_string()).await.unwrap();
    let mut node = Node::spawn(1, settings(&proxy.connect_string(), SHORT_SESSION));
    node.until_event(Event::Standing).await;
    node.take_over(0).await;
    let how = TakeOver {
        voters: Some(vec![id(2)]),
        ..take_over(1, 0)
    };
    node.zookeeper.take_over(how).unwrap();
    let term = node.taken_over().await.0.term;
    let observer = observer(&server).await;
    proxy.set_at(request::MULTI, Fault::LoseReplies);
    node.zookeeper.drop_former(term).unwrap();
    until("it is written", async || {
        stored_term(&observer).await.former.is_empty()
    })
    .await;
    // Commands run one at a time, so the first one has been given up by now.
    node.begin_take_over();
    node.take_over_failed().await;
    proxy.set(Fault::None);
    let mut outcomes = Vec::new();
    for _ in 0..ATTEMPTS {
        outcomes.push(node.admit(member(1)).await);
        if outcomes.ends_with(&[StoreOutcome::Committed]) {
            return;
        }
    }
    assert_eq!(stored_term(&observer).await.leader, Some(id(1)));
    panic!("it cannot write during its own term: {outcomes:?}");
}
