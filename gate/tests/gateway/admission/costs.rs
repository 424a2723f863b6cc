//! Costs that are taken from answers.

use http_body_util::BodyExt as _;

use super::streams::{Streams, open};
use crate::gateway::support::{Backend, Gate, answer, in_one_window, request};

const DAY: u64 = 86_400;

fn tokens(reserve: &str) -> String {
    format!(
        "[[limit]]\nname = \"tokens\"\nquota = \"1000 tokens/day\"\ncost = {{ response_json = \"usage.total_tokens\" }}\n{reserve}"
    )
}

/// Returns the `r` of a `RateLimit` with one item.
fn remaining(headers: &http::HeaderMap) -> u64 {
    let item = headers["ratelimit"].to_str().unwrap();
    item.split(['=', ';']).nth(2).unwrap().parse().unwrap()
}

#[tokio::test]
async fn requests_are_admitted_while_anything_is_left() {
    in_one_window(DAY, async || {
        let backend = Backend::with(async |request| {
            answer(request.target[1..].parse().unwrap(), request.body)
        })
        .await;
        let gate = Gate::new(&backend.requests(&tokens(""))).start().await;
        let usage = |total: u32| {
            format!(
                r#"{{"text":"{}","usage":{{"total_tokens":{total}}}}}"#,
                "a".repeat(500_000)
            )
        };
        for (target, body, status, left) in [
            ("/200", usage(600), 200, 999),
            ("/500", "no JSON".to_owned(), 500, 399),
            ("/200", "{}".to_owned(), 200, 399),
            ("/200", usage(600), 200, 398),
            ("/200", String::new(), 429, 0),
        ] {
            let reply = gate
                .send(request(
                    "POST",
                    target,
                    &[("accept-encoding", "gzip")],
                    &body,
                ))
                .await;
            assert_eq!((reply.status, remaining(&reply.headers)), (status, left));
            assert!(
                reply
                    .header("ratelimit-policy")
                    .unwrap()
                    .ends_with(r#";qu="tokens""#)
            );
            assert!(status == 429 || reply.body == body);
        }
        assert!(
            backend
                .received()
                .iter()
                .all(|request| request.header("accept-encoding") == Some("identity"))
        );
        assert_eq!(
            gate.metric(r#"weir_answer_cost_total{source="read"}"#)
                .await,
            1_200.0
        );
    })
    .await;
}

#[tokio::test]
async fn a_reserve_bounds_the_answers_in_flight_and_is_settled() {
    in_one_window(DAY, async || {
        let streams = Streams::start().await;
        let requests = streams
            .backend
            .requests(&tokens(r#"reserve = "400 tokens""#));
        let gate = Gate::new(&requests).start().await;
        let answers = [open(&gate).await, open(&gate).await];
        assert_eq!(open(&gate).await.status(), 429);
        for data in [
            r#"{"usage":null}"#,
            r#"{"usage":{"total_tokens":70}}"#,
            "[DONE]",
        ] {
            streams.send(data);
        }
        streams.end();
        for answer in answers {
            answer.collect().await.unwrap();
        }
        assert_eq!(remaining(open(&gate).await.headers()), 1_000 - 2 * 70 - 400);
    })
    .await;
}

#[tokio::test]
async fn a_client_that_hangs_up_pays_for_each_event_and_at_least_the_reserve() {
    in_one_window(DAY, async || {
        let streams = Streams::start().await;
        let requests = streams
            .backend
            .requests(&tokens(r#"reserve = "10 tokens""#));
        let gate = Gate::new(&requests).start().await;
        for (events, total) in [(3, 10.0), (50, 60.0)] {
            let mut answer = open(&gate).await;
            for _ in 0..events {
                streams.send(r#"{"text":"a"}"#);
                answer.frame().await.unwrap().unwrap();
            }
            drop(answer);
            gate.metric_reaches(r#"weir_answer_cost_total{source="estimated"}"#, total)
                .await;
        }
        assert_eq!(remaining(open(&gate).await.headers()), 1_000 - 60 - 10);
    })
    .await;
}
