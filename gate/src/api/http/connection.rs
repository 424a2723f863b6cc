//! One connection of HTTP/1, with its bounds of size and time.
//!
//! The timeout of hyper cannot tell an idle connection from an incomplete head, and it has none for writing. So
//! the stream records its progress, and one timer examines it. A request sets no timer of its own.

use std::{
    convert::Infallible,
    io,
    pin::Pin,
    sync::{Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode, header::CONNECTION};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::{
    body::{Body as _, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf, copy, sink},
    time::{Instant, sleep, sleep_until, timeout},
};
use weir_serving::{
    listen::{Closing, Stream},
    pages::{READ_TIMEOUT, Response},
};

use super::problem::Problem;
use crate::api::{MAX_CALL_BYTES, STALL_TIMEOUT};

/// Maximum size of a head, with room for all that the proxy lets pass. A larger one gets 431.
const MAX_HEAD_BYTES: usize = 32 << 10;
/// Time for which the rest of a refused request is discarded. An earlier close could destroy the response.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

/// The times after which a connection is closed.
#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    /// The time for a request from its first byte, and the time in which a client reads nothing.
    stall: Duration,
    /// The time without a request. It is not shorter than `stall`.
    idle: Duration,
    /// The time for one more request after the signal to close, since one may be on its way.
    last_request: Duration,
}

impl Timeouts {
    pub(super) const USUAL: Self = Self {
        stall: STALL_TIMEOUT,
        idle: READ_TIMEOUT,
        last_request: Duration::from_secs(1),
    };
}

/// Calls `respond` with each complete request. After `closing`, the next response tells the client to reconnect.
pub(super) async fn serve<F: Future<Output = Response>>(
    mut stream: Stream,
    respond: impl Fn(Request<Bytes>) -> F,
    timeouts: Timeouts,
    closing: Closing,
) {
    let progress = Progress::new();
    let service = service_fn(|request| async {
        // A pipelined request has arrived before the previous response.
        progress.lock().note_bytes();
        let request = receive(request).await;
        progress.lock().phase = Phase::Deciding;
        let has_next = request
            .as_ref()
            .is_ok_and(|request| progress.lock().has_bytes_after(request.body()));
        let (mut response, is_last) = match request {
            Ok(request) => (respond(request).await, closing.has_begun()),
            Err(problem) => (problem.into_response(), true),
        };
        if is_last {
            response
                .headers_mut()
                .insert(CONNECTION, HeaderValue::from_static("close"));
        }
        progress.lock().phase = match has_next {
            true => Phase::Receiving(Instant::now()),
            false => Phase::Idle(Instant::now()),
        };
        Ok::<_, Infallible>(response)
    });
    let watched = Watched {
        stream: &mut stream,
        progress: &progress,
    };
    let connection = http1::Builder::new()
        .header_read_timeout(None)
        .max_buf_size(MAX_HEAD_BYTES)
        .max_header_size(MAX_HEAD_BYTES)
        .half_close(true)
        .serve_connection(TokioIo::new(watched), service);
    tokio::select! {
        biased;
        // An error only concerns the client that caused it.
        _ = connection => {}
        () = progress.overdue(timeouts) => return,
        () = progress.idle_after(closing.clone(), timeouts.last_request) => return,
    }
    let _ = timeout(DISCARD_TIMEOUT, copy(&mut stream, &mut sink())).await;
}

/// Reads the body. This comes before all other checks, so that their errors leave the connection usable.
async fn receive(request: Request<Incoming>) -> Result<Request<Bytes>, Problem> {
    let too_large = || {
        let detail = format!("the body has more than {MAX_CALL_BYTES} bytes; send shorter values");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail)
    };
    let (head, body) = request.into_parts();
    if body.size_hint().lower() > MAX_CALL_BYTES as u64 {
        return Err(too_large());
    }
    match Limited::new(body, MAX_CALL_BYTES).collect().await {
        Ok(body) => Ok(Request::from_parts(head, body.to_bytes())),
        Err(error) if error.is::<LengthLimitError>() => Err(too_large()),
        Err(_) => Err(Problem::bad_request(
            "the body does not match its `Content-Length`, or has a malformed chunk",
        )),
    }
}

