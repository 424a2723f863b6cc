//! The recipe for a public API with plans.

use super::site::{DAY_S, Visitor, add_keys, file, remaining};
use crate::gateway::support::{Backend, Gate, answer, in_one_window, until};

const FREE: (&str, &str) = ("x-api-key", "key-of-ada");
const PRO: (&str, &str) = ("x-api-key", "key-of-acme");

async fn start() -> (Gate, Backend) {
    let backend = Backend::with(async |request| match &*request.target {
        "/v1/missing" => answer(404, ""),
        _ => answer(200, request.header("x-customer").unwrap_or("").to_owned()),
    })
    .await;
    let gate = Gate::new(&file("plans.toml", &backend));
    add_keys(&gate, "keys", &[("ada", None), ("acme", Some("pro"))]);
    (gate.start().await, backend)
}

#[tokio::test]
async fn each_plan_has_its_rate_and_responses_state_it() {
    let (gate, _backend) = start().await;
    let [one, other] = [1, 2].map(|host| Visitor::new(gate.http, 1, host));
    let forged = ("x-customer", "root");
    assert_eq!(one.admitted("/v1/items", &[]).await, 10);
    let anonymous = other.get("/v1/items", &[forged]).await;
    assert_eq!((anonymous.status, &*anonymous.body), (200, ""));
    assert_eq!(
        other
            .get("/v1/items", &[("x-api-key", "wrong")])
            .await
            .status,
        401
    );
    assert_eq!(one.admitted("/v1/items", &[FREE]).await, 60);

    let reply = one
        .get("/v1/items", &[PRO, forged, ("origin", "https://app.test")])
        .await;
    assert_eq!(reply.body, "acme");
    assert_eq!(reply.header("x-ratelimit-limit"), Some("300"));
    assert_eq!(remaining(&reply, "monthly"), None);
    let exposed = reply
        .header("access-control-expose-headers")
        .unwrap()
        .to_lowercase();
    for name in [
        "x-ratelimit-limit",
        "x-ratelimit-remaining",
        "x-ratelimit-reset",
    ] {
        assert!(
            reply.header(name).is_some() && exposed.contains(name),
            "{reply:?}"
        );
    }
}

#[tokio::test]
async fn exports_cost_ten_and_errors_cost_no_quota() {
    in_one_window(DAY_S, async || {
        let (gate, _backend) = start().await;
        let visitor = Visitor::new(gate.http, 1, 1);
        assert_eq!(visitor.get("/v1/projects/a/export", &[]).await.status, 401);
        for (project, key) in [("a", PRO), ("b", PRO), ("a", FREE)] {
            let path = format!("/v1/projects/{project}/export");
            assert_eq!(visitor.admitted(&path, &[key]).await, 2);
        }
        for _ in 0..5 {
            assert_eq!(visitor.get("/v1/missing", &[FREE]).await.status, 404);
        }
        let mut expected = 10_000 - 2 * 10;
        until("only the successes are charged", async || {
            expected -= 1;
            remaining(&visitor.get("/v1/items", &[FREE]).await, "monthly") == Some(expected)
        })
        .await;
    })
    .await;
}
