//! Requests files: their meaning, their problems, and the differences between two.

use std::{fmt::Write as _, time::Duration};

use weir_language::{
    Severity, decoded,
    requests::{Scope, check, is_requests_file, parse},
};
use weir_model::{
    change::Change,
    requests::{
        Allowance, ApiKey, Credential, HeaderPart, MAX_KEYS, Priority, Requests, Source, changes,
    },
};

const EDGE: &str = include_str!("fixtures/edge.toml");

/// Returns a file with one service and one route, each with further lines, and more entries.
fn file(service: &str, route: &str, rest: &str) -> String {
    format!(
        "version = 1\n[[service]]\nname = \"orders\"\n{service}\n\
         [[route]]\nname = \"orders\"\nservice = \"orders\"\n{route}\n{rest}\n"
    )
}

const ENDPOINTS: &str = "endpoints = [\"http://192.0.2.7:8080\"]";

pub(crate) fn with_route(lines: &str) -> String {
    let path = if lines.starts_with("path") {
        ""
    } else {
        "path = \"/\"\n"
    };
    file(ENDPOINTS, &format!("{path}{lines}"), "")
}

fn with_service(lines: &str) -> String {
    file(lines, "path = \"/\"", "")
}

pub(crate) fn with_limit(lines: &str) -> String {
    with_route(&format!("[[limit]]\nname = \"customer\"\n{lines}"))
}

pub(crate) fn with_auth(lines: &str) -> String {
    with_route(&format!(
        "auth = \"staff\"\n[[auth]]\nname = \"staff\"\n{lines}"
    ))
}

fn edge(from: &str, to: &str) -> String {
    assert!(EDGE.contains(from), "{from}");
    EDGE.replacen(from, to, 1)
}

pub(crate) fn valid(text: &str) -> Requests {
    parse(text, Scope::Fleet).unwrap_or_else(|problems| panic!("{problems:#?} in\n{text}"))
}

#[track_caller]
pub(crate) fn assert_one_error(text: &str, scope: Scope, expected: &str) {
    let problems = parse(text, scope).expect_err(expected);
    let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
    assert!(
        matches!(&lines[..], [line] if line.contains(expected)),
        "{expected}: {lines:#?}"
    );
}

#[test]
fn the_example_has_all_defaults_filled_in() {
    let requests = valid(EDGE);
    let [orders, export, assistant] = &requests.routes[..] else {
        panic!("{requests:?}");
    };
    assert_eq!(orders.hosts, ["api.example.net"]);
    assert_eq!(
        (&orders.auth, &orders.limits),
        (&vec![0, 1], &vec![0, 1, 2])
    );
    assert_eq!(
        (orders.priority, orders.max_body_bytes),
        (Priority::Critical, Some(1_000_000))
    );
    assert_eq!(
        orders.cors.as_ref().unwrap().origins,
        ["https://shop.example.net"]
    );
    assert_eq!(export.methods, ["GET", "HEAD"]);
    assert_eq!(
        (export.cost, export.timeout),
        (20, Duration::from_secs(120))
    );
    assert_eq!(
        (assistant.service(), &assistant.limits),
        (Some(1), &vec![0, 1, 2, 3])
    );
    let customer = ("x-customer".to_owned(), vec![HeaderPart::Customer]);
    assert_eq!(assistant.request_headers.set, [customer]);
    let Credential::Jwt(jwt) = &requests.auths[0].credential else {
        panic!("{requests:?}");
    };
    assert_eq!(jwt.plan_claim.as_deref(), Some("tier"));
    let Source::Endpoints(endpoints) = &requests.services[1].source else {
        panic!("{requests:?}");
    };
    assert_eq!(
        endpoints[0].to_string(),
        "https://assistant-1.example.net:443"
    );

    let [address, customer, in_flight, tokens] = &requests.limits[..] else {
        panic!("{requests:?}");
    };
    assert!(address.is_address_limit() && !customer.is_address_limit());
    let burst = |plan| customer.allowance_for(plan).map(Allowance::capacity);
    let plans = [None, Some("gold"), Some("internal"), Some("unknown")];
    assert_eq!(plans.map(burst), [Some(40), Some(400), None, Some(40)]);
    assert_eq!(
        [customer, in_flight, tokens].map(|limit| limit.hits(export)),
        [20, 1, 1]
    );
    assert_eq!(tokens.describe(tokens.allowance), "1000000 tokens/day");
}

