//! `weir replay` with conditions, keys from requests, counted statuses and shadow mode.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
};

use serde_json::{Value, json};
use weir_testkit::wait_until;

use super::support::{gate_alone, weir_in};

const ROUTES: &str = r#"version = 2
defaults = { auth = [] }
auth = [{ name = "keys", api_keys = {} }]
service = [{ name = "app", endpoints = "http://127.0.0.1:9" }]
route = [
  { name = "app", path = "/app", service = "app" },
  { name = "closed", path = "/closed", auth = "keys", respond = { status = 200 } },
  { name = "office", path = "/office", from = "198.51.100.0/24", respond = { status = 200 } },
  { name = "gone", path = "/gone", methods = "GET", respond = { status = 410 } },
  { name = "user", host = "*.shop.test", path = "/users/{id}", exact = true, respond = { status = 200 } },
]
"#;

/// Returns a file whose limits `l0`, `l1` and so on have these keys. By default each admits one request.
fn file(limits: &[&str]) -> String {
    let tables = limits.iter().enumerate().map(|(number, keys)| {
        let rate = if keys.contains("/day") {
            ""
        } else {
            "rate = '1 request/day'"
        };
        format!("[[limit]]\nname = 'l{number}'\n{rate}\n{keys}\n")
    });
    ROUTES.to_owned() + &tables.collect::<String>()
}

/// Replays requests that differ from a successful one in the given fields. Returns the JSON and the text.
fn replay(limits: &[&str], requests: &Value) -> (Value, String) {
    let lines = requests.as_array().unwrap().iter().enumerate().map(|(second, fields)| {
        let mut line = json!({"time": format!("2026-12-25T10:00:{second:02}Z"), "address": "192.0.2.1",
            "method": "GET", "host": "a.shop.test", "path": "/app", "status": 200});
        line.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        line.to_string() + "\n"
    });
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("edge.toml"), file(limits)).unwrap();
    fs::write(directory.path().join("log"), lines.collect::<String>()).unwrap();
    let run = |option| {
        weir_in(
            directory.path(),
            &format!("replay edge.toml --log log{option}"),
        )
    };
    (run(" --json").json(), run("").text())
}

#[test]
fn conditions_and_keys_select_the_counter() {
    #[rustfmt::skip]
    let cases = [
        ("only.methods = 'POST'", json!([{}, {"method": "POST"}, {}, {"method": "POST"}]), ""),
        ("only.methods = 'PUT'", json!([{}, {"method": "PUT"}, {"overriding_methods": ["PUT"]}]), ""),
        ("except.from = '192.0.2.0/24'", json!([{}, {"address": "::ffff:192.0.2.9"}, {"address": "::1"}, {"address": "::2"}]), ""),
        ("except.routes = 'gone'", json!([{}, {"path": "/gone"}, {}]), ""),
        ("per = 'address'\nonly.routes = 'app'", json!([{}, {"path": "/unknown"}, {}]), "192.0.2.1"),
        ("per = 'address'\nprefix.v4 = 24", json!([{}, {"address": "192.0.3.1"}, {"address": "192.0.2.2"}]), "192.0.2.0/24"),
        ("per = 'host'", json!([{}, {"host": "b.shop.test"}, {}]), "host:a.shop.test"),
        ("per = 'path:id'\nroutes = 'user'", json!([{"path": "/users/7"}, {"path": "/users/8"}, {"path": "/users/7/x"}, {"path": "/users/%37/"}]), "path:7"),
        ("per = 'cookie:id'", json!([{"values": {"cookie:id": null}}, {"values": {"cookie:id": "hash:1"}}, {"values": {"cookie:id": null}}]), "192.0.2.1"),
    ];
    for (limit, requests, key) in cases {
        let (outcome, _) = replay(&[limit], &requests);
        assert_eq!(
            outcome["limits"][0]["keys"],
            json!([{"key": key, "requests": 2, "limited": 1}]),
            "{limit}"
        );
        assert_eq!(outcome["not_evaluated"], json!([]), "{limit}");
    }
}

