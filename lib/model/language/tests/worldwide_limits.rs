//! The key `scope`, and limits that are too small for the portions of a world.

use std::time::Duration;

use proptest::{prelude::*, test_runner::RngSeed};
use weir_language::{
    Outcome,
    experiment::{self, Documents, rollout},
    portion::stamped,
    regions::{self, Fit},
    requests::{self, Scope},
};
use weir_model::regions::Places;

const WORLD: &str = "scope = 'world'";
const PERCENTS: [u32; 3] = [40, 35, 25];

/// Returns a file with one worldwide limit, whose `scope` is on line 4.
fn packets(keys: &str) -> String {
    format!("version = 2\n[[limit]]\nname = 'a'\n{WORLD}\n{keys}\n")
}

/// Returns the same with a route of this cost.
fn with_route(cost: u32, keys: &str) -> String {
    let service = "[[service]]\nname = 's'\nendpoints = 'http://192.0.2.1'";
    format!(
        "{}{service}\n[[route]]\nname = 'r'\npath = '/'\nservice = 's'\ncost = {cost}\n",
        packets(keys)
    )
}

fn fit(percents: &[u32], limits: &str, requests: &str) -> Fit {
    assert!(requests.is_empty() || requests::parse(requests, Scope::Fleet).is_ok());
    let parts = ["us", "eu", "ap"].into_iter().zip(Places::divide(percents));
    regions::fit(&Vec::from_iter(parts), limits, requests)
}

/// Asserts the error of a worldwide limit in both versions, and that the limit is valid in a fleet.
fn assert_scope<T>(text: &str, error: Option<&str>, check: impl Fn(&str) -> Outcome<T>) {
    for text in [text, &text.replace("version = 2", "version = 1")] {
        let errors = check(text).into_result().err().unwrap_or_default();
        match (&errors[..], error) {
            ([], None) => {}
            ([only], Some(error)) if only.line == 4 && only.message.contains(error) => {}
            _ => panic!("{text}: {errors:?}"),
        }
        let in_fleet = check(&text.replace("world", "Fleet"));
        assert!(in_fleet.value.is_some(), "{text}");
    }
}

#[test]
fn only_strict_aggregate_packet_limits_can_be_worldwide() {
    for (keys, error) in [
        ("", None),
        ("prefer = 'known'", None),
        ("mode = 'shadow'", None),
        ("on_expiry = 'keep'", None),
        ("on_expiry = 'open'", None),
        ("promise = 'elastic'", Some("an elastic")),
        ("promise = 'local'", Some("a local")),
        ("per = {}", Some("`per`")),
        ("per = {}\npromise = 'strict'", Some("`per`")),
    ] {
        let text = packets(&format!("rate = '100k packets/s'\n{keys}"));
        assert_scope(&text, error, weir_language::check);
    }
    let block = packets("block = true\nfrom = '192.0.2.1'");
    assert_scope(&block, Some("`block = true`"), weir_language::check);
}

#[test]
fn rates_and_quotas_can_be_worldwide_without_minimum_and_wait() {
    for (keys, error) in [
        ("quota = '9 requests/day'\npromise = 'strict'", None),
        (
            "rate = '9 requests/s'\nper = 'address'\nblock_for = '1h'",
            None,
        ),
        ("concurrent = '9 requests'", Some("\"concurrent\"")),
        ("rate = '9 requests/s'\nwait = '1s'", Some("\"wait\"")),
        (
            "rate = '900 requests/s'\nminimum = { per = 'route', part = '5%' }",
            Some("\"minimum\""),
        ),
    ] {
        assert_scope(&with_route(1, keys), error, |text| {
            requests::check(text, Scope::Fleet)
        });
    }
}

