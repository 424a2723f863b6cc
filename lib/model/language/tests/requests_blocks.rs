//! `block_for`, `slots`, fields of bodies, and the other keys of language level 14.

use std::time::Duration;

use weir_language::{
    Problem, Severity,
    experiment::{Documents, rollout},
    requests::{Scope, check},
};
use weir_model::requests::{Per, Slots, changes};

use crate::requests_file::{assert_one_error, valid, with_auth};

const ENTRIES: [(&str, &str); 3] = [
    (
        "service",
        "name = 'model'; endpoints = 'http://192.0.2.1:80'",
    ),
    (
        "route",
        "name = 'chat'; path = '/{id}'; service = 'model'; auth = 'staff'",
    ),
    (
        "limit",
        "name = 'all'; per = 'address'; rate = '100 requests/s'",
    ),
];

/// Returns a file with further lines, which semicolons separate. They belong to its service, to its route, or to a new
/// limit. `RATE`, `CHAT` and `TOKENS` stand for usual keys.
fn file(entry: &str, lines: &str) -> String {
    let mut text = "version = 2; action = [{ name = 'send' }]; \
                    auth = [{ name = 'staff', jwt = { issuer = 'https://id.example.net', audience = 'api' } }]"
        .to_owned();
    for (kind, keys) in ENTRIES {
        text += &format!("; [[{kind}]]; {keys}");
        if kind == entry {
            let head = if kind == "limit" {
                "; [[limit]]; name = 'new'"
            } else {
                ""
            };
            text += &format!("{head}; {lines}");
        }
    }
    text.replace("CHAT", "routes = 'chat'; RATE")
        .replace("RATE", "rate = '100 requests/s'")
        .replace("TOKENS", "quota = '9k tokens/day'; cost = 'model-tokens'")
        .replace("; ", "\n")
}

/// Checks that the only problem of this severity is in the last of the further lines, and has both texts.
#[track_caller]
fn assert_problem(severity: Severity, (entry, lines, message, advice): (&str, &str, &str, &str)) {
    let text = file(entry, lines);
    let mut problems = check(&text, Scope::Fleet).problems;
    problems.retain(|problem| problem.severity == severity || problem.severity == Severity::Error);
    let [problem]: [Problem; 1] = problems
        .try_into()
        .unwrap_or_else(|all| panic!("{lines}: {all:#?}"));
    let line = text.lines().nth(problem.line as usize - 1);
    assert!(
        problem.severity == severity
            && line == lines.rsplit("; ").next()
            && problem.to_string().contains(message)
            && problem.to_string().contains(advice),
        "{lines}: {problem}"
    );
}

