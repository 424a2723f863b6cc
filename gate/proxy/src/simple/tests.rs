//! Generated messages go through the fast path and through hyper. If the first takes one, both must agree.

use std::{
    cell::RefCell,
    collections::VecDeque,
    convert::Infallible,
    future::ready,
    io,
    pin::Pin,
    task::{Context, Poll, Waker},
};

use fastrand::Rng;
use futures::FutureExt as _;
use http::header::{CONNECTION, TRANSFER_ENCODING};
use http_body::{Frame, SizeHint};
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, client, server, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

use super::*;

const SEEDS: u64 = 30_000;
const BUFFER_BYTES: usize = 1 << 16;
/// Number of polls after which hyper has handled every part of a message.
const MAX_POLLS: usize = 50;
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
    let mut start = start.map(|choices| one_of(random, choices)).join(" ");
    let body = one_of(random, "|||0\r\n\r\n|GET / HTTP/1.1\r\n\r\n");
    if random.bool() {
        start += &format!("\r\nContent-Length: {}", body.len());
    }
    message(random, &start, body)
}

fn response(random: &mut Rng) -> Bytes {
    let version = one_of(random, "1.1|1.1|1.0");
    let status = one_of(
        random,
        "200 OK|200 OK|200 |200|404 Gone é|599 Odd|101 A|103 A|204 A|304 A",
    );
    let body = one_of(random, "|0\r\n\r\n");
    let mut start = format!("HTTP/{version} {status}");
    if random.u8(..4) > 0 {
        start += &format!("\r\nContent-Length: {}", body.len());
    }
    message(random, &start, body)
}

/// A body that returns these results one after the other.
#[derive(Clone)]
struct Scripted {
    steps: VecDeque<Step>,
    length: Option<u64>,
}

#[derive(Clone, Debug)]
enum Step {
    Part(Bytes),
    Pause,
    Trailers,
    Error,
}

impl Body for Scripted {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        Poll::Ready(match self.steps.pop_front() {
            Some(Step::Part(part)) => Some(Ok(Frame::data(part))),
            Some(Step::Pause) => return Poll::Pending,
            Some(Step::Trailers) => Some(Ok(Frame::trailers(HeaderMap::from_iter([(
                DATE,
                1.into(),
            )])))),
            Some(Step::Error) => Some(Err(io::ErrorKind::Other.into())),
            None => None,
        })
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map(SizeHint::with_exact).unwrap_or_default()
    }
}

/// Returns a body of up to 40 parts, which may fail or be shorter than it declares.
fn scripted(random: &mut Rng) -> Scripted {
    let (mut steps, mut length) = (VecDeque::new(), 0);
    for _ in 0..random.usize(..40) {
        let size = random
            .choice([0, 1, 9, 10, 15, 16, 171, 255, 256, 1_000])
            .unwrap();
        steps.push_back(Step::Part(vec![random.u8(..); size].into()));
        steps.extend((random.u8(..16) == 0).then_some(Step::Pause));
        length += size as u64;
    }
    steps.extend(
        random
            .choice([None, None, Some(Step::Trailers), Some(Step::Error)])
            .unwrap(),
    );
    let length = random
        .choice([None, None, Some(length), Some(length + 1)])
        .unwrap();
    Scripted { steps, length }
}

/// Returns the bytes that the fast path sends through a transport with this much room, and true if it has finished.
fn fast_path_sends(
    response: Response<impl Body<Data = Bytes> + Unpin>,
    date: &HeaderValue,
    room: usize,
) -> (Vec<u8>, bool) {
    let (mut peer, mut transport) = duplex(room);
    let mut writer = Writer::new(response, || date.clone());
    let mut bytes = Vec::new();
    loop {
        let sent = writer.poll_send(&mut transport, &mut Context::from_waker(Waker::noop()));
        bytes.extend(written(&mut peer));
        if let Poll::Ready(sent) = sent {
            return (bytes, sent.is_ok());
        }
    }
}

/// Returns the bytes that hyper has written.
fn written(peer: &mut DuplexStream) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(BUFFER_BYTES);
    peer.read_buf(&mut bytes).now_or_never();
    bytes
}

/// Lets hyper work until it waits. Returns `None` if it ends the connection.
fn stays_open(connection: &mut (impl Future + Unpin)) -> Option<()> {
    (0..MAX_POLLS)
        .all(|_| (&mut *connection).now_or_never().is_none())
        .then_some(())
}

