//! Clients with different plans under one rate.

use super::site::{CLIENT, Site};
use crate::gateway::recipes::site::add_keys;

/// Starts a site on which the key of `free` has no plan, and those of `gold` and `rich` have the plan gold.
async fn start(per: &str) -> Site {
    let requests = format!(
        "auth = 'keys'\n[[auth]]\nname = 'keys'\napi_keys = {{}}\n\
         [[limit]]\nname = 'l'\n{per}\nrate = '2 requests/day'\nplans.gold = '10 requests/day'"
    );
    Site::start_with(&requests, |gate| {
        let gold = Some("gold");
        add_keys(
            &gate,
            "keys",
            &[("free", None), ("gold", gold), ("rich", gold)],
        );
        // Both of the first keys belong to one customer.
        let keys = std::fs::read_to_string(gate.directory().join("edge.keys")).unwrap();
        gate.write(
            "edge.keys",
            &keys.replace(r#""customer":"free""#, r#""customer":"gold""#),
        );
        gate
    })
    .await
}

/// Returns the number of admitted requests among the next `count` with a key.
async fn admitted(site: &Site, key: &str, count: usize) -> usize {
    let key = format!("key-of-{key}");
    let mut admitted = 0;
    for _ in 0..count {
        let reply = site.send(CLIENT, "GET /", &[("x-api-key", &key)]).await;
        admitted += usize::from(reply.status == 200);
    }
    admitted
}

#[tokio::test]
async fn each_plan_has_its_own_bucket_unless_the_limit_counts_by_client() {
    for per in ["", "per = 'route'", "per = ['route', 'address']"] {
        let site = start(per).await;
        for (key, count, expected) in [("gold", 4, 4), ("free", 5, 2), ("rich", 9, 6)] {
            assert_eq!(admitted(&site, key, count).await, expected, "{per} {key}");
        }
    }
}

#[tokio::test]
async fn an_old_key_costs_its_customer_only_the_requests_that_it_makes() {
    let site = start("per = 'customer'").await;
    for (key, count, expected) in [
        ("gold", 1, 1),
        ("free", 5, 1),
        ("gold", 3, 3),
        ("free", 1, 0),
        ("gold", 9, 5),
    ] {
        assert_eq!(admitted(&site, key, count).await, expected, "{key}");
    }
}