#[test]
fn the_status_under_the_new_file_decides_about_a_refund() {
    for (counted, first, limited) in [
        ("401", json!({}), 0),
        ("200", json!({"is_subrequest": true}), 0),
        ("401", json!({"is_subrequest": true, "path": "/closed"}), 1),
        ("'4xx'", json!({"status": 422}), 1),
        ("401", json!({"status": 499, "reason": "cancelled"}), 1),
        ("401", json!({"status": 504, "reason": "timeout"}), 0),
        (
            "401",
            json!({"status": 504, "reason": "timeout", "is_ended_by_client": true}),
            1,
        ),
        ("401", json!({"path": "/closed"}), 1),
        ("403", json!({"path": "/office"}), 1),
        (
            "403",
            json!({"path": "/office", "address": "198.51.100.1"}),
            0,
        ),
        ("404", json!({"path": "/unknown"}), 1),
        ("405", json!({"path": "/gone", "method": "PUT"}), 1),
        ("200", json!({"path": "/gone"}), 0),
    ] {
        let limit = format!("per = 'address'\ncount.status = [{counted}]");
        let (outcome, _) = replay(&[&limit], &json!([first, first]));
        assert_eq!(outcome["limited"], limited, "{counted}: {first}");
    }
}

#[test]
fn each_limit_takes_the_cost_of_its_own_source() {
    let limits = [
        "quota = '99 tokens/day'\ncost = 'model-tokens'\nmode = 'shadow'",
        "quota = '99 tokens/day'\ncost.response_json = 'output'",
        "quota = '99 tokens/day'\ncost.response_json = 'other'",
    ];
    let request = json!({"cost": 707, "costs": {"model-tokens": 707, "output": 7}});
    let (outcome, _) = replay(&limits, &json!([request, request, {"is_subrequest": true}]));
    assert_eq!([&outcome["limited"], &outcome["shadow_limited"]], [0, 1]);
    let gap = &outcome["not_evaluated"][0];
    assert!(gap["limit"] == "l2" && gap["requests"] == 2, "{outcome}");
}

#[test]
fn a_limit_in_shadow_mode_neither_refuses_nor_refunds() {
    let limits = ["mode = 'shadow'", "rate = '3 requests/day'"];
    let (outcome, text) = replay(&limits, &json!([{}, {}, {}, {}]));
    assert_eq!([&outcome["limited"], &outcome["shadow_limited"]], [1, 2]);
    assert!(
        text.contains("l0 (shadow)") && text.contains("in shadow mode: 2"),
        "{text}"
    );
}

#[test]
fn a_refusal_blocks_its_key_once() {
    let at = |time: &str| json!({ "time": format!("2026-12-{time}Z") });
    // The quota returns at midnight, and the block of the first refusal ends 30 s later.
    let requests = json!([
        at("25T23:59:00"),
        at("25T23:59:30"),
        at("25T23:59:50"),
        at("26T00:00:29"),
        {"time": "2026-12-26T00:00:29Z", "address": "192.0.2.2"},
        at("26T00:00:30"),
    ]);
    for (keys, expected) in [
        ("", [3, 0]),
        ("block_for = '1min'", [3, 0]),
        ("block_for = '1min'\nmode = 'shadow'", [0, 3]),
        ("block_for = '61s'", [4, 0]),
    ] {
        let limit = format!("per = 'address'\nquota = '1 request/day'\n{keys}");
        let (outcome, _) = replay(&[&limit], &requests);
        assert_eq!(
            [&outcome["limited"], &outcome["shadow_limited"]],
            expected,
            "{keys}"
        );
    }
}

#[test]
fn limits_that_read_the_body_are_left_out_and_named() {
    let limits = [
        "routes = 'app'\nper = 'body:model'",
        "routes = 'app'\nonly.body.model = 'o3'",
        "rate = '2 requests/day'",
    ];
    let (outcome, text) = replay(&limits, &json!([{}, {}, {}]));
    assert_eq!(outcome["limited"], 1);
    assert_eq!(outcome["limits"][0]["name"], "l2");
    assert_eq!(outcome["reading_bodies"], json!(["l0", "l1"]));
    assert!(
        text.contains("no bodies, so these limits are left out: l0, l1"),
        "{text}"
    );
}

