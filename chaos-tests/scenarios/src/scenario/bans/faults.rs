//! Bans and unbans while daemons, the leader and ZooKeeper are killed.

use std::{fs, path::Path};

use anyhow::Result;

use super::{
    judge::Verdict,
    observer::Observer,
    operator::{ADDRESS, NETWORK, Operator},
    probes::Probe,
};
use crate::{clock, finding::Finding, fleet::Fleet, progress, scenario::Options, series::Bin};

/// Management traffic from the address that gets banned.
const MANAGEMENT: Probe = Probe {
    port: 5_422,
    ..ADDRESS
};
/// An address beside [`ADDRESS`], which is put into `except` while it is banned.
const EXCEPTED: Probe = Probe {
    sources: "198.19.1.6/32",
    port: 5_423,
};
/// A prefix within the `from` of the hosts' `management`.
const OF_MANAGEMENT: &str = "198.18.1.0/24";
/// An address without traffic. A ban that fails without ZooKeeper may still be stored later.
const SILENT: &str = "198.19.3.7";

/// The target of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Victim {
    Follower,
    Leader,
    /// The connections of all daemons to ZooKeeper. Their sessions go on.
    Connections,
    /// All its servers.
    ZooKeeper,
}

const VICTIMS: [Victim; 4] = [
    Victim::Follower,
    Victim::Leader,
    Victim::Connections,
    Victim::ZooKeeper,
];

pub(in crate::scenario) fn each_fault_once(
    fleet: &mut Fleet,
    _: &Path,
    _: &Options,
) -> Result<Vec<Finding>> {
    run(fleet, VICTIMS.len())
}

pub(in crate::scenario) fn many_faults(
    fleet: &mut Fleet,
    _: &Path,
    options: &Options,
) -> Result<Vec<Finding>> {
    run(fleet, options.events)
}

fn run(fleet: &mut Fleet, faults: usize) -> Result<Vec<Finding>> {
    let hosts = fleet.plan.hosts.len();
    progress::step("a port for management", || {
        (0..hosts).try_for_each(|host| fleet.open_for_management(host, MANAGEMENT.port))?;
        fleet.wait_for_zookeeper(true)
    })?;
    let observer = Observer::start(&fleet.plan, &[ADDRESS, NETWORK, MANAGEMENT, EXCEPTED])?;
    let mut operator = Operator { fleet, observer };
    progress::step("exceptions", || protect(&mut operator))?;
    operator.set(ADDRESS, Verdict::Drop, 0)?;
    let changes = [Verdict::Pass, Verdict::Drop].into_iter().cycle();
    for (index, change) in changes.take(faults).enumerate() {
        // Each round begins with the next victim, so that each of them meets both changes.
        let victim = VICTIMS[(index + index / VICTIMS.len()) % VICTIMS.len()];
        progress::step(&format!("{victim:?} killed"), || {
            play(&mut operator, victim, change)
        })?;
    }
    operator.observer.finish()
}

/// Checks that `except` lifts a ban, and that protected prefixes cannot be banned.
fn protect(operator: &mut Operator<'_>) -> Result<()> {
    operator.set(EXCEPTED, Verdict::Drop, 0)?;
    let limits = fs::read_to_string(operator.fleet.limits_file())?;
    let changed = operator.fleet.limits_file().with_extension("bans.toml");
    fs::write(
        &changed,
        format!("{limits}\n[bans]\nexcept = [\"{}\"]\n", EXCEPTED.sources),
    )?;
    let (begun, _) = operator.change(EXCEPTED, 0, &["apply", &changed.to_string_lossy()])?;
    let hosts = operator.running();
    operator
        .observer
        .expect(EXCEPTED, &hosts, Verdict::Pass, begun)?;
    for prefix in [EXCEPTED.sources, OF_MANAGEMENT] {
        operator.try_in_vain(prefix, 1);
    }
    Ok(())
}

/// Lets a ban end during a fault, and changes the verdict about [`ADDRESS`] as early as the fault allows.
pub(super) fn play(operator: &mut Operator<'_>, victim: Victim, change: Verdict) -> Result<()> {
    let hosts = operator.running();
    let leader = operator.fleet.leader()?;
    let [follower, survivor] = [1, 2].map(|step| (leader + step) % hosts.len());
    let deadline = operator.ban_briefly(follower)?;
    match victim {
        Victim::Follower => {
            return without_daemon(operator, [follower, survivor], deadline, change);
        }
        Victim::Leader => return without_daemon(operator, [leader, survivor], deadline, change),
        Victim::Connections => {
            hosts
                .iter()
                .try_for_each(|host| operator.fleet.reset_zookeeper_connections(*host))?;
            operator.observer.expect_end(NETWORK, &hosts, deadline)?;
        }
        Victim::ZooKeeper => {
            let mut servers = 0..operator.fleet.ensemble.len();
            servers
                .clone()
                .try_for_each(|server| operator.fleet.ensemble.kill(server))?;
            operator.try_in_vain(SILENT, survivor);
            operator.observer.expect_end(NETWORK, &hosts, deadline)?;
            servers.try_for_each(|server| operator.fleet.ensemble.start(server))?;
            operator.fleet.ensemble.wait_until_serving()?;
        }
    }
    operator.fleet.wait_for_zookeeper(true)?;
    operator.set(ADDRESS, change, survivor).map(drop)
}

/// Kills a daemon before a ban's deadline, and makes the change at another host. The host without its daemon owes
/// the old verdict until that starts again.
fn without_daemon(
    operator: &mut Operator<'_>,
    [host, survivor]: [usize; 2],
    deadline: Bin,
    change: Verdict,
) -> Result<()> {
    let hosts = operator.running();
    operator.fleet.kill(host)?;
    operator.set(ADDRESS, change, survivor)?;
    operator.observer.expect_end(NETWORK, &hosts, deadline)?;
    let started = clock::this_bin();
    operator.observer.release(ADDRESS, &[host], started)?;
    operator.fleet.start(host)?;
    operator.fleet.wait_for_zookeeper(true)?;
    operator
        .observer
        .expect(ADDRESS, &[host], change, started)
        .map(drop)
}
