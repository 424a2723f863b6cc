//! Commands that need no fleet.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    thread,
};

use serde_json::json;
use tempfile::TempDir;
use weir_testkit::{Gate, wait_until};

use super::actions::ask;
use super::support::{Answers as _, EDGE, document, gate_alone, service, weir_in};

fn with_edge(text: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("edge.toml"), text).unwrap();
    directory
}

#[test]
fn check_shows_routes_and_limits() {
    let directory = with_edge(EDGE);
    let text = weir_in(directory.path(), "check edge.toml").text();
    for expected in [
        "edge.toml:77:11: warning: the cost is known only",
        "/v1/orders/export",
        "gold: 200 requests/s",
    ] {
        assert!(text.contains(expected), "{text}");
    }
    let report = weir_in(directory.path(), "check edge.toml --json").json();
    assert_eq!(
        (&report["ok"], &report["document"]),
        (&json!(true), &json!("requests"))
    );
    assert_eq!(report["routes"][2]["limits"][3], "assistant-tokens");
}

#[test]
fn check_shows_scopes_blocks_and_hidden_limits() {
    let directory = with_edge(
        r#"version = 2
auth = [{ name = "keys", api_keys = {} }]
route = [{ name = "admin", path = "/", auth = "keys", scopes = ["admin", "orders"], respond.status = 200 }]
limit = [{ name = "guesses", per = "address", rate = "1 requests/s", block_for = "15min", advertise = false }]"#,
    );
    let expected = [
        "keys with scopes admin,orders",
        "guesses: blocks for 15min; not advertised",
    ];
    weir_in(directory.path(), "check edge.toml").expect(0, &expected);
    let report = weir_in(directory.path(), "check edge.toml --json").json();
    assert_eq!(report["routes"][0]["scopes"], json!(["admin", "orders"]));
}

#[test]
fn a_file_with_errors_goes_no_further() {
    let directory = with_edge(&EDGE.replacen("service  = \"orders\"", "service = \"ordres\"", 1));
    for command in ["check", "diff", "apply", "replay"] {
        weir_in(directory.path(), &format!("{command} edge.toml"))
            .fails_with("edge.toml:32:11: error: no service \"ordres\"; did you mean \"orders\"?");
    }
}

#[test]
fn a_gate_file_is_checked_with_the_files_that_it_names() {
    let directory = with_edge("[https]\nlisten = '[::]:443'\ncertificates = '/nonexistent'");
    weir_in(directory.path(), "check edge.toml")
        .expect(1, &["error: /nonexistent: No such file", ": 1 error,"]);
}

#[test]
fn a_failed_confirmation_or_rollback_has_json() {
    let directory = with_edge(EDGE);
    for words in ["confirm --json", "rollback --json"] {
        let ran = weir_in(directory.path(), words);
        let report: serde_json::Value = ran.output.parse().unwrap();
        assert_eq!((ran.code, &report["ok"]), (Some(1), &json!(false)));
    }
}

#[test]
fn a_scope_that_no_route_has_gets_a_warning() {
    let directory = with_edge(EDGE);
    let words = "key add partners acme --scopes orders,nope --file edge.toml";
    let added = weir_in(directory.path(), words);
    assert_eq!(added.errors.matches("warning").count(), 1);
    assert!(added.errors.contains("no route has the scope \"nope\""));
    added.text();
}

#[test]
fn a_file_of_keys_has_only_hashes_and_loses_none() {
    let directory = with_edge(EDGE);
    let key = |words: &str| weir_in(directory.path(), &format!("key {words} --file edge.toml"));
    key("add partnerz acme").fails_with("no [[auth]] \"partnerz\" with api_keys");
    key("add partners acme --plan platinum")
        .fails_with("no limit has the plan \"platinum\"; plans: gold, internal");
    let secrets = thread::scope(|scope| {
        let add = || key("add partners acme --plan gold --scopes orders,export").text();
        [(); 6]
            .map(|()| scope.spawn(add))
            .map(|added| added.join().unwrap())
    });
    let stored = fs::read_to_string(directory.path().join("edge.keys")).unwrap();
    assert_eq!(stored.lines().count(), 6);
    assert!(secrets.iter().all(|secret| !stored.contains(secret.trim())));

    let listed = key("list --json").json();
    assert_eq!(listed["keys"][0]["scopes"], json!(["orders", "export"]));
    key(&format!("revoke {}", secrets[0].trim())).text();
    key(&format!("revoke {}", secrets[0].trim())).fails_with("no key has the id");
    let revoked = key("revoke partners acme --json").json();
    assert_eq!(revoked["revoked"].as_array().unwrap().len(), 5);
    assert!(key("list").text().starts_with("no API keys"));
}

