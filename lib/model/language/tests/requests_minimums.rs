//! `minimum` in requests files.

use std::time::Duration;

use proptest::{prelude::*, test_runner::RngSeed};
use weir_language::{
    experiment::{Documents, rollout},
    requests::{Scope, check, parse},
};
use weir_model::requests::{Allowance, Part, changes};

use crate::requests_file::{assert_one_error, valid};

const HEAD: &str = "version = 2
auth = [{ name = 'keys', api_keys = {} }]
service = [{ name = 'model', endpoints = 'http://192.0.2.1:80' }]
route = [{ name = 'chat', path = '/', service = 'model', auth = 'keys', cost = 2 }]
[[limit]]
name = 'provider'
";

/// Returns a file whose limit has keys that semicolons separate. `RATE` and `FAIR` stand for the usual ones.
fn file(keys: &str) -> String {
    let keys = keys
        .replace("RATE", "rate = '1000 requests/s'")
        .replace("FAIR", "minimum = { per = ['customer'], part = '5%' }");
    HEAD.to_owned() + &keys.replace(';', "\n")
}

#[test]
fn mistakes_are_named() {
    #[rustfmt::skip]
    let cases = [
        ("quota = '900 requests/day'; FAIR", "only a limit with \"rate\" has minimums"),
        ("concurrent = '900 requests'; FAIR", "only a limit with \"rate\" has minimums"),
        ("RATE; wait = '1s'; FAIR", "a limit with \"wait\" has no minimums"),
        ("RATE; per = 'address'; FAIR", "applies before authentication"),
        ("RATE; per = 'customer'; FAIR", "adds nothing"),
        ("RATE; per = 'user'; FAIR", "adds nothing"),
        ("RATE; minimum = '5%'", "write it like `minimum = {"),
        ("RATE; minimum = { per = [], part = '5%' }", "name the holders"),
        ("RATE; minimum = { per = 'customer' }", "part"),
        ("RATE; minimum = { per = 'customer', part = 0.05 }", "not a percentage"),
        ("RATE; minimum = { per = 'customer', part = '91%' }", "at most 90%"),
        ("RATE; minimum = { per = 'plan', part = '31%', plans.gold = '60%' }", "add up to 91%"),
        ("rate = '79 requests/s'; FAIR", "`burst = \"80 requests\"`"),
        ("rate = '9k tokens/s'; cost = 'model-tokens'; reserve = '4k tokens'; FAIR", "`burst = \"160000 tokens\"`"),
        ("rate = '2 requests/s'; minimum = { per = 'user', part = '0%' }", "can borrow only half"),
    ];
    for (keys, expected) in cases {
        assert_one_error(&file(keys), Scope::Fleet, expected);
    }
}

#[test]
fn keys_of_customers_and_minimums_cause_no_message() {
    for keys in [
        "RATE; per = 'customer'",
        "RATE; per = 'user'",
        "RATE; per = 'plan'",
        "RATE; FAIR",
    ] {
        let outcome = check(&file(keys), Scope::Fleet);
        assert_eq!(outcome.problems, [], "{keys}");
    }
}

#[test]
fn a_change_is_listed_and_no_experiment_makes_it() {
    let before = file("RATE; per = 'customer'; minimum = { per = 'user', part = '5%' }");
    let after = before.replace("'5%'", "'2.5%', plans.gold = '30%'");
    let listed = format!("{:?}", changes(&valid(&before), &valid(&after)));
    assert!(listed.contains("2.5% per user (gold = 30%)"), "{listed}");
    let documents = Documents::new("version = 1", &before);
    let error = rollout(&after, &documents, 1_000, Duration::from_hours(1)).unwrap_err();
    assert!(error.contains("holders affect each other"), "{error}");
}

fn per_second(allowance: Allowance) -> f64 {
    let Allowance::Rate {
        seconds, tokens, ..
    } = allowance
    else {
        panic!("{allowance:?} is no rate")
    };
    f64::from(tokens.get()) / seconds.get() as f64
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_advised_burst_is_the_least_with_which_each_holder_has_its_part(
        rate in 1..2_000_u32,
        of_plan in 1..2_000_u32,
        permille in 2..=900_u32,
    ) {
        let with_burst = |burst: u32| {
            let part = f64::from(permille) / 10.0;
            let keys = format!(
                "per = 'customer'; rate = '{rate} requests/s'; plans.free = '{of_plan} requests/s'
                burst = '{burst} requests'; minimum = {{ per = 'user', part = '{part}%' }}"
            );
            parse(&file(&keys), Scope::Fleet)
        };
        let advice = with_burst(2).unwrap_err().pop().unwrap().suggestion.unwrap();
        let burst: u32 = advice.replace(|letter: char| !letter.is_ascii_digit(), "").parse().unwrap();
        prop_assert!(with_burst(burst - 1).is_err());
        for whole in with_burst(burst).unwrap().limits[0].allowances() {
            let own = Part(permille * 1_000).of(whole).unwrap();
            let ratio = per_second(own) / per_second(whole) / f64::from(permille) * 1e3;
            prop_assert!(own.capacity() >= 2 && (0.99..1.000_001).contains(&ratio), "{own:?}");
        }
    }
}
