//! `weir explain METHOD URL` and `weir limits reset`.

use std::{path::Path, process::Command};

use serde_json::json;
use weir_testkit::{Node, Options, Ran, ZooKeeperServer, program, wait_until};

use super::support::{Client, Gate, document, service, weir, weir_in, with_file};

/// Limits with buckets that gain no token during a test.
const LIMITS: &str = r#"
[[limit]]
name  = "customer"
per   = ["customer", "route"]
rate  = "1 requests/day"
burst = "2 requests"
plans = { internal = "unlimited" }

[[limit]]
name  = "address"
per   = ["address"]
rate  = "1 requests/day"
burst = "9000 requests"

[[limit]]
name       = "slots"
routes     = ["open"]
concurrent = "5 requests"
"#;

fn status(gate: &Gate, key: &str) -> String {
    Client::connect(gate.http)
        .unwrap()
        .get("/closed", key)
        .unwrap()
}

/// Returns the key that `weir key add --json` has printed.
fn key(added: Ran) -> String {
    added.json()["key"].as_str().unwrap().to_owned()
}

#[test]
fn a_gate_without_a_node_answers_its_user() {
    let service = service();
    let gate = Gate::alone(&(document(service, "mark") + LIMITS));
    let here = gate.directory.path();
    let key = key(weir_in(
        here,
        "key add partners acme --file edge.toml --json",
    ));
    let weir = |words: &str| {
        let mut weir = Command::new(program("weir"));
        weir.env_clear()
            .env("XDG_RUNTIME_DIR", here)
            .args(words.split(' '));
        // The node of a developer's machine would take precedence.
        if Path::new("/run/weir/node.sock").exists() {
            weir.env("WEIR_ADDRESS", here.join("weir-gate.sock"));
        }
        Ran::with_input(weir, "")
    };
    gate.answers("/closed", &key, "200 acme");

    let explain =
        format!("explain get http://a/open/../closed -H x-api-key:{key} --client 2001:db8::7");
    wait_until("the gate has finished the request", || {
        weir(&explain).output.contains(", 0 in flight")
    });
    for _ in 0..2 {
        let page = weir(&explain).text();
        let page = page
            .lines()
            .map(|line| line.split(", restored in ").next().unwrap());
        let expected = [
            "route     closed, in version 1 of the policy",
            "client    partners/acme",
            "limit     address (1 requests/day) admits: costs 1, 9000 of 9000 left for 2001:db8::/64",
            "limit     customer (1 requests/day) admits: costs 1, 1 of 2 left for partners/acme,closed",
            "path      /closed",
            "request   gets x-mark",
            "service   echo",
            &format!("endpoint  http://{service}: healthy, 0 in flight"),
            "verdict   admitted",
        ];
        assert_eq!(page.collect::<Vec<_>>(), expected);
    }
    assert_eq!([(); 2].map(|()| status(&gate, &key)), ["200 acme", "429"]);

    assert!(
        weir("explain GET http://a/%2F")
            .text()
            .contains("cause     the path contains")
    );
    for (words, expected) in [
        (
            "GET http://a/closed --customer partners/acme",
            json!([429, "over_limit", "customer", "refuses"]),
        ),
        (
            "GET http://a/closed --customer partners/acme --plan internal",
            json!([null, null, null, "unlimited"]),
        ),
        (
            "GET http://a/closed --customer staff/acme",
            json!([401, "wrong_credential", null, "needs_customer"]),
        ),
        (
            "GET http://a/closed",
            json!([401, "no_credential", null, "needs_customer"]),
        ),
        ("GET http://a/other", json!([404, "no_route", null, null])),
        ("GET http://a/%2F", json!([400, "malformed", null, null])),
        ("TRACE http://a/open", json!([405, "method", null, null])),
    ] {
        let found = weir(&format!("explain {words} --json")).json();
        let found = json!([
            found["status"],
            found["reason"],
            found["limit"],
            found["limits"][1]["verdict"]
        ]);
        assert_eq!(found, expected, "{words}");
    }
    let escaped = weir("explain GET http://a/closed --customer partners/\u{1b}[2J").text();
    assert!(!escaped.contains('\u{1b}'), "{escaped:?}");

    for (words, message) in [
        (
            "costumer a",
            r#"no request limit "costumer"; limits: customer, address, slots"#,
        ),
        ("customer partners/acme", "expected AUTH/CUSTOMER,ROUTE"),
        ("customer acme,closed", "expected AUTH/CUSTOMER,ROUTE"),
        (
            "customer partners/acme,shut",
            "expected AUTH/CUSTOMER,ROUTE",
        ),
        ("address 192.0.2.1,192.0.2.2", "expected ADDRESS"),
        ("slots", "counts requests in flight"),
    ] {
        weir(&format!("limits reset {words}")).fails_with(message);
    }
    // A malformed argument may still contain a credential.
    for words in [
        "limits reset customer ",
        "explain GET http://a/ -H ",
        "explain GET a/?key=",
        "explain http://a/?key=",
    ] {
        let error = weir(&format!("{words}{key}")).errors;
        assert!(!error.is_empty() && !error.contains(&key), "{error}");
    }
    assert_eq!(
        weir("limits reset address 2001:DB8::7 --json").json()["key"],
        "2001:db8::/64"
    );
    assert_eq!(status(&gate, &key), "429");
    weir("limits reset customer partners/acme,closed").text();
    assert_eq!(
        [(); 3].map(|()| status(&gate, &key)),
        ["200 acme", "200 acme", "429"]
    );

    for words in [
        "GET",
        "GET /open",
        "http://a/open",
        "192.0.2.1 http://a/",
        "GET http://a/ -H key",
    ] {
        assert_eq!(weir(&format!("explain {words}")).code, Some(2), "{words}");
    }
}