#[test]
fn a_cost_from_the_answer_has_a_warning_unless_it_has_a_reserve() {
    let problems = check(EDGE, Scope::Fleet).problems;
    assert!(
        matches!(&problems[..], [one] if one.severity == Severity::Warning
        && one.message.contains("answers in flight can exceed the quota"))
    );
    let reserved = check(&format!("{EDGE}reserve = \"4k tokens\"\n"), Scope::Fleet);
    assert_eq!(reserved.problems, []);
    let requests = reserved.value.unwrap();
    assert_eq!(requests.limits[3].hits(&requests.routes[2]), 4_000);
}

#[test]
#[rustfmt::skip]
fn each_mistake_has_one_message() {
    let twin = |methods: &str| with_route(&format!(
        "{methods}\n[[route]]\nname = \"b\"\nservice = \"orders\"\npath = \"//\"\n{methods}"));
    let rate = |lines: &str| with_limit(&format!("rate = \"20 requests/s\"\n{lines}"));
    for (text, expected) in [
        (edge("service  = \"orders\"", "service = \"ordres\""), "32:11: error: no service \"ordres\"; did you mean \"orders\"?"),
        (with_route("path = \"v1\""), "a path begins with a slash; write \"/v1\""),
        (with_route("path = \"/v1?a=1\""), "a path has no query"),
        (with_route("path = \"/v1/%2e%2e/admin\""), "is not a path that a request can have"),
        (with_route("path = \"/a%2Fb\""), "is not a path that a request can have"),
        (twin(""), "routes \"orders\" and \"b\" match the same requests"),
        (twin("methods = [\"GET\"]"), "routes \"orders\" and \"b\" match the same requests"),
        (with_route("retries = 3"), "unknown key \"retries\""),
        (with_route("timout = \"1s\""), "did you mean \"timeout\"?"),
        (with_route("timeout = 15"), "write \"15s\" or \"15ms\""),
        (with_route("timeout = \"0s\""), "expected 1ms to"),
        (with_route("priority = \"high\""), "expected \"critical\", \"normal\" or \"low\""),
        (with_route("host = \"https://Example.net:8443/\""), "write \"example.net\""),
        (with_route("methods = [\"GTE\"]"), "did you mean \"GET\"?"),
        (with_route("methods = \"GET, POST\""), "is not a method"),
        (with_route("methods = []"), "remove \"methods\" to allow all"),
        (with_route("max_body = \"1 Mbit\""), "is not a whole number of bytes"),
        (with_route("scopes = [\"orders\"]"), "has \"scopes\", but admits everyone"),
        (with_route("path = \"/v1/orders\"\nstrip_prefix = \"/v1/order\""), "does not begin with \"/v1/order\""),
        (with_route("request_headers.set.x-a = \"{email}\""), "unknown placeholder \"{email}\""),
        (with_route("request_headers.set.x-a = \"a\\r\\nb: c\""), "without control characters"),
        (with_route("request_headers.remove = \"Content-Length\""), "only the gate itself changes"),
        (with_route("cors = { origins = \"*\", credentials = true }"), "list the origins"),
        (edge("auth     = [\"staff\", \"partners\"]", "auth = [\"staf\"]"), "no auth \"staf\"; did you mean \"staff\"?"),
        (with_route("[[auth]]\nname = \"a\"\napi_keys = {}"), "route \"orders\" needs \"auth\""),
        (with_auth("jwt = { issuer = \"https://id.example.net\" }"), "jwt needs \"audience\"; a token for another service would be accepted without it"),
        (with_auth("jwt = { issuer = \"http://id.example.net\", audience = \"a\" }"), "could be forged"),
        (with_auth("api_keys = { header = \"api_key\" }"), "write \"api-key\""),
        (with_auth("api_keys.header = \"Proxy-Authorization\""), "cannot carry a key"),
        (with_auth("api_keys.header = \"x-forwarded-key\""), "cannot carry a key"),
        (with_auth("api_keys.header = \"host\""), "cannot carry a key"),
        (with_auth(""), "one of \"jwt\" and \"api_keys\""),
        (with_service("registry = { path = \"/s\", format = \"curator\" }"), "a registry needs \"within\": the prefixes that endpoints may lie in"),
        (with_service("registry = { path = \"/\", within = \"192.0.2.0/24\" }"), "is not a directory in ZooKeeper"),
        (with_service("endpoints = \"192.0.2.7:8080\""), "write \"http://192.0.2.7:8080\""),
        (with_service("endpoints = \"http://a/v1\""), "must not have a path; write \"http://a\""),
        (with_service("endpoints = \"http://a:70000\""), "is not a port"),
        (with_service("endpoints = \"http://me:secret@a\""), "must not contain a user or a password"),
        (with_service(&format!("{ENDPOINTS}\nthrottle = \"on\"")), "expected \"adaptive\" or \"off\""),
        (edge("cost     = 20", "cost = 50"), "each request on \"export\" costs 50, but limit \"customer\" admits at most 40 at once"),
        (rate("quota = \"1 request/day\""), "a limit needs exactly one of \"rate\", \"quota\" and \"concurrent\""),
        (with_limit(""), "a limit needs exactly one of \"rate\", \"quota\" and \"concurrent\""),
        (rate("drop_for = \"60s\""), "only limits per address can drop packets"),
        (rate("wait = \"15s\""), "a request on \"orders\" would time out before it is admitted"),
        (with_limit("concurrent = \"1 request\"\nwait = \"1s\""), "only a limit with \"rate\" can hold requests"),
        (with_limit("quota = \"1 request/h\"\nwait = \"1s\""), "only a limit with \"rate\" can hold requests"),
        (with_limit("concurrent = \"10 requests/s\""), "\"concurrent\" counts requests in flight; write \"10 requests\""),
        (rate("routes = [\"order\"]"), "no route \"order\"; did you mean \"orders\"?"),
        (rate("excess = \"5%\""), "may be exceeded by 10%"),
        (rate("burst = \"0 requests\""), "expected at least 1"),
        (rate("reserve = \"4k tokens\""), "only a limit with \"cost\" has a reserve"),
        (rate("per = \"address\"\nplans.gold = \"unlimited\""), "before the plan is known"),
        (format!("{EDGE}reserve = \"2M tokens\""), "each request reserves 2000000, but limit"),
        (with_limit("rate = \"20/s\""), "write \"20 requests/s\""),
        (with_limit("rate = 20"), "write \"20 requests/s\""),
        (with_limit("rate = \"0 requests/s\""), "never refills"),
        (with_limit("rate = \"20 requests/m\""), "a minute or a month"),
        (with_limit("rate = \"20 requests/month\""), "write \"quota\""),
        (with_limit("rate = \"1k packets/s\""), "limits on the packets that a host receives have a file of their own"),
        (with_limit("quota = \"1M tokens/day\""), "a limit in tokens needs \"cost\""),
        (with_limit("quota = \"5G requests/day\""), "from 0 to 4294967295"),
        (with_limit("quota = \"5,000 requests/day\""), "write 5000 or 5"),
        (edge("name     = \"export\"", "name = \"orders\""), "is already used on line 30"),
    ] {
        assert_one_error(&text, Scope::Fleet, expected);
    }
}

