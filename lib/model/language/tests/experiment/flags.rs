//! Flags in requests files, and the metrics of applications in experiment files.

use std::time::Duration;

use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::{Value, json};
use weir_language::{
    Outcome,
    experiment::{Comparability, Documents, check, edited_requests, rollout},
    requests::{self, Scope, is_requests_file},
};
use weir_model::{
    experiment::{Experiment, Metric},
    requests::{HeaderPart, Requests},
};

use super::fleet::{login, start};

const ROUTE: &str = "version = 2\n[[service]]\nname = 'shop'\nendpoints = ['http://192.0.2.1']\n\
    [[route]]\nname = 'cart'\npath = '/'\nservice = 'shop'\nrequest_headers.set.x-checkout = '{flag:checkout}'\n";

const CHECKOUT: &str = "version = 1\n[experiment]\nname = 'checkout-1'\nunit = 'cookie:uid'\nlength = '10d'\n\
    [[arm]]\nname = 'now'\n[[arm]]\nname = 'new'\nflag.checkout = 'one-page'\n\
    [[metric]]\nname = 'purchase'\n[[metric]]\nname = 'revenue'\nevent = 'purchase'\ncap = 500\n\
    [[guard]]\nmetric = 'revenue'\nworse_by = 0.25\n";

fn flag(name: &str, value: &str) -> String {
    format!("[[flag]]\nname = '{name}'\nvalue = {value}\n")
}

fn edge(value: &str) -> String {
    ROUTE.to_owned() + &flag("checkout", value)
}

fn read(text: &str) -> Outcome<Requests> {
    requests::check(text, Scope::Fleet)
}

fn checkout(text: &str) -> Outcome<Experiment> {
    check(text, Some(&Documents::of_requests(&edge("'classic'"))))
}

#[track_caller]
pub(super) fn assert_refused<T>(outcome: &Outcome<T>, expected: &str) {
    let problems = Vec::from_iter(outcome.problems.iter().map(ToString::to_string)).join("\n");
    assert!(
        outcome.value.is_none() && problems.contains(expected),
        "{expected}: {problems}"
    );
}

#[test]
fn values_keep_their_type_and_stay_text_in_headers() {
    for (written, json, in_header) in [
        ("2.0", "2.0", "2.0"),
        ("1_0e2", "1000.0", "1000.0"),
        ("0x10", "16", "16"),
        ("false", "false", "false"),
        ("'10% off, today'", "\"10% off, today\"", "10% off, today"),
        (
            r#""é%\r\nx: 1""#,
            r#""é%\r\nx: 1""#,
            "%C3%A9%25%0D%0Ax:%201",
        ),
    ] {
        let outcome = read(&edge(written));
        let value = outcome.into_result().unwrap().flags.remove(0).value;
        assert_eq!([value.json, value.in_header], [json, in_header]);
    }
}

#[test]
fn wrong_flags_are_errors_of_the_file() {
    let long = |bytes| edge(&format!("'{}'", "x".repeat(bytes)));
    let many = |count| {
        "version = 1\n".to_owned()
            + &String::from_iter((0..count).map(|number| flag(&format!("f{number}"), "1")))
    };
    assert!(
        read(&long(4_096)).value.is_some()
            && read(&many(1_000)).problems.is_empty()
            && is_requests_file(&many(1))
    );
    for (text, expected) in [
        (long(4_097), "expected at most 4096"),
        (many(1_001), "expected at most 1000"),
        (edge("{ a = 1 }"), "is a table, which a header cannot hold"),
        (edge("[1]"), "put the list into a table"),
        (edge("nan"), "not finite"),
        (edge("2026-01-01"), "a date"),
        (edge("99999999999999999999"), "64 bits"),
        (edge("1") + &flag("checkout", "2"), "already used"),
        (
            ROUTE.to_owned() + &flag("check-out", "1"),
            "did you mean \"check-out\"?",
        ),
    ] {
        assert_refused(&read(&text), expected);
    }
}

