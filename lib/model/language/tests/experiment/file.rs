//! Experiment files: their meaning and their problems.

use std::time::Duration;

use weir_language::{
    Severity,
    experiment::{Comparability, Documents, check, edited_requests, is_experiment_file, with_arms},
    requests,
};
use weir_model::{
    experiment::{DescriptorRate, Metric, Summary, Unit},
    requests::{Handler, changes},
};

use super::fleet::{LIMITS, LOGIN, REQUESTS, documents, login, start};

const PACKET_LIMIT: &str = "login-per-client = { rate = \"20 packets/min\" }";
const ROUTE: &str = "route  = { login = { to = \"login-v2\", timeout = \"800ms\" } }";

#[test]
fn an_arm_changes_only_what_it_names() {
    let experiment = login(&[]).into_result().unwrap();
    assert_eq!(
        (experiment.share, experiment.warm_up.as_secs()),
        (2000, 60_480)
    );
    assert_eq!(
        (experiment.decide.metric, experiment.decide.least.0),
        (Metric::Good, 10_000)
    );
    assert_eq!(experiment.guards[0].worse_by.0, 2000);

    let in_force = requests::parse(REQUESTS, requests::Scope::Fleet).unwrap();
    let mut of_arm = edited_requests(REQUESTS, &experiment.arms[1]).unwrap();
    assert_eq!(changes(&in_force, &of_arm).len(), 1);
    let route = &mut of_arm.routes[0];
    assert_eq!(
        (route.service(), route.timeout),
        (Some(1), Duration::from_millis(800))
    );
    (route.handler, route.timeout) = (Handler::Service(0), Duration::from_secs(5));
    assert_eq!(of_arm, in_force);

    let limits = documents()
        .limits_with(&experiment.arms[1].edits)
        .unwrap()
        .unwrap();
    assert_eq!(
        weir_language::parse(&limits),
        weir_language::parse(&LIMITS.replace("60 packets", "20 packets"))
    );

    let record = start(&mut Vec::new(), experiment, false).unwrap();
    assert_eq!(
        Summary::of(&record).arms[1].changes,
        [
            "limit login-per-client: rate \"60 packets/min\" → \"20 packets/min\"",
            "route login: service \"login\" → \"login-v2\", timeout (unset) → \"800ms\""
        ]
    );
    assert!(!format!("{record:?}").contains(&record.assignment.seeds.arm.to_string()));
    let stored = with_arms(LIMITS, std::slice::from_ref(&record)).unwrap();
    assert_eq!(
        weir_language::parse(&stored).unwrap().splits()[0].assignment,
        record.assignment
    );
    assert_eq!(with_arms(&stored, &[]).unwrap(), LIMITS);
}

#[test]
fn only_a_change_of_its_entries_ends_an_experiment() {
    let without_service = REQUESTS.replace("login-v2", "other");
    let standing = Documents::new(LIMITS, &without_service).standing(&login(&[]).value.unwrap());
    assert_eq!(standing, Comparability::Superseded);
    let experiment = login(&[(ROUTE, "")]).into_result().unwrap();
    for (old, new, standing) in [
        ("1M packets", "2M packets", Comparability::Comparable),
        (
            "per.source_v4 = 32",
            "per = {source_v4=32}",
            Comparability::Comparable,
        ),
        (
            "'login-per-client'  # a comment",
            "\"login-per-client\"",
            Comparability::Comparable,
        ),
        // `weir apply` adds this to the text that an earlier release has stored.
        (
            "burst",
            "on_expiry = 'keep'\nburst",
            Comparability::Comparable,
        ),
        ("60 packets", "20 packets", Comparability::Adopted(1)),
        ("60 packets", "30 packets", Comparability::Superseded),
        ("443", "444", Comparability::Superseded),
        ("login-per-client", "renamed", Comparability::Superseded),
    ] {
        let limits = LIMITS.replace(old, new);
        let documents = Documents::new(&limits, REQUESTS);
        assert_eq!(documents.standing(&experiment), standing, "{new}");
        let is_refused = documents.limits_with(&experiment.arms[1].edits).is_err();
        assert_eq!(is_refused, standing == Comparability::Superseded, "{new}");
    }
}

