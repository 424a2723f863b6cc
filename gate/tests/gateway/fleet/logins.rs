//! A strict limit on failed logins, over three gates.

use futures::future::join_all;
use serde_json::json;

use super::hosts::EchoFleet;
use crate::gateway::support::{Backend, Received, answer, in_one_window, until};

const MAX_KEYS: usize = 24;
const LIMIT: &str = "[[limit]]\nname = 'failed'\nper = ['address', 'query:user']\nprefix.v4 = 24\n\
    count.status = 401\nexcept.from = '10.0.0.0/8'\nquota = '10 requests/day'\npromise = 'strict'";

#[tokio::test(flavor = "multi_thread")]
async fn only_the_quota_of_parallel_guesses_reaches_the_service() {
    in_one_window(86_400, async || {
        let service = Backend::with(|request: Received| async move {
            answer(
                if request.target.starts_with("/right") {
                    200
                } else {
                    401
                },
                "",
            )
        })
        .await;
        let fleet = EchoFleet::<3>::start("", |gate| gate).await;
        fleet.apply(&service.requests(LIMIT)).await;
        for gate in fleet.gates.iter().cycle().take(12) {
            assert_eq!(gate.get("/right?user=ada", &[]).await.status, 200);
        }
        let explain = |client| {
            fleet.weir(
                1,
                &[
                    "explain",
                    "GET",
                    "http://a.test/?user=ada",
                    "--client",
                    client,
                ],
            )["limits"][0]
                .take()
        };
        until("the refunds have arrived", async || {
            explain("127.0.0.9")["remaining"] == 10
        })
        .await;

        let gates = fleet.gates.iter().cycle().take(50);
        let replies = join_all(gates.map(|gate| gate.get("/wrong?user=ada", &[]))).await;
        assert_eq!(service.received().len(), 12 + 10);
        assert_eq!(
            replies.iter().filter(|reply| reply.status == 429).count(),
            40
        );

        assert_eq!(explain("10.0.0.1")["left_out_by"], "except.from");
        assert_eq!(explain("127.0.0.9")["counted_statuses"], json!(["401"]));
        for key in [
            explain("127.0.0.9")["key"].as_str().unwrap(),
            "127.0.0.1,ada",
        ] {
            fleet.weir(2, &["limits", "reset", "failed", key]);
            assert_eq!(explain("127.0.0.9")["remaining"], 10, "{key}");
            assert_eq!(fleet.gates[0].get("/wrong?user=ada", &[]).await.status, 401);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_strict_limit_refuses_only_the_network_that_fills_its_table() {
    in_one_window(86_400, async || {
        let fleet = EchoFleet::<1>::start(&LIMIT.replace("401", "200"), |gate| {
            gate.set("client.trusted_proxies", "['127.0.0.0/8']")
                .with("WEIR_MAX_KEYS", MAX_KEYS)
        })
        .await;
        let [gate] = &fleet.gates;
        for user in 0..MAX_KEYS {
            gate.get(&format!("/?user={user}"), &[]).await;
        }
        assert_eq!(gate.get("/?user=new", &[]).await.status, 503);
        assert_eq!(gate.get("/?user=0", &[]).await.status, 200);
        assert_eq!(
            gate.get("/?user=new", &[("x-forwarded-for", "192.0.2.1")])
                .await
                .status,
            200
        );
    })
    .await;
}
