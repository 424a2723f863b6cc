//! `trusted_headers`, and the warnings about a gate file that lacks a proxy or a header.

use std::process::Command;

use serde_json::Value;
use weir_testkit::{Ran, program};

use super::{route, subrequest};
use crate::gateway::support::{Backend, Client, Gate, Reply, get};

const USER: &str = "x-forwarded-user";
/// The start of the warning about a header that the gate file lacks.
const UNLISTED: &str = "the limit \"users\" reads the header \"x-forwarded-user\"";
const ONE_FOR_EACH_USER: &str =
    "[[limit]]\nname = 'users'\nper = ['header:x-forwarded-user']\nrate = '1 requests/day'\n";

/// Starts a gate that trusts 127.0.0.1 and the `listed` headers.
async fn site(version: u8, listed: &[&str], more: &str) -> (Backend, Gate) {
    let backend = Backend::echo().await;
    let file = backend
        .requests(more)
        .replace("version = 2", &format!("version = {version}"));
    let gate = Gate::new(&file)
        .set("client.trusted_proxies", "['127.0.0.1/32']")
        .set("client.forward_auth", "['127.0.0.1/32']")
        .set("client.trusted_headers", format!("{listed:?}"));
    (backend, gate.start().await)
}

async fn from_stranger(gate: &Gate, headers: &[(&str, &str)]) -> Reply {
    let mut client = Client::from([127, 0, 0, 9].into(), gate.http).await;
    client.send(get("/", headers)).await
}

/// Returns the verdict of `weir explain` for the test's own address.
fn explain(gate: &Gate, header: &str) -> Value {
    let mut weir = Command::new(program("weir"));
    weir.args("--json explain GET http://gate.test/ --client 127.0.0.1 --header".split(' '))
        .arg(header)
        .arg("--address")
        .arg(gate.directory().join("weir-gate.sock"));
    let ran = Ran::of(&mut weir);
    let explanation: Value = ran
        .output
        .parse()
        .unwrap_or_else(|_| panic!("{}", ran.printed()));
    explanation["verdict"].clone()
}

#[tokio::test]
async fn listed_headers_pass_only_from_trusted_proxies_and_in_their_spelling() {
    let passing = [USER, "remote-user", "ssl_client"];
    let others =
        "x_forwarded_user x.forwarded-user remote_user remote.user ssl-client x-forwarded-email";
    let names = Vec::from_iter(passing.into_iter().chain(others.split(' ')));
    let mut sent = Vec::from_iter(names.iter().map(|&name| (name, "ada")));
    sent.push(("connection", "x-forwarded-user, remote-user"));
    let passed = |reply: Reply| {
        let echo = reply.json();
        Vec::from_iter(
            names
                .iter()
                .copied()
                .filter(|name| echo["headers"][name] == "ada"),
        )
    };
    for version in [1, 2] {
        let (_backend, gate) = site(
            version,
            &["X-Forwarded-User", "Remote-User", "ssl_client"],
            "",
        )
        .await;
        assert_eq!(passed(gate.get("/", &sent).await), passing, "{version}");
        assert_eq!(
            passed(from_stranger(&gate, &sent).await),
            [""; 0],
            "{version}"
        );
    }
}

#[tokio::test]
async fn a_route_that_sets_a_listed_header_replaces_it_only_there() {
    let more = route("own", "request_headers.set.remote-user = '{address}'")
        + &route("none", "request_headers.remove = 'remote-user'");
    let (_backend, gate) = site(2, &["remote-user"], &more).await;
    let sent = [("remote-user", "ada")];
    for (path, expected) in [
        ("/", Some("ada")),
        ("/own", Some("127.0.0.1")),
        ("/none", None),
    ] {
        let echo = gate.get(path, &sent).await.json();
        assert_eq!(echo["headers"]["remote-user"].as_str(), expected, "{path}");
    }
    assert!(from_stranger(&gate, &sent).await.json()["headers"]["remote-user"].is_null());
}