#[test]
fn registries_and_strict_limits_depend_on_the_scope() {
    let registry = "service \"orders\" needs a fleet for \"registry\"; list \"endpoints\" instead";
    let elastic = "without ZooKeeper limits are elastic; remove promise = \"strict\"";
    let strict = with_limit("quota = \"5000 requests/month\"\npromise = \"strict\"");
    for scope in [Scope::OneHost, Scope::Peers] {
        assert_one_error(&edge("promise = \"strict\"", ""), scope, registry);
        assert_one_error(&strict, scope, elastic);
    }
    assert!(valid(&strict).limits[0].is_strict);
}

#[test]
fn all_errors_are_reported_at_once() {
    let text = edge("\"/healthz\"", "\"healthz\"").replace("\"low\"", "\"high\"");
    let text = text
        .replace("\"200ms\"", "200")
        .replace("audience", "audiense");
    let problems = parse(&text, Scope::Fleet).unwrap_err();
    let lines: Vec<u32> = problems.iter().map(|problem| problem.line).collect();
    assert_eq!(lines, [11, 11, 22, 45, 65], "{problems:#?}");
}

#[test]
fn amounts_may_be_written_in_many_ways() {
    for (lines, expected, capacity) in [
        ("rate = \"20 req/sec\"", "20 requests/s", 20),
        ("rate = \"20r/s\"", "20 requests/s", 20),
        ("rate = \" 2k RPS \"", "2000 requests/s", 2_000),
        (
            "rate = \"1.5k Requests per minute\"",
            "1500 requests/min",
            25,
        ),
        ("rate = \"0.5 requests/s\"", "1 requests/2s", 1),
        ("rate = \"3 requests/200ms\"", "15 requests/s", 15),
        (
            "quota = \"5 000 requests/Month\"",
            "5000 requests/month",
            5_000,
        ),
        (
            "quota = \"1e+06 requests/15 min\"",
            "1000000 requests/15min",
            1_000_000,
        ),
        ("quota = \"0 requests/2 days\"", "0 requests/2day", 0),
    ] {
        let limit = &valid(&with_limit(lines)).limits[0];
        assert_eq!(limit.describe(limit.allowance), expected);
        assert_eq!(limit.allowance.capacity(), capacity, "{lines}");
    }
    for (size, bytes) in [
        ("10mb", Some(10_000_000)),
        ("64 KiB", Some(65_536)),
        ("1.5M", Some(1_500_000)),
        ("0 bytes", Some(0)),
        ("Unlimited", None),
    ] {
        let requests = valid(&with_route(&format!("max_body = \"{size}\"")));
        assert_eq!(requests.routes[0].max_body_bytes, bytes, "{size}");
    }
}