#[test]
fn other_spellings_mean_the_same() {
    let spelt = login(&[
        ("\"source\"", "\" Key \""),
        ("20%", "20.00 %"),
        ("7d", "1 week"),
        ("\"good\"", "\"Good\""),
        ("to =", "service ="),
        ("\n", "\r\n"),
    ]);
    assert_eq!(spelt.into_result(), login(&[]).into_result());
    let unit = |unit| {
        login(&[(PACKET_LIMIT, ""), ("source", unit)])
            .into_result()
            .unwrap()
            .unit
    };
    assert_eq!(unit("Header: X-User"), Unit::Header("x-user".into()));
    assert_eq!(unit("cookie:SID"), Unit::Cookie("SID".into()));
    assert_eq!(
        login(&[("7d", "10min")]).value.unwrap().warm_up.as_secs(),
        600
    );
    assert!(is_experiment_file(LOGIN) && !is_experiment_file(&format!("{LIMITS}# experiment")));
}

#[test]
fn a_name_with_a_dot_is_a_limit_of_the_rate_limit_service() {
    let limit = (
        PACKET_LIMIT,
        "\"edge.user\" = { rate = \"20 requests/min\" }",
    );
    let file = [
        limit,
        (ROUTE, ""),
        ("source", "key"),
        ("errors", "throttled"),
    ];
    let expected = DescriptorRate {
        path: "edge.user".into(),
        requests: 20,
        seconds: 60,
    };
    assert_eq!(
        login(&file).into_result().unwrap().arms[1].descriptor_rates,
        [expected]
    );
    assert!(error(&file[..1]).contains("cannot be compared together"));
    assert!(error(&[limit, (ROUTE, ""), ("source", "cookie:a")]).contains("sees only descriptors"));
    assert!(error(&file[..3]).contains("cannot count `errors`"));
}

#[track_caller]
fn error(replacements: &[(&str, &str)]) -> String {
    let problems = login(replacements).into_result().unwrap_err();
    problems
        .iter()
        .map(|problem| format!("{problem}\n"))
        .collect()
}