#[test]
fn each_mistake_has_its_line_and_advice() {
    #[rustfmt::skip]
    let cases = [
        ("limit", "RATE; block_for = '1min'", "would block all clients", "add `per = [\"address\"]`"),
        ("limit", "per = 'user'; concurrent = '2 requests'; block_for = '1min'", "\"rate\" or \"quota\"", "add such a limit"),
        ("limit", "RATE; per = 'customer'; minimum = { per = 'user', part = '5%' }; block_for = '1min'", "\"minimum\"", "a limit of its own"),
        ("limit", "RATE; per = 'user'; block_for = '25h'", "block_for", "expected"),
        ("limit", "RATE; per = 'user'; block_for = '0s'", "block_for", "expected"),
        ("limit", "RATE; per = 'user'; block_for = '1.5s'", "whole seconds", "write \"2s\""),
        ("limit", "RATE; advertise = 'no'", "advertise", "false"),
        ("limit", "RATE; compressed_prompt = '9k requests'", "estimates prompts", "model-tokens"),
        ("limit", "TOKENS; compressed_prompt = '0 tokens'", "compressed_prompt", "expected at least 1"),
        ("limit", "concurrent = '2 requests'; wait = '1s'", "can hold requests", "`slots` in a [[service]]"),
        ("limit", "RATE; slots = 1", "slots", "[[service]]"),
        ("limit", "rate = '80 kbit/s'", "Weir does not have this", "pace responses"),
        ("limit", "RATE; per = 'body:model'", "needs `routes`", "list the routes that take JSON"),
        ("limit", "RATE; only.body.model = 'o3'", "needs `routes`", "list the routes that take JSON"),
        ("limit", "RATE; except.body.model = 'o3'", "needs `routes`", "list the routes that take JSON"),
        ("limit", "CHAT; only.body.model = 'o3'; actions = 'send'", "have no body", "a limit of their own"),
        ("limit", "CHAT; per = 'body:user.id'", "the name of a field", "top level"),
        ("limit", "CHAT; per = 'json:model'", "a value to count by", "did you mean \"body:model\"?"),
        ("limit", "CHAT; only.body = 'o3'", "is a table", "`body = { model ="),
        ("limit", "CHAT; only.body.stream = true", "only strings", "`body = { model ="),
        ("limit", "RATE; error.body = 'Sorry'", "error", "[[route]]"),
        ("route", "block_for = '1h'", "block_for", "[[limit]]"),
        ("limit", "CHAT; only.body = {}", "at least one field", "`body = { model ="),
        ("limit", "CHAT; except.body.model = []", "empty", "remove the key"),
        ("limit", "CHAT; body.model = 'o3'", "body", "`only` or `except`"),
        ("route", "max_body = 'unlimited'; [[limit]]; name = 'new'; CHAT; per = 'body:model'", "route \"chat\" has no bound", "`max_body ="),
        ("service", "slots = 2", "is a table", "`slots = { per_endpoint = 1"),
        ("service", "slots = { wait = '1s' }", "per_endpoint", "per_endpoint = 1"),
        ("service", "slots.per_endpoint = 0", "per_endpoint", "expected"),
        ("service", "slots = { per_endpoint = 1, wait = '2day' }", "wait", "expected"),
        ("service", "throttle = 'adaptive'; slots.per_endpoint = 1", "either `slots` or", "keep `slots` if"),
        ("service", "per_endpoint = 1", "per_endpoint", "the table \"slots\""),
        ("route", "slots.per_endpoint = 1", "slots", "[[service]]"),
        ("route", "error = 'Sorry'", "is a table", "`error = { content_type ="),
        ("route", "error = { content_type = 'text/html' }", "body", "{status}"),
        ("route", "errors.body = 'Sorry'", "unknown key", "did you mean \"error\"?"),
        ("route", "forward_auth = 'http://login'", "Weir does not have this", "login proxy"),
        ("route", "limit_rate = '80k'", "Weir does not have this", "pace responses"),
        ("route", "client_ca = '/ca.pem'", "Weir does not have this", "client certificates"),
        ("service", "cache = true", "Weir does not have this", "CDN"),
        ("limit", "RATE; bandwidth = '80k'", "Weir does not have this", "pace responses"),
        ("route", "response_headers.set.x-a = '{address}'", "unknown placeholder", "known in a response"),
    ];
    for case in cases {
        assert_problem(Severity::Error, case);
    }
    let auth = with_auth("api_keys = {}\nforward_auth = 'http://login'");
    assert_one_error(&auth, Scope::Fleet, "Weir does not have this");
}

