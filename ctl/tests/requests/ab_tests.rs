//! A/B tests with real gates: alone, and in a fleet.

use std::{fs, os::unix::fs::symlink, process::Command};

use serde_json::{Value, json};
use weir_model::experiment::text_slot;
use weir_testkit::{
    Browser, DEADLINE, Fleet, Gate, Ran, Shop, Signal, end_gate, http::Connection, wait_until,
};

use super::support::{weir_in, with_file};

const FILE: &str = "version = 1\n\
    experiment = { name = 'checkout-1', unit = 'cookie:uid', length = '10min', within = '1s' }\n\
    arm = [{ name = 'now' }, { name = 'one-page', flag.checkout = 'one-page' }, { name = 'wizard', flag.checkout = 'broken' }]\n\
    metric = [{ name = 'purchase' }, { name = 'revenue', event = 'purchase', cap = 500 }]\n\
    decide = { metric = 'purchase', least = '5%' }\n\
    guard = [{ metric = 'errors', worse_by = '0.2%' }]\n";

pub(super) type Weir<'w> = &'w dyn Fn(&[&str]) -> Command;

/// Returns the users of an arm.
fn users(arm: u16) -> impl Iterator<Item = String> {
    (0..)
        .map(|number| format!("u{number}"))
        .filter(move |user| text_slot("checkout-1", user) * 3 / 10_000 == arm)
}

/// Returns the checkout that the shop gets for a user who claims another one.
pub(super) fn checkout(gate: &Gate, user: &str) -> String {
    let headers = format!("cookie: uid={user}\r\nx-checkout: forged\r\n");
    Connection::open(gate.proxy, DEADLINE)
        .unwrap()
        .get("/cart", &headers)
        .unwrap()
        .body
}

pub(super) fn shown(weir: Weir<'_>) -> Value {
    Ran::of(&mut weir(&["experiment", "checkout-1", "--json"]))
        .output
        .parse()
        .unwrap_or_default()
}

/// Sends 300 users into each arm, of whom a tenth buy twice in the first and half in the others. `between` runs after each
/// third of them. The wizard is stopped, and the other checkout wins.
fn run_to_verdict(gate: &Gate, weir: Weir<'_>, between: impl Fn()) {
    Ran::with_input(weir(&["experiment", "start", "-"]), FILE).text();
    wait_until("the gate has the arms", || {
        gate.process.log().contains("checkout-1 (running)")
    });
    for (number, ((first, second), third)) in
        users(0).zip(users(1)).zip(users(2)).take(300).enumerate()
    {
        for (user, expected, one_in) in [(first, "classic", 10), (second, "one-page", 2)] {
            // Outcomes come first, since a slow machine could miss so short a window.
            for _ in (0..2).filter(|_| number % one_in == 0) {
                let call =
                    json!({ "event": "purchase", "user": user, "amount": "25.00" }).to_string();
                assert_eq!(
                    Connection::open(gate.http, DEADLINE)
                        .unwrap()
                        .post("/v1/track", &call)
                        .unwrap()
                        .status,
                    202
                );
            }
            assert_eq!(checkout(gate, &user), expected);
        }
        checkout(gate, &third);
        if number % 100 == 99 {
            between();
        }
    }
    let harmed = users(2).next().unwrap();
    wait_until("the guard stops the wizard", || {
        checkout(gate, &harmed) == "classic"
    });
    wait_until("all users are compared", || {
        let compared = shown(weir)["report"]["users"]["compared"].take();
        compared[0] == 300 && compared[1] == 300
    });
    let results = shown(weir);
    assert_eq!(
        results["report"]["arms"][0]["rows"][0]["values"],
        json!([0.1, 0.5])
    );
    assert_eq!(
        json!([
            results["state"],
            results["advice"],
            results["arms"][2]["is_stopped"]
        ]),
        json!(["running", "adopt", true])
    );
    Ran::of(&mut weir(&["experiment", "checkout-1"])).expect(
        0,
        &[
            "checkout-1: adopt one-page. It raises purchase from 10.0 % to 50.0 %.\n",
            "errors rose from 0.0 % to 100.0 %",
            " 5.00\n",
            " 25.00 ",
            "\nNext: weir experiment adopt checkout-1 one-page\n",
        ],
    );
}