#[test]
fn problems_name_their_cause_and_what_exists() {
    let arms = "[[arm]]\nname = \"c\"\n[[arm]]\nname = \"d\"\n[[arm]]\nname = \"e\"\n[decide]";
    let guards = "[[guard]]\nmetric = \"errors\"\nworse_by = \"1%\"\n[[guard]]";
    for (old, new, expected) in [
        (
            "7d",
            "9min",
            "8:10: error: the length is \"9min\", expected 10min to 90d",
        ),
        ("7d", "91d", "expected 10min to 90d"),
        (
            "\"errors\"",
            "\"erors\"",
            "\"good\", \"retries\" or \"reconnects\"; did you mean \"errors\"?",
        ),
        (
            "login-per-client",
            "login-per-clint",
            "17:30: error: no packet limit \"login-per-clint\"; did",
        ),
        (
            "login-per-client",
            "dns",
            "there are: login-per-client, all",
        ),
        (
            "packets/min",
            "requests/min",
            "no request limit \"login-per-client\"; there are: customer, site",
        ),
        ("packets/min", "pakets/min", "did you mean \"packets\"?"),
        (
            "{ login = ",
            "{ shop = ",
            "no route \"shop\"; there are: login",
        ),
        (
            "login-v2",
            "login-v3",
            "arm \"twenty\": no service \"login-v3\"",
        ),
        ("login-per-client", "all", "\"all\" is an aggregate limit"),
        (
            PACKET_LIMIT,
            "site = { burst = \"5 requests\" }",
            "\"site\" is an aggregate limit",
        ),
        ("rate =", "rat =", "unknown key `rat`"),
        ("timeout =", "path =", "unknown key `path`"),
        ("slow  ", "slo", "did you mean `slow`?"),
        ("login-20", "stop", "`weir experiment stop` is a command"),
        ("login-20", "Login 20", "write \"login-20\""),
        ("20%", "101%", "not a percentage from 0 to 100"),
        ("20%", "0%", "expected 0.01% to 100%"),
        ("20%", "0.015%", "in steps of 0.01%"),
        (
            "weight = 1",
            "weight = 0",
            "`weight` is 0, expected 1 to 10000",
        ),
        ("source", "turns", "turns are not supported yet"),
        ("slow  ", "every", "`every` is not supported yet"),
        (
            "weight = 1",
            "flag = { new-form = true }",
            "no flag \"new-form\"; there is none",
        ),
        (
            "least  = \"1%\"",
            "triggered = true",
            "`triggered` is not supported yet",
        ),
        (
            "source",
            "user",
            "\"header:NAME\", \"cookie:NAME\", \"key\" or \"id\"",
        ),
        ("source", "header:x-user", "sees only addresses"),
        (
            "[[arm]]\nname = \"now\"",
            "",
            "1 times [[arm]], expected 2 to 4",
        ),
        ("[decide]", arms, "5 times [[arm]], expected 2 to 4"),
        (
            "\"twenty\"",
            "\"now\"",
            "\"now\" is already used on line 12",
        ),
        (
            "name = \"now\"",
            "name = \"now\"\nroute.login.timeout = \"1s\"",
            "the first arm is what is in force",
        ),
        (
            "[[guard]]",
            guards,
            "`errors` already has a guard on line 25",
        ),
        ("worse_by = \"0.2%\"", "", "has no `worse_by`"),
        ("\"0.2%\"", "0.2", "write it like \"0.5%\""),
    ] {
        let found = error(&[(old, new)]);
        assert!(found.contains(expected), "{new}: {found}");
    }
    let tiny = [
        ("share  = \"20%\"\nlayer  = \"login\"", "share = \"0.01%\""),
        ("weight = 1", "weight = 2"),
    ];
    assert!(
        error(&[(PACKET_LIMIT, ""), ("source", "header:x_user")])
            .contains("write \"header:x-user\"")
    );
    assert!(error(&tiny).contains("less than 0.01%"));
    assert!(error(&[(PACKET_LIMIT, ""), ("source", "key")]).contains("the same `per`"));
    assert!(
        error(&[(PACKET_LIMIT, ""), ("errors", "reconnects")]).contains("changes a packet limit")
    );
}

#[test]
fn a_key_of_a_strict_limit_must_lie_in_one_arm() {
    let strict = (
        PACKET_LIMIT,
        "customer = { quota = \"9 requests/day\", promise = \"strict\" }",
    );
    for unit in ["source", "header:x-user", "cookie:user"] {
        let error = error(&[strict, ("source", unit)]);
        assert!(error.contains("\"customer\" is strict"), "{error}");
    }
    assert!(login(&[strict, ("source", "key")]).value.is_some());
}

#[test]
fn doubtful_files_get_warnings() {
    for (old, new, expected) in [
        ("20 packets/min", "1 packet/s", "has these values already"),
        (
            PACKET_LIMIT,
            "customer = { quota = \"9 requests/day\" }",
            "gets the limit of each",
        ),
        (
            "[[guard]]\nmetric   = \"errors\"\nworse_by = \"0.2%\"",
            "",
            "no [[guard]]",
        ),
    ] {
        let outcome = login(&[(old, new)]);
        let mut warnings = outcome
            .problems
            .iter()
            .filter(|one| one.severity == Severity::Warning);
        assert!(
            warnings.any(|one| one.message.contains(expected)),
            "{outcome:?}"
        );
        assert!(outcome.value.is_some());
    }
}

#[test]
fn no_part_of_a_file_causes_a_panic() {
    for end in 0..LOGIN.len() {
        for text in [
            LOGIN[..end].to_owned(),
            format!("{}{}", &LOGIN[..end], &LOGIN[end + 1..]),
        ] {
            for outcome in [check(&text, None), check(&text, Some(&documents()))] {
                assert!(
                    outcome.value.is_some() || !outcome.problems.is_empty(),
                    "{text}"
                );
            }
        }
    }
}