#[test]
fn limits_that_the_log_cannot_evaluate_are_named_with_the_reason() {
    let requests = json!([
        {"method": "POST", "shadow_limits": ["l0"], "values": {"query:id": "hash:1"}, "cost": 7},
        {"status": 429, "reason": "over_limit", "limit": "former"},
        {"status": 500},
        {},
    ]);
    for (limit, reason, count, cause) in [
        (
            "except.headers.user-agent = 'bot'",
            "no_header",
            4,
            "user-agent",
        ),
        (
            "only = { methods = 'POST', headers.accept = 'csv' }",
            "no_header",
            1,
            "accept",
        ),
        ("per = 'query:id'", "no_value", 3, "query:id"),
        (
            "count.status = [401]\nrate = '9 requests/day'",
            "no_status",
            1,
            "status",
        ),
        (
            "cost = 'model-tokens'\nquota = '99 tokens/day'",
            "no_cost",
            2,
            "cost",
        ),
    ] {
        let (outcome, text) = replay(&[limit], &requests);
        let message = outcome["not_evaluated"][0]["message"]
            .as_str()
            .expect(limit);
        let expected =
            json!([{"limit": "l0", "requests": count, "reason": reason, "message": message}]);
        assert_eq!(outcome["not_evaluated"], expected);
        assert!(
            message.contains(cause) && text.contains(message) && text.contains("0?"),
            "{text}"
        );
        assert_eq!(outcome["limited"], 0);
        assert_eq!(outcome["limits"][0]["limited_in_log"], 1);
    }
}

#[test]
fn a_replay_of_the_file_in_force_agrees_with_the_gate() {
    const REQUESTS: usize = 150;
    let gate = gate_alone(&file(&[
        "per = 'address'\ncount.status = [400, 401, 403, 429]\nrate = '9 requests/day'\nmode = 'shadow'",
        "per = 'header:x-tenant'\nrate = '12 requests/day'",
        "per = ['host', 'path:id']\nroutes = 'user'\nonly.methods = 'POST'\nmode = 'shadow'",
        "per = 'query:id'\ncount.status = [410]\nmode = 'shadow'",
    ]));
    let targets = [
        "/users/1",
        "/users/%31?id=1",
        "/users/2",
        "/gone?id=1",
        "/closed",
        "/office",
        "/unknown",
    ];
    let tenants = [
        "",
        "x-tenant: a\r\n",
        "x-tenant: b\r\n",
        "x-tenant: a\r\n",
        "x-tenant: a\r\nx-tenant: b\r\n",
    ];
    wait_until("the gate listens", || {
        TcpStream::connect(gate.proxy).is_ok()
    });
    for number in 0..REQUESTS {
        let method = ["GET", "POST"][number % 2];
        let target = targets[number % targets.len()];
        let tenant = tenants[number % tenants.len()];
        let mut stream = TcpStream::connect(gate.proxy).unwrap();
        let head = format!(
            "{method} {target} HTTP/1.1\r\nhost: A.shop.test\r\n{tenant}connection: close\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).unwrap();
        stream.read_to_end(&mut Vec::new()).unwrap();
    }
    let here = gate.directory();
    wait_until("the log has all requests", || {
        let log = fs::read_to_string(here.join("access.log")).unwrap();
        log.ends_with('\n') && log.matches("a.shop.test").count() == REQUESTS
    });
    let outcome = weir_in(here, "replay edge.toml --log access.log --json").json();
    for limit in outcome["limits"].as_array().unwrap() {
        assert_ne!(limit["limited"], 0, "{limit}");
        assert_eq!(limit["limited"], limit["limited_in_log"], "{limit}");
    }
    assert_eq!(outcome["not_evaluated"], json!([]));
    assert_eq!(outcome["address_not_allowed"], REQUESTS / targets.len());
}

#[test]
fn a_replay_keeps_minimums_by_the_logged_user() {
    let limit =
        "routes = 'closed'\nrate = '8 requests/day'\nminimum = { per = 'user', part = '25%' }";
    let of = |user| json!({"path": "/closed", "auth": "keys", "customer": "acme", "user": user});
    let users = [&[Some("ada"); 7][..], &[Some("bob"), Some("bob"), None]].concat();
    let (outcome, _) = replay(&[limit], &users.into_iter().map(of).collect());
    assert_eq!(outcome["limited"], 4);
    assert_eq!(outcome["not_evaluated"][0]["requests"], 1);
}
