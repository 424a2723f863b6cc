//! A fleet with all security features: certificates from `weir cert` for hosts and operators, and a password
//! for ZooKeeper. It elects a leader, checks permissions, survives rotation and the loss of its leader, and
//! never reveals a secret.

use std::{collections::BTreeMap, fs};

use weir_testkit::{Ran, http, wait_until};

use crate::secured_support::{DAEMONS, Secured, name};

const LIMITS: &str = "version = 1\n[[limit]]\nname = \"dns\"\nproto = \"udp\"\nports = [53]\n\
                      rate = \"10k packets/s\"\n";
const PASSWORD: &str = "canary-password-4b1d9e7c";
const TOKEN: &str = "canary-token-0f6a3f1d2a01c77e";

const OPERATOR: (&str, &str) = ("ca", "ada");
const READER: (&str, &str) = ("ca", "reader");

/// Waits until every daemon has activated that version.
#[track_caller]
fn wait_until_in_force(fleet: &Secured, version: u64) {
    let line = format!("policy in force version={version} ");
    wait_until(&line, || {
        (0..DAEMONS).all(|daemon| fleet.log(daemon).contains(&line))
    });
}

/// Checks that commands reach the member `far` through the node `near`.
fn reach_through(fleet: &Secured, near: usize, far: usize, limits: &str) {
    fleet
        .local(near, &["replay", limits])
        .expect(0, &["on 3 hosts\n"]);
    let far = name(far);
    let explained = fleet.local(near, &["explain", "203.0.113.7"]).printed();
    let advice = format!("--node {far} explain 203.0.113.7");
    assert!(
        explained.contains(&format!("  weir {advice}\n")),
        "{explained}"
    );
    let advice = Vec::from_iter(advice.split(' '));
    fleet
        .local(near, &advice)
        .expect(0, &[&format!("203.0.113.7: {far} ")]);
    fleet
        .operator(near, READER, &advice)
        .expect(0, &[&format!("203.0.113.7: {far} ")]);
    for wanted in [&far, &name(near)] {
        let status = fleet.local(near, &["--node", wanted, "status", "--json"]);
        let status: serde_json::Value = serde_json::from_str(&status.output).unwrap();
        assert_eq!(status["node"]["name"], **wanted);
    }
    for words in [
        &["limits"][..],
        &["nodes"],
        &["top", "--json", "--ticks", "1"],
    ] {
        fleet
            .local(near, &[words, &["--node", &far]].concat())
            .expect(0, &["dns"]);
    }
    fleet
        .local(near, &["--node", "edge-9", "status"])
        .expect(1, &["no member is called"]);
}

