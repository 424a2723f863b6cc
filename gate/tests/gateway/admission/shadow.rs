//! Limits in shadow mode.

use serde_json::json;

use super::{
    limits::bucket,
    site::{CLIENT, Site},
};

#[tokio::test]
async fn a_shadow_limit_is_seen_only_by_the_operator() {
    let site = Site::start(
        &(bucket("trial", "mode = 'shadow'\nper = 'query:a'", 1) + &bucket("real", "", 3)),
    )
    .await;
    for (status, logged) in [
        (200, json!(null)),
        (200, json!(["trial"])),
        (200, json!(["trial"])),
        (429, json!(["trial"])),
    ] {
        let reply = site.send(CLIENT, "GET /?a=1&a=2", &[]).await;
        assert_eq!(reply.status, status);
        assert!(!format!("{reply:?}").contains("trial"));
        assert_eq!(site.logged(&reply).await["shadow_limits"], logged);
    }
    for (verdict, count) in [("admitted", 1.0), ("would_refuse", 3.0), ("refused", 0.0)] {
        let selector = format!(r#"weir_request_limit_total{{limit="trial",verdict="{verdict}"}}"#);
        assert_eq!(site.gate.metric(&selector).await, count, "{verdict}");
    }
}

#[tokio::test]
async fn a_shadow_limit_holds_nothing_and_keeps_its_counters_when_it_is_enforced() {
    let limit = "timeout = '24h'\n[[limit]]\nname = 'l'\nrate = '1 requests/h'\nwait = '2h'\n";
    let site = Site::start(&format!("{limit}mode = 'shadow'")).await;
    for _ in 0..4 {
        assert_eq!(site.send(CLIENT, "GET /", &[]).await.status, 200);
    }
    site.gate.apply(&site.backend.requests(limit)).await;
    assert_eq!(site.send(CLIENT, "GET /", &[]).await.status, 429);
}
