//! The conditions, keys, statuses and refusals of request limits.

use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use weir_language::requests::{Scope, check};
use weir_model::requests::{Per, changes};

use crate::requests_file::{valid, with_route};

const ROUTES: &str = "[[route]]\nname = 'login'\npath = '/login'\nmethods = ['POST']\nservice = 'orders'\n\
    [[route]]\nname = 'user'\nhost = 'a.test'\npath = '/users/{id}'\nfrom = ['192.0.2.0/24']\nservice = 'orders'\n\
    request_headers.set.x-plan = 'gold'\n\
    [[route]]\nname = 'form'\npath = '/login'\nservice = 'orders'\n";
const GUARD: &str = "\n[[limit]]\nname = 'guard'\nper = 'address'\nquota = '9 requests/s'";
const NEW_KEYS: [&str; 11] = [
    "per = 'host'",
    "per = 'header:a'",
    "per = 'cookie:a'",
    "per = 'query:a'",
    "per = 'address'\nprefix.v6 = 48",
    "only.methods = 'PUT'",
    "except.headers.a = 'b'",
    "count.status = '4XX'",
    "mode = 'shadow'",
    "refusal.body = ''",
    "refusal.status = 403",
];

fn limit(lines: &str) -> String {
    format!("[[limit]]\nname = 'l'\nquota = '5 requests/min'\n{lines}")
}

fn file(lines: &str) -> String {
    with_route(&format!("{ROUTES}{}", limit(lines))).replace("version = 1", "version = 2")
}

fn problems(text: &str) -> Vec<String> {
    check(text, Scope::Fleet)
        .problems
        .iter()
        .map(ToString::to_string)
        .collect()
}

#[track_caller]
fn assert_problem(lines: &str, is_error: bool, expected: &str) {
    let text = file(lines);
    let found = problems(&text);
    assert!(
        matches!(&found[..], [line] if line.contains(expected)),
        "{lines}: {found:#?}"
    );
    assert_eq!(
        check(&text, Scope::Fleet).value.is_none(),
        is_error,
        "{lines}"
    );
}

#[test]
fn each_key_appears_in_a_diff() {
    for lines in NEW_KEYS {
        let text = with_route(&limit(lines));
        let (without_last_line, _) = lines.rsplit_once('\n').unwrap_or_default();
        let before = valid(&with_route(&limit(without_last_line)));
        assert_eq!(changes(&before, &valid(&text)).len(), 1, "{lines}");
    }
}

#[test]
fn the_order_of_statuses_and_conditions_is_no_change() {
    let [before, after] = [
        "count.status = [401, '5xx']\nonly = { from = ['10.0.0.1', '::1'], headers = { a = ['x', 'y'], b = 'z' } }",
        "count.status = ['5xx', 401]\nonly = { from = ['::1', '10.0.0.1'], headers = { b = 'z', a = ['y', 'x'] } }",
    ]
    .map(|lines| valid(&file(lines)));
    assert_eq!(changes(&before, &after), []);
}

#[test]
fn conditions_on_routes_select_the_routes_of_a_limit() {
    for (lines, expected, counts_unknown_paths) in [
        ("except.routes = 'login'", [1, 0, 1, 1], true),
        ("only.routes = 'login'", [0, 1, 0, 0], false),
        (
            "routes = ['login', 'user']\nexcept.routes = 'login'",
            [0, 0, 1, 0],
            false,
        ),
    ] {
        let requests = valid(&file(&format!("per = 'address'\n{lines}")));
        assert!(
            requests
                .routes
                .iter()
                .map(|route| route.limits.len())
                .eq(expected),
            "{lines}"
        );
        assert_eq!(
            requests.limits[0].counts_unknown_paths(),
            counts_unknown_paths,
            "{lines}"
        );
    }
}

#[test]
fn a_limit_that_never_applies_is_an_error() {
    for (lines, expected) in [
        ("routes = 'login'\nonly.routes = 'user'", "no route is left"),
        (
            "routes = 'login'\nexcept.routes = 'login'",
            "no route is left",
        ),
        (
            "routes = 'login'\nonly.methods = 'GET'",
            "none of its methods",
        ),
        (
            "routes = 'login'\nexcept.methods = 'POST'",
            "none of its methods",
        ),
        (
            "only.methods = 'HEAD'\nexcept.methods = 'GET'",
            "all methods of `only`",
        ),
        (
            "only.from = '10.1.0.0/16'\nexcept.from = '10.0.0.0/8'",
            "all its clients",
        ),
        ("except.from = ['0.0.0.0/0', '::/0']", "all its clients"),
        (
            "routes = 'user'\nonly.from = '10.0.0.0/8'",
            "none of its clients",
        ),
        (
            "only.headers.a = 'GPTBot'\nexcept.headers.A = 'bot'",
            "all texts",
        ),
        ("only.from = []", "never holds"),
        ("only.headers.a = []", "never holds"),
        ("only.headers.x-forwarded-for = '10.'", "trusted_proxies"),
    ] {
        assert_problem(lines, true, expected);
    }
}

