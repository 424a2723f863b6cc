//! Generated messages go through the fast path and through hyper. If the first takes one, both must agree.

use std::{cell::RefCell, convert::Infallible, future::ready};

use fastrand::Rng;
use futures::FutureExt as _;
use http_body::Body as _;
use http_body_util::{BodyExt as _, Empty, Full};
use hyper::{body::Incoming, client, server, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

use super::*;

const SEEDS: u64 = 30_000;
const BUFFER_BYTES: usize = 4_096;
const GET: &[u8] = b"GET / HTTP/1.1\r\n\r\n";

const HEADERS: &str = "Host: a|Host: b|x-one: 1|X-One:2 \t|x_two:|Cookie: é|Keep-Alive: timeout=5|TE: trailers|\
    Connection: Keep-Alive|Connection: close|Connection: keep-alive, close|Connection: x-one|Upgrade: websocket|\
    Expect: 100-continue|Trailer: x|Transfer-Encoding: chunked|Transfer-Encoding : chunked| folded|\
    Content-Length: 0|Content-Length: 5|Content-Length: +5|Content-Length: 05|Content-Length: 5, 5";

fn one_of<'a>(random: &mut Rng, choices: &'a str) -> &'a str {
    random.choice(Vec::from_iter(choices.split('|'))).unwrap()
}

/// Completes a message, and damages every other one.
fn message(random: &mut Rng, start: &str, body: &str) -> Bytes {
    let mut lines = vec![start];
    lines.extend((0..random.usize(..4)).map(|_| one_of(random, HEADERS)));
    lines.extend(["", body]);
    let mut bytes = lines.join(one_of(random, "\r\n|\r\n|\n")).into_bytes();
    let at = random.usize(..bytes.len());
    match random.u8(..8) {
        0 => bytes[at] = random.u8(..),
        1 => bytes.insert(at, random.choice(*b"\0\t\n\r :\x7f\xff").unwrap()),
        2 => _ = bytes.remove(at),
        3 => bytes.extend_from_within(..at),
        _ => {}
    }
    bytes.into()
}

fn request(random: &mut Rng) -> Bytes {
    let start = [
        "GET|GET|\r\nGET|POST|get|HEAD|CONNECT",
        "/|/a?b=c|/a?|/a#b|/é|/{\"}|/<|*|a:80|http://a/b",
        "HTTP/1.1|HTTP/1.1|HTTP/1.0",
    ];
    let start = start.map(|choices| one_of(random, choices)).join(" ");
    let body = one_of(random, "|||0\r\n\r\n");
    message(random, &start, body)
}

fn response(random: &mut Rng) -> Bytes {
    let version = one_of(random, "1.1|1.1|1.0");
    let status = one_of(
        random,
        "200 OK|200 OK|200 |200|404 Gone é|599 Odd|101 A|103 A|204 A|304 A",
    );
    let body = one_of(random, "|0\r\n\r\n");
    let length = body.len();
    message(
        random,
        &format!("HTTP/{version} {status}\r\nContent-Length: {length}"),
        body,
    )
}

/// Returns the bytes that hyper has written.
fn written(peer: &mut DuplexStream) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(BUFFER_BYTES);
    peer.read_buf(&mut bytes).now_or_never();
    bytes
}

/// Lets hyper work until it waits. Returns `None` if it ends the connection.
fn stays_open(connection: &mut (impl Future + Unpin)) -> Option<()> {
    (0..3)
        .all(|_| (&mut *connection).now_or_never().is_none())
        .then_some(())
}

