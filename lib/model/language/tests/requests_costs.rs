//! The key `cost` of a limit.

use proptest::{collection::vec, prelude::*, test_runner::RngSeed};
use weir_language::{
    Outcome,
    requests::{Scope, check},
};
use weir_model::requests::{CostSource, Requests, changes};

fn read(version: u8, cost: &str) -> Outcome<Requests> {
    let text = format!(
        "version = {version}\n[[route]]\nname = 'all'\npath = '/'\nservice = 'app'\ntimeout = '60s'\n\
         [[service]]\nname = 'app'\nendpoints = ['http://192.0.2.7']\n\
         [[limit]]\nname = 'tokens'\nquota = '1M tokens/day'\nreserve = '1k tokens'\ncost = {cost}"
    );
    check(&text, Scope::Fleet)
}

fn json(value: &str) -> String {
    format!("{{ response_json = {value} }}")
}

fn source(outcome: Outcome<Requests>) -> Option<CostSource> {
    Some(outcome.value?.limits[0].cost.clone()?.source)
}

#[test]
fn each_form_appears_in_a_diff() {
    let before = read(1, &json("'model-tokens'"));
    for cost in ["'model-tokens'".into(), json("'a + b'"), json("['a']")] {
        let after = read(1, &cost);
        assert!(after.problems.is_empty(), "{cost}");
        let found = changes(before.value.as_ref().unwrap(), &after.value.unwrap());
        assert_eq!(found.len(), 1, "{cost}");
    }
}

#[test]
fn mistakes_get_advice() {
    for (cost, is_accepted, advice) in [
        ("'model_tokens'".into(), false, "write \"model-tokens\""),
        ("'usage.total'".into(), false, "response_json"),
        (json("[]"), false, "has no path"),
        (json("'a +'"), false, "alternatives and sums"),
        (json("'a + 5'"), false, "alternatives and sums"),
        (json("'a - b'"), false, "alternatives and sums"),
        (json("['a || b']"), false, "alternatives and sums"),
        (json("'a + 2 * b'"), false, "a list of keys"),
        (json("'a.[].b'"), false, "a list of keys"),
        (json("'a+b+c+d+e+f+g+h+i'"), false, "at most 8"),
        (json(&format!("{:?}", ["a"; 9])), false, "8"),
        (json("['a', 'b + a']"), true, "put the longer sum first"),
        (json("'choices.0.n'"), true, "into an array"),
        (json("['a.b,a.c']"), true, "alternatives and sums"),
    ] {
        let outcome = read(2, &cost);
        let problems: String = outcome.problems.iter().map(ToString::to_string).collect();
        assert!(problems.contains(advice), "{cost}: {problems}");
        assert_eq!(outcome.value.is_some(), is_accepted, "{cost}");
    }
}

#[test]
fn version_1_takes_a_malformed_sum_as_one_path() {
    let outcome = read(1, &json("'c++.lines'"));
    assert_eq!(outcome.problems.len(), 1);
    assert_eq!(
        source(outcome),
        Some(CostSource::ResponseJson(vec![vec!["c++.lines".into()]]))
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn sums_are_read_as_written(sums in vec(vec("[a-c_]{1,2}(\\.[a-c0-]{1,2}){0,2}", 1..4), 1..4), plus in " ?\\+ ?(\\$\\.)?") {
        let texts: Vec<_> = sums.iter().map(|paths| paths.join(&plus)).collect();
        let found = source(read(2, &json(&format!("{texts:?}"))));
        prop_assert_eq!(found, Some(CostSource::ResponseJson(sums)));
    }

    #[test]
    fn no_text_gives_an_empty_key(text in "[aä1 .+$|]{0,8}", version in 1..=2u8) {
        if let Some(CostSource::ResponseJson(sums)) = source(read(version, &json(&format!("'{text}'")))) {
            prop_assert!(sums.concat().iter().flat_map(|path| path.split('.')).all(|key| !key.is_empty()));
        }
    }
}