#[test]
fn other_users_cannot_read_the_files_of_keys_and_customers() {
    let directory = with_edge(EDGE);
    let run = |words: &str| weir_in(directory.path(), &format!("{words} --file edge.toml")).text();
    let path = |extension: &str| directory.path().join("edge").with_extension(extension);
    let set_mode = |extension, mode| {
        fs::set_permissions(path(extension), Permissions::from_mode(mode)).unwrap()
    };
    let access = |extension| {
        let found = path(extension).metadata().unwrap();
        (found.mode() & 0o777, found.gid())
    };
    let gate_group = nix::unistd::Group::from_name("weir-gate").unwrap();
    let assert_closed = |extension| {
        let (mode, group) = access(extension);
        let is_for_gate = gate_group
            .as_ref()
            .is_some_and(|gate| gate.gid.as_raw() == group);
        assert_eq!(mode, if is_for_gate { 0o640 } else { 0o600 }, "{extension}");
    };
    set_mode("toml", 0o664);
    run("key add partners acme");
    run("customer set partners/acme --suspend");
    assert_closed("keys");
    assert_closed("customers");

    set_mode("keys", 0o644);
    run("key revoke partners acme");
    assert_closed("keys");
    assert_closed("revoked");

    set_mode("keys", 0o660);
    let chosen = access("keys");
    run("key add partners acme");
    assert_eq!(access("keys"), chosen);
}

#[test]
fn shown_hashes_have_a_seed_of_their_own_on_which_no_counter_depends() {
    const FILE: &str = "version = 2\n[[route]]\nname = 'code'\npath = '/'\nrespond.status = 200\n\
        [[limit]]\nname = 'phone'\nper = 'query:phone'\nrate = '1 request/day'";
    let mut gate = gate_alone(FILE);
    let log = gate.path("access.log");
    let mut requests = 0;
    let mut logged = |gate: &Gate, status: u16| {
        gate.answers("/?phone=15550142", "", &status.to_string());
        requests += 1;
        let lines = || fs::read_to_string(&log).unwrap_or_default();
        wait_until("the log has the request", || {
            lines().lines().count() >= requests
        });
        let line: serde_json::Value = lines().lines().last().unwrap().parse().unwrap();
        line["values"]["query:phone"].as_str().unwrap().to_owned()
    };
    let stop = |gate: &mut Gate| {
        gate.process.signal(nix::sys::signal::Signal::SIGTERM);
        assert!(gate.process.wait().success());
    };
    let hash = logged(&gate, 200);
    ask(&gate, "explain GET http://a.test/?phone=15550142").expect(0, &[&hash]);
    stop(&mut gate);
    gate.restart();
    assert_eq!(logged(&gate, 429), hash);

    stop(&mut gate);
    fs::remove_file(gate.path("state/alone/hash-seed")).unwrap();
    gate.restart();
    let other = logged(&gate, 429);
    assert_ne!(other, hash);
    ask(&gate, &format!("limits reset phone {other}"))
        .expect(0, &[&format!("{other} has the whole limit")]);
    assert_eq!(logged(&gate, 200), other);
}

#[test]
fn a_damaged_list_of_revoked_keys_stops_an_import_but_no_revocation() {
    let directory = with_edge(EDGE);
    let key = |words: &str| weir_in(directory.path(), &format!("key {words} --file edge.toml"));
    fs::write(
        directory.path().join("rows"),
        "auth,customer,key\npartners,acme,a-key",
    )
    .unwrap();
    key("import rows").text();
    fs::write(directory.path().join("edge.revoked"), "damaged").unwrap();
    key("revoke partners acme").expect(0, &["revoked key", "could bring these keys back"]);
    key("import rows").fails_with("edge.revoked: line 1 is not the id of a key");
    assert!(key("list").text().starts_with("no API keys"));
}

#[test]
fn a_gate_without_a_node_follows_its_keys_and_its_log_can_be_replayed() {
    let text = document(service(), "first");
    let gate = gate_alone(&text);
    let here = gate.directory();
    let added = weir_in(here, "key add partners acme --file edge.toml --json").json();
    let [id, key] = ["id", "key"].map(|field| added[field].as_str().unwrap());
    for _ in 0..3 {
        gate.answers("/closed", key, "200 acme");
    }
    weir_in(here, &format!("key revoke {id} --file edge.toml")).text();
    gate.answers("/closed", key, "401");

    wait_until("the log has the last request", || {
        let log = fs::read_to_string(here.join("access.log")).unwrap_or_default();
        log.contains("acme")
            && log
                .lines()
                .last()
                .is_some_and(|line| line.contains("\"status\":401"))
    });
    let limit = "[[limit]]\nname = \"daily\"\nper = \"customer\"\nrate = \"1 request/day\"";
    fs::write(here.join("new.toml"), text + limit).unwrap();
    let outcome = weir_in(here, "replay new.toml --log access.log --json").json();
    let acme = &outcome["limits"][0]["keys"][0];
    assert_eq!(
        (&acme["key"], &outcome["unreadable_lines"]),
        (&json!("partners/acme"), &json!(0))
    );
    assert_eq!(acme["requests"], acme["limited"].as_u64().unwrap() + 1);
}

