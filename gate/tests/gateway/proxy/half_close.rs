//! Clients that close their sending side before the end of the response.

use std::sync::Arc;

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _},
    sync::Semaphore,
};

use super::{
    scripted::{Scripted, next_head},
    setup::{logged, logging_gate},
};
use crate::gateway::support::{Backend, Raw, answer, until};

const GET: &str = "GET / HTTP/1.1\r\nhost: a\r\n\r\n";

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

#[tokio::test]
async fn a_client_that_closes_its_side_during_large_responses_gets_all_of_them() {
    const BYTES: usize = 8_000_000;
    let backend = Backend::with(async |_| answer(200, vec![b'x'; BYTES])).await;
    let gate = logging_gate(2, &[backend.url()], "").start().await;
    for requests in [1, 2] {
        let mut raw = Raw::send(gate.http, GET.repeat(requests)).await;
        raw.0.fill_buf().await.unwrap();
        raw.0.shutdown().await.unwrap();
        for _ in 0..requests {
            assert_eq!(raw.reply().await.map(|reply| reply.body.len()), Some(BYTES));
        }
        assert_eq!(raw.rest().await, "");
    }
}

#[tokio::test]
async fn a_quiet_response_tells_a_client_that_reads_from_one_that_has_left() {
    let service = Scripted::new().await;
    let gate = logging_gate(2, &service.endpoints("http"), "")
        .start()
        .await;
    let begin = async |framing: &str| {
        let mut client = Raw::send(gate.http, GET).await;
        let (mut link, _) = service.http1().await;
        link.write(format!("HTTP/1.1 200 OK\r\n{framing}")).await;
        next_head(&mut client).await;
        client.0.read_until(b'\n', &mut Vec::new()).await.unwrap();
        (client, link)
    };
    let chunked = "transfer-encoding: chunked\r\n\r\n1\r\na\r\n";
    for (rest, expected) in [
        ("1\r\nb\r\n0\r\n\r\n", Some("1\r\nb\r\n0\r\n\r\n")),
        ("", None),
    ] {
        let (mut client, mut link) = begin(chunked).await;
        client.0.read_exact(&mut [0; 3]).await.unwrap();
        client.0.shutdown().await.unwrap();
        // The size of the next chunk begins with a zero, which must never pass for the last chunk.
        assert_eq!(client.0.read_u8().await.unwrap(), b'0');
        link.write(rest).await;
        drop(link);
        let mut received = String::new();
        let read = client.0.read_to_string(&mut received).await;
        assert_eq!(read.ok().map(|_| &*received), expected);
    }
    for (framing, unread) in [(chunked, 3), ("content-length: 9\r\n\r\na\n", 0)] {
        let (mut client, link) = begin(framing).await;
        client.0.read_exact(&mut vec![0; unread]).await.unwrap();
        drop(client);
        assert_eq!(link.rest().await, "");
    }
}

#[tokio::test]
async fn a_quiet_stream_ends_behind_a_relay_that_sends_no_reset() {
    let service = Scripted::new().await;
    let gate = logging_gate(2, &service.endpoints("http"), "")
        .start()
        .await;
    let mut relay = Raw::send(gate.http, GET).await;
    let (mut link, _) = service.http1().await;
    link.write(
        "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n",
    )
    .await;
    next_head(&mut relay).await;
    relay.0.shutdown().await.unwrap();
    assert_eq!(link.rest().await, "");
    assert_eq!(logged(&gate, "/").await["reason"], "cancelled");
}
