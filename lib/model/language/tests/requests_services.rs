//! The keys of `[[service]]`.

use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use weir_language::{
    Outcome,
    requests::{Scope, check},
};
use weir_model::{
    change::Change,
    requests::{Location, Requests, Source, changes},
};

const LISTED: &str = "endpoints = ['https://192.0.2.7', 'h2c://192.0.2.8']\n";
const DUBBO: &str =
    "registry.path = '/d'\nregistry.within = '192.0.2.0/24'\nregistry.format = 'dubbo'\n";

fn read(version: u8, lines: &str) -> Outcome<Requests> {
    let text = format!(
        "version = {version}\n[[route]]\nname = 'all'\npath = '/'\nservice = 'app'\n\
         [[service]]\nname = 'app'\n{lines}"
    );
    check(&text, Scope::Fleet)
}

fn problems(version: u8, lines: &str) -> String {
    read(version, lines)
        .problems
        .iter()
        .map(ToString::to_string)
        .collect()
}

fn location(url: &str) -> Option<Location> {
    match &read(2, &format!("endpoints = '{url}'")).value?.services[0].source {
        Source::Endpoints(listed) => Some(listed[0].location.clone()),
        Source::Registry(_) => None,
    }
}

#[test]
fn each_key_appears_in_a_diff() {
    let added = |base, line, key| (base, [base, line].concat(), key);
    for (before, after, key) in [
        added(LISTED, "sticky = 'customer'", "sticky"),
        added(LISTED, "tls.name = 'app.test'", "tls.name"),
        added(LISTED, "tls.ca_file = '/ca.pem'", "tls.ca_file"),
        added(LISTED, "health.path = '/up'", "health"),
        added(
            LISTED,
            "health = { path = '/up', host = 'a:81' }",
            "health.host",
        ),
        added(LISTED, "health.grpc = ''", "health.grpc"),
        added(LISTED, "idle = '0s'", "idle"),
        added(DUBBO, "registry.version = '1.0'", "registry.version"),
        added(DUBBO, "registry.group = ''", "registry.group"),
        (LISTED, "endpoints = 'unix:///run/a'".into(), "endpoints"),
        (
            "endpoints = 'http://a'",
            "endpoints = [{ url = 'http://a', weight = 2 }]".into(),
            "endpoints",
        ),
    ] {
        let [before, after] = [before, &after].map(|lines| read(1, lines));
        let found = changes(&before.value.unwrap(), &after.value.expect(key));
        let Change::Changed(fields) = &found[0].change else {
            panic!("{found:?}")
        };
        assert!(fields.iter().any(|one| one.field == key), "{fields:?}");
    }
}

#[test]
fn advice_for_an_endpoint_follows_its_meaning() {
    let socket = "write \"unix:/run/a.sock\"";
    for (url, advice) in [
        ("grpc://a:7", "write \"h2c://a:7\""),
        ("GRPCS://a", "write \"https://a:443\""),
        ("ws://a:7/chat", "write \"http://a:7\""),
        ("wss://a:7", "write \"https://a:7\""),
        ("http://unix:/run/a.sock:/", socket),
        ("http+unix://%2Frun%2Fa.sock", socket),
        ("unix//run/a.sock", socket),
        ("unix://run/a.sock", socket),
        ("unix:/run/a.sock fail_timeout=0", socket),
        ("/run/a.sock", socket),
        ("https://unix:/run/a.sock", "no TLS"),
        ("unix:a.sock", "absolute path of a socket"),
        ("unix:/run/a/../b.sock", "absolute path of a socket"),
        (&format!("unix:/{}", "a".repeat(107)), "at most 107 bytes"),
        ("a:7 weight=3;", "{ url = \"http://a:7\", weight = 3 }"),
        ("uwsgi://a:7", "forwards only HTTP"),
        ("lb://orders", "\"registry\""),
        ("grpc://me:secret@a", "must not contain a user"),
    ] {
        let found = problems(2, &format!("endpoints = '{url}'"));
        assert!(
            found.contains(advice) && !found.contains("secret"),
            "{url}: {found}"
        );
    }
}

