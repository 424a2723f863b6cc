//! Steady traffic from a few sources to every host, and its counts before and behind each limiter.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    thread,
    time::Duration,
};

use anyhow::Result;

use super::judge::Counts;
use crate::{
    fleet::{
        Plan,
        plan::{INTERFACE, Site},
    },
    receiver::{Receiver, Side},
    traffic::{Flow, Generator},
};

/// Packets per second of each probe to each host: one in every bin.
const RATE: f64 = 1_000.0;
const FRAME_BYTES: usize = 60;
/// Time between two reads of all receivers, which keep only a few seconds.
const READ_PERIOD: Duration = Duration::from_secs(1);

/// Packets from one prefix to one UDP port. Receivers tell probes apart by their ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Probe {
    pub sources: &'static str,
    pub port: u16,
}

/// The receivers of one probe at one host.
struct Counter {
    probe: Probe,
    host: usize,
    offered: Receiver,
    admitted: Receiver,
}

/// Sends and counts probes until it is dropped.
pub(super) struct Probes {
    counters: Arc<Mutex<Vec<Counter>>>,
    _generator: Generator,
}

impl Probes {
    pub(super) fn start(plan: &Plan, probes: &[Probe]) -> Result<Self> {
        let client = &plan.clients[0];
        // On a busy machine, attaching all receivers takes longer than the first one keeps its counts.
        let counters = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::downgrade(&counters);
        thread::spawn(move || keep_reading(&shared));
        let mut flows = Vec::new();
        for (host, site) in plan.hosts.iter().enumerate() {
            for probe in probes {
                let counter = Counter::attach(plan, *probe, host, site)?;
                lock(&counters).push(counter);
                flows.push(Flow {
                    source_mac: client.mac(),
                    gateway_mac: client.router_mac(),
                    sources: probe.sources.parse()?,
                    destination: site.v4(),
                    port: probe.port,
                    size: FRAME_BYTES,
                });
            }
        }
        let generator = Generator::start(&client.namespace, INTERFACE, &flows)?;
        generator.set_rates(&vec![RATE; flows.len()]);
        Ok(Self {
            counters,
            _generator: generator,
        })
    }

    /// Passes the counts of a probe at a host so far to `judge`.
    pub(super) fn with_counts<T>(
        &self,
        probe: Probe,
        host: usize,
        judge: impl FnOnce(Counts<'_>) -> T,
    ) -> Result<T> {
        let mut counters = lock(&self.counters);
        let is_wanted = |one: &&mut Counter| one.probe == probe && one.host == host;
        let counter = counters.iter_mut().find(is_wanted);
        Ok(judge(counter.expect("the probe was started").read()?))
    }
}

impl Counter {
    fn attach(plan: &Plan, probe: Probe, host: usize, site: &Site) -> Result<Self> {
        let towards = &site.router_interface;
        Ok(Self {
            probe,
            host,
            offered: Receiver::attach(&plan.router, towards, Side::Offered, probe.port)?,
            admitted: Receiver::attach(&site.namespace, INTERFACE, Side::Admitted, probe.port)?,
        })
    }

    /// Reads the offered packets first, so that none seems to be dropped because it was not counted yet.
    fn read(&mut self) -> Result<Counts<'_>> {
        Ok(Counts {
            offered: self.offered.read()?,
            admitted: self.admitted.read()?,
        })
    }
}

/// Reads the receivers while the scenario waits for something else.
fn keep_reading(counters: &Weak<Mutex<Vec<Counter>>>) {
    while let Some(counters) = counters.upgrade() {
        for counter in lock(&counters).iter_mut() {
            // A receiver that was read too late also fails the scenario's own next read.
            let _read = counter.read();
        }
        drop(counters);
        thread::sleep(READ_PERIOD);
    }
}

fn lock(counters: &Mutex<Vec<Counter>>) -> MutexGuard<'_, Vec<Counter>> {
    counters.lock().unwrap_or_else(PoisonError::into_inner)
}