#[test]
fn a_secured_fleet_works_and_survives_rotation() {
    let mut fleet = Secured::start(PASSWORD, TOKEN, "info");
    let leader = fleet.wait_for_leader(0, "ca", DAEMONS);
    let limits = fleet.path("limits.toml");
    fs::write(&limits, LIMITS).unwrap();
    let apply = ["apply", limits.to_str().unwrap()];

    // Every node accepts the change from an operator, and forwards it to the leader.
    let other = (leader + 1) % DAEMONS;
    fleet.operator(other, OPERATOR, &apply).expect(0, &["1"]);
    wait_until_in_force(&fleet, 1);
    reach_through(&fleet, other, (leader + 2) % DAEMONS, apply[1]);
    fs::write(&limits, LIMITS.replace("10k", "20k")).unwrap();
    for daemon in 0..DAEMONS {
        let refused = fleet.operator(daemon, READER, &apply);
        assert_ne!(refused.code, Some(0), "{}", refused.printed());
        assert!(
            refused.printed().contains("operate"),
            "{}",
            refused.printed()
        );
        fleet.operator(daemon, READER, &["status"]).expect(0, &[]);
        let stranger = Ran::of(&mut fleet.stranger(daemon, &["status"]));
        assert_ne!(stranger.code, Some(0), "{}", stranger.printed());
    }

    // Rotation to another authority: first it is trusted beside the old one, then every certificate is
    // replaced.
    fleet.make_authority("ca-2");
    let trusted = ["ca/ca.pem", "ca-2/ca.pem"].map(|file| fs::read(fleet.path(file)).unwrap());
    let fresh = fleet.path("trusted.fresh");
    fs::write(&fresh, trusted.concat()).unwrap();
    fs::rename(&fresh, fleet.path("trusted.pem")).unwrap();
    for daemon in 0..DAEMONS {
        fleet.certify(daemon, "ca-2");
    }
    let rotated = "files were rotated";
    wait_until(rotated, || {
        // Files are read again when a client connects.
        let asked = |daemon| fleet.operator(daemon, READER, &["status"]).code == Some(0);
        (0..DAEMONS).all(|daemon| asked(daemon) && fleet.log(daemon).contains(rotated))
    });
    let operator = ("ca-2", "ada");
    fleet.operator(other, operator, &apply).expect(0, &["2"]);
    wait_until_in_force(&fleet, 2);

    // From now on, nodes show each other the new certificates.
    fleet.daemons[leader] = None;
    let next = fleet.wait_for_leader(other, "ca-2", DAEMONS - 1);
    assert_ne!(next, leader);
    let lost = name(leader);
    let named = [format!("WITHOUT {lost}"), format!("cannot reach {lost}")];
    fleet
        .local(next, &["replay", apply[1]])
        .expect(0, &[&named[0], &named[1]]);
    fleet.restart(leader);
    fleet.wait_for_leader(leader, "ca-2", DAEMONS);
    fs::write(&limits, LIMITS.replace("10k", "30k")).unwrap();
    fleet.operator(leader, operator, &apply).expect(0, &["3"]);
    wait_until_in_force(&fleet, 3);

    let other = "another-token-0f6a3f1d";
    fs::write(fleet.path("http.token"), format!("{other}\n")).unwrap();
    let has_access = |token: &str| {
        let header = format!("Authorization: Bearer {token}\r\n");
        get(&fleet.http(0), "/metrics", &header).starts_with("HTTP/1.0 200")
    };
    assert!(has_access(TOKEN) || has_access(other));
    wait_until("the new token is valid", || has_access(other));
    assert!(!has_access(TOKEN), "the former token is still valid");
}

/// Returns the secrets: a description, and a part that occurs nowhere else.
fn secrets(fleet: &Secured) -> Vec<(String, String)> {
    let mut secrets = vec![
        ("ZooKeeper's password".to_owned(), PASSWORD.to_owned()),
        ("the token".to_owned(), TOKEN.to_owned()),
    ];
    let keys = ["ca/ca.key", "ca/ada.key", "ca/reader.key", "edge-1.key"];
    for key in keys.iter().chain(&["edge-2.key", "edge-3.key"]) {
        let pem = fs::read_to_string(fleet.path(key)).unwrap();
        // The second line, because all keys begin with the same bytes.
        let line = pem.lines().nth(2).unwrap();
        assert!(line.len() >= 40, "{key} is shorter than expected");
        secrets.push(((*key).to_owned(), line.to_owned()));
    }
    secrets
}

/// Returns the response to a `GET` request with this header.
fn get(address: &str, path: &str, header: &str) -> String {
    let response = http::get(address.parse().unwrap(), path, header);
    response.unwrap().to_string()
}