#[test]
fn a_replay_applies_costs_plans_windows_and_slots() {
    let line = |time: &str, path: &str, customer: &str, more: &str| {
        format!(
            "{{\"time\":\"2026-12-{time}Z\",\"address\":\"192.0.2.1\",\"method\":\"GET\",\"path\":\"{path}\",\
             \"host\":\"api.example.net\",\"auth\":\"partners\",\"customer\":\"{customer}\"{more}}}\n"
        )
    };
    let log = [
        // Out of order: by the time of this one the bucket is full again.
        line("25T10:00:09", "/v1/orders/export", "acme", ""),
        line("25T10:00:00", "/v1/orders/export", "acme", "").repeat(5),
        line(
            "25T10:00:00",
            "/v1/orders/export",
            "rich",
            ",\"plan\":\"gold\"",
        )
        .repeat(5),
        line(
            "25T11:00:00",
            "/v1/orders",
            "slow",
            ",\"duration_ms\":500.5",
        )
        .repeat(12),
        line("25T12:00:00", "/v1/assistant", "chatty", ",\"cost\":600000").repeat(3),
        line("26T00:00:00", "/v1/assistant", "chatty", ""),
        line("26T00:00:00", "/unknown", "acme", ""),
        line("26T00:00:00", "/v1/orders", "acme", "").replace("partners", "former"),
        line(
            "26T00:00:00",
            "/v1/assistant",
            "chatty",
            ",\"reason\":\"banned\"",
        ),
        "\r\nhalf a li".to_owned(),
    ];
    let directory = with_edge(EDGE);
    fs::write(directory.path().join("log"), log.concat()).unwrap();
    let outcome = weir_in(directory.path(), "replay edge.toml --log log --json").json();
    let keys = |limit: usize| &outcome["limits"][limit]["keys"];
    assert_eq!(*keys(0), json!([]));
    assert_eq!(
        *keys(1),
        json!([{"key": "partners/acme", "requests": 6, "limited": 3}])
    );
    assert_eq!(
        *keys(2),
        json!([{"key": "partners/slow,orders", "requests": 12, "limited": 2}])
    );
    assert_eq!(
        *keys(3),
        json!([{"key": "partners/chatty", "requests": 4, "limited": 1}])
    );
    let others = [
        "banned",
        "without_route",
        "without_customer",
        "unreadable_lines",
    ];
    assert_eq!(others.map(|field| outcome[field].as_u64()), [Some(1); 4]);

    let text = weir_in(directory.path(), "replay edge.toml --log log").text();
    assert!(
        text.contains("6 of 30 requests would have been limited"),
        "{text}"
    );
    fs::write(directory.path().join("other.log"), "GET / 200\n").unwrap();
    weir_in(directory.path(), "replay edge.toml --log other.log")
        .fails_with("is not a gate's access log");
}

#[test]
fn a_replay_counts_anonymous_clients_and_the_preflights_of_version_1() {
    let file = "[[auth]]\nname = 'users'\napi_keys = {}\n[[service]]\nname = 'a'\nendpoints = 'http://a'\n\
                [[route]]\nname = 'a'\npath = '/'\nservice = 'a'\nauth = ['users', 'anonymous']\n\
                [[limit]]\nname = 'address'\nper = 'address'\nquota = '3 requests/day'\n\
                [[limit]]\nname = 'plan'\nper = 'customer'\nquota = '9 requests/day'\nplans.anonymous = '1 request/day'";
    let line = |method| {
        let entry = json!({"time": "2026-12-25T10:00:00Z", "address": "192.0.2.1", "method": method, "path": "/",
            "is_preflight": method == "OPTIONS"});
        format!("{entry}\n").repeat(3)
    };
    for (version, limited) in [(1, 5), (2, 2)] {
        let directory = with_edge(&format!("version = {version}\n{file}"));
        fs::write(directory.path().join("log"), line("GET") + &line("OPTIONS")).unwrap();
        let outcome = weir_in(directory.path(), "replay edge.toml --log log --json").json();
        assert_eq!(outcome["limited"], limited, "{outcome}");
    }
}