#[test]
fn a_gate_alone_reaches_a_verdict_across_reloads() {
    let requests = Shop::start().requests_file_with_flag();
    let mut gate = Gate::alone(&requests, |_| {});
    assert_eq!(checkout(&gate, ""), "classic");
    run_to_verdict(&gate, &|words| gate.weir(words), || {
        end_gate(&gate.process, Signal::SIGHUP)
    });
    end_gate(&gate.process, Signal::SIGKILL);
    gate.restart();
    let [first, second, third] = [0, 1, 2].map(|arm| users(arm).next().unwrap());
    assert_eq!(
        [&second, &third].map(|user| checkout(&gate, user)),
        ["one-page", "classic"]
    );
    let weir = |words: &[&str]| gate.weir(words);
    Ran::of(&mut weir(&[
        "explain",
        "GET",
        "http://shop/cart",
        "--header",
        &format!("cookie: uid={second}; name=Zoë"),
    ]))
    .expect(0, &["checkout = one-page"]);

    let mut browser = Browser::start();
    browser.looks(1440, 900, "light");
    browser.open(&format!("http://{}/experiments", gate.admin));
    browser.shows("It raises purchase from 10.0 % to 50.0 %.");
    browser.picture("ab-test");
    // The details are folded away. Real latencies may differ between the arms, and one line then points to them.
    let page = browser.value("document.body.innerText");
    let mut lines = page.as_str().unwrap().lines();
    let is_pointer = |line: &str| line.starts_with("These metrics stand out in the details: ");
    assert_eq!(
        lines.find(|line| line.contains("latency") && !is_pointer(line)),
        None
    );
    browser.click(".experiment > details > summary");
    browser.shows("latency p99");

    let printed = Ran::of(&mut weir(&[
        "experiment",
        "adopt",
        "checkout-1",
        "one-page",
    ]))
    .text();
    assert_eq!(checkout(&gate, &first), "classic");
    let flag_in = |text: &str| text.find("[[flag]]").unwrap();
    fs::write(
        gate.path("edge.toml"),
        [
            &requests[..flag_in(&requests)],
            &printed[flag_in(&printed)..],
        ]
        .concat(),
    )
    .unwrap();
    wait_until("the edit is recognised", || {
        shown(&weir)["state"] == "adopted"
    });
    assert_eq!(checkout(&gate, &first), "one-page");
    browser.shows("one-page became the policy");
    browser.shows("latency p99");
    let rows = gate.path(&format!(
        "state/alone/experiments/{}-rows",
        shown(&weir)["id"]
    ));
    wait_until("the users are deleted", || {
        !rows.exists() && rows.with_file_name("records.json").exists()
    });
}

#[test]
fn a_fleet_stops_one_arm_and_adopts_another() {
    let requests = Shop::start().requests_file_with_flag();
    let fleet = Fleet::<1>::of_size(&requests, |_| {});
    let ([gate], [node]) = (&fleet.gates, &fleet.nodes);
    // The gate cannot write its events, and sends them from memory.
    fs::write(gate.path("state/events"), "").unwrap();
    run_to_verdict(gate, &|words| node.weir(words), || {});
    for (words, expected) in [
        (
            &["experiment", "adopt", "checkout-1", "one-page"][..],
            "one-page",
        ),
        (&["rollback", "--document=requests"], "classic"),
    ] {
        Ran::of(&mut node.weir(words)).text();
        wait_until(expected, || checkout(gate, "") == expected);
    }

    with_file(
        node,
        "apply - --dry-run",
        &requests.replace("classic", "new"),
    )
    .expect(0, &["~ flag checkout"]);
}

#[test]
fn a_guard_acts_although_the_gate_cannot_write_its_records() {
    check_guard_without("records.lock");
}

