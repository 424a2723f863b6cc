//! Actions and their limits in requests files.

use std::time::Duration;

use proptest::{collection::vec, prelude::*, sample::subsequence, test_runner::RngSeed};
use weir_language::{
    experiment::{self, Documents, edited_requests, rollout},
    requests::{Scope, check, is_requests_file},
};
use weir_model::{
    change::Change,
    requests::{CostSource, Per, changes, push_attribute},
};

use crate::requests_file::{assert_one_error, valid};

const ACTIONS: &str = "version = 2
action = [{ name = 'sms', attributes = ['phone', 'teamId'] }, { name = 'chat', attributes = 'teamId' }]
";
const ROUTES: &str = "route = [{ name = 'chat', path = '/chat', respond.status = 200 }]\n";

/// Returns a limit with keys that semicolons separate. It has a quota unless they have an amount.
fn limit(name: &str, keys: &str) -> String {
    let has_amount = ["rate =", "quota =", "concurrent ="]
        .iter()
        .any(|key| keys.contains(key));
    let quota = if has_amount {
        ""
    } else {
        "quota = '5 requests/day'"
    };
    format!(
        "[[limit]]\nname = '{name}'\n{quota}\n{}\n",
        keys.replace(';', "\n")
    )
}

fn file(keys: &str) -> String {
    format!("{ACTIONS}{ROUTES}{}", limit("a", keys))
}

fn remarks(text: &str) -> String {
    let outcome = check(text, Scope::OneHost);
    assert!(outcome.value.is_some(), "{:?}", outcome.problems);
    outcome.problems.iter().map(ToString::to_string).collect()
}

#[test]
fn a_limit_applies_to_routes_or_actions_or_both() {
    let requests = valid(
        &[
            file("per = 'address'"),
            limit("b", "actions = ['sms', 'chat', 'sms']; per = 'address'"),
            limit("c", "actions = 'chat'; routes = 'chat'"),
        ]
        .concat(),
    );
    assert_eq!(requests.routes[0].limits, [0, 2]);
    assert_eq!(requests.actions[0].limits, [1]);
    assert_eq!(requests.actions[1].limits, [1, 2]);
    assert!(!requests.limits[1].counts_unknown_paths());
}

#[test]
fn the_unit_selects_tokens_without_a_cost() {
    let cost = |keys| valid(&file(keys)).limits.remove(0).cost;
    let stated = cost("actions = 'chat'; rate = '9k Tokens/min'; reserve = '1k tokens'").unwrap();
    assert_eq!(stated.source, CostSource::Caller);
    assert_eq!(stated.reserve.unwrap().get(), 1_000);
    assert_eq!(cost("actions = 'chat'; rate = '9 calls/min'"), None);
}

#[test]
fn a_file_with_only_actions_gets_no_warning() {
    assert_eq!(remarks(ACTIONS), "");
    for keys in [
        "per = ['phone', 'teamId', 'user', 'route']",
        "per = 'customer'; plans.gold = 'unlimited'",
        "per = 'address'; prefix.v4 = 24; plans.gold = '9 requests/day'",
        "only.from = '192.0.2.0/24'; except.from = '192.0.2.7'",
        "rate = '9k tokens/min'; burst = '1k tokens'; wait = '1h'; mode = 'shadow'",
        "concurrent = '3 requests'",
    ] {
        let text = ACTIONS.to_owned() + &limit("a", &format!("actions = 'sms';{keys}"));
        assert_eq!(remarks(&text), "", "{keys}");
    }
}

#[test]
fn likely_mistakes_get_a_warning() {
    for (text, expected) in [
        (
            ACTIONS.to_owned() + &limit("a", ""),
            r#"add `actions = ["sms"]`"#,
        ),
        (
            file("actions = 'chat'; routes = 'chat'; per = 'route'"),
            "share their counters",
        ),
        (
            file("actions = 'chat'; cost = 'model-tokens'"),
            "each call states its `tokens`",
        ),
    ] {
        assert!(remarks(&text).contains(expected), "{expected}");
    }
}