/// Returns the one bodiless request that hyper's server reads, and the bytes of its response.
fn hyper_serves(request: &[u8], response: &Response<Bytes>) -> Option<(Parts, Vec<u8>)> {
    let (mut peer, transport) = duplex(BUFFER_BYTES);
    peer.write_all(request).now_or_never()?.ok()?;
    let seen = RefCell::new(Vec::new());
    let service = service_fn(|request: Request<Incoming>| {
        seen.borrow_mut().push(request.into_parts());
        ready(Ok::<_, Infallible>(response.clone().map(Full::new)))
    });
    let mut connection =
        server::conn::http1::Builder::new().serve_connection(TokioIo::new(transport), service);
    stays_open(&mut connection)?;
    let [(head, body)] = seen.take().try_into().ok()?;
    (body.is_end_stream() && connection.into_parts().read_buf.is_empty())
        .then(|| (head, written(&mut peer)))
}

/// Returns the bytes that hyper's client writes for a request, and the response that it reads.
fn hyper_calls(head: Parts, response: &[u8]) -> Option<(Vec<u8>, Response<Bytes>)> {
    let (mut peer, transport) = duplex(BUFFER_BYTES);
    let (mut sender, mut connection) = client::conn::http1::handshake(TokioIo::new(transport))
        .now_or_never()?
        .ok()?;
    let sending = sender.send_request(Request::from_parts(head, Empty::<Bytes>::new()));
    stays_open(&mut connection)?;
    peer.write_all(response).now_or_never()?.ok()?;
    stays_open(&mut connection)?;
    let (head, body) = sending.now_or_never()?.ok()?.into_parts();
    let body = body.collect().now_or_never()?.ok()?.to_bytes();
    stays_open(&mut connection)?;
    sender
        .is_ready()
        .then(|| (written(&mut peer), Response::from_parts(head, body)))
}

fn without_keep_alive(headers: &HeaderMap) -> HeaderMap {
    let kept = headers.iter().filter(|(name, value)| {
        *name != CONNECTION || !value.as_bytes().eq_ignore_ascii_case(b"keep-alive")
    });
    kept.map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

#[test]
fn a_simple_request_is_read_and_written_as_by_hyper() {
    let mut taken = 0;
    for seed in 0..SEEDS {
        let bytes = request(&mut Rng::with_seed(seed));
        let Some((fast, ())) = parse_request(&bytes).map(Request::into_parts) else {
            continue;
        };
        let case = format!("seed {seed}: {bytes:?}");
        let (mut general, reply) = hyper_serves(&bytes, &Response::new("ok".into())).expect(&case);
        general.headers = without_keep_alive(&general.headers);
        assert_eq!(format!("{fast:?}"), format!("{general:?}"), "{case}");
        assert!(
            reply.starts_with(b"HTTP/1.1 200") && reply.ends_with(b"ok"),
            "{case}"
        );
        if let Some(encoded) = encode_request(&fast) {
            assert_eq!(encoded, hyper_calls(fast, &reply).expect(&case).0, "{case}");
            taken += 1;
        }
    }
    assert!(taken > SEEDS / 30, "only {taken} requests were simple");
}

#[test]
fn a_simple_response_is_read_and_written_as_by_hyper() {
    let meaning = |response: &Response<Bytes>| {
        let reason = response.extensions().get::<ReasonPhrase>().cloned();
        (
            response.status(),
            reason,
            without_keep_alive(response.headers()),
            response.body().clone(),
        )
    };
    let mut taken = 0;
    for seed in 0..SEEDS {
        let bytes = response(&mut Rng::with_seed(seed));
        let Some(fast) = parse_response(&bytes) else {
            continue;
        };
        let case = format!("seed {seed}: {bytes:?}");
        let read = |bytes: &[u8]| {
            hyper_calls(Request::new(()).into_parts().0, bytes)
                .expect(&case)
                .1
        };
        assert_eq!(meaning(&fast), meaning(&read(&bytes)), "{case}");
        assert!(has_simple_head(&fast), "{case}");
        let general = read(&hyper_serves(GET, &fast).expect(&case).1);
        let encoded = encode_response(&fast, fast.body(), || general.headers()[DATE].clone());
        assert_eq!(meaning(&read(&encoded)), meaning(&general), "{case}");
        taken += 1;
    }
    assert!(taken > SEEDS / 30, "only {taken} responses were simple");
}
