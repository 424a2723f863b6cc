//! Clients and services for simulations. Times are seconds.

use std::{f64::consts::TAU, ops::Range};

use weir_bucket::mix;
use weir_model::requests::Priority;

/// The requests that [`Scenario::new`]'s service can answer in a second.
pub(crate) const CAPACITY: f64 = 354.0;

pub(crate) struct Random(pub(crate) u64);

impl Random {
    /// Returns a number above 0, up to 1.
    pub(crate) fn uniform(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        ((mix(self.0) >> 11) + 1) as f64 / (1_u64 << 53) as f64
    }

    /// Returns a log-normal time with p90 50 ms and p99 150 ms.
    pub(crate) fn work(&mut self) -> f64 {
        let normal = (-2.0 * self.uniform().ln()).sqrt() * (TAU * self.uniform()).cos();
        0.013 * (1.0516 * normal).exp()
    }
}

/// The reaction of the service to a request.
pub(crate) enum Reply {
    /// A worker needs this time.
    Work(f64),
    /// A worker sends the head at once, and needs this time for the body.
    Stream(f64),
    /// An answer after a millisecond, without a worker.
    Cached,
    Error,
    Unavailable,
    Silence,
}

#[derive(Clone)]
pub(crate) enum Pace {
    /// Random arrivals, whose rate goes from the first number to the second.
    Rate(f64, f64),
    /// Clients that send their next request when the last one has ended.
    Clients(usize),
    /// Requests at once.
    Burst(usize),
}

#[derive(Clone)]
pub(crate) struct Load {
    pub(crate) pace: Pace,
    pub(crate) during: Range<f64>,
    pub(crate) priority: Priority,
    pub(crate) customers: usize,
    pub(crate) retries: u32,
    /// The only gate that it uses.
    pub(crate) gate: Option<usize>,
    /// The timeout of its clients, if it is shorter than the scenario's.
    pub(crate) timeout: Option<f64>,
    /// The work for each request, if it has a route of its own.
    pub(crate) work: Option<f64>,
}

impl Load {
    pub(crate) fn new(pace: Pace, during: Range<f64>) -> Self {
        Self {
            pace,
            during,
            priority: Priority::Normal,
            customers: 1,
            retries: 0,
            gate: None,
            timeout: None,
            work: None,
        }
    }

    /// Returns a steady load, in requests a second.
    pub(crate) fn rate(rate: f64, during: Range<f64>) -> Self {
        Self::new(Pace::Rate(rate, rate), during)
    }

    /// Returns a steady load, as a multiple of [`CAPACITY`].
    pub(crate) fn times(factor: f64, during: Range<f64>) -> Self {
        Self::rate(factor * CAPACITY, during)
    }

    pub(crate) fn priority(self, priority: Priority) -> Self {
        Self { priority, ..self }
    }

    pub(crate) fn leaving_after(mut self, timeout: f64) -> Self {
        self.timeout = Some(timeout);
        self
    }

    pub(crate) fn customers(self, customers: usize) -> Self {
        Self { customers, ..self }
    }
}

/// The service's reaction to a request, by the time of its arrival.
type Behaviour = dyn Fn(f64, &mut Random) -> Reply;

pub(crate) struct Scenario {
    pub(crate) loads: Vec<Load>,
    /// Zero: clients reach the service without a throttle.
    pub(crate) gates: usize,
    /// Workers serve one queue in order, also requests whose client has left.
    pub(crate) workers: usize,
    pub(crate) reply: Box<Behaviour>,
    pub(crate) client_timeout: f64,
}

impl Scenario {
    /// Returns one gate before a service with 8 workers.
    pub(crate) fn new(loads: impl Into<Vec<Load>>) -> Self {
        Self {
            loads: loads.into(),
            gates: 1,
            workers: 8,
            reply: Box::new(|_, random| Reply::Work(random.work())),
            client_timeout: 1.0,
        }
    }

    pub(crate) fn gates(self, gates: usize) -> Self {
        Self { gates, ..self }
    }

    pub(crate) fn workers(self, workers: usize) -> Self {
        Self { workers, ..self }
    }

    pub(crate) fn reply(self, reply: impl Fn(f64, &mut Random) -> Reply + 'static) -> Self {
        let reply = Box::new(reply);
        Self { reply, ..self }
    }

    /// Lets clients wait as long as a route does by default.
    pub(crate) fn patient(mut self) -> Self {
        self.client_timeout = 15.0;
        self
    }
}