#[tokio::test]
async fn a_trusted_prefix_precedes_the_stripped_one() {
    let (_backend, gate) = site(
        2,
        &["x-forwarded-prefix"],
        &route("app", "strip_prefix = '/app'"),
    )
    .await;
    for (path, outer, expected) in [
        ("/app/a", Some("/shop"), "/shop/app"),
        ("/app/a", Some("/shop/"), "/shop/app"),
        ("/app/a", Some("/"), "/app"),
        ("/app/a", None, "/app"),
        ("/a", Some("/shop"), "/shop"),
    ] {
        let sent = Vec::from_iter(outer.map(|outer| ("x-forwarded-prefix", outer)));
        let echo = gate.get(path, &sent).await.json();
        assert_eq!(
            echo["headers"]["x-forwarded-prefix"], expected,
            "{path} {outer:?}"
        );
    }
}

#[tokio::test]
async fn a_limit_counts_a_listed_header_of_a_trusted_proxy() {
    let (_backend, gate) = site(2, &[USER], ONE_FOR_EACH_USER).await;
    assert_eq!(gate.get("/", &[(USER, "ada")]).await.status, 200);
    assert_eq!(
        gate.get("/", &[(USER, "ada"), ("x_forwarded_user", "eve")])
            .await
            .status,
        429
    );
    for (name, user, status) in [
        (USER, "ada", 429),
        (USER, "bob", 200),
        ("x_forwarded_user", "eve", 403),
        ("x.forwarded.user", "eve", 403),
    ] {
        assert_eq!(
            subrequest(&gate, "GET", "/", &[(name, user)]).await.status,
            status,
            "{name}: {user}"
        );
    }
    assert_eq!(explain(&gate, "x-forwarded-user: ada"), "refused");
    assert_eq!(explain(&gate, "x-forwarded-user: eve"), "admitted");
    assert_eq!(explain(&gate, "x_forwarded_user: ada"), "admitted");
    for (user, status) in [("ada", 200), ("eve", 429)] {
        assert_eq!(from_stranger(&gate, &[(USER, user)]).await.status, status);
    }
    assert!(!gate.log().contains(UNLISTED), "{}", gate.log());
}

#[tokio::test]
async fn a_limit_counts_the_address_for_an_unlisted_header_and_warns_once() {
    let (backend, gate) = site(2, &[], ONE_FOR_EACH_USER).await;
    assert_eq!(gate.get("/", &[(USER, "ada")]).await.status, 200);
    for name in [USER, "x_forwarded_user"] {
        assert_eq!(gate.get("/", &[(name, "bob")]).await.status, 429);
        assert_eq!(
            subrequest(&gate, "GET", "/", &[(name, "eve")]).await.status,
            429
        );
        assert_eq!(explain(&gate, &format!("{name}: joe")), "refused");
    }
    gate.apply(&backend.requests(&(route("new", "") + ONE_FOR_EACH_USER)))
        .await;
    assert_eq!(gate.log().matches(UNLISTED).count(), 1, "{}", gate.log());
}

#[tokio::test]
async fn an_untrusted_peer_with_many_clients_is_named_once() {
    const ADVICE: &str = "different values of X-Forwarded-For";
    let (_backend, gate) = site(2, &[], "").await;
    for number in 1..=25 {
        let client = format!("192.0.2.{number}");
        let sent = [("x-forwarded-for", &*client)];
        gate.get("/", &sent).await;
        from_stranger(&gate, &sent).await;
        if number == 9 {
            from_stranger(&gate, &sent).await;
            assert!(!gate.log().contains(ADVICE), "{}", gate.log());
        }
    }
    gate.logs(&format!("127.0.0.9 has sent 10 {ADVICE}")).await;
    assert_eq!(gate.log().matches(ADVICE).count(), 1, "{}", gate.log());
}
