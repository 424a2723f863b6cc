//! The SDKs of OpenFeature evaluate flags during an experiment on a gate alone.

use std::fs;

use serde_json::{Value, json};
use weir_testkit::{Ran, http, wait_until};

use crate::{
    host::{GATE, address, client, gate},
    pages::shell,
};

const API: u16 = 9602;
const TOKEN: &str = "the-token-of-this-trial-0123456789";
/// The arms of `openfeature_experiment.toml`, each with its value of the flag.
const ARMS: [(&str, &str); 2] = [("now", "classic"), ("one-page", "short")];
/// The program of each SDK, and the port that it calls.
const SDKS: [(&str, u16); 3] = [
    ("python3 openfeature_client.py", API),
    ("node openfeature_client.mjs server", API),
    ("node openfeature_client.mjs web", GATE),
];
const USERS_PER_SDK_AND_ARM: usize = 2;

struct User {
    name: String,
    arm: &'static str,
    value: &'static str,
}

pub(super) fn run() {
    fs::create_dir("/run/secrets").expect("a directory for secrets");
    fs::write("/run/secrets/api-token", TOKEN).expect("a token file");
    let settings = [
        ("secrets", "'/run/secrets'"),
        ("api.http", "'127.0.0.1:9602'"),
        ("api.token_file", "'/run/secrets/api-token'"),
    ];
    let requests = fs::read_to_string("openfeature_edge.toml").expect("a requests file");
    let _gate = gate(&requests, &settings);
    experiment("start openfeature_experiment.toml");

    let mut names = (0..1_000).map(|number| format!("u{number}"));
    let groups = SDKS.map(|_| users_of_all_arms(&mut names));
    for ((program, port), users) in SDKS.into_iter().zip(&groups) {
        evaluate(program, port, users);
    }
    wait_for_exposures();
    // These requests are exposures too, so they come after the count.
    for user in groups.iter().flatten() {
        let cookie = format!("cookie: uid={}\r\n", user.name);
        let response = http::get(address(GATE), "/cart", &cookie).expect("a response");
        assert_eq!(response.header("x-checkout"), Some(user.value), "{cookie}");
    }
    check_that_the_route_exposes_no_other_call();
}

fn experiment(arguments: &str) -> Value {
    Ran::of(&mut shell(&format!("weir experiment {arguments} --json"))).json()
}

fn users_of_all_arms(names: &mut impl Iterator<Item = String>) -> Vec<User> {
    let arms = ARMS.repeat(USERS_PER_SDK_AND_ARM).into_iter();
    arms.map(|(arm, value)| {
        let name = names
            .find(|name| experiment(&format!("arm checkout-1 {name}"))["arm"] == arm)
            .expect("each arm has users");
        User { name, arm, value }
    })
    .collect()
}

/// Lets an SDK evaluate the flag twice for each user, which must count as one exposure.
fn evaluate(program: &str, port: u16, users: &[User]) {
    let twice = || users.iter().chain(users);
    let names = Vec::from_iter(twice().map(|user| user.name.as_str())).join(" ");
    let printed = client(&format!("{program} PORT {TOKEN} {names}"), port);
    let expected = Vec::from_iter(twice().map(|user| format!("{} {}", user.arm, user.value)));
    assert_eq!(Vec::from_iter(printed.lines()), expected, "{program}");
}

fn wait_for_exposures() {
    let expected = json!(ARMS.map(|_| SDKS.len() * USERS_PER_SDK_AND_ARM));
    wait_until(&format!("the arms have {expected} users"), || {
        experiment("checkout-1")["report"]["users"]["in_window"] == expected
    });
}

fn check_that_the_route_exposes_no_other_call() {
    for (path, is_exposed) in [
        ("/ofrep/v1/evaluate/flags", true),
        ("/ofrep/v1/evaluate/flags/checkout", false),
        ("/ofrep/v1/evaluate/flags/../../../../v1/track", false),
        ("/v1/track", false),
        ("/v1/take", false),
    ] {
        let response = http::send(address(GATE), "POST", path, "").expect("a response");
        // Only the port for applications demands a content type.
        assert_eq!(
            response.status == 415,
            is_exposed,
            "{path}: {}",
            response.body
        );
    }
}