#[test]
fn mistakes_get_advice() {
    for (lines, expected) in [
        ("except = ['10.0.0.0/8']", "except = { from ="),
        ("only = {}", "at least one condition"),
        ("only.routes = 'logn'", "did you mean \"login\"?"),
        ("only.path = '/a'", "[[route]]"),
        ("methods = 'POST'", "`only` or `except`"),
        ("per = 'ip'", "did you mean \"address\"?"),
        (
            "per = '$http_x_tenant'",
            "did you mean \"header:x-tenant\"?",
        ),
        ("per = 'cookie'", "cookie:NAME"),
        ("per = 'header:Host'", "per = [\"host\"]"),
        ("per = 'path:user'", "has no segment {user}"),
        ("prefix.v4 = 24", "counts addresses"),
        ("per = 'address'\nprefix = 24", "v4 = 24"),
        ("per = 'address'\nprefix.v4 = 7", "32"),
        (
            "per = 'address'\nprefix.v4 = 24\ndrop_for = '1min'",
            "without \"prefix\"",
        ),
        ("count = [401]", "status = [401"),
        ("count.status = '40x'", "\"4xx\""),
        ("refusal.status = 200", "400 to 499"),
        ("refusal.content_type = 'text/html'", "body"),
        (
            "refusal = { content_type = \"a/b\\r\\nc: d\", body = '' }",
            "control",
        ),
        (
            &format!("refusal.body = '{}'", "x".repeat(16_385)),
            "at most 16384",
        ),
    ] {
        assert_problem(lines, true, expected);
    }
}

#[test]
fn doubtful_limits_get_a_warning() {
    for (lines, expected) in [
        ("per = 'header:x-tenant'", "clients choose"),
        ("per = ['address', 'query:q']", "clients choose"),
        (
            &format!("per = 'host'{GUARD}\nmode = 'shadow'"),
            "clients choose",
        ),
        (&format!("per = 'path:id'{GUARD}"), "has no segment {id}"),
        (&format!("per = 'header:x-plan'{GUARD}"), "after its limits"),
        ("routes = 'login'\nexcept.methods = 'GET'", "never holds"),
        ("routes = 'login'\nexcept.routes = 'user'", "never holds"),
        (
            "only.from = '10.0.0.0/8'\nexcept.from = '192.0.2.1'",
            "never holds",
        ),
        ("only.headers.user-agent = 'bot|spider'", "no pattern"),
        ("only.headers.user-agent = 'bot, spider'", "a list of texts"),
        ("refusal.body = '{secret:key}'", "as it is written"),
        ("refusal.body = '{retry-after}'", "{retry_after}"),
        (
            "refusal = { content_type = 'application/json', body = '[{limit}]' }",
            "not JSON",
        ),
    ] {
        assert_problem(lines, false, expected);
    }
    for lines in [
        "routes = 'user'\nper = 'host'",
        &format!("routes = 'user'\nper = 'path:id'{GUARD}"),
    ] {
        assert_eq!(problems(&file(lines)), [""; 0]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn accepted_parts_and_statuses_are_read_back_as_they_are_shown(
        kind in select(&["header", " Cookie", "query ", "host", "$http_", ""][..]),
        name in "(:? ?[aB_{é:,]{0,3})",
        status in "[1-6](xx|XX|[0-9x]{1,3})",
    ) {
        let read = |key, text: &str| check(&file(&format!("{key} = '{text}'")), Scope::Fleet).value;
        if let Some(requests) = read("per", &format!("{kind}{name}")) {
            prop_assert_eq!(read("per", &requests.limits[0].per[0].to_string()), Some(requests));
        }
        if let Some(requests) = read("count.status", &status) {
            prop_assert_eq!(requests.limits[0].counted_statuses[0].to_string(), status.to_lowercase());
        }
    }

    #[test]
    fn different_values_stay_different_and_look_like_nothing_else(one in "[a%2C,.1/:]{1,4}", other in "[a%2C,.1/:]{1,4}") {
        let encode = |value: &str| Per::Host.encode(value.as_bytes()).unwrap();
        prop_assert_eq!(encode(&one) == encode(&other), one == other);
        prop_assert!(!encode(&one).strip_prefix("host:").unwrap().contains([',', '/', ':']));
    }
}

#[test]
fn plans_that_cannot_share_a_rate_are_reported() {
    const PLANS: &str = "plans.gold = '50 requests/min'";
    for (kind, lines, is_reported) in [
        ("rate", PLANS.to_owned(), true),
        ("rate", format!("per = 'route'\n{PLANS}"), true),
        ("rate", format!("per = 'plan'\n{PLANS}"), false),
        ("rate", format!("per = ['route', 'user']\n{PLANS}"), false),
        ("rate", "plans.gold = 'unlimited'".to_owned(), false),
        ("quota", PLANS.to_owned(), false),
    ] {
        let found = problems(&file(&lines).replace("quota", kind));
        let is_about_plans =
            |line: &&String| line.contains("warning: the plans do not share this rate");
        assert_eq!(
            found.iter().filter(is_about_plans).count(),
            usize::from(is_reported),
            "{found:?}"
        );
    }
}