#[test]
fn an_arm_names_a_flag_with_a_dot_in_quotation_marks() {
    let requests = edge("'classic'")
        .replace(":checkout", ":Shop.v_2")
        .replace("'checkout'", "'Shop.v_2'");
    let documents = Documents::of_requests(&requests);
    let with = |key| check(&CHECKOUT.replace("flag.checkout", key), Some(&documents));
    let experiment = with("flag.'Shop.v_2'").into_result().unwrap();
    assert!(
        documents
            .edit_for(&experiment, 1)
            .contains("name = \"Shop.v_2\"")
    );
    assert_refused(&with("flag.Shop.v_2"), "like { \"Shop.v_2\" = VALUE }");
    assert_refused(&with("flag.'shop.v_2'"), "did you mean \"Shop.v_2\"?");
    assert_refused(
        &read(&requests.replace(":Shop", ":shop")),
        "did you mean \"Shop.v_2\"?",
    );
    assert_refused(
        &read(&requests.replace("'cart'", "'Cart'")),
        "write \"cart\"",
    );
    assert_refused(
        &read(&(requests.clone() + &flag("2fa_on", "1"))),
        "write \"2fa-on\"",
    );
}

#[test]
fn a_file_without_flags_keeps_the_placeholder_as_text() {
    let outcome = read(ROUTE);
    assert!(
        outcome
            .problems
            .iter()
            .any(|one| one.message.contains("no flags"))
    );
    assert_eq!(
        outcome.value.unwrap().routes[0].request_headers.set[0].1,
        [HeaderPart::Text("{flag:checkout}".into())]
    );
}

#[test]
fn metrics_have_a_window_and_no_warm_up() {
    let experiment = checkout(CHECKOUT).into_result().unwrap();
    assert_eq!(
        [experiment.warm_up, experiment.within].map(|time| time.as_secs()),
        [0, 86_400]
    );
    assert_eq!(experiment.decide.metric, Metric::Own(0));
    assert_eq!(
        experiment.difference(Metric::Own(1), experiment.guards[0].worse_by),
        0.25
    );
    assert_eq!(
        [49.9, 1e300].map(|amount| experiment.metrics[1].value_of(amount)),
        [99_800, 1_000_000]
    );
    let edit = Documents::of_requests(&edge("'classic'")).edit_for(&experiment, 1);
    assert_eq!(
        Documents::of_requests(&(ROUTE.to_owned() + &edit)).standing(&experiment),
        Comparability::Adopted(1)
    );
}

#[test]
fn wrong_experiments_are_refused() {
    for (old, new, expected) in [
        ("'one-page'", "true", "would change its type"),
        (
            "flag.checkout",
            "flag.chekout",
            "did you mean \"checkout\"?",
        ),
        ("cookie:uid", "source", "is not one"),
        ("cookie:uid", "key", "is not one"),
        ("length", "warm_up = '1h'\nlength", "has no warm-up"),
        ("length", "within = '121h'\nlength", "more than half"),
        ("10d", "2w", "write \"2 weeks\""),
        ("500", "0", "`cap` is an amount"),
        ("500", "inf", "`cap` is an amount"),
        ("0.25", "'1%'", "`worse_by` is an amount"),
        ("0.25", "501", "0 to 500"),
        ("name = 'purchase'", "name = 'Errors'", "counts itself"),
        ("name = 'purchase'", "name = 'revenue'", "already used"),
        (
            "metric = 'revenue'",
            "metric = 'revenu'",
            "did you mean \"revenue\"?",
        ),
        (
            "[[guard]]",
            "[[metric]]\n[[metric]]\n[[metric]]\n[[guard]]",
            "expected at most 4",
        ),
    ] {
        assert_refused(&checkout(&CHECKOUT.replace(old, new)), expected);
    }
    assert_refused(
        &check(
            &format!("{CHECKOUT}[[arm]]\nname = 'third'\nflag.checkout = 1"),
            None,
        ),
        "would change its type",
    );
    assert_refused(
        &login(&[("\"source\"", "'id'")]),
        "can differ only in flags",
    );
    let refused = rollout(
        &edge("2"),
        &Documents::of_requests(&edge("1")),
        1_000,
        Duration::from_secs(600),
    );
    assert!(refused.unwrap_err().contains("--to cannot change the flag"));
}

