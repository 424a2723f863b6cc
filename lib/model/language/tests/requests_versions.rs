//! The differences between the versions of the requests file.

use proptest::prelude::*;
use weir_language::requests::{Scope, check};
use weir_model::requests::{HeaderPart, changes};

use crate::requests_file::{assert_one_error, valid, with_auth, with_limit, with_route};

const LOGIN: &str = "[[route]]\nname = 'login'\npath = '/login'\nservice = 'orders'\n";

fn version_2(text: &str) -> String {
    text.replace("version = 1", "version = 2")
}

fn problems(text: &str) -> String {
    let lines = check(text, Scope::Fleet)
        .problems
        .into_iter()
        .map(|problem| problem.to_string());
    Vec::from_iter(lines).join("\n")
}

#[test]
fn the_default_burst_of_version_2_is_the_written_amount() {
    for (rate, expected) in [
        ("100 requests/min", [1, 100]),
        ("20 requests/s", [20, 20]),
        ("0.5 requests/s", [1, 1]),
        ("2.5 requests/min", [1, 2]),
        ("5 requests/100ms", [50, 5]),
        ("1.2k rpm", [20, 1_200]),
    ] {
        let text = with_limit(&format!("rate = '{rate}'\nplans.gold = '{rate}'"));
        for (text, expected) in [text.clone(), version_2(&text)].iter().zip(expected) {
            let limit = &valid(text).limits[0];
            assert_eq!(limit.allowance.capacity(), expected, "{text}");
            assert_eq!(limit.plans["gold"], Some(limit.allowance));
        }
    }
}

#[test]
fn stated_values_are_the_same_in_both_versions_and_a_diff_shows_the_rest() {
    let changed = |lines| {
        let text = with_route(lines);
        Vec::from_iter(
            changes(&valid(&text), &valid(&version_2(&text)))
                .iter()
                .map(|change| change.table),
        )
    };
    assert_eq!(changed("timeout = '5s'\nmax_body = '2 MB'"), ["file"]);
    assert_eq!(changed(""), ["file", "route"]);
    let route = &valid(&version_2(&with_route(""))).routes[0];
    assert_eq!(
        (route.timeout.as_secs(), route.max_grpc_body_bytes),
        (60, None)
    );
}

#[test]
fn version_1_warns_where_its_defaults_hurt() {
    let tokens = "quota = '1M tokens/day'\ncost.response_json = 'a'\nreserve = '1 token'";
    for (text, expected) in [
        (
            with_limit("rate = '100 requests/min'"),
            "`burst = \"100 requests\"`",
        ),
        (with_limit(tokens), "`timeout = \"60s\"`"),
        (
            with_route(&format!("{LOGIN}methods = 'POST'")),
            "GET /login gets 405",
        ),
        (
            with_route(&format!("{LOGIN}request_headers.set.accept = 'a/b'")),
            "sets \"accept\"",
        ),
        (
            with_route(
                "cors.origins = '*'\n[[limit]]\nname = 'a'\nper = 'address'\nquota = '9 requests/day'",
            ),
            "preflights",
        ),
    ] {
        valid(&text);
        let found = problems(&text);
        assert!(
            found.contains(expected) && found.contains("`version = 2`"),
            "{expected}: {found}"
        );
        assert_eq!(problems(&version_2(&text)), "");
    }
    for text in [
        with_limit("rate = '100 requests/min'\nburst = '1 request'"),
        with_limit("rate = '5 requests/s'"),
        with_route("methods = 'POST'\nrequest_headers.set.accept = 'a/b'"),
        with_route(&format!("{LOGIN}methods = 'GET'")),
    ] {
        assert_eq!(problems(&text), "");
    }
}

#[test]
fn the_syntax_of_other_products_is_a_warning_and_then_an_error() {
    for (line, advice) in [
        (
            "path = '/users/(.+)/export'",
            "write \"/users/{name}/export\"",
        ),
        ("path = '/users/$id'", "or \"%24id\""),
        ("path = '/health$'", "write \"/health\""),
        ("path = '/api(/|$)'", "write \"/api\""),
        ("request_headers.set.a = '$remote_addr'", "X-Forwarded-For"),
        ("request_headers.set.a = 'Bearer $KEY'", "{secret:NAME}"),
        ("request_headers.set.a = '${customer}'", "write {customer}"),
    ] {
        let text = with_route(line);
        valid(&text);
        assert!(problems(&text).contains(advice), "{}", problems(&text));
        assert_one_error(&version_2(&text), Scope::Fleet, advice);
    }
    let literal = valid(&version_2(&with_route(
        "path = '/Items(1)/%24count'\nrequest_headers.set.a = '$$a $5'",
    )));
    assert_eq!(literal.routes[0].path, "/Items(1)/$count");
    assert_eq!(
        literal.routes[0].request_headers.set[0].1,
        [HeaderPart::Text("$a $5".into())]
    );
}

#[test]
fn contradictory_guards_are_refused() {
    let with_access = |lines| with_auth("api_keys = {}").replace("auth = \"staff\"", lines);
    for (text, expected) in [
        (
            with_access("auth = ['anonymous', 'staff']"),
            "must be the last",
        ),
        (
            with_access("auth = ['staff', 'anonymous']\nscopes = 'a'"),
            "remove \"anonymous\"",
        ),
        (
            with_route(&format!("path = '/Login'\n{LOGIN}case = 'any'")),
            "only in letter case",
        ),
    ] {
        assert_one_error(&text, Scope::Fleet, expected);
    }
}

#[test]
fn mistaken_origins_are_refused() {
    for (origin, advice) in [
        ("htps://a.test", "did you mean \"https\""),
        ("null", "every site"),
    ] {
        assert_one_error(
            &with_route(&format!("cors.origins = '{origin}'")),
            Scope::Fleet,
            advice,
        );
    }
}

proptest! {
    #[test]
    fn accepted_origins_are_in_their_final_form(origin in "(HTTP|https|a-b|1|ä)?(://|:)(A|b\\.c|\\[::1\\]|@)(:80|:443|:0|/|/a){0,2}") {
        let read = |origin: &str| {
            let requests = check(&with_route(&format!("cors.origins = '{origin}'")), Scope::Fleet).value?;
            requests.routes[0].cors.clone()?.origins.pop()
        };
        if let Some(normal) = read(&origin) {
            prop_assert_eq!(read(&normal), Some(normal.to_lowercase()));
        }
    }

    #[test]
    fn version_2_refuses_exactly_the_paths_and_values_that_version_1_objects_to(path in "/[a/$(|.+ä]{0,6}", value in "[a$({}%\\[]{1,5}") {
        let text = with_route(&format!("path = '{path}'\nrequest_headers.set.a = '{value}'"));
        prop_assert_eq!(check(&version_2(&text), Scope::Fleet).value.is_some(), problems(&text).is_empty());
    }
}
