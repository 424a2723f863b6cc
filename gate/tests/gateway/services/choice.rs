//! Weights and sticky clients.

use super::{file, named, responders};
use crate::gateway::support::{Client, Gate, get};

/// Returns the backends of many clients, each of which has its number in place of `N` in a header.
async fn homes(gate: &Gate, header: &str, value: &str) -> String {
    let mut client = Client::http1(gate.http).await;
    let mut homes = String::new();
    for number in 0..50 {
        let value = value.replace('N', &number.to_string());
        homes += &client.send(get("/", &[(header, &value)])).await.body;
    }
    homes
}

#[tokio::test]
async fn all_gates_send_a_client_to_the_same_endpoint() {
    let [a, b] = [named("a").await, named("b").await];
    let start = || {
        Gate::new(&a.requests(""))
            .set("client.trusted_proxies", "['127.0.0.0/8']")
            .start()
    };
    let (one, other) = tokio::join!(start(), start());
    for (sticky, header, value, respelt) in [
        (
            "address",
            "x-forwarded-for",
            "192.0.2.N",
            "::ffff:192.0.2.N",
        ),
        (
            "customer",
            "x-forwarded-for",
            "2001:db8:N::1",
            "2001:db8:N::2",
        ),
        ("header:X-Room", "x-room", "room-N", "room-N"),
        ("cookie:Sid", "cookie", "Sid=N", "sid=x; Sid=\"N\"; b=c"),
    ] {
        let [listed, reversed] = [[a.url(), b.url()], [b.url(), a.url()]]
            .map(|urls| file(&format!("endpoints = {urls:?}\nsticky = '{sticky}'"), ""));
        tokio::join!(one.apply(&listed), other.apply(&reversed));
        let found = homes(&one, header, value).await;
        assert!(
            found.contains('a') && found.contains('b'),
            "{sticky}: {found}"
        );
        assert_eq!(homes(&other, header, respelt).await, found, "{sticky}");
    }
    assert_eq!(
        responders(&one).await.len(),
        2,
        "requests without the cookie are balanced"
    );
}

#[tokio::test]
async fn a_new_policy_changes_the_weights() {
    let [a, b] = [named("a").await, named("b").await];
    let gate = Gate::new(&a.requests("")).start().await;
    for (light, heavy, expected, sticky) in
        [(&a, &b, 'b', ""), (&b, &a, 'a', "sticky = 'header:x-room'")]
    {
        let (light, heavy) = (light.url(), heavy.url());
        let service =
            format!("endpoints = ['{light}', {{ url = '{heavy}', weight = 9999 }}]\n{sticky}");
        gate.apply(&file(&service, "")).await;
        let found = homes(&gate, "x-room", "N").await;
        assert!(found.matches(expected).count() >= 45, "{found}");
    }
}
