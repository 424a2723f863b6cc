//! `weir explain METHOD URL` and `weir limits reset`.

use std::{fs, path::Path, process::Command};

use serde_json::json;
use weir_testkit::{Gate, Node, Options, Ran, ZooKeeperServer, program, wait_until};

use super::support::{
    Answers as _, Client, document, gate_alone, gate_beside, service, weir, weir_in, with_file,
};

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
    Client::connect(gate.proxy)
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
    let gate = gate_alone(&(document(service, "mark") + LIMITS));
    let here = gate.directory();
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
            "route     closed, in revision 1 of the requests file",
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
        "explain ",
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

    let gate = gate_beside(&nodes[1]);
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
    let gate = gate_alone(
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
    let here = gate.directory();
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

const BLOCKING: &str = r#"version = 2
service = [{ name = "app", endpoints = "http://127.0.0.1:9", slots.per_endpoint = 2 }]
route = [
  { name = "chat", path = "/chat", service = "app", max_body = "1 kB", error = { content_type = "text/html", body = "{status}" } },
  { name = "open", path = "/open", respond.status = 200 },
]
limit = [
  { name = "large", routes = "chat", per = "body:model", only.body.model = "o3", rate = "5 requests/day", advertise = false },
  { name = "guesses", routes = "open", per = "address", rate = "1 requests/day", block_for = "15min" },
]"#;

/// Runs `weir` as the user of a gate alone, in its directory.
fn as_user(gate: &Gate, words: &str, input: &str) -> Ran {
    let here = gate.directory();
    let mut weir = Command::new(program("weir"));
    weir.env_clear()
        .env("XDG_RUNTIME_DIR", here)
        .current_dir(here);
    if !words.contains("--file") {
        weir.env("WEIR_ADDRESS", here.join("weir-gate.sock"));
    }
    weir.args(words.split(' '));
    Ran::with_input(weir, input)
}

fn blocking_gate() -> Gate {
    let gate = gate_alone(BLOCKING);
    wait_until("the gate takes questions", || {
        as_user(&gate, "explain GET http://a/open", "").code == Some(0)
    });
    gate
}

#[test]
fn an_explanation_reads_a_body() {
    let gate = blocking_gate();
    let explain =
        |words: &str, body| as_user(&gate, &format!("explain POST http://a/chat {words}"), body);
    let oversized = json!({ "model": "o3", "prompt": "a".repeat(2_000) }).to_string();
    for (body, status, verdict) in [
        (r#"{"model":"o3"}"#, None, "admits"),
        (r#"{"model":"mini"}"#, None, "left_out"),
        (
            r#"{"model":"o3","model":"mini"}"#,
            Some(400),
            "invalid_body",
        ),
        (&oversized, Some(413), "admits"),
        ("", None, "admits"),
    ] {
        let found = explain("--body - --json", body).json();
        assert_eq!(
            json!([found["status"], found["limits"][0]["verdict"]]),
            json!([status, verdict]),
            "{body}"
        );
    }
    let file = gate.path("body.json");
    fs::write(&file, r#"{"model":"o3"}"#).unwrap();
    let expected = [
        "left for hash:",
        "in the headers only when it refuses",
        "0 of 2 slots taken",
        "the route's text/html",
    ];
    explain("--body body.json", "").expect(0, &expected);
    fs::write(&file, vec![b' '; 2 << 20]).unwrap();
    explain("--body body.json", "").expect(2, &["body.json: larger than"]);
    explain("--body absent.json", "").expect(2, &["absent.json: No such file"]);
    as_user(&gate, "explain sms --body body.json", "").expect(2, &["need a URL"]);
}

#[test]
fn a_reset_with_a_file_ends_a_block_in_the_gate_of_that_file() {
    let gate = blocking_gate();
    let weir = |words: &str| as_user(&gate, words, "");
    weir("explain GET http://a/open").expect(0, &["a refusal blocks the key for 900 s"]);
    gate.answers("/open", "", "429");
    weir("explain GET http://a/open").expect(0, &["blocked for another", "by limit guesses"]);
    fs::write(gate.path("other.toml"), BLOCKING.replace("large", "small")).unwrap();
    for (words, message) in [
        (
            "guesses 127.0.0.1 --file other.toml",
            "other limits than other.toml",
        ),
        (
            "guesses 127.0.0.1 --file absent.toml",
            "absent.toml is none",
        ),
        (
            "guessex 127.0.0.1 --file edge.toml",
            r#"did you mean "guesses"?"#,
        ),
    ] {
        weir(&format!("limits reset {words}")).fails_with(message);
    }
    let status = || {
        Client::connect(gate.proxy)
            .unwrap()
            .get("/open", "")
            .unwrap()
    };
    assert_eq!(status(), "429");
    weir("limits reset guesses 127.0.0.1 --file edge.toml").text();
    assert_eq!(status(), "200");
}

#[test]
fn apply_warns_of_secrets_and_files_that_a_gate_lacks() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [node, other] = Node::fleet(&zookeeper.connect_string());
    let gate = gate_beside(&other);
    let [keys, authorities] = ["keys.json", "ca.pem"].map(|name| gate.path(name));
    let file = format!(
        r#"version = 2
auth = [{{ name = "users", jwt = {{ issuer = "https://id.test", audience = "api", jwks = {keys:?} }} }}]
service = [{{ name = "app", endpoints = "https://127.0.0.1:9", tls.ca_file = {authorities:?} }}]
route = [{{ name = "app", path = "/", service = "app", auth = "users", request_headers.set.x-key = "{{secret:key}}" }}]"#
    );
    let warns = |words: &str, expected: &[&str]| {
        let ran = with_file(&node, words, &file);
        let warnings = Vec::from_iter(
            ran.errors
                .lines()
                .filter_map(|line| line.strip_prefix("weir: warning: node-2: ")),
        );
        let is_named = |part: &&str| warnings.iter().any(|warning| warning.contains(part));
        ran.code == Some(0) && warnings.len() == expected.len() && expected.iter().all(is_named)
    };
    wait_until("the gate names all three", || {
        warns("diff -", &["secret \"key\"", "keys.json", "ca.pem"])
    });
    fs::write(&keys, r#"{"keys":[]}"#).unwrap();
    wait_until("the file is applied with two warnings", || {
        warns("apply -", &["secret \"key\"", "ca.pem"])
    });
    wait_until("the JSON has the warnings", || {
        with_file(&node, "diff - --json", &file).json()["warnings"]
            .to_string()
            .contains("ca.pem")
    });
}