#[test]
fn experiments_cannot_change_a_worldwide_limit() {
    let limits = packets("rate = '90k packets/s'");
    let requests = with_route(1, "per = 'address'\nrate = '90 requests/s'");
    let refusal = |before: &str, after: &str| {
        let in_force = match requests::is_requests_file(before) {
            true => Documents::of_requests(before),
            false => Documents::new(before, &requests),
        };
        rollout(after, &in_force, 1_000, Duration::from_secs(60)).err()
    };
    let (limit, _) = requests.split_once("[[service]]").unwrap();
    for (one, other) in [
        (&limits, limits.replace("90", "80")),
        (&limits, "version = 2".to_owned()),
        (&requests, requests.replace("90", "80")),
        (&requests, requests.replace(WORLD, "")),
        (&requests, requests.replace(limit, "version = 2\n")),
    ] {
        for reason in [refusal(one, &other), refusal(&other, one)] {
            assert!(reason.unwrap().contains("it is worldwide"), "{other}");
        }
    }
    assert!(refusal(&requests, &requests.replace("cost = 1", "cost = 2")).is_some());
    assert_eq!(
        refusal(&requests, &format!("{requests}timeout = '3s'")),
        None
    );

    let file = "version = 2\n[experiment]\nname = 'e'\nunit = 'source'\nlength = '7d'\n\
        [[arm]]\nname = 'a'\n[[arm]]\nname = 'b'\nlimit.a.rate = '80 requests/s'";
    let errors = experiment::check(file, Some(&Documents::of_requests(&requests))).into_result();
    assert!(format!("{:?}", errors.unwrap_err()).contains("it is worldwide"));
}

#[test]
fn a_limit_that_is_too_small_to_divide_is_named() {
    let reserve = "rate = '9k tokens/min'\ncost = 'model-tokens'\nreserve = '4k tokens'";
    let plans = "quota = '0 requests/day'\nplans = { free = '2 requests/day', gold = 'unlimited' }";
    for (cost, keys, is_error, expected) in [
        (
            1,
            "quota = '2 requests/day'",
            false,
            "\"a\" has a quota of 2,",
        ),
        (1, "rate = '1 request/s'", false, "less in us, eu, ap,"),
        (1, plans, false, "with the plan \"free\""),
        (30, "rate = '100 requests/s'", false, "less in ap,"),
        (40, "rate = '100 requests/s'", false, "less in eu, ap,"),
        (41, "rate = '100 requests/s'", true, "\"r\" costs 41"),
        (41, "quota = '100 requests/day'", false, "at most 40"),
        (1, reserve, true, "`burst = \"16000 tokens\"`"),
    ] {
        let text = with_route(cost, keys);
        let Fit { errors, warnings } = fit(&PERCENTS, "", &text);
        assert_eq!(errors.len(), usize::from(is_error), "{keys}");
        let all = [errors, warnings].concat();
        assert!(all.len() == 1 && all[0].contains(expected), "{all:?}");
        assert_eq!(fit(&PERCENTS, "", &text.replace(WORLD, "")), Fit::default());
    }
}

#[test]
fn a_stored_packet_limit_is_checked_against_the_smallest_portion() {
    let stored = stamped(
        &packets("rate = '9k packets/s'\nburst = '3 packets'"),
        Some(40),
    );
    assert_eq!(fit(&[50, 50], &stored, ""), Fit::default());
    assert!(fit(&PERCENTS, &stored, "").errors[0].contains("`burst = \"4 packets\"`"));
}

#[test]
fn the_number_of_messages_is_bounded() {
    let plans = (0..119).map(|plan| format!("\nplans.p{plan} = '1 request/day'"));
    let keys = format!("quota = '1 request/day'{}", String::from_iter(plans));
    let warnings = fit(&PERCENTS, "", &with_route(1, &keys)).warnings;
    assert_eq!(warnings[100..], ["and 20 more of this kind"]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_advised_burst_is_the_least_that_fits(us in 1..50_u32, eu in 1..50_u32, cost in 1..500_u32, plan in 30..=60) {
        let messages = |burst: u32| {
            let keys = format!("rate = '1 request/s'\nburst = '{burst} requests'\nplans.free = '{plan} requests/min'");
            let found = fit(&[us, eu, 100 - us - eu], "", &with_route(cost, &keys));
            [found.errors, found.warnings].concat()
        };
        let advised = |message: &String| message.split("burst = \"").nth(1)?.split(' ').next()?.parse::<u32>().ok();
        let burst = messages(2 * cost).iter().filter_map(advised).max().unwrap();
        prop_assert!(messages(burst).is_empty());
        prop_assert!(!messages(burst - 1).is_empty());
    }
}