#[test]
fn doubtful_texts_get_a_warning() {
    #[rustfmt::skip]
    let cases = [
        ("limit", "CHAT; only.body.model = 'gpt-*'", "no pattern", "list each value"),
        ("route", "error.body = 'Try again in {retry_after} s.'", "sent as it is written", "{status}"),
        ("route", "error.body = '{\"status\": {status}}'", "plain text", "application/json"),
        ("route", "error = { content_type = 'application/json', body = '{status' }", "not JSON", "becomes a number"),
        ("route", "response_headers.set.x-a = '{claim:email}'", "sent as it is written", "known in a response"),
    ];
    for case in cases {
        assert_problem(Severity::Warning, case);
    }
    let forwarded = "RATE; per = 'header:x-forwarded-user'";
    assert_problem(
        Severity::Note,
        (
            "limit",
            forwarded,
            "only from a trusted proxy",
            "trusted_headers",
        ),
    );
    for word in [
        "header:x-tenant",
        "cookie:id",
        "query:q",
        "env:TOKEN",
        "query:ids[]",
        "jwt:sub",
        "remote-addr",
        "http.request.header.X-Tenant",
    ] {
        let line = format!("request_headers.set.x-a = '{{{word}}}'");
        assert_problem(
            Severity::Warning,
            ("route", &line, "sent as it is written", "{claim:NAME}"),
        );
    }
    let json = file("route", r#"request_headers.set.x-a = '{"a-b":1}'"#);
    assert_eq!(check(&json, Scope::Fleet).problems, []);
}

#[test]
fn a_placeholder_without_a_source_gets_a_warning() {
    let segment = file("route", "request_headers.set.x-a = '{path:order}'");
    let claim = file("route", "request_headers.set.x-a = '{claim:email}'")
        .replace("auth = 'staff'", "auth = []");
    for (text, expected) in [
        (segment, "has no segment {order}"),
        (claim, "accepts no JSON Web Tokens"),
    ] {
        let outcome = check(&text, Scope::Fleet);
        let mut problems = outcome.problems.iter();
        assert!(
            outcome.value.is_some() && problems.any(|problem| problem.message.contains(expected)),
            "{text}"
        );
    }
}

#[test]
fn each_key_is_listed_as_a_change() {
    #[rustfmt::skip]
    let cases = [
        ("limit", "RATE; per = 'user'", "; block_for = '1day'", "block_for"),
        ("limit", "RATE", "; advertise = false", "advertise"),
        ("limit", "TOKENS", "; compressed_prompt = '2k tokens'", "compressed_prompt"),
        ("limit", "CHAT", "; per = 'body:Model'", "body:Model"),
        ("limit", "CHAT", "; only.body.model = 'o3'", "body:model is"),
        ("limit", "CHAT", "; except.body.model = 'o3'", "body:model is"),
        ("limit", "RATE", "; per = 'header:x-forwarded-user'", "x-forwarded-user"),
        ("service", "", "slots.per_endpoint = 1", "slots.per_endpoint"),
        ("route", "", "error.body = '{status}'", "error.body"),
        ("route", "", "request_headers.set.x-a = '{address}'", "{address}"),
        ("route", "", "request_headers.set.x-a = '{user}'", "{user}"),
        ("route", "", "request_headers.set.x-a = '{path:id}'", "{path:id}"),
        ("route", "", "request_headers.set.x-a = '{claim:email}'", "{claim:email}"),
    ];
    for (entry, older, added, listed) in cases {
        let [before, after] = [older, &[older, added].concat()].map(|lines| file(entry, lines));
        let outcome = check(&after, Scope::Fleet);
        assert!(
            outcome
                .problems
                .iter()
                .all(|problem| problem.severity == Severity::Note),
            "{:?}",
            outcome.problems
        );
        let found = format!("{:?}", changes(&valid(&before), &valid(&after)));
        assert!(found.contains(listed), "{found}");
    }
}

#[test]
fn defaults_are_filled_in() {
    let requests = valid(&file("service", "slots.per_endpoint = 3"));
    let wait = Duration::from_mins(1);
    assert_eq!(
        requests.services[0].slots,
        Some(Slots {
            per_endpoint: 3,
            wait
        })
    );
    assert!(requests.limits[0].is_advertised && requests.limits[0].block_for.is_none());
    for (own, expected) in [
        ("", Some("502!")),
        ("error = false", None),
        ("error.body = 'own'", Some("own")),
    ] {
        let requests = valid(&file(
            "route",
            &format!("{own}; [defaults]; error.body = '{{status}}!'"),
        ));
        let page = requests.routes[0].error.as_ref();
        assert_eq!(page.map(|page| page.fill(502)).as_deref(), expected);
    }
}

#[test]
fn a_limit_that_reads_the_body_applies_after_authentication() {
    let requests = valid(&file(
        "limit",
        "CHAT; per = 'address'; only.body.model = 'o3'",
    ));
    let limit = &requests.limits[1];
    assert!(limit.per == [Per::Address] && !limit.is_address_limit());
}

#[test]
fn no_experiment_changes_a_limit_that_counts_by_the_body() {
    let before = file(
        "limit",
        "routes = 'chat'; per = ['customer', 'body:model']; rate = '7 requests/s'",
    );
    let documents = Documents::new("version = 1", &before);
    let after = before.replace("7 requests", "8 requests");
    let error = rollout(&after, &documents, 1_000, Duration::from_hours(1)).unwrap_err();
    assert!(error.contains("counts by the body"), "{error}");
}
