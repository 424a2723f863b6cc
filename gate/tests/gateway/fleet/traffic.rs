//! Clients that count the answers of several gates.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use http::Version;
use tokio::{net::TcpStream, task::JoinSet, time::sleep};

use crate::gateway::support::{Client, get, until};

/// The status of a request that got no answer.
pub(super) const FAILED: u16 = 0;

/// Clients that send one request after the other, each to one of the targets.
pub(super) struct Traffic {
    state: Arc<Mutex<State>>,
    clients: JoinSet<()>,
}

#[derive(Default)]
struct State {
    targets: Vec<SocketAddr>,
    answers: Answers,
    /// The number of requests on their way to each target.
    open: BTreeMap<SocketAddr, usize>,
}

/// The duration of each request, by status.
#[derive(Default)]
pub(super) struct Answers(pub BTreeMap<u16, Vec<Duration>>);

impl Answers {
    pub(super) fn count(&self, status: u16) -> usize {
        self.0.get(&status).map_or(0, Vec::len)
    }

    pub(super) fn statuses(&self) -> Vec<u16> {
        self.0.keys().copied().collect()
    }
}

impl Traffic {
    /// Starts clients that each send at most one request in `period`.
    pub(super) fn start(targets: &[SocketAddr], clients: usize, period: Duration) -> Self {
        let mut traffic = Self {
            state: Arc::default(),
            clients: JoinSet::new(),
        };
        traffic.state.lock().unwrap().targets = targets.to_vec();
        for number in 0..clients {
            let offset = period.mul_f64(number as f64 / clients as f64);
            traffic
                .clients
                .spawn(client(traffic.state.clone(), number, offset, period));
        }
        traffic
    }

    /// Sends to other targets, and waits until the former ones have answered.
    pub(super) async fn redirect(&self, targets: &[SocketAddr]) {
        self.state.lock().unwrap().targets = targets.to_vec();
        until("the former targets have answered", async || {
            let state = self.state.lock().unwrap();
            (state.open.iter()).all(|(target, open)| *open == 0 || targets.contains(target))
        })
        .await;
    }

    /// Waits for further answers with a status.
    pub(super) async fn gets(&self, more: usize, status: u16) {
        let count = || self.state.lock().unwrap().answers.count(status);
        let enough = count() + more;
        until(&format!("{more} more answers are {status}"), async || {
            count() >= enough
        })
        .await;
    }

    pub(super) async fn finish(self) -> Answers {
        self.redirect(&[]).await;
        std::mem::take(&mut self.state.lock().unwrap().answers)
    }
}

async fn client(state: Arc<Mutex<State>>, number: usize, offset: Duration, period: Duration) {
    sleep(offset).await;
    let mut connection: Option<(SocketAddr, Client)> = None;
    loop {
        let next = sleep(period);
        let target = {
            let mut state = state.lock().unwrap();
            let target = state.targets.iter().cycle().nth(number).copied();
            target.inspect(|&target| *state.open.entry(target).or_default() += 1)
        };
        connection.take_if(|(address, _)| Some(*address) != target);
        if let Some(target) = target {
            let begun = Instant::now();
            let status = send(&mut connection, target).await.unwrap_or(FAILED);
            let mut state = state.lock().unwrap();
            state
                .answers
                .0
                .entry(status)
                .or_default()
                .push(begun.elapsed());
            *state.open.entry(target).or_default() -= 1;
        }
        next.await;
    }
}

async fn send(connection: &mut Option<(SocketAddr, Client)>, target: SocketAddr) -> Option<u16> {
    let mut client = match connection.take() {
        Some((_, client)) => client,
        None => Client::over(TcpStream::connect(target).await.ok()?, Version::HTTP_11).await,
    };
    let reply = client.try_send(get("/", &[])).await.ok()?;
    if reply.header("connection") != Some("close") {
        *connection = Some((target, client));
    }
    Some(reply.status)
}
