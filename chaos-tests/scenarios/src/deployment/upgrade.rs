//! The trial of a rolling upgrade: customers spend strict quotas meanwhile, and the service counts what arrives.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};

use super::sandbox::{ROUTER, Sandbox};
use crate::{
    finding::Finding,
    interrupt::Flag,
    progress,
    traffic::requests::{self, Service},
};

/// The time between two requests: 200 a second.
const INTERVAL: Duration = Duration::from_millis(5);
/// The number of requests that may be in flight. Further ones are late.
const SENDERS: usize = 64;
/// Each customer sends half as many requests as the one before, so quotas run out throughout the upgrade.
const CUSTOMERS: u16 = 10;
pub(super) const QUOTA: u64 = 300;
/// Maximum number of failed requests that are shown.
const MAX_SHOWN: usize = 10;

/// Returns the requests file that must be in force. The gates must trust the sandbox as a proxy.
pub(super) fn requests_file() -> String {
    requests::requests_file(ROUTER, QUOTA)
}

/// Sends requests to `gates` in turn while `upgrade` runs, and then uses up every quota.
pub(super) fn under_load(
    sandbox: &Sandbox,
    service: &Service,
    gates: &[SocketAddr],
    upgrade: impl FnOnce() -> Result<()>,
) -> Result<[Finding; 3]> {
    let network = sandbox.network();
    let load = Load {
        gates,
        begun: Instant::now(),
        sent: AtomicU32::new(0),
        stop: Flag::default(),
    };
    let mut failures = thread::scope(|scope| {
        let senders = [(); SENDERS].map(|()| scope.spawn(|| network.enter().map(|()| load.send())));
        let upgraded = upgrade();
        load.stop.raise();
        upgraded?;
        let ended = senders.map(|sender| sender.join().expect("senders do not panic"));
        ended.into_iter().collect::<Result<Vec<_>>>()
    })?
    .concat();
    let seconds = load.begun.elapsed().as_secs_f64();
    progress::note(&format!(
        "{} requests in {seconds:.1} s",
        load.sent.load(Relaxed)
    ));
    failures.sort();
    for (time, failure) in failures.iter().take(MAX_SHOWN) {
        progress::note(&format!("after {time:.2?}: {failure}"));
    }
    network.inside(|| (0..CUSTOMERS).try_for_each(|customer| use_up(gates[0], customer)))??;
    let served = || (0..CUSTOMERS).map(|customer| service.served(customer));
    let none = |what, count: u64| Finding::new(what, count as f64, (0.0, 0.0), "requests");
    Ok([
        none("failed during the upgrade", failures.len() as u64),
        none(
            "admitted above the quotas",
            served().map(|count| count.saturating_sub(QUOTA)).sum(),
        ),
        none(
            "lost from the quotas",
            served().map(|count| QUOTA.saturating_sub(count)).sum(),
        ),
    ])
}

/// Sends requests of a customer until one is refused, or more than the quota have passed.
pub(super) fn use_up(gate: SocketAddr, customer: u16) -> Result<()> {
    for _ in 0..=QUOTA {
        match requests::request_to(gate, customer)? {
            429 => break,
            status => ensure!(status == 200, "{gate} has responded with {status}"),
        }
    }
    Ok(())
}

struct Load<'a> {
    gates: &'a [SocketAddr],
    begun: Instant,
    sent: AtomicU32,
    stop: Flag,
}

impl Load<'_> {
    /// Sends requests when they are due, and returns the failures with their times.
    fn send(&self) -> Vec<(Duration, String)> {
        let mut failures = Vec::new();
        while !self.stop.is_raised() {
            let number = self.sent.fetch_add(1, Relaxed);
            let due = INTERVAL * number;
            thread::sleep(due.saturating_sub(self.begun.elapsed()));
            let gate = self.gates[number as usize % self.gates.len()];
            let customer = (number as usize / self.gates.len()).trailing_ones() as u16 % CUSTOMERS;
            match requests::request_to(gate, customer) {
                Ok(200 | 429) => {}
                other => failures.push((due, format!("{gate}: {other:?}"))),
            }
        }
        failures
    }
}
