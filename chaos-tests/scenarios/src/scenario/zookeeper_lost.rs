//! ZooKeeper's leader is killed, and later its quorum is lost for half a minute. Ticks continue throughout.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result};

use super::options::Options;
use crate::{clock, finding::Finding, fleet::Fleet, progress};

/// Duration of the outage; much longer than sessions and leases.
const OUTAGE: Duration = Duration::from_secs(30);
/// Timeout for a new leader of the ensemble.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn run(fleet: &mut Fleet, _: &Path, _: &Options) -> Result<Vec<Finding>> {
    let change = progress::step("ZooKeeper's leader killed", || {
        counted(fleet, leader_changes)
    })?;
    let outage = progress::step("no quorum", || counted(fleet, quorum_is_lost))?;
    let none = |what, measured, unit| Finding::new(what, measured, (0.0, 0.0), unit);
    let (falls, terms) = (change.falls + outage.falls, change.terms + outage.terms);
    Ok(vec![
        none(
            "missed ticks, ZooKeeper's leader killed",
            change.gaps,
            "ticks",
        ),
        none(
            "missed ticks, ZooKeeper without quorum",
            outage.gaps,
            "ticks",
        ),
        none("hosts that fell to their floors", falls, "hosts"),
        none("changes of the fleet's leader", terms, "terms"),
    ])
}

/// Events on all hosts during an interval.
struct Counted {
    gaps: f64,
    falls: f64,
    terms: f64,
}

fn counted(fleet: &mut Fleet, act: impl FnOnce(&mut Fleet) -> Result<()>) -> Result<Counted> {
    let before = count(fleet)?;
    act(fleet)?;
    let after = count(fleet)?;
    Ok(Counted {
        gaps: after.gaps - before.gaps,
        falls: after.falls - before.falls,
        terms: after.terms - before.terms,
    })
}

fn count(fleet: &Fleet) -> Result<Counted> {
    let mut sum = Counted {
        gaps: 0.0,
        falls: 0.0,
        terms: 0.0,
    };
    for host in 0..fleet.plan.hosts.len() {
        sum.gaps += fleet.metric(host, "weir_commit_gaps_total")?;
        sum.falls += fleet.metric(host, "weir_floor_falls_total")?;
        sum.terms = f64::max(sum.terms, fleet.metric(host, "weir_term")?);
    }
    Ok(sum)
}

fn leader_changes(fleet: &mut Fleet) -> Result<()> {
    let leader = fleet
        .ensemble
        .leader()
        .context("no ZooKeeper server leads")?;
    fleet.ensemble.kill(leader)?;
    clock::wait_for("another ZooKeeper leader", TIMEOUT, || {
        fleet.ensemble.leader().filter(|other| *other != leader)
    })?;
    fleet.ensemble.start(leader)?;
    fleet.ensemble.wait_until_serving()?;
    fleet.wait_for_zookeeper(true)
}

/// Stops the followers without closing their connections. The outage is too long for a pause of the leader.
fn quorum_is_lost(fleet: &mut Fleet) -> Result<()> {
    let leader = fleet.ensemble.leader();
    let leader = leader.context("no ZooKeeper server leads")?;
    let followers = (0..fleet.ensemble.len()).filter(|server| *server != leader);
    for server in followers.clone() {
        fleet.ensemble.pause(server)?;
    }
    let begun = clock::this_bin();
    fleet.wait_for_zookeeper(false)?;
    clock::sleep_until(begun + OUTAGE.as_millis() as u64);
    for server in followers {
        fleet.ensemble.resume(server)?;
    }
    fleet.ensemble.wait_until_serving()?;
    fleet.wait_for_zookeeper(true)
}
