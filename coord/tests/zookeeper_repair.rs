//! A take-over that writes the records again which ZooKeeper has lost.
//! Guarantee 8.

use weir_coord::zookeeper::{Event, TakeOverFailure};
use weir_coord_core::{
    member::{Repair, TakeOver},
    record::{MemberRecord, StoreOutcome, TermRecord},
};
use weir_model::Term;

use crate::support::{Node, SESSION, id, member, observer, server, settings, take_over};

#[tokio::test]
async fn a_repair_writes_a_roster_beyond_the_size_of_a_transaction() {
    let server = server();
    let mut node = Node::spawn(1, settings(&server.connect_string(), SESSION));
    node.until_event(Event::Standing).await;
    let stored = node.take_over(0).await;
    for number in [1, 2, 1_000] {
        assert_eq!(node.admit(member(number)).await, StoreOutcome::Committed);
    }
    let known = Some(TermRecord {
        term: Term(7),
        voters: vec![id(1), id(2), id(3)],
        ..stored
    });
    let large = |number| MemberRecord {
        name: "x".repeat(3_000),
        ..member(number)
    };
    let members: Vec<_> = [member(1)]
        .into_iter()
        .chain((2..=500).map(large))
        .collect();
    let plain = TakeOver {
        known,
        ..take_over(1, 7)
    };
    let repair = TakeOver {
        repair: Some(Repair::TermAndRoster(members.clone())),
        ..plain.clone()
    };

    node.zookeeper.take_over(plain).unwrap();
    assert_eq!(node.take_over_failed().await, TakeOverFailure::Superseded);

    node.zookeeper.take_over(repair.clone()).unwrap();
    let (record, inherited) = node.taken_over().await;
    assert_eq!(record.term, Term(8));
    assert_eq!(record.voters, [id(1), id(2), id(3)]);
    assert_eq!(record.roster_version, inherited.roster.version);
    assert!(inherited.roster.members == members, "another roster");

    node.zookeeper.take_over(repair).unwrap();
    assert_eq!(node.take_over_failed().await, TakeOverFailure::Superseded);
}

/// Only `term` shows that a roster with a higher version is that of an old copy.
#[tokio::test]
async fn no_roster_is_reported_before_the_term_that_was_stored_with_it() {
    let server = server();
    let mut node = Node::spawn(1, settings(&server.connect_string(), SESSION));
    node.until_event(Event::Standing).await;
    let mut stored = node.take_over(0).await;
    let client = observer(&server).await;
    for _ in 0..5 {
        assert_eq!(node.admit(member(1)).await, StoreOutcome::Committed);
        let is_listed = |event: &Event| matches!(event, Event::Members(roster) if !roster.members.is_empty() && roster.version > stored.roster_version);
        if !node.saw_any(is_listed) {
            node.until_members(&[member(1)]).await;
        }
        let listed = client.check_stat("/roster").await.unwrap().unwrap();
        stored.roster_version = listed.cversion + 1;
        let mut writer = client.new_multi_writer();
        let path = format!("/roster/{}", id(1));
        writer.add_delete(&path, None).unwrap();
        let record = serde_json::to_vec(&stored).unwrap();
        writer.add_set_data("/term", &record, None).unwrap();
        writer.commit().await.unwrap();
        node.until_members(&[]).await;
        assert!(
            node.saw_any(|event| matches!(event, Event::Term { record, .. } if *record == stored))
        );
    }
}
