//! Preflights of browsers, at the gate and behind another proxy.

use super::{route, site, subrequest};
use crate::gateway::support::request;

const ORIGIN: &str = "capacitor://localhost";
const PREFLIGHT: [(&str, &str); 2] = [("origin", ORIGIN), ("access-control-request-method", "PUT")];

#[tokio::test]
async fn preflights_need_no_credential_and_count_only_in_version_1() {
    let more = route("api", &format!("auth = 'staff'\ncors.origins = '{ORIGIN}'"))
        + "[[limit]]\nname = 'address'\nper = 'address'\nrate = '1 request/day'\nburst = '2 requests'";
    for (version, expected) in [(1, [204, 200, 429, 429]), (2, [204, 200, 204, 200])] {
        let (backend, gate) = site(version, &more).await;
        let mut statuses = Vec::new();
        for _ in 0..2 {
            let reply = gate.send(request("OPTIONS", "/api", &PREFLIGHT, "")).await;
            assert_eq!(reply.header("access-control-allow-origin"), Some(ORIGIN));
            statuses.push(reply.status);
            statuses.push(
                subrequest(&gate, "OPTIONS", "/api", &PREFLIGHT)
                    .await
                    .status,
            );
        }
        assert_eq!(statuses, expected);
        assert!(backend.received().is_empty());
    }
}

#[tokio::test]
async fn the_headers_of_a_preflight_open_nothing_else() {
    let (_backend, gate) = site(
        2,
        &route("api", &format!("auth = 'staff'\ncors.origins = '{ORIGIN}'")),
    )
    .await;
    let stranger = [("origin", "https://other.test"), PREFLIGHT[1]];
    for (method, target, headers, status) in [
        ("PUT", "/api", PREFLIGHT, 401),
        ("OPTIONS", "/admin", PREFLIGHT, 401),
        ("OPTIONS", "/admin/../api", PREFLIGHT, 403),
        ("OPTIONS", "/api", stranger, 403),
    ] {
        assert_eq!(
            subrequest(&gate, method, target, &headers).await.status,
            status,
            "{method} {target}"
        );
    }
}

#[tokio::test]
async fn another_proxy_may_forward_no_preflight_of_an_outsider_or_for_a_fixed_response() {
    let cors = format!("cors.origins = '{ORIGIN}'");
    let more = route("office", &format!("{cors}\nfrom = '192.0.2.0/24'"))
        + &route("gone", &cors).replace("service = 'backend'", "respond.status = 404");
    let (_backend, gate) = site(2, &more).await;
    for (client, target, status) in [
        ("192.0.2.1", "/office", 200),
        ("198.51.100.1", "/office", 403),
        ("192.0.2.1", "/gone", 403),
    ] {
        let headers = [PREFLIGHT[0], PREFLIGHT[1], ("x-forwarded-for", client)];
        let reply = subrequest(&gate, "OPTIONS", target, &headers).await;
        assert_eq!(reply.status, status, "{client} {target}");
    }
}
