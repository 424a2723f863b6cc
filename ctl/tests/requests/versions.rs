//! Versions, trials and history in a fleet.

use serde_json::{Value, json};
use weir_testkit::{Node, Options, ZooKeeperServer, wait_until};

use super::support::{document, service, weir, with_file};

fn history(node: &Node) -> Value {
    weir(node, "history --document requests --json").json()["versions"].take()
}

#[test]
fn requests_have_versions_of_their_own() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [one, two] = Node::fleet(&zookeeper.connect_string());
    let service = service();
    let [first, second] = ["first", "second"].map(|mark| document(service, mark));

    let dry = with_file(&one, "apply - --dry-run", &first).text();
    assert!(
        dry.starts_with("+ auth partners\n+ service echo\n+ route open\n"),
        "{dry}"
    );
    assert_eq!(history(&two), json!([]));
    assert_eq!(
        with_file(&one, "apply - --json", &first).json()["version"],
        1
    );
    weir(&two, "rollback --document requests").fails_with("no revision was in force before");
    let field = json!({"field": "request_headers.set", "before": "x-mark = first", "after": "x-mark = second"});
    assert_eq!(
        with_file(&two, "diff - --json", &second).json()["changes"],
        json!([{"route": "open", "change": "changed", "fields": [field]}])
    );
    with_file(
        &two,
        "diff -",
        &second.replace("version = 1", "version = 2"),
    )
    .expect(0, &["~ file defaults"]);
    with_file(&two, "apply - --expected-version 7", &second)
        .fails_with("revision 1 is in force, not 7");

    let applied = with_file(&two, "apply - --confirm-within 1h", &second).text();
    assert!(
        applied.contains("`weir confirm --document requests` keeps it"),
        "{applied}"
    );
    assert!(history(&two)[0]["confirm_within_ms"].is_u64());
    with_file(&one, "apply -", &first).fails_with("revision 2 waits to be confirmed");
    weir(&one, "confirm").fails_with("no change waits");
    assert_eq!(
        weir(&one, "confirm --document requests --json").json()["version"],
        2
    );
    weir(&one, "confirm --document requests").fails_with("no change waits");

    weir(&one, "rollback 9 --document requests").fails_with("there is no policy revision 9");
    assert_eq!(
        weir(&one, "rollback --document requests --json").json()["version"],
        3
    );
    let versions = history(&two);
    assert_eq!(
        (&versions[0]["restores"], &versions[0]["in_force"]),
        (&json!(1), &json!(true))
    );
    assert!(versions[1]["confirmed_by"].is_object() && versions[2]["author"].is_object());
    assert_eq!(weir(&one, "history --json").json()["versions"], json!([]));
}

#[test]
fn a_trial_ends_after_the_death_of_the_leader() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut nodes: [Node; 2] = Node::fleet(&zookeeper.connect_string());
    if weir(&nodes[0], "status --json").json()["leader"]["name"] != "node-1" {
        nodes.reverse();
    }
    let [mut leader, other] = nodes;
    with_file(
        &leader,
        "apply - --confirm-within 2s",
        &document(service(), "first"),
    )
    .text();
    leader.kill();
    wait_until("the trial has ended", || {
        history(&other)[0]["restores"] == 0
    });
    let applied = with_file(&other, "apply -", &document(service(), "second"));
    assert!(
        applied
            .text()
            .ends_with("4 entries change; revision 3 is in force\n")
    );
}
