//! The commands of `weir` with actions.

use std::{
    fs,
    io::{self, Write as _},
    net::TcpStream,
    time::Duration,
};

use serde_json::json;
use weir_testkit::{Gate, Node, Options, Ran, ZooKeeperServer, wait_until};

use super::support::{gate_alone, gate_beside, lone_node, weir, weir_in, with_file};
use crate::support::Daemon;

/// A file whose buckets gain no token during a test.
const FILE: &str = r#"version = 2
route = [{ name = "page", path = "/", respond.status = 200 }]
action = [{ name = "sms", attributes = "phone" }, { name = "post" }, { name = "export" }, { name = "free" }]
limit = [
  { name = "phones", actions = "sms", per = "phone", rate = "1 requests/day", plans.staff = "unlimited" },
  { name = "users", actions = "post", per = ["user", "route"], rate = "1 requests/day" },
  { name = "exports", actions = "export", routes = "page", per = ["customer", "route"], rate = "1 requests/day" },
]"#;

/// Sends `WEIR.TAKE` with the arguments of `weir explain`, and returns true if the call is allowed.
pub(crate) fn take(gate: &Gate, call: &str) -> bool {
    let words: Vec<_> = call
        .split(' ')
        .flat_map(|word| word.splitn(2, '='))
        .collect();
    let mut stream = TcpStream::connect(gate.redis).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(30)))
        .unwrap();
    write!(stream, "*{}\r\n$9\r\nWEIR.TAKE\r\n", words.len() + 1).unwrap();
    for word in words {
        write!(stream, "${}\r\n{word}\r\n", word.len()).unwrap();
    }
    stream.write_all(b"*1\r\n$4\r\nQUIT\r\n").unwrap();
    io::read_to_string(stream)
        .unwrap()
        .starts_with("*6\r\n:1\r\n")
}

pub(super) fn ask(gate: &Gate, words: &str) -> Ran {
    let here = gate.directory();
    weir_in(
        here,
        &format!("--address {}/weir-gate.sock {words}", here.display()),
    )
}

fn lone_gate() -> Gate {
    let gate = gate_alone(FILE);
    wait_until("the gate explains calls", || {
        ask(&gate, "explain free").code == Some(0)
    });
    gate
}

