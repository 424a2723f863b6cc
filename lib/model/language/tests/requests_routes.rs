//! The keys of a route that guard it, respond, or change headers.

use proptest::{prelude::*, test_runner::RngSeed};
use weir_language::{
    Outcome,
    requests::{Scope, check},
};
use weir_model::{
    change::Change,
    prefix::Prefix,
    requests::{Requests, Route, Version, changes},
};

fn file(defaults: &str, lines: &str) -> String {
    let service = if lines.contains("respond") {
        ""
    } else {
        "service = 'app'"
    };
    let path = if lines.starts_with("path") {
        ""
    } else {
        "path = '/'"
    };
    format!(
        "version = 2\n[defaults]\n{defaults}\n[[service]]\nname = 'app'\nendpoints = 'http://192.0.2.7'\n\
         [[route]]\nname = 'all'\n{path}\n{service}\n{lines}\n"
    )
}

fn read(defaults: &str, lines: &str) -> Outcome<Requests> {
    check(&file(defaults, lines), Scope::Fleet)
}

fn route(defaults: &str, lines: &str) -> Route {
    read(defaults, lines)
        .into_result()
        .unwrap()
        .routes
        .remove(0)
}

#[test]
fn each_key_appears_in_a_diff() {
    let before = read("", "").value.unwrap();
    for (line, key, is_inherited) in [
        ("path = '/a/{id}'", "path", false),
        ("exact = true", "exact", false),
        ("add_prefix = '/v2'", "add_prefix", false),
        ("respond.status = 404", "respond.status", false),
        (
            "respond = { status = 302, location = '/a' }",
            "respond.location",
            false,
        ),
        (
            "respond = { status = 200, body = 'a' }",
            "respond.body",
            false,
        ),
        (
            "respond = { status = 200, body = '' }",
            "respond.content_type",
            false,
        ),
        ("host = '*.example.net'", "host", true),
        (
            "cors.origins = 'https://*.example.net'",
            "cors.origins",
            true,
        ),
        ("from = '127.0.0.1'", "from", true),
        (
            "response_headers.set.a = '{plan}'",
            "response_headers.set",
            true,
        ),
        (
            "response_headers.remove = 'server'",
            "response_headers.remove",
            true,
        ),
        ("limit_headers = []", "limit_headers", true),
        (
            "limit_headers = ['standard', 'X-RateLimit']",
            "limit_headers",
            true,
        ),
        ("upgrades = 'SPDY/3.1'", "upgrades", true),
        (
            "request_headers.set.a = '{secret:API_key.txt}'",
            "request_headers.set",
            true,
        ),
    ] {
        let after = read("", line);
        assert_eq!(after.problems, [], "{line}");
        assert_eq!(
            read(line, "").value,
            after.value.clone().filter(|_| is_inherited),
            "{line}"
        );
        let Change::Changed(fields) = changes(&before, &after.value.unwrap()).remove(0).change
        else {
            panic!("{line}")
        };
        assert!(fields.iter().any(|one| one.field == key), "{line}");
    }
}

#[test]
fn a_route_can_lift_each_default() {
    let defaults = "from = '192.0.2.0/24'\nupgrades = 'tcp'\nlimit_headers = []\nresponse_headers.remove = 'a'";
    for all in ["'any'", "['::/0', '0.0.0.0/0']"] {
        let lines = format!(
            "from = {all}\nupgrades = []\nlimit_headers = 'standard'\nresponse_headers = {{}}"
        );
        assert_eq!(route(defaults, &lines), route("", ""));
    }
}