/// The state of a connection, which its stream, its requests and its timers share.
struct Progress(Mutex<State>);

struct State {
    phase: Phase,
    /// The time since which the client has accepted no byte of a waiting response.
    blocked_since: Option<Instant>,
    /// The last bytes that hyper has read.
    last_bytes: [u8; 8],
}

/// A phase with its beginning. The counters bound the time of a decision.
#[derive(Clone, Copy)]
enum Phase {
    Idle(Instant),
    Receiving(Instant),
    Deciding,
}

impl Progress {
    fn new() -> Self {
        Self(Mutex::new(State {
            phase: Phase::Idle(Instant::now()),
            blocked_since: None,
            last_bytes: [0; _],
        }))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the connection has exceeded a timeout.
    async fn overdue(&self, timeouts: Timeouts) {
        loop {
            let now = Instant::now();
            // No deadline that is set during the sleep can be earlier than this.
            let next_look = now + timeouts.stall;
            let deadline = self.lock().deadline(timeouts).unwrap_or(next_look);
            if deadline <= now {
                return;
            }
            sleep_until(deadline.min(next_look)).await;
        }
    }

    /// Waits for `closing`, and then until the connection has nothing to do at the end of a `pause`.
    async fn idle_after(&self, closing: Closing, pause: Duration) {
        closing.begun().await;
        loop {
            sleep(pause).await;
            if matches!(
                *self.lock(),
                State {
                    phase: Phase::Idle(_),
                    blocked_since: None,
                    ..
                }
            ) {
                return;
            }
        }
    }
}

impl State {
    fn note_bytes(&mut self) {
        if let Phase::Idle(_) = self.phase {
            self.phase = Phase::Receiving(Instant::now());
        }
    }

    fn keep_last_bytes(&mut self, read: &[u8]) {
        let count = read.len().min(self.last_bytes.len());
        self.last_bytes[..count].copy_from_slice(&read[read.len() - count..]);
        self.last_bytes.rotate_left(count);
    }

    /// Returns true if hyper has read beyond the request with this body.
    ///
    /// hyper does not show its buffer. But a request ends with an empty line or with its body, to which some clients add a
    /// line end. An incomplete head that happens to end like that body only gets the time of an idle connection.
    fn has_bytes_after(&self, body: &[u8]) -> bool {
        let last = &self.last_bytes[..];
        let is_end_of_body =
            |bytes: &[u8]| !body.is_empty() && (body.ends_with(bytes) || bytes.ends_with(body));
        !(last.ends_with(b"\n\r\n")
            || last.ends_with(b"\n\n")
            || is_end_of_body(last)
            || is_end_of_body(last.trim_ascii_end()))
    }

    fn deadline(&self, timeouts: Timeouts) -> Option<Instant> {
        match (self.blocked_since, self.phase) {
            (Some(since), _) | (None, Phase::Receiving(since)) => Some(since + timeouts.stall),
            (None, Phase::Idle(since)) => Some(since + timeouts.idle),
            (None, Phase::Deciding) => None,
        }
    }
}

/// A stream that records its progress.
struct Watched<'a> {
    stream: &'a mut Stream,
    progress: &'a Progress,
}

impl AsyncRead for Watched<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if read.is_ready() {
            let mut state = self.progress.lock();
            state.note_bytes();
            state.keep_last_bytes(&buffer.filled()[before..]);
        }
        read
    }
}

