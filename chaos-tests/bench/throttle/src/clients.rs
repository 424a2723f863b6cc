//! Clients on loopback, and the record of their requests.

use std::{cell::RefCell, net::Ipv4Addr, ops::Range, time::Duration};

use anyhow::Result;
use bytes::Bytes;
use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use http_body_util::{BodyExt as _, Empty};
use hyper::{
    Request,
    client::conn::http1::{self, SendRequest},
};
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpSocket,
    time::{Instant, sleep_until, timeout},
};

use crate::service::CAPACITY;

/// Clients give up after this time.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A customer with its idle connections to one proxy.
pub(crate) struct Customer {
    address: Ipv4Addr,
    port: u16,
    idle: RefCell<Vec<SendRequest<Empty<Bytes>>>>,
}

/// Random arrivals of one customer. Times are seconds, and loads are multiples of the capacity.
#[derive(Clone)]
pub(crate) struct Load {
    pub(crate) during: Range<f64>,
    /// The load at the start and at the end.
    pub(crate) factors: [f64; 2],
    pub(crate) path: &'static str,
    pub(crate) customer: u8,
    pub(crate) retries: u32,
}

/// One request or retry.
#[derive(Clone, Copy)]
pub(crate) struct Record {
    /// The index of its load.
    pub(crate) load: usize,
    pub(crate) sent: f64,
    /// The seconds until its answer, if that was a success.
    pub(crate) latency: Option<f64>,
}

impl Customer {
    /// Returns a customer with an address of its own, below 127.0.1.0/24.
    pub(crate) fn new(number: u8, port: u16) -> Self {
        Self {
            address: Ipv4Addr::new(127, 0, 1, number + 1),
            port,
            idle: RefCell::default(),
        }
    }

    /// Returns true if a request gets 200 before the timeout.
    pub(crate) async fn succeeds(&self, path: &str) -> bool {
        matches!(timeout(TIMEOUT, self.status(path)).await, Ok(Ok(200)))
    }

    /// Sends a request, and waits for its whole answer.
    pub(crate) async fn status(&self, path: &str) -> Result<u16> {
        let is_open = |connection: &SendRequest<_>| !connection.is_closed();
        let idle = std::iter::from_fn(|| self.idle.borrow_mut().pop()).find(is_open);
        let mut connection = match idle {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        connection.ready().await?;
        let request = Request::get(path).header("host", "bench.test");
        let answer = connection.send_request(request.body(Empty::new())?).await?;
        let status = answer.status().as_u16();
        answer.into_body().collect().await?;
        self.idle.borrow_mut().push(connection);
        Ok(status)
    }

    /// Lets each of some clients send requests one after another, and returns the number of successes.
    pub(crate) async fn keep_busy(&self, clients: usize, path: &str, time: Duration) -> u32 {
        let end = Instant::now() + time;
        let client = async |_| {
            let mut successes = 0;
            while Instant::now() < end {
                if self.succeeds(path).await {
                    successes += 1;
                } else {
                    sleep_until(Instant::now() + TIMEOUT / 20).await;
                }
            }
            successes
        };
        join_all((0..clients).map(client)).await.iter().sum()
    }

    async fn connect(&self) -> Result<SendRequest<Empty<Bytes>>> {
        let socket = TcpSocket::new_v4()?;
        // Thousands of closed connections must not hold their ports.
        socket.set_zero_linger()?;
        socket.bind((self.address, 0).into())?;
        let stream = socket.connect((Ipv4Addr::LOCALHOST, self.port).into());
        let (sender, connection) = http1::handshake(TokioIo::new(stream.await?)).await?;
        tokio::spawn(connection);
        Ok(sender)
    }
}

impl Load {
    pub(crate) const fn steady(factor: f64, during: Range<f64>) -> Self {
        Self {
            during,
            factors: [factor; 2],
            path: "/normal",
            customer: 0,
            retries: 0,
        }
    }

    /// Returns its largest rate, in requests a second.
    pub(crate) fn peak(&self) -> f64 {
        CAPACITY * self.factors[0].max(self.factors[1])
    }

    /// Sends its requests at their times, however many are still open.
    pub(crate) async fn run(
        &self,
        load: usize,
        port: u16,
        start: Instant,
        seed: u64,
    ) -> Vec<Record> {
        let (customer, records) = (Customer::new(self.customer, port), RefCell::new(Vec::new()));
        let call = async |mut sent: f64| {
            for _ in 0..=self.retries {
                let is_success = customer.succeeds(self.path).await;
                let now = start.elapsed().as_secs_f64();
                let latency = is_success.then_some(now - sent);
                records.borrow_mut().push(Record {
                    load,
                    sent,
                    latency,
                });
                if is_success {
                    break;
                }
                sent = now;
            }
        };
        let mut open = FuturesUnordered::new();
        for time in self.arrivals(seed) {
            let due = sleep_until(start + Duration::from_secs_f64(time));
            tokio::pin!(due);
            // Open requests make progress only while they are polled.
            loop {
                tokio::select! {
                    () = &mut due => break,
                    Some(()) = open.next() => {}
                }
            }
            open.push(call(time));
        }
        open.count().await;
        records.into_inner()
    }

    fn arrivals(&self, seed: u64) -> Vec<f64> {
        let (mut random, mut times) = (fastrand::Rng::with_seed(seed), Vec::new());
        let (Range { start, end }, [first, last]) = (self.during.clone(), self.factors);
        let mut time = start;
        while time < end {
            let rate = CAPACITY * (first + (last - first) * (time - start) / (end - start));
            if random.f64() * self.peak() < rate {
                times.push(time);
            }
            time -= (1.0 - random.f64()).ln() / self.peak();
        }
        times
    }
}
