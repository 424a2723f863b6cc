//! Connections that drop the state of their parser between requests, and whose short writes are sent in batches.

use std::time::Duration;

use fastrand::Rng;
use futures::future::join_all;
use tokio::{
    io::{AsyncWriteExt as _, BufReader},
    net::TcpSocket,
    time::sleep,
};

use super::setup::{echo_gate, service};
use crate::gateway::support::{Gate, Raw};

/// A body that a parser in the wrong state would take for a request.
const HIDDEN: &str = "GET /hidden HTTP/1.1\r\nHost: a\r\n\r\n";
/// A pause after which even a busy connection is parked.
const LONG_PAUSE: Duration = Duration::from_millis(450);

fn request(random: &mut Rng) -> String {
    let length = HIDDEN.len();
    let rest = match random.u8(..12) {
        0..4 => "\r\n".to_owned(),
        4..6 => format!("Content-Length: {length}\r\n\r\n{HIDDEN}"),
        6 => format!("Content-Length: {length}\r\n\r\n{HIDDEN}\r\n"),
        7 => format!("Transfer-Encoding: chunked\r\n\r\n{length:x}\r\n{HIDDEN}\r\n0\r\n\r\n"),
        8 => "Transfer-Encoding: chunked\r\n\r\n0\r\nX-Trailer: 1\r\n\r\n".to_owned(),
        9 => format!("X-Long: {}\r\n\r\n", "x".repeat(random.usize(7_000..9_000))),
        10 => format!("Content-Length: 0\r\nContent-Length: {length}\r\n\r\n{HIDDEN}"),
        _ => format!("Connection: close\r\n\r\n{HIDDEN}"),
    };
    format!("POST /{} HTTP/1.1\r\nHost: a\r\n{rest}", random.u32(..))
}

/// Sends pieces with a pause after each. Returns the statuses, with the targets and bodies that the service has seen.
async fn outcomes(gate: &Gate, pieces: &[(&str, Duration)]) -> Vec<String> {
    let mut raw = Raw::send(gate.http, "").await;
    for (piece, pause) in pieces {
        raw.write(piece).await;
        sleep(*pause).await;
    }
    let mut outcomes = Vec::new();
    while let Some(reply) = raw.reply().await {
        let echo = reply.json();
        outcomes.push(format!(
            "{} {} {}",
            reply.status, echo["target"], echo["body"]
        ));
    }
    outcomes
}

#[tokio::test]
async fn requests_have_the_same_outcome_wherever_their_bytes_pause() {
    let (_backend, gate) = echo_gate("").await;
    let compare = async |seed| {
        let mut random = Rng::with_seed(seed);
        let mut requests = Vec::from_iter((0..4).map(|_| request(&mut random)));
        requests.push("GET /last HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n".to_owned());
        let mut pieces = Vec::new();
        for request in &requests {
            let halves: [&str; 2] = request.split_at(random.usize(..request.len())).into();
            pieces.extend(
                halves.map(|half| (half, LONG_PAUSE / [1, 20, 1_000, 1_000][random.usize(..4)])),
            );
        }
        // A pipeline never leaves the connection idle.
        let expected = outcomes(&gate, &[(&requests.concat(), Duration::ZERO)]).await;
        assert!(
            !expected.is_empty() && !expected.concat().contains("200 \"/hidden"),
            "seed {seed}"
        );
        assert_eq!(outcomes(&gate, &pieces).await, expected, "seed {seed}");
    };
    join_all((0..60).map(compare)).await;
}

#[tokio::test]
async fn a_body_that_follows_its_response_is_no_request() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let gate = Gate::new(&service(&[url], "")).start().await;
    let head = format!(
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: {}\r\n\r\n",
        HIDDEN.len()
    );
    let mut raw = Raw::send(gate.http, head).await;
    let (mut backend, _) = listener.accept().await.unwrap();
    drop(listener);
    backend.peek(&mut [0]).await.unwrap();
    backend
        .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        .await
        .unwrap();
    assert_eq!(raw.reply().await.unwrap().status, 200);

    raw.write(format!(
        "{HIDDEN}TRACE / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"
    ))
    .await;
    let status = raw.reply().await.map(|reply| reply.status);
    assert!(matches!(status, None | Some(405)), "{status:?}");
}

#[tokio::test]
async fn a_client_that_reads_late_gets_every_short_response() {
    const RESPONSES: usize = 1_500;
    let body = "x".repeat(4_000);
    let requests = format!(
        "version = 2\n[[route]]\nname = 'all'\npath = '/'\nrespond = {{ status = 200, body = '{body}' }}"
    );
    let gate = Gate::new(&requests)
        .set_text("timeouts.idle", "1s")
        .start()
        .await;
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(1 << 16).unwrap();
    let mut raw = Raw(BufReader::new(socket.connect(gate.http).await.unwrap()));
    raw.write(HIDDEN.repeat(RESPONSES)).await;
    // The responses fill the buffers of both sockets meanwhile. That connection is not idle.
    sleep(6 * LONG_PAUSE).await;
    for _ in 0..RESPONSES {
        assert_eq!(raw.reply().await.unwrap().body, body);
    }
}