#[test]
fn each_mistake_in_a_limit_gets_one_error() {
    let of_sms = [
        ("per = 'phnoe'", r#"did you mean "phone"?"#),
        ("per = 'teamid'", r#"did you mean "teamId"?"#),
        ("per = 'attribute:phone'", r#"did you mean "phone"?"#),
        ("per = 'email'", "add it to `attributes`"),
        ("per = 'hold'", "known are phone, teamId, address"),
        ("per = 'action'", r#"write "route""#),
        ("per = 'host'", "a part of an HTTP request"),
        ("per = 'header:a'; routes = 'chat'", "an HTTP request"),
        ("per = 'phone'; routes = 'chat'", "also has `routes`"),
        ("per = 'phone'; prefix.v4 = 24", "counts addresses"),
        ("routes = []", "to count only the actions"),
        ("drop_for = '1min'", "does not apply to actions"),
        ("count.status = 401", "cancel the ticket"),
        ("refusal.status = 403", "its own response"),
        ("only.routes = 'chat'", r#""only.routes" does not apply"#),
        ("except.methods = 'GET'", "the only condition on calls"),
        ("only.headers.a = 'b'", "the only condition on calls"),
        ("reserve = '2 requests'", "only a limit in tokens"),
        ("plans.a = '9 tokens/day'", "counts requests, not tokens"),
        ("concurrent = '9 tokens'", "counts requests, not tokens"),
        ("rate = '9 tokens/s'; burst = '9 calls'", "not calls"),
        ("rate = '9 tokens/s'; reserve = '10 tokens'", "at most 9"),
        ("rate = '9 tokens/s'; routes = 'chat'", r#"needs "cost""#),
    ];
    for (keys, expected) in of_sms {
        assert_one_error(
            &file(&format!("actions = 'sms';{keys}")),
            Scope::Fleet,
            expected,
        );
    }
    for (keys, expected) in [
        ("actions = []", r#""actions" is empty"#),
        ("actions = 'smss'; per = 'phone'", r#"did you mean "sms"?"#),
        ("action = 'sms'", r#"did you mean "actions"?"#),
        ("per = 'phone'", r#"add `actions = ["sms"]`"#),
        (
            "actions = ['sms', 'chat']; per = 'phone'",
            r#"action "chat" has no attribute"#,
        ),
        (
            "actions = 'sms'; routes = 'chat'; per = 'address'; plans.a = 'unlimited'",
            "before the plan is known",
        ),
    ] {
        assert_one_error(&file(keys), Scope::Fleet, expected);
    }
}

#[test]
fn attributes_have_names_of_their_own() {
    let with = |name: &str| file("actions = 'sms'; per = 'phone'").replacen("phone", name, 1);
    let reserved =
        "action route host user Customer plan address cost tokens hold ticket a=b a:b 1st größe";
    for name in reserved.split(' ').chain([&*"a".repeat(65)]) {
        assert_one_error(&with(name), Scope::Fleet, "an attribute cannot be named");
    }
    assert_one_error(&with("phone', 'PHONE"), Scope::Fleet, "is repeated");
    // These words have another meaning only on routes.
    for name in ["path", "key", "ip"] {
        let requests = valid(&with("phone").replace("phone", name));
        assert_eq!(requests.limits[0].per, [Per::Attribute(name.to_owned())]);
    }
}

#[test]
fn actions_attributes_and_limits_are_bounded() {
    let attributes = "version = 1\n[[action]]\nname = 'a'\nattributes = [";
    for (most, start, element, end) in [
        (5_000, "version = 1\n", "[[action]]\nname = 'a#'\n", ""),
        (8, attributes, "'a#',", "]"),
        (16, ACTIONS, &limit("a#", "actions = 'sms'"), ""),
    ] {
        let text = |count: u32| {
            let elements = (0..count).map(|number| element.replace('#', &number.to_string()));
            format!("{start}{}{end}", String::from_iter(elements))
        };
        valid(&text(most));
        assert_one_error(&text(most + 1), Scope::Fleet, &most.to_string());
    }
}

#[test]
fn actions_make_a_requests_file() {
    for text in [
        ACTIONS,
        "version = 1\n  [[ action ]]\nname = 'a'",
        "version = 1\naction = []",
    ] {
        assert!(is_requests_file(text), "{text}");
    }
    assert!(is_requests_file("[[actions]]") && is_requests_file("[action]"));
    assert!(!is_requests_file("action = 'drop' # [[action]]"));
    assert!(!is_requests_file("limit = [{ action = 'drop' }]"));
}

#[test]
fn changes_name_actions_and_the_routes_that_a_limit_loses() {
    let after = file("actions = 'sms'").replace("'phone', ", "");
    let mut found = Vec::new();
    for entry in changes(&valid(&file("")), &valid(&after)) {
        let Change::Changed(fields) = entry.change else {
            panic!("{entry:?}")
        };
        found.extend(
            fields
                .iter()
                .map(|one| format!("{} {}: {}", entry.table, one.field, one.after)),
        );
    }
    assert_eq!(
        found,
        [
            "action attributes: teamId",
            "limit routes: no route",
            "limit actions: sms"
        ]
    );
}

#[test]
fn experiments_change_neither_actions_nor_their_limits() {
    let in_force = file("actions = 'sms'; routes = 'chat'; per = 'customer'")
        + &limit("b", "per = 'address'; rate = '9 requests/s'");
    let documents = Documents::new("version = 1", &in_force);
    let roll_out = |old, new| {
        rollout(
            &in_force.replace(old, new),
            &documents,
            1_000,
            Duration::from_secs(3_600),
        )
    };
    for (old, new, entry) in [
        ("phone", "number", r#"action "sms""#),
        ("5 requests", "6 requests", r#"limit "a""#),
        ("actions = 'sms'", "", r#"limit "a""#),
        ("'address'", "'address'\nactions = 'sms'", r#"limit "b""#),
    ] {
        let error = roll_out(old, new).unwrap_err();
        assert!(error.contains(&format!("cannot change {entry}")), "{error}");
    }
    for change in ["a.quota = '6 requests/day'", "b.actions = 'sms'"] {
        let text = format!(
            "version = 1\nname = 'e'\nunit = 'key'\nshare = '10%'\nlength = '1h'\ndecide.metric = 'good'\n\
                            arm = [{{ name = 'old' }}, {{ name = 'new', limit.{change} }}]"
        );
        let problems = format!("{:?}", experiment::check(&text, Some(&documents)).problems);
        assert!(problems.contains("cannot change limit"), "{problems}");
    }
    let beside = roll_out("9 requests", "8 requests").unwrap();
    let edited = edited_requests(&in_force, &beside.arms[1]).unwrap();
    assert_eq!(edited.actions, valid(&in_force).actions);
}

const KEYS: [&str; 10] = [
    "actions = 'sms'",
    "actions = ['sms', 'chat']",
    "actions = 7",
    "routes = 'chat'",
    "per = 'phone'",
    "per = 'user'",
    "per = 'cookie:a'",
    "rate = '9 tokens/s'",
    "reserve = '1 token'",
    "only.routes = 'chat'",
];

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn routes_and_actions_get_only_limits_whose_values_they_have(keys in subsequence(&KEYS, 0..5)) {
        let Some(requests) = check(&file(&keys.join(";")), Scope::Fleet).value else { return Ok(()) };
        let limit = &requests.limits[0];
        let needs_call = limit.cost.is_some() || matches!(limit.per[..], [Per::Attribute(_)]);
        prop_assert!(!needs_call || requests.routes[0].limits.is_empty());
        for action in requests.actions.iter().filter(|action| !action.limits.is_empty()) {
            for part in &limit.per {
                prop_assert!(*part == Per::User || action.attributes.contains(&part.to_string()));
            }
        }
    }

    #[test]
    fn an_encoded_attribute_has_no_comma_and_can_be_decoded(value in vec(prop::sample::select(&b",%2C+\xc3\xa4\xff"[..]), 0..12)) {
        let mut key = String::new();
        push_attribute(&mut key, &value);
        let mut pieces = key.split('%');
        let mut decoded = pieces.next().unwrap().as_bytes().to_vec();
        for piece in pieces {
            decoded.push(u8::from_str_radix(&piece[..2], 16).unwrap());
            decoded.extend(&piece.as_bytes()[2..]);
        }
        prop_assert!(!key.contains(','));
        prop_assert_eq!(decoded, value);
    }
}
