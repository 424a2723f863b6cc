//! Locks that hosts keep: `--keep`, `weir unlock`, and FleetLock.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    thread,
    time::Duration,
};

use serde_json::{Value, json};

use super::fleet::{Fleet, text};

const REBOOT: [&str; 6] = ["lock", "reboot", "--keep", "--no-wait", "--", "true"];
const AFTER_BOOT: [&str; 3] = ["unlock", "reboot", "--after-boot"];
const HEADER: &str = "fleet-lock-protocol: true\r\n";

#[test]
fn a_host_keeps_its_lock_until_it_is_ready_again() {
    let mut fleet = Fleet::start();
    assert_eq!(fleet.code("one", &REBOOT), Some(0));
    assert_eq!(
        fleet.code("one", &REBOOT),
        Some(0),
        "a second try of the same host"
    );
    fleet.stop("one");
    assert_eq!(fleet.code("two", &REBOOT), Some(75));
    let listed = text(&fleet.ran("two", &["locks"]).stdout);
    assert!(
        listed.contains("one") && listed.contains("keeps it"),
        "{listed}"
    );
    assert_eq!(fleet.code("two", &AFTER_BOOT), Some(0), "it keeps nothing");
    let unnamed = fleet.ran("two", &["unlock", "reboot"]);
    assert_eq!(unnamed.status.code(), Some(2));
    assert!(
        text(&unnamed.stderr).contains("held by one"),
        "{}",
        text(&unnamed.stderr)
    );

    let earlier_registration = fleet.boot_unready("one");
    let mut unit = fleet
        .weir("one", &AFTER_BOOT)
        .spawn()
        .expect("the command runs");
    thread::sleep(Duration::from_secs(1));
    assert_eq!(fleet.code("two", &REBOOT), Some(75));
    drop(earlier_registration);
    assert_eq!(unit.wait().expect("it ends").code(), Some(0));

    assert_eq!(fleet.code("two", &REBOOT), Some(0));
    let named = fleet.ran("one", &["unlock", "reboot", "two"]);
    assert_eq!(
        text(&named.stdout),
        "two has given back its slot of reboot\n"
    );
    assert_eq!(fleet.code("one", &REBOOT), Some(0));
    assert_eq!(fleet.code("one", &["unlock", "reboot"]), Some(0));
    assert!(fleet.places("reboot").is_empty());
}

#[test]
fn a_host_keeps_a_lock_only_for_a_command_that_has_started() {
    let fleet = Fleet::start();
    let missing = ["lock", "reboot", "--keep", "--", "/no/program"];
    assert_eq!(fleet.code("one", &missing), Some(127));
    assert!(fleet.places("reboot").is_empty());
    assert_eq!(
        fleet.code("one", &["lock", "reboot", "--keep", "--", "false"]),
        Some(1)
    );
    assert_eq!(fleet.code("one", &missing), Some(127));
    assert_eq!(
        fleet.places("reboot")[0]["kept"],
        json!({ "gone": false, "left_ms": null })
    );
}

#[test]
fn at_most_stops_a_command_that_still_runs() {
    let fleet = Fleet::start();
    let mut holder = fleet.holder(
        "one",
        &[
            "reboot",
            "--keep",
            "--at-most",
            "8s",
            "--kill-after",
            "100ms",
        ],
    );
    assert_eq!(holder.wait(), Some(74));
}

#[test]
fn a_command_with_a_kept_slot_ends_before_unlock_frees_it() {
    let mut fleet = Fleet::start();
    let mut holder = fleet.holder("one", &["reboot", "--keep", "--slots", "2"]);
    assert_eq!(
        fleet.code("one", &REBOOT),
        Some(75),
        "commands of one host take turns"
    );
    let patient = ["unlock", "reboot", "one", "--timeout", "60s"];
    assert_eq!(fleet.code("two", &patient), Some(0));
    assert!(fleet.places("reboot").is_empty());
    assert_eq!(holder.wait(), Some(74));

    let mut holder = fleet.holder("one", &["reboot", "--keep"]);
    fleet.stop("one");
    fleet.boot("one");
    assert_eq!(
        fleet.code("two", &["unlock", "reboot", "one", "--force"]),
        Some(0)
    );
    assert_eq!(holder.wait(), Some(74), "the next daemon watches the slot");
}