#[test]
fn a_guard_acts_although_the_gate_cannot_read_its_records() {
    check_guard_without("records.json");
}

/// Makes a file of a running experiment unusable, and expects the harmful arm to end.
fn check_guard_without(file: &str) {
    let gate = Gate::alone(&Shop::start().requests_file_with_flag(), |_| {});
    Ran::with_input(gate.weir(&["experiment", "start", "-"]), FILE).text();
    let link = gate.path("link");
    symlink(".", &link).unwrap();
    fs::rename(link, gate.path("state/alone/experiments").join(file)).unwrap();
    let mut pairs = users(0).zip(users(2));
    wait_until("the wizard's users get the flag in force", || {
        let (first, third) = pairs.next().unwrap();
        checkout(&gate, &first) == checkout(&gate, &third)
    });
    Ran::of(&mut gate.weir(&["experiment", "stop", "checkout-1"]))
        .fails_with("cannot use the experiments in");
}

#[test]
fn results_are_stored_again_after_their_directory_was_deleted() {
    let mut gate = Gate::alone(&Shop::start().requests_file_with_flag(), |_| {});
    Ran::with_input(gate.weir(&["experiment", "start", "-"]), FILE).text();
    let has_report = |gate: &Gate| shown(&|words| gate.weir(words))["report"].is_object();
    wait_until("the first look", || has_report(&gate));
    end_gate(&gate.process, Signal::SIGKILL);
    fs::remove_dir_all(gate.path("state/alone/experiments/results")).unwrap();
    gate.restart();
    wait_until("the results are stored", || {
        gate.path("state/alone/experiments/results").exists()
    });
    wait_until("the loss is logged", || {
        gate.process.log().contains("the stored counts are missing")
    });
}

#[test]
fn a_start_warns_of_its_effects_on_other_experiments() {
    let gate = Gate::alone(&Shop::start().requests_file_with_flag(), |_| {});
    let start = |name: &str| {
        let file = FILE.replace(
            "'checkout-1'",
            &format!("'{name}', layer = 'cart', share = '50%'"),
        );
        Ran::with_input(gate.weir(&["experiment", "start", "-"]), &file)
    };
    start("one").text();
    start("two").expect(0, &["the experiment one also changes flag \"checkout\""]);
    Ran::of(&mut gate.weir(&["experiment", "stop", "one"])).text();
    start("one").expect(0, &["replaces the results of the earlier experiment one"]);
}

#[test]
fn a_test_is_checked_and_planned_without_a_gate() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(
        directory.path().join("a.toml"),
        FILE.replace("10min", "14d").replace("5%", "0.5%"),
    )
    .unwrap();
    fs::write(
        directory.path().join("edge.toml"),
        "version = 2\n[[flag]]\nname = 'checkout'\nvalue = 2.0",
    )
    .unwrap();
    let weir = |words| weir_in(directory.path(), words);
    weir("check a.toml --requests edge.toml").fails_with("would change its type");
    // 3.168 · √((0.04 · 0.96 + 0.0459 · 0.9541) / 23,333) = 0.59 points.
    weir("experiment plan a.toml --users 5000 --baseline 4%")
        .expect(0, &["a difference of 0.59 points", "it needs 20 days"]);
    weir("experiment plan a.toml --users 5000 --baseline 4").fails_with("give --baseline like 4%");
    weir("experiment plan a.toml --users 1").fails_with("too few");
    weir("experiment plan a.toml --users 500 --baseline 4%")
        .expect(0, &["an experiment lasts at most 90 days"]);
    weir("experiment plan a.toml --users 5%").expect(2, &["expected a number"]);
    let by_revenue = FILE.replace("'purchase', least = '5%'", "'revenue'");
    fs::write(directory.path().join("b.toml"), by_revenue).unwrap();
    weir("experiment plan b.toml --users 500000 --baseline 4%").fails_with("revenue is an amount");
    weir("experiment plan a.toml --log none").expect(2, &["--users 5000"]);
}