/// Returns all output of `weir` for an operator, from successful and failed commands.
fn said_to_operators(fleet: &Secured) -> String {
    let mut said = fleet.printed.clone();
    for words in [
        &["status"][..],
        &["limits", "--top", "3"],
        &["nodes"],
        &["top", "--json", "--ticks", "1"],
        &["explain", "198.51.100.7"],
        &["history"],
        &["voters"],
        &["check", "limits.toml"],
        &["diff", "limits.toml"],
        &["replay", "limits.toml"],
        &["rollback"],
        &["drain", "edge-3"],
        &["drain", "edge-3", "--undo"],
        &["check", "ca/ca.key"],
        &["apply", "edge-1.key"],
        &["check", "zookeeper.secret"],
        &["cert", "ca", "--out", "ca"],
        &[
            "cert", "operator", "ada", "--role", "read", "--ca-dir", "ca", "--out", "ca",
        ],
    ] {
        for json in [&[][..], &["--json"]] {
            let words = [words, json].concat();
            for who in [OPERATOR, READER] {
                said += &fleet.operator(0, who, &words).printed();
            }
            let with = |options: &[&str]| {
                let files = [&words[..], options].concat();
                Ran::of(&mut fleet.stranger(0, &files)).printed()
            };
            said += &with(&["--ca", "ca/ca.key"]);
            let swapped = ["--certificate", "ca/ada.key", "--key", "ca/ada.pem"];
            said += &with(&[&["--ca", "trusted.pem"], &swapped[..]].concat());
        }
    }
    said
}

#[test]
fn no_output_contains_a_secret() {
    let mut fleet = Secured::start(PASSWORD, TOKEN, "trace");
    fleet.wait_for_leader(0, "ca", DAEMONS);
    let secrets = secrets(&fleet);
    fs::write(fleet.path("limits.toml"), LIMITS).unwrap();
    fleet
        .operator(0, OPERATOR, &["apply", "limits.toml"])
        .expect(0, &[]);
    let mut said = BTreeMap::new();
    said.insert("weir".to_owned(), said_to_operators(&fleet));

    let http = fleet.http(0);
    let known = format!("Authorization: Bearer {TOKEN}\r\n");
    let guess = format!("Authorization: Bearer {TOKEN}-guess\r\n");
    for path in ["/metrics", "/healthz", "/readyz", "/", "/nothing"] {
        for header in ["", &known, &guess, "Authorization: none\r\n"] {
            said.insert(format!("GET {path} {header}"), get(&http, path, header));
        }
    }
    assert!(said[&format!("GET /metrics {known}")].contains("weir_term"));

    for process in fleet.host.processes() {
        for file in ["cmdline", "environ", "comm", "status"] {
            let path = format!("/proc/{process}/{file}");
            let bytes = fs::read(&path).unwrap();
            said.insert(path, String::from_utf8_lossy(&bytes).into_owned());
        }
    }

    // If a certificate's file contains a key, the error must not quote it.
    let key = fs::read(fleet.path("edge-3.key")).unwrap();
    fs::write(fleet.path("edge-3.pem"), key).unwrap();
    let complaint = "the new files cannot be used";
    wait_until(complaint, || {
        let _ = fleet.operator(2, READER, &["status"]);
        fleet.log(2).contains(complaint)
    });
    fleet.daemons[2] = None;
    let config = fleet.path("edge-3.toml");
    let ended = fleet.host.run(&["--config", config.to_str().unwrap()]);
    assert_eq!(ended.code, Some(1), "{}", ended.printed());
    said.insert(
        "a daemon with a key for a certificate".to_owned(),
        ended.printed(),
    );

    for daemon in 0..DAEMONS {
        let log = fleet.log(daemon);
        assert!(log.contains("TRACE"), "the log must have all levels");
        said.insert(format!("log of {}", name(daemon)), log);
        for entry in fs::read_dir(fleet.path(&name(daemon))).unwrap() {
            let path = entry.unwrap().path();
            let bytes = fs::read(&path).unwrap();
            said.insert(
                path.display().to_string(),
                String::from_utf8_lossy(&bytes).into_owned(),
            );
        }
    }
    for (place, text) in &said {
        assert!(!text.is_empty(), "{place} is empty");
    }
    let found = |what: &str| {
        let places = said.iter();
        let mut lines =
            places.flat_map(|(place, text)| text.lines().map(move |line| (place, line)));
        lines.find(|(_, line)| line.contains(what))
    };
    // Public values are found, which shows that the search works.
    for known in [
        name(0).as_str(),
        "zookeeper.secret",
        "weir_term",
        "--config",
    ] {
        assert!(found(known).is_some(), "{known} was not found");
    }
    for (what, secret) in &secrets {
        assert_eq!(found(secret), None, "{what}");
    }
}