#[test]
fn a_gate_without_a_node_explains_calls_and_lists_actions() {
    let gate = lone_gate();
    let ask = |words: &str| ask(&gate, words);
    assert_eq!(
        ask("explain sms phone=+1555").text(),
        "action    sms\n\
         limit     phones (1 requests/day) admits: costs 1, 1 of 1 left for +1555\n\
         verdict   allowed\n"
    );
    assert!(take(&gate, "sms phone=+1555"));
    assert!(!take(&gate, "sms phone=+1555") && !take(&gate, "sms"));
    for (words, code, expected) in [
        ("sms phone=+1555", 0, "by limit phones (over_limit)"),
        ("sms phone=+1555 plan=staff", 0, "unlimited for this plan"),
        ("sms phone=1 cost=2", 0, "(too_large)\n"),
        ("sms phone=\u{1b}[2J", 0, r"\u{1b}[2J"),
        ("free", 0, "limit     none"),
        ("post user=http://a/?b=c", 0, "action    post"),
        ("post http://a/?b=c", 0, "route     page"),
        ("smss", 2, r#"did you mean "sms"?"#),
        ("sms", 1, r#""phone" is missing"#),
        ("sms phone=1 colour=red", 1, "unknown field"),
        ("sms phone +1555", 2, "FIELD=VALUE"),
        ("_sms", 2, "the name of an action"),
        ("SMS phone=1", 2, r#"did you mean "sms"?"#),
        ("GET", 2, "needs a URL"),
        ("example.net", 2, "not the name of a host"),
        ("192.0.2", 2, "expected an IPv4 or IPv6 address"),
        ("export --customer acme", 2, "customer=acme"),
        ("192.0.2.1 --client 192.0.2.2", 2, "a method and a URL"),
    ] {
        let ran = ask(&format!("explain {words}"));
        let text = format!("{}{}", ran.output, ran.errors);
        assert!(
            ran.code == Some(code) && text.contains(expected),
            "{words}: {text}"
        );
    }
    let sms = ask("limits --json").json()["actions"][3].take();
    assert_eq!(sms["limits"], json!(["phones"]));
    for verdict in ["allowed", "refused", "invalid"] {
        assert_eq!(sms[verdict]["total"], 1, "{sms}");
    }
}

#[test]
fn names_with_capitals_underscores_and_dots_are_actions_of_their_own() {
    let names = ["send_sms", "Send_SMS", "billing.export", "POST", "PURGE"];
    let actions = names
        .map(|name| format!("{{ name = '{name}' }}"))
        .join(", ");
    let gate = gate_alone(&format!(
        "version = 2\nroute = [{{ name = 'page', path = '/', respond.status = 200 }}]\naction = [{actions}]\n\
         limit = [{{ name = 'users', actions = {names:?}, per = ['user', 'route'], rate = '1 requests/day' }}]"
    ));
    for name in names {
        let call = format!("{name} user=ada");
        let explain = || ask(&gate, &format!("explain {call} --json"));
        wait_until("the gate explains calls", || explain().code == Some(0));
        assert_eq!(explain().json()["action"], name);
        assert_eq!(
            [(); 2].map(|()| take(&gate, &call)),
            [true, false],
            "{name}"
        );
        ask(&gate, &format!("limits reset users ada,{name}")).text();
        assert!(take(&gate, &call), "{name}");
    }
    ask(&gate, "limits").expect(0, &names);
    ask(&gate, "explain PURGE http://a/?b=c").expect(0, &["route     page"]);
}

#[test]
fn a_reset_takes_the_key_of_an_explanation_or_the_values_of_a_call() {
    let gate = lone_gate();
    for (call, limit, values) in [
        ("sms phone=+1555", "phones", "+1555"),
        ("sms phone=ä,50%", "phones", "ä,50%"),
        ("sms phone=a%41", "phones", "a%41"),
        ("sms phone=2001:DB8::7", "phones", "2001:DB8::7"),
        ("post user=ada", "users", "ada,post"),
        (
            "post customer=a/b user=c/d,e",
            "users",
            "a/b/c%2Fd%2Ce,post",
        ),
        ("export customer=acme,inc", "exports", "acme,inc,export"),
        ("export customer=keys/acme", "exports", "keys/acme,export"),
    ] {
        assert!(take(&gate, call), "{call}");
        let explained = ask(&gate, &format!("explain {call} --json")).json();
        for key in [explained["limits"][0]["key"].as_str().unwrap(), values] {
            assert!(!take(&gate, call), "{call}");
            ask(&gate, &format!("limits reset {limit} {key}")).text();
            assert!(take(&gate, call), "{call}: {key}");
        }
    }
    ask(&gate, "limits reset phones").fails_with("expected VALUE");
    ask(&gate, "limits reset users ada,page").fails_with("expected [CUSTOMER/]USER,ACTION");
}

#[test]
fn a_reset_says_if_the_key_was_in_use_and_prints_its_parts() {
    let gate = lone_gate();
    assert!(take(&gate, "post customer=a user=b/c"));
    let misread = ask(&gate, "limits reset users a/b/c,post").text();
    assert!(
        misread.contains("had used nothing") && misread.contains("customer: a/b\n  user: c"),
        "{misread}"
    );
    let reset = ask(&gate, "limits reset users a/b%2Fc,post --json").json();
    assert_eq!(reset["existed"], true);
    assert_eq!(reset["parts"]["user"], "b/c");
}

#[test]
fn a_reset_names_the_bucket_of_one_plan_or_those_of_all() {
    let gate = gate_alone(&FILE.replace(r#""unlimited""#, r#""1 requests/day""#));
    wait_until("the gate explains calls", || {
        ask(&gate, "explain free").code == Some(0)
    });
    let take_both = || ["sms phone=7", "sms phone=7 plan=staff"].map(|call| take(&gate, call));
    assert_eq!(take_both(), [true, true]);
    let explained = ask(&gate, "explain sms phone=7 plan=staff --json").json();
    assert_eq!(explained["limits"][0]["key"], "7,plan:staff");
    for (key, expected) in [("7,plan:staff", [false, true]), ("7", [true, true])] {
        ask(&gate, &format!("limits reset phones {key}")).text();
        assert_eq!(take_both(), expected, "{key}");
    }
}

#[test]
fn a_node_without_a_gate_explains_lists_and_resets() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [node, other] = Node::fleet(&zookeeper.connect_string());
    weir(&node, "explain sms").expect(2, &["no such action", "IPv4 or IPv6 address"]);
    with_file(&node, "apply -", FILE).expect(0, &["+ action sms"]);
    weir(&node, "explain smss").expect(2, &["no such action"]);
    weir(&node, "explain sms").fails_with("runs a gate");
    let gate = gate_beside(&other);
    let explain = || weir(&node, "explain sms phone=7 --json");
    wait_until("the limit is used up", || {
        explain().code == Some(0)
            && !take(&gate, "sms phone=7")
            && explain().json()["reason"] == "over_limit"
    });
    weir(&node, "explain smss").expect(2, &[r#"did you mean "sms"?"#]);
    wait_until("the actions are listed", || {
        ["limits", "status"]
            .iter()
            .all(|command| weir(&node, command).output.contains("\nsms "))
    });
    wait_until("the limit is reset", || {
        weir(&node, "limits reset phones 7").code == Some(0) && explain().json()["allowed"] == true
    });
    with_file(&node, "diff -", &FILE.replace("post", "reply")).expect(
        0,
        &["- action post", "the action post in users are dropped"],
    );
}

#[test]
fn actions_are_in_backups() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [node, source] = ["", "/source"].map(|path| lone_node(&zookeeper, path));
    let file = source.path("backup.json");
    let restore = format!("restore {}", file.display());
    with_file(&source, "apply -", FILE).text();
    weir(&source, &format!("backup {}", file.display())).text();
    weir(&node, &restore).text();
    assert_eq!(
        with_file(&node, "diff - --json", FILE).json()["changes"],
        json!([])
    );
}

#[test]
fn a_check_lists_actions_and_a_replay_names_the_limits_without_their_calls() {
    let directory = tempfile::tempdir().unwrap();
    let weir = |words| weir_in(directory.path(), words);
    fs::write(directory.path().join("a.toml"), FILE).unwrap();
    fs::write(directory.path().join("a.log"), "").unwrap();
    weir("check a.toml").expect(0, &["ROUTE", "ATTRIBUTES"]);
    assert_eq!(
        weir("check a.toml --json").json()["actions"][0],
        json!({"name": "sms", "attributes": ["phone"], "limits": ["phones"]})
    );
    weir("replay a.toml --log a.log").expect(
        0,
        &["are left out: phones, users", "may refuse more: exports"],
    );
    assert_eq!(
        weir("replay a.toml --log a.log --json").json()["limits"][0]["name"],
        "exports"
    );
}

#[test]
fn a_node_that_knows_no_calls_is_named_as_older() {
    let daemon = Daemon::start();
    Ran::of(&mut daemon.weir(&["explain", "sms", "phone=7"])).fails_with("older than this `weir`");
}

#[test]
fn explain_repeats_no_possible_key_and_needs_no_daemon_to_refuse_a_bare_method() {
    let gate = lone_gate();
    let without_daemon = |words: &str| weir_in(gate.directory(), words);
    wait_until("the gate explains calls", || {
        ask(&gate, "explain free").code == Some(0)
    });
    for key in [
        "sk_live_AAAAAAAAAAAAAAAAAAAAAAAA1",
        "3f2504e0-4f89-11d3-9a0c-0305e82c3301",
        "AbCdEfGh",
    ] {
        let words = format!("explain {key}");
        for (ran, code, cause) in [
            (ask(&gate, &words), 2, "unknown action;"),
            (without_daemon(&words), 1, "no daemon"),
        ] {
            ran.expect(code, &[cause]);
            assert!(!ran.printed().contains(key), "{}", ran.printed());
        }
    }
    ask(&gate, "explain send-invoice").expect(2, &["unknown action \"send-invoice\""]);
    without_daemon("explain GET").expect(2, &["needs a URL"]);
    without_daemon("explain post").fails_with("no daemon");
}
