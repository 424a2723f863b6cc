//! Minimums, and the parts `user` and `plan`. No bucket gains a token during a test.

use serde_json::json;

use super::issuer::Issuer;
use crate::gateway::{
    api::client::{Redis, file},
    support::{Backend, Gate, Reply},
};

/// A limit whose headroom is 10, and whose holders have 2.
const SHARED: &str = "rate = '20 requests/day'; burst = '20 requests'; minimum = { per = 'customer', part = '20%', plans = { gold = '40%', batch = '0%' } }";

struct Api {
    issuer: Issuer,
    gate: Gate,
    _backend: Backend,
}

impl Api {
    async fn start(limits: &[(&str, &str)]) -> Self {
        let issuer = Issuer::start().await;
        let backend = Backend::echo().await;
        let mut more = "auth = ['staff', 'anonymous']\n".to_owned()
            + &issuer.auth("staff").replace("\"sub\"", "\"org\"");
        for (name, keys) in limits {
            more += &format!("[[limit]]\nname = '{name}'\n{}\n", keys.replace("; ", "\n"));
        }
        let gate = Gate::new(&backend.requests(&more)).start().await;
        Self {
            issuer,
            gate,
            _backend: backend,
        }
    }

    /// Sends a request as `CUSTOMER USER PLAN`, of which the last words may be missing.
    async fn send(&self, client: &str) -> Reply {
        let mut words = client.split(' ');
        let bearer = self
            .issuer
            .bearer(json!({"org": words.next(), "sub": words.next(), "tier": words.next()}));
        let header = (!client.is_empty()).then_some(("authorization", &*bearer));
        self.gate.get("/", header.as_slice()).await
    }

    /// Checks the number of requests that each client gets through until its first refusal.
    async fn admits(&self, clients: &[(&str, usize)]) {
        for &(client, count) in clients {
            for number in 0..=count {
                let expected = if number < count { 200 } else { 429 };
                assert_eq!(
                    self.send(client).await.status,
                    expected,
                    "request {number} of {client:?}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_flood_leaves_each_customer_its_part_and_the_total_holds() {
    let api = Api::start(&[("provider", SHARED)]).await;
    api.admits(&[
        ("noisy", 10),
        ("", 0),
        ("night ada batch", 0),
        ("small", 2),
        ("large ada gold", 4),
        ("b", 2),
    ])
    .await;
    // The parts now add up to more than the whole.
    api.admits(&[("c ada gold", 2), ("d", 0)]).await;
    for (outcome, count) in [("within", 12.0), ("borrowed", 8.0), ("missed", 2.0)] {
        let selector =
            format!(r#"weir_limit_minimum_total{{limit="provider",outcome="{outcome}"}}"#);
        assert_eq!(api.gate.metric(&selector).await, count, "{outcome}");
    }
}

#[tokio::test]
async fn headers_show_the_larger_remainder_and_the_shorter_wait() {
    let api = Api::start(&[("provider", SHARED)]).await;
    let has = |reply: Reply, text| {
        assert!(
            reply.header("ratelimit").unwrap().contains(text),
            "{reply:?}"
        )
    };
    has(api.send("noisy").await, ";r=9;");
    api.admits(&[("noisy", 9)]).await;
    let minutes = async |client| {
        let seconds: f64 = api
            .send(client)
            .await
            .header("retry-after")
            .unwrap()
            .parse()
            .unwrap();
        (seconds / 360.0).ceil() * 6.0
    };
    assert_eq!(minutes("noisy").await, 72.0);
    has(api.send("large ada gold").await, ";r=3;");
    api.admits(&[("large ada gold", 3)]).await;
    assert_eq!(
        [minutes("large ada gold").await, minutes("").await],
        [180.0, 360.0]
    );
}

#[tokio::test]
async fn each_of_two_levels_keeps_its_minimums() {
    let provider = "rate = '80 requests/day'; minimum = { per = 'customer', part = '20%' }";
    let customer = "per = 'customer'; rate = '8 requests/day'; plans.large = 'unlimited'; minimum = { per = 'user', part = '50%' }";
    let api = Api::start(&[("provider", provider), ("customer", customer)]).await;
    // The refusals by the lower limit cost nothing of the upper minimum.
    api.admits(&[
        ("noisy ada large", 40),
        ("acme ada", 4),
        ("acme ada", 0),
        ("acme bob", 2),
        ("acme eve", 2),
        ("other ada", 4),
    ])
    .await;
}

#[tokio::test]
async fn unlisted_plans_share_one_minimum() {
    let api = Api::start(&[("provider", &SHARED.replace("'customer'", "'plan'"))]).await;
    api.admits(&[
        ("night ada batch", 10),
        ("a ada gold", 4),
        ("b ada gold", 0),
        ("c ada free", 2),
        ("d ada trial", 0),
        ("e", 0),
    ])
    .await;
}

#[tokio::test]
async fn users_and_plans_have_counters_of_their_own_whatever_their_names() {
    let api = Api::start(&[("each", "per = ['user', 'plan']; rate = '1 requests/day'")]).await;
    let clients = [
        "a b",
        "a c",
        "b b",
        "a b gold",
        "a/b c",
        "a b/c",
        "a b,plan:c d",
        "a b c,plan:d",
        "a",
        "",
    ];
    api.admits(&clients.map(|client| (client, 1))).await;
}

#[tokio::test]
async fn calls_have_minimums_and_tickets_settle_them() {
    let limit = SHARED.replace("20 requests", "200 tokens");
    let gate = Gate::new(&file(&[("model", &limit)]))
        .with_api()
        .start()
        .await;
    let mut redis = Redis::to(&gate).await;
    redis
        .expect(&[
            ("WEIR.TAKE send tokens 101", "too_large 100 model"),
            ("WEIR.TAKE send tokens 100", "allowed 0 model"),
        ])
        .await;
    for (end, left) in [
        ("WEIR.CANCEL #", 20),
        ("WEIR.SETTLE # tokens 3", 17),
        ("WEIR.SETTLE # tokens 15", 2),
    ] {
        let reply = redis
            .call("WEIR.TAKE send customer acme tokens 10 hold 1h")
            .await;
        redis
            .expect(&[
                (&end.replace('#', reply[5].as_str().unwrap()), "allowed -1"),
                (
                    "WEIR.PEEK send customer acme",
                    &format!("allowed {left} model"),
                ),
            ])
            .await;
    }
}
