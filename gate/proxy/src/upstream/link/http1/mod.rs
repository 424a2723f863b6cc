//! A connection to an endpoint with HTTP/1.1.

mod lending;
mod read_to_end;

use std::{
    cell::RefCell,
    future::poll_fn,
    rc::{Rc, Weak},
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt as _,
    future::{Fuse, LocalBoxFuture},
};
use http::{HeaderMap, HeaderName, Request, request::Parts};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt as _;

use self::{lending::Borrower, read_to_end::ReadToEnd};
use super::{Failure, MAX_HEAD_BYTES, NoLink, Sent, logged};
use crate::{
    body::{
        Inbound,
        allowance::{Allowance, LARGE_READ_BYTES},
        intake::Backlog,
    },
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

/// Number of requests that skip the fast path after a response that was not simple, since that is parsed twice.
const SKIPPED_REQUESTS: u8 = 16;

type Wire = ReadToEnd<Box<dyn Transport>>;

/// A connection. Dropping it cancels its request.
pub(crate) struct Http1 {
    sender: SendRequest<Upload>,
    wire: Borrower<Wire>,
    /// True if the fast path has closed the transport, which hyper does not notice.
    is_closed: bool,
    requests_to_skip: u8,
    driver: Weak<RefCell<Driver>>,
    _task: Task,
}

/// The work of the connection, and the task that does it.
struct Driver {
    connection: Fuse<LocalBoxFuture<'static, ()>>,
    task: Waker,
}

impl Driver {
    fn poll(&mut self) -> Poll<()> {
        self.connection
            .poll_unpin(&mut Context::from_waker(&self.task))
    }
}

impl Http1 {
    pub(crate) async fn connect(target: &Target, backlog: &Rc<Backlog>) -> Result<Self, NoLink> {
        let connected = logged(target, async {
            let transport = ReadToEnd::new(open(target, false).await?);
            let (transport, wire) = lending::share(transport, Allowance::new(&backlog.budget));
            let (sender, connection) = Builder::new()
                .max_header_size(MAX_HEAD_BYTES as usize)
                .max_buf_size(LARGE_READ_BYTES)
                .writev(true)
                .handshake(TokioIo::new(transport))
                .await?;
            let owned = Rc::new(RefCell::new(Driver {
                connection: connection.with_upgrades().map(drop).boxed_local().fuse(),
                task: Waker::noop().clone(),
            }));
            let driver = Rc::downgrade(&owned);
            let _task = Task::spawn(poll_fn(move |cx| {
                let mut driver = owned.borrow_mut();
                driver.task.clone_from(cx.waker());
                driver.poll()
            }));
            Ok(Self {
                sender,
                wire,
                is_closed: false,
                requests_to_skip: 0,
                driver,
                _task,
            })
        });
        connected.await
    }

    /// Reads on in the caller's task, which can then forward the bytes while they are in the processor's cache.
    pub(crate) fn read_now(&self) {
        if let Some(driver) = self.driver.upgrade() {
            let _ = driver.borrow_mut().poll();
        }
    }

    /// Returns true if it can take a request now.
    pub(crate) fn is_ready(&self) -> bool {
        !self.is_closed && self.sender.is_ready()
    }

    /// Returns true if its buffers count in the budget.
    pub(crate) fn counts_in_budget(&self) -> bool {
        self.wire.counts_in_budget()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed || self.sender.is_closed()
    }

    /// Waits until the last request is sent. Returns false if the connection ends first.
    pub(crate) async fn becomes_ready(&mut self) -> bool {
        self.sender.ready().await.is_ok()
    }

    /// Returns the bytes of a request without a body, if it takes the fast path.
    pub(crate) fn encode_simple(&mut self, head: &Parts) -> Option<Vec<u8>> {
        if self.requests_to_skip > 0 {
            self.requests_to_skip -= 1;
            return None;
        }
        simple::encode_request(head)
    }

    /// Sends the bytes of a [simple] request with this head, and reads the response in the caller's task.
    pub(crate) async fn send_simple(&mut self, request: Vec<u8>, head: &Parts) -> Sent {
        let unsent = || Failure::Unsent(Box::new(head.clone()));
        let mut wire = self.wire.take().ok_or_else(unsent)?;
        if !poll_fn(|cx| Poll::Ready(is_quiet(&mut wire, cx))).await {
            return Err(unsent());
        }
        wire.write_all(&request)
            .await
            .map_err(|_| Failure::Broken)?;
        drop(request);
        wire.flush().await.map_err(|_| Failure::Broken)?;
        let read = poll_fn(|cx| poll_bytes(&mut wire, cx)).await;
        let bytes = read
            .ok()
            .filter(|bytes| !bytes.is_empty())
            .ok_or(Failure::Broken)?;
        if let Some(response) = simple::parse_response(&bytes) {
            self.give_back(wire);
            return Ok(response.map(Inbound::from));
        }
        Box::pin(self.hand_over(wire, bytes, head)).await
    }

    /// Lets hyper watch the unused transport for its end.
    fn give_back(&mut self, mut wire: Wire) {
        match self.driver.upgrade() {
            Some(driver)
                if is_quiet(&mut wire, &mut Context::from_waker(&driver.borrow().task)) =>
            {
                self.wire.give_back(wire)
            }
            _ => self.is_closed = true,
        }
    }

    /// Lets hyper read a response that is not simple. It does so only after a request, so it gets a stand-in.
    async fn hand_over(&mut self, wire: Wire, start: Bytes, head: &Parts) -> Sent {
        self.requests_to_skip = SKIPPED_REQUESTS;
        self.wire.hand_over(wire, start);
        let mut stand_in = Request::default();
        Hints::pass_on(head, &mut stand_in);
        self.send(stand_in).await.map_err(|_| Failure::Broken)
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
        self.sender
            .try_send_request(request)
            .map(|sent| match sent {
                Ok(response) => Ok(response.map(Inbound::from)),
                Err(mut error) => Err(match error.take_message() {
                    Some(request) => Failure::Unsent(Box::new(request.into_parts().0)),
                    None => Failure::Broken,
                }),
            })
    }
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