#[test]
fn likely_mistakes_get_a_warning() {
    let with_route = edge("'classic'");
    let without_route = with_route.replace("{flag:checkout}", "fixed");
    let by_id = CHECKOUT.replace("cookie:uid", "id");
    let has_warning = |text: &str, requests: &str, words: &str| {
        let outcome = check(text, Some(&Documents::of_requests(requests)));
        assert!(outcome.value.is_some(), "{:?}", outcome.problems);
        outcome
            .problems
            .iter()
            .any(|one| one.message.contains(words))
    };
    for (text, requests, words) in [
        (
            by_id.as_str(),
            &with_route,
            "the route \"cart\" will send the value in force",
        ),
        (CHECKOUT, &without_route, "no route sends {flag:checkout}"),
        (
            &CHECKOUT.replace("500", "1e9"),
            &with_route,
            "multiple of 1000",
        ),
    ] {
        assert!(has_warning(text, requests, words), "{words}");
        assert!(
            !has_warning(CHECKOUT, &with_route, words)
                && !has_warning(&by_id, &without_route, words),
            "{words}"
        );
    }
}

#[test]
fn at_most_four_live_experiments_have_metrics() {
    let mut records = Vec::new();
    for number in 1..=5 {
        let text = CHECKOUT.replace(
            "checkout-1'",
            &format!("c{number}'\nlayer = 'cart'\nshare = '10%'"),
        );
        let refusal = start(&mut records, checkout(&text).into_result().unwrap(), false).err();
        assert_eq!(
            refusal.map(|text| text.contains("4 experiments with [[metric]]")),
            (number == 5).then_some(true)
        );
    }
}

#[test]
fn arms_end_alone_only_in_new_kinds_of_files() {
    let third = ("[decide]", "[[arm]]\nname = 'third'\n[decide]");
    let second_version = ("version = 1", "version = 2");
    let no_packets = ("\nlimit ", "\n#");
    for (replacements, expected) in [
        (&[third, second_version, no_packets][..], true),
        (&[third, second_version], false),
        (&[third, no_packets], false),
    ] {
        let experiment = login(replacements).into_result().unwrap();
        assert_eq!(experiment.stops_arms_alone, expected, "{replacements:?}");
    }
    assert!(
        checkout(&format!("{CHECKOUT}[[arm]]\nname = 'third'"))
            .into_result()
            .unwrap()
            .stops_arms_alone
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_text_reaches_the_application_through_an_arm(text in "(?s).{0,20}") {
        let escaped = String::from_iter(text.chars().map(|letter| format!("\\U{:08x}", u32::from(letter))));
        let experiment = checkout(&CHECKOUT.replace("'one-page'", &format!("\"{escaped}\""))).into_result().unwrap();
        let value = edited_requests(&edge("'classic'"), &experiment.arms[1]).unwrap().flags.remove(0).value;
        prop_assert_eq!(value.json.parse::<Value>().unwrap(), json!(text));
        prop_assert!(value.in_header.bytes().all(|byte| (b' '..=b'~').contains(&byte)));
    }

    #[test]
    fn a_name_is_plain_or_begins_with_a_letter(name in "[aZ7._é :-]{0,4}|[aZ]{62,65}") {
        let has_only = |letters: &str| (1..=63).contains(&name.len()) && name.chars().all(|one| letters.contains(one));
        let begins_with_letter = !has_only("a7-") && has_only("aZ7._-") && name.starts_with(['a', 'Z']);
        for entry in [flag(&name, "1"), format!("[[action]]\nname = '{name}'")] {
            let outcome = read(&format!("version = 2\n{entry}"));
            prop_assert_eq!(outcome.value.is_some(), has_only("a7-") || begins_with_letter);
        }
    }

    #[test]
    fn a_mistyped_file_is_refused_or_has_valid_metrics(place in 0..CHECKOUT.len(), typed in "[-+.e%_'0-9a-z\n]{0,3}") {
        let outcome = checkout(&[&CHECKOUT[..place], &typed, &CHECKOUT[place + 1..]].concat());
        prop_assert!(outcome.value.is_some() || !outcome.problems.is_empty());
        if let Some(experiment) = outcome.value {
            prop_assert!(experiment.metrics.iter().all(|metric| metric.cap_millionths != Some(0)));
            prop_assert!(experiment.guards.iter().all(|guard| guard.worse_by.0 <= 1_000_000));
        }
    }
}