#[test]
fn hosts_paths_and_headers_get_one_form() {
    let requests = valid(&with_route(
        "path = \"//v1/%65xport/b%c3%bcro/ü/\"\nhost = [\"API.Example.net.\", \"2001:DB8::1\"]\n\
         methods = \"post\"\ncors.origins = \"HTTPS://Shop.example.net:443/\"\n\
         request_headers.set.X-Who = '{\"id\":\"{auth}/{customer}\"}'",
    ));
    let route = &requests.routes[0];
    assert_eq!(route.path, "/v1/export/b%C3%BCro/%C3%BC");
    assert_eq!(route.hosts, ["api.example.net", "[2001:db8::1]"]);
    assert_eq!(route.methods, ["POST"]);
    assert_eq!(
        route.cors.as_ref().unwrap().origins,
        ["https://shop.example.net"]
    );
    let text = |text: &str| HeaderPart::Text(text.to_owned());
    let parts = vec![
        text("{\"id\":\""),
        HeaderPart::Auth,
        text("/"),
        HeaderPart::Customer,
        text("\"}"),
    ];
    assert_eq!(route.request_headers.set, [("x-who".to_owned(), parts)]);
}

#[test]
fn files_from_other_editors_have_the_same_meaning() {
    let windows = format!("\u{feff}{}", EDGE.replace('\n', "\r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [windows.clone().into_bytes(), utf16] {
        assert_eq!(valid(&decoded(bytes).unwrap()), valid(EDGE));
    }
}

#[test]
fn the_kind_of_a_file_follows_from_its_tables() {
    assert!(is_requests_file(EDGE));
    assert!(is_requests_file("[[services]]") && !is_requests_file("[services]"));
    assert!(is_requests_file("[[routes]]\nname = \"unfinished"));
    assert!(!is_requests_file(include_str!("fixtures/fleet.toml")));
    assert!(!is_requests_file("# [[route]]\n[[limit]]\nname = \"auth\""));
}

#[test]
fn large_files_are_read_up_to_the_bounds() {
    let many = |count: usize, entry: &dyn Fn(usize) -> String| {
        let mut text = with_route("");
        for number in 0..count {
            write!(text, "{}", entry(number)).unwrap();
        }
        text
    };
    let route = |n| format!("[[route]]\nname = \"r{n}\"\npath = \"/{n}\"\nservice = \"orders\"\n");
    let limit = |n| format!("[[limit]]\nname = \"l{n}\"\nrate = \"1 request/s\"\n");
    let requests = valid(&many(9_999, &route));
    assert_eq!(requests.routes.len(), 10_000);
    assert_eq!(changes(&requests, &requests), []);
    assert_one_error(
        &many(10_000, &route),
        Scope::Fleet,
        "expected at most 10000",
    );
    assert_one_error(&many(17, &limit), Scope::Fleet, "more than 16 limits apply");
}

#[test]
fn differences_name_entries_and_keys() {
    let after = edge("timeout  = \"2m\"", "timeout = \"3m\"")
        .replace("gold = \"200", "gold = \"300")
        .replace("\"in-flight\"", "\"open\"");
    let found = changes(&valid(EDGE), &valid(&after));
    let lines = found.iter().map(|entry| {
        let change = match &entry.change {
            Change::Changed(fields) => format!("{}: {}", fields[0].field, fields[0].after),
            other => format!("{other:?}"),
        };
        format!("{} {}, {change}", entry.table, entry.name)
    });
    assert_eq!(
        lines.collect::<Vec<_>>(),
        [
            "route export, timeout: 180s",
            "limit customer, plans: gold = 300 requests/s, internal = unlimited",
            "limit open, Added",
            "limit in-flight, Removed",
        ]
    );
}

#[test]
fn a_key_needs_a_meaning_in_the_document() {
    let requests = valid(EDGE);
    let problem = |auth: &str, customer: &str, plan: &str, scope: &str, stored| {
        let key = ApiKey {
            hash: [0; 32],
            auth: auth.to_owned(),
            customer: customer.to_owned(),
            plan: Some(plan.to_owned()),
            scopes: vec![scope.to_owned()],
            created_at_seconds: 0,
            expires_at_seconds: None,
        };
        let other = ApiKey {
            hash: [1; 32],
            ..key.clone()
        };
        key.check(&requests, stored, &[other])
            .err()
            .map(|error| error.to_string())
    };
    assert_eq!(
        problem("partners", "Acme & Söhne", "gold", "orders:read", 0),
        None
    );
    for (found, expected) in [
        (
            problem("partnerz", "acme", "gold", "a", 0),
            "no [[auth]] \"partnerz\" with api_keys",
        ),
        (
            problem("staff", "acme", "gold", "a", 0),
            "no [[auth]] \"staff\" with api_keys",
        ),
        (
            problem("partners", "acme", "platinum", "a", 0),
            "no limit has the plan \"platinum\"; plans: gold, internal",
        ),
        (
            problem("partners", "a\nb", "gold", "a", 0),
            "is not a customer's name",
        ),
        (
            problem("partners", "acme", "gold", "a b", 0),
            "is not a scope",
        ),
        (
            problem("partners", "acme", "gold", "a", MAX_KEYS),
            "revoke one first",
        ),
    ] {
        assert!(
            found.as_ref().is_some_and(|found| found.contains(expected)),
            "{found:?}"
        );
    }
}
