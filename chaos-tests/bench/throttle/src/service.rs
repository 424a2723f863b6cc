//! The service under test: 8 workers, whose time for a request is log-normal.

use std::{
    convert::Infallible,
    f64::consts::TAU,
    net::Ipv4Addr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use anyhow::Result;
use hyper::{Response, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpSocket,
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// The requests that the service can answer in a second.
pub(crate) const CAPACITY: f64 = 354.0;
const WORKERS: usize = 8;
/// The median in seconds and the shape, for p90 50 ms and p99 150 ms.
const MEDIAN: f64 = 0.013;
const SHAPE: f64 = 1.0516;
const LISTEN_QUEUE: u32 = 4_096;

/// The path that is answered at once, without a worker.
pub(crate) const INSTANT: &str = "/instant";
/// The path that is never answered.
pub(crate) const SILENT: &str = "/silent";

/// A running service. Its workers only sleep, so a busy machine does not change its capacity. They take
/// requests in order, also those whose client has left.
pub(crate) struct Service {
    pub(crate) port: u16,
    state: Arc<Mutex<State>>,
    _task: JoinSet<()>,
}

pub(crate) struct State {
    /// The factor of the time for new requests.
    pub(crate) slowness: f64,
    pub(crate) open: usize,
    pub(crate) most_open: usize,
    free_at: [Instant; WORKERS],
    random: fastrand::Rng,
}

impl Service {
    pub(crate) fn start(seed: u64) -> Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let listener = socket.listen(LISTEN_QUEUE)?;
        let port = listener.local_addr()?.port();
        let state = Arc::new(Mutex::new(State {
            slowness: 1.0,
            open: 0,
            most_open: 0,
            free_at: [Instant::now(); WORKERS],
            random: fastrand::Rng::with_seed(seed),
        }));
        let (mut task, shared) = (JoinSet::new(), Arc::clone(&state));
        task.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let state = Arc::clone(&shared);
                let answer = service_fn(move |request: hyper::Request<_>| {
                    answer(Arc::clone(&state), request.uri().path().to_owned())
                });
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), answer));
            }
        });
        Ok(Self {
            port,
            state,
            _task: task,
        })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl State {
    /// Gives a request to the worker that is free first, and returns the time of its answer.
    fn schedule(&mut self) -> Instant {
        let radius = (-2.0 * (1.0 - self.random.f64()).ln()).sqrt();
        let normal = radius * (TAU * self.random.f64()).cos();
        let work = Duration::from_secs_f64(self.slowness * MEDIAN * (SHAPE * normal).exp());
        self.free_at.sort_unstable();
        self.free_at[0] = self.free_at[0].max(Instant::now()) + work;
        self.free_at[0]
    }
}

async fn answer(state: Arc<Mutex<State>>, path: String) -> Result<Response<String>, Infallible> {
    if path != INSTANT {
        let done = {
            let mut state = lock(&state);
            state.open += 1;
            state.most_open = state.most_open.max(state.open);
            state.schedule()
        };
        sleep_until(done).await;
        if path == SILENT {
            std::future::pending::<()>().await;
        }
        lock(&state).open -= 1;
    }
    Ok(Response::default())
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
