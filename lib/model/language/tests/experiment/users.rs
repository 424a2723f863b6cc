//! The spellings of a cookie, and the users whom arms list.

use proptest::{prelude::*, test_runner::RngSeed};
use weir_language::{Outcome, experiment::check};
use weir_model::{
    cookie::{canonical, decoded},
    experiment::{End, Experiment, ListedUsers, Listing, Phase, user_identity},
};

use super::{
    flags::assert_refused,
    fleet::{login, start},
};

fn listing(unit: &str, [now, new]: [&str; 2]) -> Outcome<Experiment> {
    let text = format!(
        "version = 1\nexperiment = {{ name = 'a', unit = '{unit}', length = '1d', layer = 'l', share = '10%' }}\n\
         [[arm]]\nname = 'now'\nusers = {now}\n[[arm]]\nname = 'new'\nusers = {new}"
    );
    check(&text, None)
}

fn by_cookie(name: &str, users: &str) -> Experiment {
    Experiment {
        name: name.to_owned(),
        ..listing("cookie:uid", ["[]", users]).into_result().unwrap()
    }
}

#[test]
fn cookies_are_decoded_as_services_read_them() {
    for (sent, read) in [
        ("auth0%7c1", "auth0|1"),
        ("a+b%2B%3D", "a+b+="),
        ("%C3%A9", "é"),
        (r"a\054b\\", r"a,b\"),
        ("%2541", "%41"),
        (r"5%%g1%4\", r"5%%g1%4\"),
    ] {
        assert_eq!(decoded(sent.as_bytes()), read.as_bytes(), "{sent}");
    }
}

#[test]
fn wrong_lists_are_errors_of_the_file() {
    let many = |count| {
        format!(
            "{:?}",
            Vec::from_iter((0..count).map(|number| format!("{number:0256}")))
        )
    };
    assert!(
        listing("header:x-user", ["'ada'", &many(100)])
            .value
            .is_some()
    );
    for (unit, lists, expected) in [
        ("id", ["[]", &many(101)], "at most 100"),
        ("id", ["[]", "['']"], "0 bytes, expected 1 to 256"),
        ("id", ["[]", &format!("'{:257}'", 1)], "257 bytes"),
        ("id", ["[]", "[17]"], "write \"17\""),
        ("id", ["'ada'", "'ada'"], "already listed on line 5"),
        ("cookie:uid", ["'a|b'", "'a%7Cb'"], "already listed"),
        (
            "source",
            ["'2001:db8::1'", "'2001:DB8::2'"],
            "already listed",
        ),
        ("source", ["[]", "'ada'"], "not an IPv4 or IPv6 address"),
    ] {
        assert_refused(&listing(unit, lists), expected);
    }
    assert_refused(
        &login(&[("\nlimit ", "\nusers = '192.0.2.1'\nlimit ")]),
        "an arm changes a packet limit",
    );
}

#[test]
fn a_listed_source_is_an_address_or_a_network_of_ipv6() {
    let experiment = listing("source", ["'192.0.2.1'", "'2001:db8::1'"])
        .into_result()
        .unwrap();
    let listed = ListedUsers::new(&experiment, &[]);
    for (address, arm) in [
        ("::ffff:192.0.2.1", Some(0)),
        ("192.0.2.2", None),
        ("2001:db8::2", Some(1)),
        ("2001:db8:0:1::1", None),
    ] {
        assert_eq!(
            listed.find_address(address.parse().unwrap()),
            arm.map(Listing::Arm),
            "{address}"
        );
    }
}

#[test]
fn a_layer_lists_a_user_once_until_that_experiment_ends() {
    let mut records = Vec::new();
    start(&mut records, by_cookie("a", "'a|b'"), false).unwrap();
    let second = by_cookie("b", "'a%7Cb'");
    assert!(
        start(&mut records, second.clone(), false)
            .unwrap_err()
            .contains("a already lists the user")
    );
    records[0].phase = Phase::Ended(End::Operator);
    start(&mut records, second, false).unwrap();
}

#[test]
fn all_experiments_of_a_layer_read_the_cookie_alike() {
    let mut records = Vec::new();
    let older = Experiment {
        decodes_cookie: false,
        ..by_cookie("older", "[]")
    };
    start(&mut records, older, false).unwrap();
    let outside = Experiment {
        layer: None,
        ..by_cookie("outside", "[]")
    };
    let decodes = [by_cookie("inside", "[]"), outside].map(|one| {
        start(&mut records, one, false)
            .unwrap()
            .experiment
            .decodes_cookie
    });
    assert_eq!(decodes, [false, true]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_cookie_and_its_decoded_value_are_one_user(user in r"[%\\25a+|é]{0,7}") {
        let by_express = String::from_iter(user.bytes().map(|byte| format!("%{byte:02X}")));
        let by_python = String::from_iter(user.bytes().map(|byte| format!("\\{byte:03o}")));
        prop_assert_eq!(decoded(by_express.as_bytes()), user.as_bytes());
        prop_assert_eq!(canonical(by_express.as_bytes()), canonical(user.as_bytes()));
        if !user.contains('\\') {
            prop_assert_eq!(canonical(by_python.as_bytes()), canonical(user.as_bytes()));
        }
    }

    #[test]
    fn a_list_is_refused_or_gives_each_user_its_arm(list in r"\[('[ab%61\\]{0,3}',|[1\[\]',]){0,4}\]") {
        let outcome = listing("cookie:uid", ["'a'", &list]);
        prop_assert!(outcome.value.is_some() || !outcome.problems.is_empty());
        if let Some(experiment) = outcome.value {
            let listed = ListedUsers::new(&experiment, &[]);
            for (position, arm) in experiment.arms.iter().enumerate() {
                for user in &arm.users {
                    let identity = user_identity(&experiment, user).unwrap();
                    prop_assert_eq!(listed.find(&identity), Some(Listing::Arm(position)));
                }
            }
        }
    }
}
