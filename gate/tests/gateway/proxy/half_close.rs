//! Clients that close their sending side before the response.

use std::sync::Arc;

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::Semaphore,
};

use super::setup::{logged, logging_gate};
use crate::gateway::support::{Backend, Raw, answer, until};

#[tokio::test]
async fn a_client_that_still_reads_gets_its_response_and_one_that_has_left_is_cancelled() {
    let responses = Arc::new(Semaphore::new(0));
    let allowed = responses.clone();
    let backend = Backend::with(move |request| {
        let allowed = allowed.clone();
        async move {
            allowed.acquire().await.unwrap().forget();
            answer(200, request.body + ".")
        }
    })
    .await;
    let gate = logging_gate(1, &[backend.url()], "").start().await;
    let post = |length, body| {
        format!("POST /{length} HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n\r\n{body}")
    };
    for (request, start, end) in [
        (post(0, ""), "TTP/1.1 200", "\n."),
        (post(2, "ab"), "TTP/1.1 200", "\nab."),
        (post(3, "ab"), "TTP/1.1 400", "}"),
    ] {
        let mut raw = Raw::send(gate.http, &request).await;
        raw.0.shutdown().await.unwrap();
        assert_eq!(raw.0.read_u8().await.unwrap(), b'H');
        responses.add_permits(1);
        let rest = raw.rest().await;
        assert!(
            rest.starts_with(start) && rest.ends_with(end),
            "{request}: {rest}"
        );
    }
    responses.forget_permits(1);
    let leaving = Raw::send(gate.http, post(1, "a")).await;
    until("the service has the request", async || {
        backend.received().len() == 3
    })
    .await;
    drop(leaving);
    assert_eq!(logged(&gate, "/1").await["reason"], "cancelled");
}