#[test]
fn errors_have_advice() {
    let redirect = |location| format!("respond = {{ status = 301, location = '{location}' }}");
    let long = format!(
        "respond = {{ status = 200, body = '{}' }}",
        "a".repeat(64_001)
    );
    for (lines, expected) in [
        ("from = []", "from = \"any\""),
        ("from = '::ffff:192.0.2.0/120'", "192.0.2.0/24"),
        ("add_prefix = '/{id}'", "no variables"),
        ("respond.status = 200\nservice = 'app'", "either"),
        ("respond.status = 101", "200 to 599"),
        ("respond.status = 301", "needs `location`"),
        ("respond = { status = 200, location = '/a' }", "write 301"),
        ("respond = { status = 204, body = 'a' }", "has no body"),
        (
            "respond = { status = 200, content_type = 'a/b' }",
            "needs `body`",
        ),
        (
            "respond = { status = 200, body = '{secret:a}' }",
            "only stand in",
        ),
        (&long, "at most 64000"),
        (&redirect("example.net"), "https://example.net"),
        (&redirect("https://a$request_uri"), "{uri}"),
        (&redirect("{uri}"), "with a host"),
        (&redirect("https:/{uri}"), "with a host"),
        (&redirect("https:{uri}"), "with a host"),
        ("response_headers.set.a = '{secret:a}'", "every client"),
        (
            "response_headers.remove = 'content-length'",
            "only the gate",
        ),
        (
            "request_headers.set.host = '{secret:a}'",
            "cannot have a secret",
        ),
        ("request_headers.set.a = '{secret:../a}'", "names no secret"),
        ("request_headers.set.a = '{ Secret: a }'", "names no secret"),
        ("upgrades = 'H2C'", "without its guards"),
        ("upgrades = 'h2c-14'", "without its guards"),
        ("upgrades = 'TLS/1.2'", "without its guards"),
        ("upgrades = 'HTTP/2.0'", "without its guards"),
        ("upgrades = 'tcp, h2c'", "write a list"),
        ("upgrades = '*'", "write a list"),
    ] {
        let problems = read("", lines).into_result().unwrap_err();
        assert!(problems[0].to_string().contains(expected), "{problems:?}");
    }
}

#[test]
fn the_number_of_secrets_is_bounded() {
    let with = |count| {
        let lines = (0..count).map(|n| format!("[[route]]\nname = 'r{n}'\npath = '/{n}'\nservice = 'app'\nrequest_headers.set.a = '{{secret:{n}}}'\n"));
        read("", &lines.collect::<String>()).value
    };
    assert!(with(256).is_some() && with(257).is_none());
}

#[test]
fn version_1_keeps_a_text_that_only_resembles_a_secret() {
    let text =
        file("", "request_headers.set.a = '{secret: true}'").replace("version = 2", "version = 1");
    assert!(
        check(&text, Scope::Fleet)
            .value
            .unwrap()
            .secrets()
            .is_empty()
    );
}

#[test]
fn from_is_a_guard() {
    let office = route(
        "",
        "from = ['192.0.2.0/24', '::1']\nrequest_headers.set.x-office = '1'",
    );
    let open = route("", "");
    assert!(office.is_stricter_than(&open) && !open.is_stricter_than(&office));
    assert!(!office.has_same_guard(&open));
    assert!(office.has_same_guard(&route("", "from = ['::1', '192.0.2.7', '192.0.2.0/24']")));
    assert!(office.reserved_headers(Version::Two).eq(["x-office"]));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_name_of_a_secret_stays_in_its_directory(name in r"[a./\\{}%]{0,4}") {
        if let Some(requests) = read("", &format!("request_headers.set.a = '{{secret:{name}}}'")).value {
            let names = Vec::from_iter(requests.secrets());
            prop_assert!(matches!(names[..], [name] if name.starts_with('a') && !name.contains('/')));
        }
    }

    #[test]
    fn no_request_chooses_the_host_of_a_redirect(base in "(https:)?/{0,3}[a@.:?]{0,2}") {
        let lines = format!("respond = {{ status = 301, location = '{base}{{uri}}' }}");
        prop_assert!(read("", &lines).value.is_none() || base.starts_with("https://a"));
    }

    #[test]
    fn no_spelling_of_h2c_is_an_upgrade(name in "(a,)? ?[hH]2[cC](/|/1|/1-2|-9|,a)? ?") {
        let lines = format!("upgrades = '{name}'");
        prop_assert!(read("", &lines).value.is_none());
    }

    #[test]
    fn networks_are_compared_by_containment(lists in prop::array::uniform2(prop::collection::vec((0..=255u8, 24..28u8), 1..5))) {
        let [wide, narrow] = lists.map(|list| Vec::from_iter(list.into_iter().filter_map(|(last, length)| Prefix::containing([192, 0, 2, last].into(), length))));
        let with = |list: &[Prefix]| route("", &format!("from = {:?}", Vec::from_iter(list.iter().map(Prefix::to_string))));
        let is_within = narrow.iter().all(|one| wide.iter().any(|other| other.contains(*one)));
        prop_assert_eq!(with(&wide).admits_all_clients_of(&with(&narrow)), is_within);
    }
}
