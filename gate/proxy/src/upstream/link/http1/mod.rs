//! A connection to an endpoint with HTTP/1.1.

mod lending;
mod read_to_end;

use std::{
    future::poll_fn,
    pin::pin,
    rc::Rc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures::FutureExt as _;
use http::{HeaderMap, HeaderName, Request, request::Parts};
use http_body::Body as _;
use http_body_util::BodyExt as _;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt as _;

use self::{lending::Borrower, read_to_end::ReadToEnd};
use super::{Failure, MAX_HEAD_BYTES, NoLink, Sent, logged};
use crate::{
    body::{
        Inbound,
        allowance::{Allowance, LARGE_READ_BYTES},
        arrival::poll_arrival,
        budget::Budget,
        intake::Backlog,
    },
    driver::Driver,
    hints::Hints,
    simple,
    socket::poll_bytes,
    task::Task,
    upstream::{
        dial::{Transport, open},
        service::Target,
        upload::Upload,
    },
};

const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");

/// The time by which the gate closes an unused connection before the endpoint does.
const IDLE_MARGIN: Duration = Duration::from_secs(1);

/// The first read after a response that was chunked, or too long for one read. The next is probably alike, and all that
/// hyper has not read itself is copied for it.
const SHORT_FIRST_READ_BYTES: usize = 32 << 10;

type Wire = ReadToEnd<Box<dyn Transport>>;

/// A connection. Dropping it cancels its request.
pub(crate) struct Http1 {
    sender: SendRequest<Upload>,
    wire: Borrower<Wire>,
    /// True if the fast path has closed the transport, which hyper does not notice.
    is_closed: bool,
    budget: Budget,
    first_read_bytes: usize,
    driver: Rc<Driver>,
    _task: Task,
}

impl Http1 {
    pub(crate) async fn connect(target: &Target, backlog: &Rc<Backlog>) -> Result<Self, NoLink> {
        let connected = logged(target, async {
            let transport = ReadToEnd::new(open(target, false).await?);
            let (sender, wire, work) =
                start_hyper(transport, Allowance::new(&backlog.budget)).await?;
            let (driver, _task) = Driver::spawn(work);
            Ok(Self {
                sender,
                wire,
                is_closed: false,
                budget: backlog.budget.clone(),
                first_read_bytes: LARGE_READ_BYTES,
                driver,
                _task,
            })
        });
        connected.await
    }

    /// Returns true if it can take a request now.
    pub(crate) fn is_ready(&self) -> bool {
        !self.is_closed && self.sender.is_ready()
    }

    /// Gives an unused connection a new state in hyper, if the buffers of the old one count in the budget.
    pub(crate) fn free_buffers(&mut self) {
        let Some((transport, allowance)) = self.wire.take_from_grown() else {
            return;
        };
        match start_hyper(transport, allowance).now_or_never() {
            Some(Ok((sender, wire, work))) => {
                (self.sender, self.wire) = (sender, wire);
                self.driver.replace(work);
            }
            _ => self.is_closed = true,
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed || self.sender.is_closed()
    }

    /// Waits until the last request is sent. Returns false if the connection ends first.
    pub(crate) async fn becomes_ready(&mut self) -> bool {
        self.sender.ready().await.is_ok()
    }

    /// Sends the bytes of a [simple] head and its whole body, and reads the response in the caller's task.
    pub(crate) async fn send_simple(
        &mut self,
        mut request: Vec<u8>,
        head: &Parts,
        upload: &mut Upload,
    ) -> Sent {
        let unsent = || Failure::Unsent(Box::new(head.clone()));
        let mut wire = self.wire.take().ok_or_else(unsent)?;
        if !poll_fn(|cx| Poll::Ready(is_quiet(&mut wire, cx))).await {
            return Err(unsent());
        }
        while !upload.is_end_stream()
            && let Some(frame) = upload.frame().await
        {
            let part = frame.map_err(|_| Failure::Broken)?.into_data();
            request.extend_from_slice(&part.unwrap_or_default());
        }
        wire.write_all(&request)
            .await
            .map_err(|_| Failure::Broken)?;
        drop(request);
        wire.flush().await.map_err(|_| Failure::Broken)?;
        let read =
            poll_fn(|cx| poll_arrival(&mut wire, self.first_read_bytes, &self.budget, cx)).await;
        let bytes = read
            .ok()
            .filter(|bytes| !bytes.is_empty())
            .ok_or(Failure::Broken)?;
        if let Some(response) = simple::parse_response(&bytes) {
            self.give_back(wire);
            return Ok(response.map(Inbound::from));
        }
        let response = Box::pin(self.hand_over(wire, bytes, head)).await?;
        self.first_read_bytes = match response.body().size_hint().exact() {
            Some(length) if length < LARGE_READ_BYTES as u64 => LARGE_READ_BYTES,
            _ => SHORT_FIRST_READ_BYTES,
        };
        Ok(response)
    }

    /// Lets hyper watch the unused transport for its end.
    fn give_back(&mut self, mut wire: Wire) {
        match is_quiet(&mut wire, &mut Context::from_waker(self.driver.waker())) {
            true => self.wire.give_back(wire),
            false => self.is_closed = true,
        }
    }

    /// Lets hyper read a response that is not simple. It does so only after a request, so it gets a stand-in.
    async fn hand_over(&mut self, wire: Wire, start: Bytes, head: &Parts) -> Sent {
        self.wire.hand_over(wire, start);
        let mut stand_in = Request::default();
        Hints::pass_on(head, &mut stand_in);
        let driver = self.driver.clone();
        // The request is made within the driver's poll, where it does not wake the connection's own task.
        let mut sending = pin!(async { self.send(stand_in).await });
        let sent = poll_fn(|cx| driver.poll(cx, |cx| sending.poll_unpin(cx)));
        sent.await.map_err(|_| Failure::Broken)
    }

    pub(crate) fn send(
        &mut self,
        mut request: Request<Upload>,
    ) -> impl Future<Output = Sent> + use<> {
        if let Some(hints) = request.extensions_mut().remove::<Hints>() {
            hyper::ext::on_informational(&mut request, move |early| {
                hints.offer(early.status(), early.headers())
            });
        }
        let driver = self.driver.clone();
        self.sender
            .try_send_request(request)
            .map(|sent| match sent {
                Ok(response) => Ok(response.map(|body| Inbound::download(body, driver))),
                Err(mut error) => Err(match error.take_message() {
                    Some(request) => Failure::Unsent(Box::new(request.into_parts().0)),
                    None => Failure::Broken,
                }),
            })
    }
}

/// Gives a transport to hyper, without any exchange with the endpoint. The last result is the work of the connection.
async fn start_hyper(
    transport: Wire,
    allowance: Allowance,
) -> hyper::Result<(
    SendRequest<Upload>,
    Borrower<Wire>,
    impl Future<Output = ()>,
)> {
    let (transport, wire) = lending::share(transport, allowance);
    let (sender, connection) = Builder::new()
        .max_header_size(MAX_HEAD_BYTES as usize)
        .max_buf_size(LARGE_READ_BYTES)
        .writev(true)
        .handshake(TokioIo::new(transport))
        .await?;
    Ok((sender, wire, connection.with_upgrades().map(drop)))
}

/// Returns false if the endpoint has closed the connection, or has sent bytes that belong to no request.
fn is_quiet(wire: &mut Wire, cx: &mut Context<'_>) -> bool {
    poll_bytes(wire, cx).is_pending()
}

/// Returns the time for which the connection can safely stay unused, by `Keep-Alive: timeout=`.
pub(crate) fn announced_idle(headers: &HeaderMap) -> Option<Duration> {
    let lines = headers.get_all(KEEP_ALIVE).into_iter();
    let parameters = lines.flat_map(|line| line.to_str().unwrap_or_default().split(','));
    let seconds = parameters
        .filter_map(|parameter| parameter.split_once('='))
        .filter(|(name, _)| name.trim().eq_ignore_ascii_case("timeout"))
        .filter_map(|(_, value)| value.trim().trim_matches('"').parse().ok());
    let timeout = Duration::from_secs(seconds.min()?);
    Some(timeout - IDLE_MARGIN.min(timeout / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn idle_ms(text: &str) -> Option<u128> {
        let headers = HeaderMap::from_iter([(KEEP_ALIVE, text.parse().unwrap())]);
        announced_idle(&headers).map(|idle| idle.as_millis())
    }

    #[test]
    fn the_idle_time_is_below_the_announced_one_among_any_other_parameters() {
        let noise = ["max", "=", "7", " ", "\"", ",", "xtimeout", "-"];
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut other = || String::from_iter((0..6).map(|_| random.choice(noise).unwrap()));
            for (parameter, expected) in [
                ("timeout=5", Some(4_000)),
                (" Timeout = \"1\"", Some(500)),
                ("timeout=9, timeout=0", Some(0)),
                ("timeout=-1", None),
                ("timeout=99999999999999999999999", None),
            ] {
                let text = format!("{},{parameter},{}", other(), other());
                assert_eq!(idle_ms(&text), expected, "seed {seed}: {text}");
            }
        }
    }
}
