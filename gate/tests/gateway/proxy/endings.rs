//! Requests that end without a verdict of the service. Those that the client has ended stay charged.

use std::{
    collections::BTreeSet,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::future::join_all;
use tokio::{io::AsyncWriteExt as _, time::sleep};

use super::{
    frames::{DATA, END_HEADERS, END_STREAM, Frames, HEADERS, RESET, WHOLE, fields, frame},
    scripted::Scripted,
    setup::{logged, logging_gate},
};
use crate::gateway::support::{Backend, Gate, Raw, answer, free_address, until};

/// Each address has one successful request, and each request reserves 7 tokens.
const LIMITS: &str = "max_body = '1 kB'\n\
    [[limit]]\nname = 'calls'\nper = 'address'\nrate = '1 requests/day'\ncount.status = '2xx'\n\
    [[limit]]\nname = 'tokens'\nrate = '1M tokens/day'\ncost = 'model-tokens'\nreserve = '7 tokens'";
const CHUNKED: &str = "transfer-encoding: chunked\r\n\r\n2\r\n{}\r\n";
const SEEDS: u8 = 96;

async fn start(endpoints: &[String], more: &str) -> Gate {
    let gate = logging_gate(2, endpoints, more);
    let gate = gate
        .set_text("client.trusted_proxies", "127.0.0.0/8")
        .set_text("client.forward_auth", "127.0.0.0/8");
    gate.start().await
}

fn post(client: u8, rest: &str) -> String {
    format!("POST /{client} HTTP/1.1\r\nhost: a\r\nx-forwarded-for: 192.0.2.{client}\r\n{rest}")
}

/// Waits for the end of a client's request, and returns true if it has used up the limit of its address.
async fn is_charged(gate: &Gate, client: u8) -> bool {
    logged(gate, &format!("/{client}")).await;
    let address = format!("192.0.2.{client}");
    let described = [
        ("x-forwarded-for", &*address),
        ("x-forwarded-method", "GET"),
        ("x-forwarded-host", "a"),
        ("x-forwarded-uri", "/"),
    ];
    gate.get("/weir/authorize", &described).await.status == 429
}

fn deadline(random: &mut fastrand::Rng) -> (&'static str, String) {
    let ms = random.u32(100..400);
    match random.u8(..3) {
        0 => ("grpc-timeout", format!("{ms}m")),
        1 => ("grpc-timeout", format!("{ms}000u")),
        _ => ("x-envoy-expected-rq-timeout-ms", ms.to_string()),
    }
}

/// Sends a request, and ends it in the way that `seed` selects, once `arrival` says that the service has it.
async fn send_and_end(gate: &Gate, seed: u8, arrival: impl Future<Output = ()>) {
    let mut random = fastrand::Rng::with_seed(seed.into());
    let (path, address) = (format!("/{seed}"), format!("192.0.2.{seed}"));
    let head = |flags, more: &[(&str, &str)]| {
        let start = [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", &path),
            (":authority", "a"),
            ("x-forwarded-for", &address),
        ];
        frame(HEADERS, flags, 1, &fields(&[&start, more].concat()))
    };
    let (name, value) = deadline(&mut random);
    let oversized = "x".repeat(random.usize(1_000..3_000));
    let mut raw = match seed % 8 {
        0 => Raw::send(gate.http, post(seed, &format!("{name}: {value}\r\n\r\n"))).await,
        1 => {
            Frames::send(gate.http, &[head(WHOLE, &[(name, &value)])])
                .await
                .0
        }
        2..=5 => {
            let mut raw = Raw::send(gate.http, post(seed, CHUNKED)).await;
            arrival.await;
            let broken = ["zz\r\n", "1\r\nab\r\n", "-1\r\n", "0\r\nx\0\n\r\n", "\n"];
            match seed % 8 {
                2 => _ = raw.write(random.choice(broken).unwrap()).await,
                3 => {
                    _ = raw
                        .write(format!("{:x}\r\n{oversized}\r\n", oversized.len()))
                        .await
                }
                4 => raw.0.shutdown().await.unwrap(),
                _ => return,
            }
            raw
        }
        _ => {
            let start = [head(END_HEADERS, &[]), frame(DATA, 0, 1, b"{}")];
            let mut raw = Frames::send(gate.http, &start).await.0;
            arrival.await;
            raw.write(match seed % 8 {
                6 => frame(DATA, END_STREAM, 1, oversized.as_bytes()),
                _ => frame(RESET, 0, 1, &[0, 0, 0, random.u8(..14)]),
            })
            .await;
            raw
        }
    };
    logged(gate, &path).await;
    let _ = raw.0.shutdown().await;
}

#[tokio::test]
async fn no_client_gets_a_refund_by_the_way_in_which_it_ends_its_request() {
    let received = Arc::<Mutex<BTreeSet<String>>>::default();
    let record = received.clone();
    // This service acts on the head of a request.
    let backend = Backend::streaming(free_address(), move |request| {
        record.lock().unwrap().insert(request.uri().path().into());
        async move {
            let _unread = request;
            pending().await
        }
    })
    .await;
    let gate = start(&[backend.url()], LIMITS).await;
    let has_arrived = |seed: u8| received.lock().unwrap().contains(&format!("/{seed}"));
    join_all((0..SEEDS).map(|seed| {
        let arrival = until("the service has it", async move || has_arrived(seed));
        send_and_end(&gate, seed, arrival)
    }))
    .await;
    // A deadline may pass before the gate has sent the request.
    for seed in (0..SEEDS).filter(|&seed| has_arrived(seed)) {
        let line = logged(&gate, &format!("/{seed}")).await;
        assert!(is_charged(&gate, seed).await, "seed {seed}: {line}");
        assert!(line["cost"].as_u64() >= Some(7), "seed {seed}: {line}");
    }
}

#[tokio::test]
async fn a_failure_of_the_service_is_refunded_unless_the_client_has_withheld_its_body() {
    let service = Scripted::new().await;
    let gate = start(&service.endpoints("http"), LIMITS).await;
    for (client, rest, pause_ms, expected) in [
        (1, "content-length: 2\r\n\r\n{}", 1_500, false),
        (2, "content-length: 3\r\n\r\n{}", 1_500, true),
        (3, "grpc-timeout: 1H\r\n\r\n", 0, false),
        (4, "grpc-timeout: +200m\r\n\r\n", 0, true),
        (5, "grpc-timeout: 1H\r\ngrpc-timeout: 1m\r\n\r\n", 0, true),
    ] {
        let mut raw = Raw::send(gate.http, post(client, rest)).await;
        let link = service.http1().await;
        sleep(Duration::from_millis(pause_ms)).await;
        drop(link);
        assert_eq!(raw.reply().await.unwrap().status, 502);
        assert_eq!(is_charged(&gate, client).await, expected, "{rest}");
    }
    let mut dripping = Raw::send(gate.http, post(6, "content-length: 99\r\n\r\n{}")).await;
    let link = service.http1().await;
    for _ in 0..15 {
        sleep(Duration::from_millis(100)).await;
        dripping.write(" ").await;
    }
    drop(link);
    assert!(is_charged(&gate, 6).await);
    for (client, length, expected) in [(7, 2, false), (8, 3, true)] {
        let request = post(client, &format!("content-length: {length}\r\n\r\n{{}}"));
        let _open = Raw::send(gate.http, request).await;
        let (mut link, _) = service.http1().await;
        sleep(Duration::from_millis(1_500)).await;
        link.write(
            "HTTP/1.1 408 Request Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
        )
        .await;
        assert_eq!(is_charged(&gate, client).await, expected, "{length}");
    }
}

#[tokio::test]
async fn the_timeout_of_a_route_is_refunded_unless_a_limit_has_held_the_request_for_most_of_it() {
    let backend = Backend::with(async |request| match &*request.target {
        "/first" => answer(200, ""),
        _ => pending().await,
    })
    .await;
    let queue = "[[limit]]\nname = 'queue'\nrate = '1 requests/9s'\nwait = '9900ms'\nonly.headers.x-queue = 'yes'";
    let gate = start(
        &[backend.url()],
        &format!("timeout = '10s'\n{LIMITS}\n{queue}"),
    )
    .await;
    let mut prompt = Raw::send(gate.http, post(1, "\r\n")).await;
    // The two requests arrive together, so that the second one waits for the whole interval.
    let first = "GET /first HTTP/1.1\r\nhost: a\r\nx-queue: yes\r\n\r\n";
    let mut held = Raw::send(
        gate.http,
        first.to_owned() + &post(2, "x-queue: yes\r\n\r\n"),
    )
    .await;
    assert_eq!(held.reply().await.unwrap().status, 200);
    for (client, raw, expected) in [(1, &mut prompt, false), (2, &mut held, true)] {
        assert_eq!(raw.reply().await.unwrap().status, 504);
        assert_eq!(is_charged(&gate, client).await, expected, "{client}");
    }
}