#[test]
fn errors_name_their_remedy() {
    let plain = "endpoints = 'http://192.0.2.7'\n";
    for (base, line, expected) in [
        (
            "",
            "endpoints = [{ url = 'http://a', weight = 0 }]",
            "1 to 65535",
        ),
        ("", "endpoints = [{ weight = 2 }]", "add `url"),
        (
            "",
            "endpoints = ['http://a', { url = 'http://a', weight = 2 }]",
            "list it once",
        ),
        (LISTED, "sticky = 'cookie'", "cookie:NAME"),
        (LISTED, "sticky = 'cookie:a;b'", "cookie:NAME"),
        (LISTED, "tls.ca_file = 'ca.pem'", "absolute path"),
        (LISTED, "tls.name = 'a:443'", "write \"a\""),
        (plain, "tls.name = 'a'", "with https://"),
        (plain, "health.grpc = ''", "with h2c://"),
        (LISTED, "health = { path = '/', grpc = '' }", "one of"),
        (
            LISTED,
            "health = { path = '/', host = 'a b' }",
            "is not a host",
        ),
        (LISTED, "idle = '2h'", "3600s"),
        (DUBBO, "registry.group = 'a,b'", "write one"),
        (
            &DUBBO.replace("dubbo", "curator"),
            "registry.version = '1'",
            "format = \"dubbo\"",
        ),
    ] {
        let lines = [base, line].concat();
        let found = problems(2, &lines);
        assert!(
            read(2, &lines).value.is_none() && found.contains(expected),
            "{line}: {found}"
        );
    }
}

#[test]
fn version_1_warns_where_its_defaults_are_likely_to_hurt() {
    for (lines, is_risky) in [
        ("endpoints = 'http://web'", true),
        ("endpoints = 'http://web.shop.svc.cluster.local'", true),
        ("endpoints = 'http://192.0.2.7'\nhealth = '/up'", true),
        ("endpoints = 'http://localhost'", false),
        ("endpoints = ['http://web-1', 'http://web-2']", false),
        (
            "endpoints = 'http://[2001:db8::7]'\nhealth = { path = '/up', host = 'a' }",
            false,
        ),
    ] {
        assert!(read(1, lines).value.is_some());
        assert_eq!(
            problems(1, lines).contains("version = 2"),
            is_risky,
            "{lines}"
        );
        assert_eq!(problems(2, lines), "");
    }
    let by_get = [LISTED, "health = '/grpc.health.v1.Health/Check'"].concat();
    assert!(problems(2, &by_get).contains("{ grpc = \"\" }"));
}

fn spelling() -> impl Strategy<Value = String> {
    let start = select(
        &[
            "",
            "unix:",
            "unix:/",
            "http://",
            "grpc://",
            "http://unix:/",
            "cookie:",
        ][..],
    );
    let piece = select(
        &[
            "/", "a", "B", ".", "..", ":", "80", "[::1]", "%2F", " ", "é", " weight=",
        ][..],
    );
    (start, prop::collection::vec(piece, 0..6))
        .prop_map(|(start, rest)| [start, &rest.concat()].concat())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]

    #[test]
    fn an_endpoint_reads_back_and_no_socket_leaves_its_directory(text in spelling()) {
        if let Some(found) = location(&text) {
            if let Location::Socket(path) = &found {
                prop_assert!(path.starts_with('/') && !path.split('/').any(|name| name == ".."));
            }
            prop_assert_eq!(location(&found.to_string()), Some(found));
        }
    }

    #[test]
    fn each_value_has_a_meaning_or_an_error(
        key in select(&["sticky", "tls.name", "tls.ca_file", "health", "health.grpc", "idle", "registry.group"][..]),
        text in spelling(),
    ) {
        let outcome = read(2, &format!("{DUBBO}{key} = '{text}'"));
        prop_assert_eq!(outcome.value.is_some(), outcome.problems.is_empty());
    }
}