#[test]
fn any_node_explains_and_resets_a_strict_limit_that_refuses_without_an_owner() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut nodes: [Node; 2] = Node::fleet(&zookeeper.connect_string());
    let limit = "[[limit]]\nname = \"exports\"\nroutes = [\"closed\"]\nper = [\"customer\"]\n\
                 quota = \"2 requests/month\"\npromise = \"strict\"";
    with_file(&nodes[0], "apply -", &(document(service(), "mark") + limit)).text();
    let key = key(weir(&nodes[0], "key add partners acme --json"));
    let explain = format!("explain GET http://a/closed -H x-api-key:{key} --json");
    weir(&nodes[0], &explain).fails_with("no reachable member of the fleet runs a gate");

    let gate = Gate::beside(&nodes[1]);
    gate.answers("/closed", &key, "200 acme");
    gate.answers("/closed", &key, "429");
    // A strict limit decides nothing while the disk or the lease is late.
    let resets = |node: &Node| weir(node, "limits reset exports partners/acme").code == Some(0);
    for node in &nodes {
        wait_until("the limit is shown as used up", || {
            let explained = weir(node, &explain).json();
            explained["limit"] == "exports" && explained["limits"][0]["remaining"] == 0
        });
        let mut answers: [String; 3] = Default::default();
        wait_until("a reset and three requests are decided", || {
            resets(node) && {
                answers = [(); 3].map(|()| status(&gate, &key));
                answers.iter().all(|answer| answer != "503")
            }
        });
        assert_eq!(answers, ["200 acme", "200 acme", "429"]);
    }

    wait_until("the limit is reset", || resets(&nodes[0]));
    nodes.iter_mut().for_each(Node::kill);
    gate.answers("/closed", &key, "503");
    gate.answers("/open", "", "200 mark");
    nodes.iter_mut().for_each(Node::restart);
    wait_until("the gate answers its node again", || {
        weir(&nodes[1], &explain).code == Some(0)
    });
}

#[test]
fn an_explanation_has_the_refusal_and_the_charge_that_the_gate_would_choose() {
    let gate = Gate::alone(
        r#"version = 2
service = [{ name = "app", endpoints = "http://127.0.0.1:9" }]
route = [
  { name = "chat", path = "/chat", service = "app" },
  { name = "open", path = "/open", respond.status = 200 },
  { name = "shut", path = "/shut", service = "app" },
]
limit = [
  { name = "tokens", routes = "chat", quota = "9k tokens/day", cost = "model-tokens" },
  { name = "short", routes = "shut", quota = "0 requests/s" },
  { name = "long", routes = ["open", "shut"], rate = "1 requests/h", burst = "1 requests", refusal.status = 403 },
]"#,
    );
    let here = gate.directory.path();
    let socket = here.join("weir-gate.sock");
    let run = |words| {
        weir_in(
            here,
            &format!(
                "explain --address {} --json POST http://a/{words}",
                socket.display()
            ),
        )
    };
    weir_testkit::wait_until("the gate takes questions", || run("chat").code == Some(0));
    let explain = |words| run(words).json();
    gate.answers("/open", "", "200");
    assert_eq!(explain("shut")["limit"], "long");
    assert_eq!(
        explain("chat -H content-length:4000")["limits"][0]["cost"],
        1_000
    );
    assert_eq!(explain("chat -H content-length:9999999")["status"], 413);
}
