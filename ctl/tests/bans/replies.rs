//! The messages for replies that a fleet of a test does not easily give.

use serde_json::Value;
use tonic::Status;
use weir_proto::admin::v1;
use weir_testkit::Ran;

use super::mock::Mock;
use crate::support::Daemon;

const BAN: &str = "ban 192.0.2.1 192.0.2.2 192.0.2.3 --for 1h";

fn stored(stored: u64) -> v1::BanReply {
    v1::BanReply {
        stored,
        default_origin: "edge-1".to_owned(),
        ..v1::BanReply::default()
    }
}

fn failed(count: u64, unknown: u64, unchanged: u64) -> Result<v1::BanReply, Status> {
    let message = "ZooKeeper does not respond".to_owned();
    Ok(v1::BanReply {
        failure: Some(v1::BanFailure {
            message,
            unknown,
            unchanged,
        }),
        ..stored(count)
    })
}

#[test]
fn a_failure_says_what_is_stored_and_what_is_unknown() {
    let full = v1::BanReply {
        without_room: vec![1],
        ..stored(2)
    };
    for (reply, counts, texts) in [
        (
            failed(1, 1, 1),
            [1, 1, 1],
            ["banned 1 of 3 prefixes", "outcome is unknown for 1"],
        ),
        (
            failed(0, 0, 3),
            [0, 0, 3],
            ["ZooKeeper does not respond", "was not made for 3"],
        ),
        (
            failed(3, 0, 0),
            [3, 0, 0],
            ["banned 192.0.2.1/32, ", "does not enforce it yet"],
        ),
        (
            Ok(full),
            [2, 0, 1],
            ["banned 2 of 3", "no room for 1 ban, such as 192.0.2.2/32"],
        ),
        (
            Err(Status::cancelled("")),
            [0, 3, 0],
            ["outcome is unknown", "Repeating the command is safe"],
        ),
        (
            Err(Status::permission_denied("read")),
            [0, 0, 3],
            ["not allowed", "read"],
        ),
        (
            Err(Status::unimplemented("")),
            [0, 0, 3],
            ["does not know this command", "older"],
        ),
    ] {
        let daemon = Mock::replying(reply);
        Ran::of(&mut daemon.weir(BAN)).expect(1, &texts);
        let ran = Ran::of(daemon.weir(BAN).arg("--json"));
        let outcome: Value = serde_json::from_str(&ran.output).unwrap();
        let found = ["stored", "unknown", "unchanged"].map(|key| outcome[key].as_u64().unwrap());
        assert_eq!((ran.code, found), (Some(1), counts), "{outcome}");
        assert!(
            outcome["ok"] == false && outcome["error"].is_string(),
            "{outcome}"
        );
    }
}

#[test]
fn open_ssh_is_named() {
    let daemon = Mock::replying(Ok(v1::BanReply {
        open_management: vec!["ports 22, 179".to_owned()],
        ..stored(3)
    }));
    let texts = ["SSH stays open", "ports 22, 179"];
    Ran::of(&mut daemon.weir(BAN)).expect(0, &texts);
    let quiet = Ran::of(&mut Mock::replying(Ok(stored(3))).weir(BAN));
    assert_eq!(quiet.errors, "");
}

#[test]
fn a_daemon_that_stops_or_hangs_fails_the_command() {
    let daemon = Mock::replying(Ok(stored(0)));
    Ran::of(&mut daemon.weir("unban 192.0.2.1")).fails_with("the outcome is unknown");
    Ran::of(&mut daemon.weir("bans --timeout 300ms")).fails_with("did not answer in time");
}

#[test]
fn the_bouncer_ends_if_repeating_cannot_help() {
    let daemon = Mock::replying(Err(Status::permission_denied("read")));
    let line = super::fleet::decision("add", "192.0.2.1", "1h");
    Ran::with_input(daemon.weir("ban --crowdsec"), &line).fails_with("not allowed");
}

#[test]
fn explain_names_bans_in_place_of_limits() {
    let ban = |prefix: &str, left_ms, protected_by: Option<&str>| v1::Ban {
        prefix: prefix.to_owned(),
        origin: "edge-2/sshd".to_owned(),
        reason: "a\u{202e}b".to_owned(),
        left_ms,
        protected_by: protected_by.map(str::to_owned),
        ..v1::Ban::default()
    };
    let ignored = ban("198.18.0.0/16", 900_000, Some("198.18.9.0/24 in `except`"));
    let daemon = Daemon::start();
    let explain = |bans: &[v1::Ban]| {
        daemon.reply(|replies| replies.explain.bans = bans.to_vec());
        Ran::of(&mut daemon.weir(&["explain", "198.18.0.7"])).text()
    };
    let without = explain(&[]);
    let verdict = without.lines().next().unwrap();
    let text = explain(std::slice::from_ref(&ignored));
    assert!(
        text.contains("ignores a ban that overlaps 198.18.9.0/24") && text.ends_with(&without),
        "{text}"
    );

    let text = explain(&[
        ban("198.18.0.7/32", 60_000, None),
        ban("198.18.0.0/24", 600_000, None),
        ignored,
    ]);
    let lines: Vec<&str> = text.lines().collect();
    assert!(
        lines[0].contains("is banned at") && lines[0].ends_with("for another 10 min"),
        "{text}"
    );
    assert_eq!(
        lines[1],
        r"  198.18.0.7/32 by edge-2/sshd, 60 s left: a\u{202e}b"
    );
    assert!(!text.contains(verdict), "{text}");
    let json = Ran::of(&mut daemon.weir(&["explain", "198.18.0.7", "--json"])).json();
    assert_eq!(json["bans"][1]["prefix"], "198.18.0.0/24");
}
