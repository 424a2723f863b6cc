//! Guarantee 8, *recovers*, at the end of every scenario.

use std::time::Duration;

use anyhow::{Context as _, Result};

use super::testbed::{self, RATE};
use crate::{
    clock,
    finding::Finding,
    fleet::{Fleet, Timing},
    series::Bin,
    stage::{Recording, Stage},
    traffic::request,
};

/// Time after which a fleet counts as stuck, however busy the machine is.
const STUCK_AFTER: Duration = Duration::from_secs(60);

/// Waits until every running member has grants and admits packets, and its gate a request of each of
/// `customers`. All faults have been repaired. Returns the time that this took.
pub(super) fn check(fleet: &Fleet, customers: &[u16]) -> Result<Finding> {
    let begun = clock::boot_time();
    let mut stage = Stage::set(&fleet.plan, &testbed::packets()?)?;
    let hosts = fleet.plan.hosts.len();
    stage.shape(&vec![RATE / hosts as f64; hosts]);
    let pids = fleet.pids();
    let mut waiting: Vec<usize> = (0..hosts).filter(|host| pids[*host].is_some()).collect();
    let what = "every member to admit packets and requests (guarantee 8)";
    let recovered = clock::wait_for(what, STUCK_AFTER, || {
        stage.read().ok()?;
        let now = clock::this_bin();
        let admitted: Vec<f64> = stage
            .admitted()
            .map(|one| one.rate(now - 200..now))
            .collect();
        waiting.retain(|&host| {
            let serves = fleet.has_grants(host) && admitted[host] > 0.0;
            !(serves && admits(fleet, host, customers) || is_removed(fleet, host))
        });
        waiting.is_empty().then_some(())
    });
    recovered.with_context(|| format!("hosts {waiting:?} do not\n{}", fleet.logs()))?;
    let took = clock::boot_time() - begun;
    Ok(within_bound(
        "every host and gate serves again",
        took,
        &fleet.timing,
    ))
}

/// Returns the time from the end of the last fault to the last request that a gate could not decide.
pub(super) fn of_requests(recording: &Recording, last_failure: Bin, timing: &Timing) -> Finding {
    let ends = recording.episodes().into_iter().map(|one| one.bins.end);
    let took = last_failure.saturating_sub(ends.max().unwrap_or_default());
    within_bound(
        "requests fail after the last fault",
        Duration::from_millis(took),
        timing,
    )
}

fn within_bound(what: &str, took: Duration, timing: &Timing) -> Finding {
    let bound = (3 * timing.lease + timing.session).as_secs_f64();
    Finding::new(what, 1e3 * took.as_secs_f64(), (0.0, 1e3 * bound), "ms")
}

fn admits(fleet: &Fleet, host: usize, customers: &[u16]) -> bool {
    let gate = fleet.plan.hosts[host].v4();
    let is_admitted = |customer: &u16| request(gate, *customer).is_ok_and(|status| status == 200);
    let client = &fleet.plan.clients[0].namespace;
    client
        .inside(|| customers.iter().all(is_admitted))
        .unwrap_or(false)
}

/// Returns true if an operator has removed the host, which takes no part before its daemon restarts.
fn is_removed(fleet: &Fleet, host: usize) -> bool {
    let log = fleet.log(host).unwrap_or_default();
    log.rfind("this node was removed from the fleet") > log.rfind("registered")
}