/// Sends a request to a host. Returns the status, and the `kind` of a refusal.
fn post(fleet: &Fleet, host: &str, path: &str, header: &str, body: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(fleet.http(host)).expect("a connection");
    let length = body.len();
    let request = format!(
        "POST /fleetlock/v1/{path} HTTP/1.0\r\n{header}content-length: {length}\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).expect("a request");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
    let status = head
        .split(' ')
        .nth(1)
        .and_then(|status| status.parse().ok());
    let status = status.expect("a status");
    if status == 200 {
        return (status, body.to_owned());
    }
    let refusal: Value = serde_json::from_str(body).expect("JSON");
    assert!(
        refusal["value"]
            .as_str()
            .is_some_and(|value| !value.is_empty())
    );
    (status, refusal["kind"].as_str().expect("a kind").to_owned())
}

fn client(id: &str, group: &str) -> String {
    json!({ "client_params": { "id": id, "group": group } }).to_string()
}

#[test]
fn fleetlock_clients_and_hosts_reboot_one_by_one() {
    let fleet = Fleet::start();
    let ask = |host, path, id, group| post(&fleet, host, path, HEADER, &client(id, group));
    let (done, full) = (
        (200, String::new()),
        (423, "failed_lock_semaphore_full".to_owned()),
    );
    assert_eq!(
        ask("one", "steady-state", "a", "default"),
        done,
        "it holds nothing"
    );
    assert_eq!(ask("one", "pre-reboot", "a", "default"), done);
    assert_eq!(
        ask("two", "pre-reboot", "a", "default"),
        done,
        "a repetition"
    );
    assert_eq!(ask("one", "pre-reboot", "A", "default"), full);
    assert_eq!(ask("one", "steady-state", "A", "default"), done);
    assert_eq!(fleet.places("reboot")[0]["holder"], "a");
    assert_eq!(fleet.code("one", &REBOOT), Some(75));
    assert_eq!(ask("two", "steady-state", "a", "default"), done);
    assert_eq!(fleet.code("one", &REBOOT), Some(0));
    assert_eq!(ask("one", "pre-reboot", "one", "default"), full);

    let two_at_once = ["lock", "reboot-eu.1", "--slots", "2", "--", "true"];
    assert_eq!(fleet.code("one", &two_at_once), Some(0));
    for (id, expected) in [
        ("a", &done),
        ("b/../\u{1b}", &done),
        ("c", &full),
        ("a", &done),
    ] {
        assert_eq!(&ask("two", "pre-reboot", id, "eu.1"), expected, "{id}");
    }
    assert_eq!(fleet.places("reboot-eu.1")[1]["holder"], "b/../");
}

#[test]
fn fleetlock_refuses_malformed_requests() {
    let fleet = Fleet::start();
    let good = client("a", "default");
    for (header, body) in [
        ("", good.clone()),
        ("fleet-lock-protocol: false\r\n", good),
        (HEADER, String::new()),
        (
            HEADER,
            json!({ "client_params": { "id": "a" } }).to_string(),
        ),
        (HEADER, client("", "default")),
        (HEADER, client(&"a".repeat(257), "default")),
        (HEADER, client("a", "")),
        (HEADER, client("a", "a/b")),
        (HEADER, client("a", &"g".repeat(94))),
    ] {
        for path in ["pre-reboot", "steady-state"] {
            let answer = post(&fleet, "one", path, header, &body);
            assert_eq!(
                answer,
                (400, "malformed_request".to_owned()),
                "{header} {body}"
            );
        }
    }
    assert!(fleet.places("reboot").is_empty());
}