impl AsyncWrite for Watched<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        let since = &mut self.progress.lock().blocked_since;
        *since = written
            .is_pending()
            .then(|| since.unwrap_or_else(Instant::now));
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex},
        sync::watch,
        task::JoinHandle,
    };
    use weir_testkit::DEADLINE;

    use super::*;

    const SHORT: Duration = Duration::from_millis(10);
    const NEVER: Duration = Duration::from_secs(3_600);
    const ONLY_STALL: Timeouts = Timeouts {
        stall: SHORT,
        idle: NEVER,
        last_request: NEVER,
    };
    const REQUEST: &str = "POST / HTTP/1.1\r\ncontent-length: 2\r\n\r\n{}";

    struct Connection {
        client: DuplexStream,
        server: JoinHandle<()>,
        close: watch::Sender<bool>,
    }

    impl Connection {
        /// Connects to a server whose decisions take longer than [`SHORT`].
        async fn open(timeouts: Timeouts, sent: &str) -> Self {
            let (mut client, stream) = duplex(256);
            client.write_all(sent.as_bytes()).await.unwrap();
            let (close, closing) = watch::channel(false);
            let respond = |_| async {
                sleep(SHORT * 2).await;
                Response::default()
            };
            let server = tokio::spawn(serve(Box::new(stream), respond, timeouts, Closing(closing)));
            Self {
                client,
                server,
                close,
            }
        }

        async fn ends(self) {
            timeout(DEADLINE, self.server).await.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn incomplete_requests_and_unread_responses_end_the_connection() {
        let short_body = REQUEST.trim_end_matches('}');
        for sent in [
            "P",
            short_body,
            &[REQUEST, short_body].concat(),
            &[REQUEST, "P"].concat(),
            &[REQUEST, "POST / HTTP/1.1\r\nhost: a\r\n"].concat(),
            "GET / HTTP/1.1\r\n\r\nGET / HTTP/1.1\r\n",
            &REQUEST.repeat(5),
        ] {
            Connection::open(ONLY_STALL, sent).await.ends().await;
        }
    }

    #[test]
    fn a_whole_request_leaves_the_connection_idle_in_any_pieces() {
        let long = r#"{"action":"send-sms"}"#;
        for (sent, body) in [
            (REQUEST, "{}"),
            (&[REQUEST, "\r\n"].concat(), "{}"),
            (&["POST / HTTP/1.1\r\n\r\n", long].concat(), long),
            ("POST / HTTP/1.1\r\n\r\n{}\n", "{}\n"),
            ("POST / HTTP/1.1\r\n\r\n2\r\n{}\r\n0\r\n\r\n", "{}"),
            ("GET / HTTP/1.1\n\n", ""),
        ] {
            for size in 1..=sent.len() {
                let progress = Progress::new();
                let mut state = progress.lock();
                sent.as_bytes()
                    .chunks(size)
                    .for_each(|piece| state.keep_last_bytes(piece));
                assert!(
                    !state.has_bytes_after(body.as_bytes()),
                    "{sent:?} by {size}"
                );
                state.keep_last_bytes(b"G");
                assert!(state.has_bytes_after(body.as_bytes()), "{sent:?} by {size}");
            }
        }
    }

    #[tokio::test]
    async fn an_idle_connection_outlasts_the_stall_timeout_and_gets_a_last_response() {
        let mut connection = Connection::open(ONLY_STALL, REQUEST).await;
        let client = &mut connection.client;
        client.read_u8().await.unwrap();
        connection.close.send_replace(true);
        sleep(SHORT * 5).await;
        client.write_all(REQUEST.as_bytes()).await.unwrap();
        let mut text = String::new();
        timeout(DEADLINE, client.read_to_string(&mut text))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(text.matches("200 OK").count(), 2, "{text}");
        assert_eq!(text.matches("connection: close").count(), 1, "{text}");
    }

    #[tokio::test]
    async fn an_idle_connection_ends_after_its_timeout_or_the_signal() {
        let timeouts = Timeouts {
            idle: SHORT,
            ..ONLY_STALL
        };
        Connection::open(timeouts, REQUEST).await.ends().await;
        let timeouts = Timeouts {
            last_request: SHORT,
            ..ONLY_STALL
        };
        let connection = Connection::open(timeouts, "").await;
        connection.close.send_replace(true);
        connection.ends().await;
    }
}
