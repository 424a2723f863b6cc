//! The users of A/B tests: the spellings of their cookies, lists in arms, and their counts after a stop.

use std::fs;

use serde_json::{Value, json};
use weir_model::experiment::{SLOTS, text_slot};
use weir_testkit::{
    DEADLINE, Fleet, Gate, Ran, Shop, Signal, end_gate, http::Connection, wait_until,
};

use super::{
    ab_tests::{Weir, checkout, shown},
    support::weir,
};

const FILE: &str = "version = 1\n\
    experiment = { name = 'checkout-1', unit = 'cookie:uid', length = '10min', within = '1s' }\n\
    arm = [{ name = 'classic' }, { name = 'one-page', flag.'Shop.new_checkout' = 'one-page' }]\n\
    metric = [{ name = 'purchase' }]\n";
const RECORDS: &str = "state/alone/experiments/records.json";

fn requests() -> String {
    let file = Shop::start().requests_file_with_flag();
    file.replace(":checkout", ":Shop.new_checkout")
        .replace("'checkout'", "'Shop.new_checkout'")
}

/// Returns the file with users in its new arm.
fn listing(users: &[String]) -> String {
    FILE.replace("flag.", &format!("users = {users:?}, flag."))
}

fn in_layer(file: &str, name: &str) -> String {
    file.replace(
        "'checkout-1'",
        &format!("'{name}', layer = 'cart', share = '50%'"),
    )
}

/// Returns users as an application and as a cookie spell them.
fn users(prefix: &str) -> impl Iterator<Item = [String; 2]> {
    (0..20).map(move |number| ["|", "%7C"].map(|bar| format!("{prefix}{bar}{number}")))
}

/// Returns the name of the arm that the hash gives a text. It is also the value of the flag.
fn arm_by_hash(text: &str) -> &'static str {
    ["classic", "one-page"][usize::from(text_slot("checkout-1", text) / (SLOTS / 2))]
}

fn post(gate: &Gate, path: &str, call: &Value) -> Value {
    let mut connection = Connection::open(gate.http, DEADLINE).unwrap();
    connection
        .post(path, &call.to_string())
        .unwrap()
        .body
        .parse()
        .unwrap()
}

fn evaluate(gate: &Gate, user: &str) -> Value {
    let call = json!({ "context": { "targetingKey": user } });
    post(gate, "/ofrep/v1/evaluate/flags/Shop.new_checkout", &call)
}

fn buy(gate: &Gate, user: &str) {
    post(
        gate,
        "/v1/track",
        &json!({ "event": "purchase", "user": user }),
    );
}

fn sum(numbers: &Value) -> u64 {
    numbers
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_u64)
        .sum()
}

fn start(gate: &Gate, weir: Weir<'_>, file: &str) {
    Ran::with_input(weir(&["experiment", "start", "-"]), file).text();
    wait_until("the gate has the arms", || {
        gate.process.log().contains("checkout-1 (running)")
    });
}

