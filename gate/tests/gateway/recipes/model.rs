//! The recipe for the budget of a language model.

use http::{Request, Response};

use super::site::{DAY_S, Visitor, add_keys, file, remaining, service};
use crate::gateway::support::{Backend, Body, Gate, answer, body, in_one_window, request, until};

const CHAT: &str = "/v1/chat/completions";
const RESERVE: u64 = 4_000;
const USAGE: &str =
    r#"{"usage":{"prompt_tokens":50000,"completion_tokens":700,"total_tokens":50700}}"#;

async fn start(backend: &Backend) -> Gate {
    let gate = Gate::new(&file("model.toml", backend));
    add_keys(
        &gate,
        "teams",
        &[("search", None), ("lab", Some("research"))],
    );
    let secret = gate.write("secrets/model-key", "key-of-the-server\n");
    gate.set_text("secrets", secret.parent().unwrap().display())
        .start()
        .await
}

fn prompt(team: &str, target: &str, text: &str) -> Request<Body> {
    let key = format!("Bearer key-of-{team}");
    request("POST", target, &[("authorization", &key)], text)
}

/// Starts a server whose prompts select the form of the response.
async fn model() -> Backend {
    Backend::with(async |request| {
        let event = match &*request.body {
            "invalid" => return answer(400, ""),
            "whole" => return answer(200, USAGE),
            "streamed" => USAGE,
            _ => r#"{"choices":[{"delta":{"content":"Hello"}}]}"#,
        };
        let stream = Response::builder().header("content-type", "text/event-stream");
        stream
            .body(body(format!("data: {event}\n\ndata: [DONE]\n\n")))
            .unwrap()
    })
    .await
}

#[tokio::test]
async fn reported_and_estimated_tokens_use_up_the_budget_of_one_team() {
    in_one_window(DAY_S, async || {
        let backend = model().await;
        let gate = start(&backend).await;
        // An invalid prompt costs nothing, and its response shows the budget without its own reserve.
        let probe = async |team| gate.send(prompt(team, CHAT, "invalid")).await;
        for (form, left) in [("whole", 149_300), ("streamed", 98_600)] {
            assert_eq!(gate.send(prompt("search", CHAT, form)).await.status, 200);
            until("the usage is charged", async || {
                remaining(&probe("search").await, "budget") == Some(left - RESERVE)
            })
            .await;
        }
        let without_usage = prompt("search", CHAT, &"four".repeat(96_000));
        assert_eq!(gate.send(without_usage).await.status, 200);
        until("the budget is used up", async || {
            probe("search").await.body.contains("\"budget\"")
        })
        .await;
        assert_eq!(
            remaining(&probe("lab").await, "budget"),
            Some(2_000_000 - RESERVE)
        );
    })
    .await;
}

#[tokio::test]
async fn a_team_uses_the_servers_key_for_four_chats_at_a_time() {
    let backend = service().await;
    let gate = start(&backend).await;
    for (team, path, status) in [
        ("nobody", CHAT, 401),
        ("lab", "/v1/files", 404),
        ("lab", "/v1/chat/completions/7", 404),
    ] {
        assert_eq!(gate.send(prompt(team, path, "")).await.status, status);
    }
    let chat = || prompt("lab", &format!("{CHAT}?held"), "");
    let _held = Visitor::new(gate.http, 1, 1).hold(&backend, 4, chat).await;
    assert_eq!(gate.send(chat()).await.json()["limit"], "in-flight");
    assert_eq!(
        backend.received()[0].header("authorization"),
        Some("Bearer key-of-the-server")
    );
}