/// Returns the one request that hyper's server reads, and the bytes of its response.
fn hyper_serves<B>(request: &[u8], response: Response<B>) -> Option<(Request<Bytes>, Vec<u8>)>
where
    B: Body<Data = Bytes, Error: std::error::Error + Send + Sync> + Clone + 'static,
{
    let (mut peer, transport) = duplex(BUFFER_BYTES);
    peer.write_all(request).now_or_never()?.ok()?;
    let seen = RefCell::new(Vec::new());
    let service = service_fn(|request: Request<Incoming>| {
        seen.borrow_mut().push(request.into_parts());
        ready(Ok::<_, Infallible>(response.clone()))
    });
    let mut connection =
        server::conn::http1::Builder::new().serve_connection(TokioIo::new(transport), service);
    stays_open(&mut connection)?;
    let [(head, body)] = seen.take().try_into().ok()?;
    let body = body.collect().now_or_never()?.ok()?.to_bytes();
    let is_read = connection.into_parts().read_buf.is_empty();
    is_read.then(|| (Request::from_parts(head, body), written(&mut peer)))
}

/// Returns the bytes that hyper's client writes for a request, and the response that it reads.
fn hyper_calls(request: Request<Bytes>, response: &[u8]) -> Option<(Vec<u8>, Response<Bytes>)> {
    let (mut peer, transport) = duplex(BUFFER_BYTES);
    let (mut sender, mut connection) = client::conn::http1::handshake(TokioIo::new(transport))
        .now_or_never()?
        .ok()?;
    let sending = sender.send_request(request.map(Full::new));
    stays_open(&mut connection)?;
    peer.write_all(response).now_or_never()?.ok()?;
    stays_open(&mut connection)?;
    let (head, body) = sending.now_or_never()?.ok()?.into_parts();
    let mut collecting = body.collect();
    let body = (0..MAX_POLLS).find_map(|_| {
        (&mut connection).now_or_never();
        (&mut collecting).now_or_never()
    });
    let body = body?
        .ok()
        .filter(|body| body.trailers().is_none())?
        .to_bytes();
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

/// Returns all that a client takes from a response.
fn meaning(response: &Response<Bytes>) -> impl PartialEq + std::fmt::Debug + use<> {
    let reason = response.extensions().get::<ReasonPhrase>().cloned();
    let headers = without_keep_alive(response.headers());
    (response.status(), reason, headers, response.body().clone())
}

fn hyper_reads(response: &[u8]) -> Option<Response<Bytes>> {
    Some(hyper_calls(Request::default(), response)?.1)
}

#[test]
fn a_simple_request_is_read_and_written_as_by_hyper() {
    let (mut taken, mut bodies) = (0, 0);
    for seed in 0..SEEDS {
        let bytes = request(&mut Rng::with_seed(seed));
        let Some(fast) = parse_request(&bytes) else {
            continue;
        };
        let case = format!("seed {seed}: {bytes:?}");
        let (mut general, reply) =
            hyper_serves(&bytes, Response::new(Full::from("ok"))).expect(&case);
        *general.headers_mut() = without_keep_alive(general.headers());
        assert_eq!(format!("{fast:?}"), format!("{general:?}"), "{case}");
        assert!(
            reply.starts_with(b"HTTP/1.1 200") && reply.ends_with(b"ok"),
            "{case}"
        );
        let (head, body) = fast.into_parts();
        assert_eq!(encode_request(&head, body.len() + 1), None, "{case}");
        if let Some(encoded) = encode_request(&head, body.len()) {
            let expected = hyper_calls(general, &reply).expect(&case).0;
            assert_eq!([&encoded, &*body].concat(), expected, "{case}");
            taken += 1;
            bodies += u64::from(!body.is_empty());
        }
    }
    assert!(taken > SEEDS / 30, "only {taken} requests were simple");
    assert!(bodies > SEEDS / 200, "only {bodies} of them had a body");
}

#[test]
fn a_simple_response_is_read_and_written_as_by_hyper() {
    let (mut taken, mut bodiless) = (0, 0);
    for seed in 0..SEEDS {
        let bytes = response(&mut Rng::with_seed(seed));
        let Some(fast) = parse_response(&bytes) else {
            continue;
        };
        let case = format!("seed {seed}: {bytes:?}");
        let read = |bytes: &[u8]| hyper_reads(bytes).expect(&case);
        assert_eq!(meaning(&fast), meaning(&read(&bytes)), "{case}");
        taken += 1;
        bodiless += u64::from(is_bodiless(fast.status()));
        let fast = fast.map(Full::new);
        assert!(has_simple_head(&fast), "{case}");
        let general = read(&hyper_serves(GET, fast.clone()).expect(&case).1);
        let (sent, _) = fast_path_sends(fast, &general.headers()[DATE], BUFFER_BYTES);
        assert_eq!(meaning(&read(&sent)), meaning(&general), "{case}");
    }
    assert!(taken > SEEDS / 30, "only {taken} responses were simple");
    assert!(
        bodiless > SEEDS / 200,
        "only {bodiless} of them were 204 or 304"
    );
}

#[test]
fn a_long_head_is_left_to_hyper() {
    for (blanks, is_simple) in [(8_000, true), (8_200, false)] {
        let end = format!("a:{}b\r\ncontent-length: 0\r\n\r\n", " ".repeat(blanks));
        let message = |start| Bytes::from(format!("{start}\r\n{end}"));
        assert_eq!(
            parse_request(&message("GET / HTTP/1.1")).is_some(),
            is_simple
        );
        assert_eq!(
            parse_response(&message("HTTP/1.1 200 OK")).is_some(),
            is_simple
        );
    }
}

#[test]
fn the_head_of_a_long_message_does_not_keep_its_body() {
    let end = format!(
        "a: b\r\nempty:\r\ncontent-length: 20000\r\n\r\n{}",
        "x".repeat(20_000)
    );
    let [request, response] = ["POST /path HTTP/1.1", "HTTP/1.1 200 OK"]
        .map(|start| Bytes::from(format!("{start}\r\n{end}")));
    let (head, _) = parse_request(&request).unwrap().into_parts();
    let (response_head, _) = parse_response(&response).unwrap().into_parts();
    assert!(request.is_unique() && response.is_unique());
    assert_eq!(head.uri, "/path");
    for headers in [head.headers, response_head.headers] {
        assert_eq!([&headers["a"], &headers["empty"]], ["b", ""]);
    }
}

#[test]
fn a_body_in_parts_is_written_as_by_hyper() {
    let (mut chunked, mut failed) = (0, 0);
    for seed in 0..SEEDS / 20 {
        let mut random = Rng::with_seed(seed);
        let mut response = Response::new(scripted(&mut random));
        let date = HeaderValue::from_static("today");
        response.headers_mut().insert(DATE, date.clone());
        assert!(has_simple_head(&response), "seed {seed}");
        let general = hyper_serves(GET, response.clone()).and_then(|(_, sent)| hyper_reads(&sent));
        let room = random.choice([97, 1_000, BUFFER_BYTES]).unwrap();
        let (sent, has_finished) = fast_path_sends(response, &date, room);
        let fast = hyper_reads(&sent);
        assert_eq!(has_finished, general.is_some(), "seed {seed}");
        assert_eq!(
            fast.as_ref().map(meaning),
            general.as_ref().map(meaning),
            "seed {seed}"
        );
        failed += u64::from(!has_finished);
        chunked +=
            u64::from(fast.is_some_and(|fast| fast.headers().contains_key(TRANSFER_ENCODING)));
    }
    assert!(
        chunked > 100 && failed > 100,
        "{chunked} were chunked, and {failed} have failed"
    );
}

#[test]
fn a_length_has_one_spelling() {
    for seed in 0..SEEDS {
        let mut random = Rng::with_seed(seed);
        let count = random.choice([0, 1, 2, 3, 19, 20, 21]).unwrap();
        let letters = one_of(&mut random, "0123456789|019+- ,x");
        let text = String::from_iter((0..count).filter_map(|_| {
            random
                .choice(letters.as_bytes())
                .map(|&byte| char::from(byte))
        }));
        let expected = text
            .parse()
            .ok()
            .filter(|length: &usize| length.to_string() == text);
        assert_eq!(
            parse_length(text.as_bytes()),
            expected,
            "seed {seed}: {text}"
        );
    }
}