/// Lets 20 listed users and 20 others buy. Then it exposes 20 more, and stops the experiment at once.
fn run_to_stop(gate: &Gate, weir: Weir<'_>) {
    start(
        gate,
        weir,
        &listing(&Vec::from_iter(users("staff").map(|[user, _]| user))),
    );
    assert_eq!(evaluate(gate, "")["reason"], "STATIC");
    for (number, spellings) in users("staff").chain(users("auth0")).enumerate() {
        let [user, cookie] = &spellings;
        let is_listed = user.starts_with("staff");
        let arm = if is_listed {
            "one-page"
        } else {
            arm_by_hash(user)
        };
        // Some frameworks do not decode cookies. The outcome comes first, since the window is short.
        let called = &spellings[number % 2];
        buy(gate, called);
        assert_eq!(checkout(gate, cookie), arm, "{user}");
        assert_eq!(evaluate(gate, called)["value"], arm, "{user}");
        let found = Ran::of(&mut weir(&[
            "experiment",
            "arm",
            "checkout-1",
            called,
            "--json",
        ]))
        .json();
        assert_eq!(
            json!([found["arm"], found["is_listed"]]),
            json!([arm, is_listed])
        );
    }
    wait_until("the users who are not listed are compared", || {
        let users = shown(weir)["report"]["users"].take();
        [&users["compared"], &users["in_window"]].map(sum) == [20, 0]
    });
    let results = shown(weir);
    assert_eq!(
        results["report"]["arms"][0]["rows"][0]["values"],
        json!([1.0, 1.0])
    );
    assert_eq!(results["arms"][1]["listed_users"], 20);
    assert!(!results.to_string().contains("staff"));
    for [_, cookie] in users("last") {
        checkout(gate, &cookie);
    }
    Ran::of(&mut weir(&["experiment", "stop", "checkout-1"])).text();
    wait_until("the results have the last users", || {
        sum(&shown(weir)["report"]["sampled_units"]) == 40
    });
    assert_eq!(checkout(gate, "staff|0"), "classic");
}

#[test]
fn a_gate_alone_counts_all_spellings_and_no_listed_user_until_the_stop() {
    let gate = Gate::alone(&requests(), |_| {});
    run_to_stop(&gate, &|words| gate.weir(words));
    let users = shown(&|words| gate.weir(words))["report"]["users"].take();
    assert_eq!(sum(&users["compared"]) + sum(&users["in_window"]), 40);
    assert!(!gate.process.log().contains("counts are missing"));
}

#[test]
fn a_fleet_counts_all_spellings_and_no_listed_user_until_the_stop() {
    let fleet = Fleet::<2>::of_size(&requests(), |_| {});
    let leader = weir(&fleet.nodes[0], "status --json").json()["leader"]["name"].take();
    let follower = usize::from(leader == "node-1");
    run_to_stop(&fleet.gates[follower], &|words| fleet.nodes[0].weir(words));
}

#[test]
fn an_experiment_of_an_older_release_keeps_the_arms_of_its_users() {
    let mut gate = Gate::alone(&requests(), |_| {});
    start(&gate, &|words| gate.weir(words), FILE);
    end_gate(&gate.process, Signal::SIGKILL);
    let stored = fs::read_to_string(gate.path(RECORDS)).unwrap();
    let rest = stored
        .strip_prefix(r#"{"format":2"#)
        .unwrap()
        .replace(r#","decodes_cookie":true"#, "");
    fs::write(gate.path(RECORDS), format!(r#"{{"format":1{rest}"#)).unwrap();
    gate.restart();
    for [_, cookie] in users("auth0") {
        assert_eq!(checkout(&gate, &cookie), arm_by_hash(&cookie));
    }
}

#[test]
fn a_listed_user_leaves_the_other_experiments_of_the_layer() {
    let gate = Gate::alone(&requests(), |_| {});
    let weir = |words: &[&str]| gate.weir(words);
    start(&gate, &weir, &in_layer(FILE, "checkout-1"));
    let experiment_of = |user: &str| evaluate(&gate, user)["metadata"]["experiment"].take();
    let spellings = users("auth0")
        .find(|[user, _]| experiment_of(user) == "checkout-1")
        .unwrap();
    let [user, cookie] = &spellings;
    let other = listing(&spellings[..1]).replace("one-page", "short");
    start(&gate, &weir, &in_layer(&other, "other"));
    assert_eq!(checkout(&gate, cookie), "short");
    assert_eq!(experiment_of(user), "other");
    Ran::of(&mut weir(&["experiment", "arm", "checkout-1", user]))
        .expect(0, &["takes no part in checkout-1: listed by another"]);
    Ran::of(&mut weir(&["experiment", "arm", "checkout-1", "नमस्ते"])).expect(0, &["नमस्ते "]);
    Ran::of(&mut weir(&["experiment", "stop", "other"])).expect(0, &["short: 1 listed user"]);
    assert_eq!(experiment_of(user), "checkout-1");
}
