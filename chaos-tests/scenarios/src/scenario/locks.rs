//! Hand-overs of a lock while its holder has faults. Host n reaches only ZooKeeper server n, so a holder cannot
//! avoid the fault of its server.

use std::{net::Ipv4Addr, path::Path, thread, time::Duration};

use anyhow::{Context as _, Result};

use super::{
    lock_holders::{Holders, hand_overs, overlap},
    options::Options,
};
use crate::{
    clock,
    finding::{Finding, MORE, OF_OVERLAP},
    fleet::{Fleet, NetworkFault, NetworkFaultKind},
    progress,
};

/// Number of hand-overs after each fault.
const HAND_OVERS: usize = 50;
/// Time after which the servers have ended a silent session of locks. They grant at most 10 s.
const SESSION_END: Duration = Duration::from_secs(13);
/// Time for which a fault goes on after the next holder has begun, so that an overlap shows.
const AFTERMATH: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(120);
/// Number of runs that measure the time for a free lock, and the bar for their median.
const FREE_RUNS: usize = 21;
const FREE_MS_MAX: f64 = 50.0;

/// A fault of the holder's host, of its server, or of the other servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    FollowerCutOff,
    LeaderCutOff,
    HostCutOff,
    LeaderKilled,
    FollowerPaused,
    MajorityPaused,
    DaemonKilled,
    DaemonPaused,
    DaemonRestarted,
}

const FAULTS: [Fault; 9] = [
    Fault::FollowerCutOff,
    Fault::LeaderKilled,
    Fault::DaemonRestarted,
    Fault::HostCutOff,
    Fault::LeaderCutOff,
    Fault::FollowerPaused,
    Fault::DaemonKilled,
    Fault::MajorityPaused,
    Fault::DaemonPaused,
];

pub(super) fn cut_off(fleet: &mut Fleet, _: &Path, _: &Options) -> Result<Vec<Finding>> {
    run(fleet, &[Fault::FollowerCutOff])
}

pub(super) fn all_faults(fleet: &mut Fleet, _: &Path, options: &Options) -> Result<Vec<Finding>> {
    let faults: Vec<Fault> = FAULTS.into_iter().cycle().take(options.events).collect();
    run(fleet, &faults)
}

fn run(fleet: &mut Fleet, faults: &[Fault]) -> Result<Vec<Finding>> {
    let free_ms = progress::step("free lock", || time_for_a_free_lock(fleet))?;
    let hosts = 0..fleet.plan.hosts.len();
    let pins = hosts.map(|host| NetworkFault {
        from: vec![fleet.plan.hosts[host].v4()],
        to: servers(fleet, |server| server != host),
        how: NetworkFaultKind::Reset(10_000),
    });
    let pins = pins.collect();
    fleet.network.add_faults(pins)?;
    let holders = Holders::start(fleet)?;
    let mut needlessly_stopped = 0_u32;
    for fault in faults {
        let has_survived = progress::step(&format!("{fault:?}"), || play(*fault, fleet, &holders))?;
        needlessly_stopped += u32::from(*fault == Fault::DaemonRestarted && !has_survived);
    }
    let lines = holders.lines();
    let least = (faults.len() * HAND_OVERS) as f64;
    let mut findings = vec![
        Finding::new(
            "one command at a time",
            overlap(&lines),
            (0.0, 0.0),
            OF_OVERLAP,
        ),
        Finding::new(
            "hand-overs",
            hand_overs(&lines) as f64,
            (least, MORE),
            "times",
        ),
        Finding::new(
            "`weir lock` of a free lock, median",
            free_ms,
            (0.0, FREE_MS_MAX),
            "ms",
        ),
    ];
    if faults.contains(&Fault::DaemonRestarted) {
        let stopped = f64::from(needlessly_stopped);
        findings.push(Finding::new(
            "a restart of the daemon stops a command",
            stopped,
            (0.0, 0.0),
            "times",
        ));
    }
    Ok(findings)
}

/// Returns the median time from the start of `weir lock` to its exit, in milliseconds.
fn time_for_a_free_lock(fleet: &Fleet) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..FREE_RUNS {
        let begun = clock::boot_time();
        fleet.operator.run(0, &["lock", "free", "--", "true"])?;
        times.push(clock::boot_time() - begun);
    }
    times.sort();
    Ok(times[FREE_RUNS / 2].as_secs_f64() * 1_000.0)
}

/// Lets a command hold the lock through a fault, then waits for hand-overs. Returns true if the command ran
/// until the end of the fault.
fn play(fault: Fault, fleet: &mut Fleet, holders: &Holders) -> Result<bool> {
    fleet.ensemble.wait_until_serving()?;
    let leader = fleet.ensemble.leader().context("no server leads")?;
    let host = match fault {
        Fault::LeaderCutOff | Fault::LeaderKilled | Fault::MajorityPaused => leader,
        _ => (leader + 1) % fleet.ensemble.len(),
    };
    holders.stay(host)?;
    // A command that ends by itself writes two lines.
    let fence = clock::wait_for("the host to hold the lock", TIMEOUT, || {
        match holders.lines()[..] {
            [.., first, _, last] if first.fence == last.fence && last.host == host => {
                Some(last.fence)
            }
            _ => None,
        }
    })?;
    let ticket = begin(fault, host, fleet)?;
    if matches!(fault, Fault::MajorityPaused | Fault::DaemonRestarted) {
        thread::sleep(SESSION_END);
    } else {
        let has_passed = || holders.lines().iter().any(|line| line.fence > fence);
        clock::wait_for("the next holder", TIMEOUT, || has_passed().then_some(()))?;
    }
    let before = holders.lines().len();
    thread::sleep(AFTERMATH);
    let has_survived = holders.lines()[before..]
        .iter()
        .any(|line| line.fence == fence);
    holders.let_go(host);
    end(fault, host, fleet)?;
    ticket.map_or(Ok(()), |ticket| fleet.network.remove_faults(ticket))?;
    let wanted = hand_overs(&holders.lines()) + HAND_OVERS;
    clock::wait_for("hand-overs", TIMEOUT, || {
        (hand_overs(&holders.lines()) >= wanted).then_some(())
    })?;
    Ok(has_survived)
}

/// Begins a fault. Returns the ticket of a cut.
fn begin(fault: Fault, host: usize, fleet: &mut Fleet) -> Result<Option<usize>> {
    match fault {
        Fault::FollowerCutOff | Fault::LeaderCutOff => {
            return cut(servers(fleet, |server| server != host), host, fleet).map(Some);
        }
        Fault::HostCutOff => return cut(vec![fleet.plan.hosts[host].v4()], host, fleet).map(Some),
        Fault::LeaderKilled => fleet.ensemble.kill(host)?,
        Fault::FollowerPaused => fleet.ensemble.pause(host)?,
        Fault::MajorityPaused => {
            others(fleet, host).try_for_each(|server| fleet.ensemble.pause(server))?
        }
        Fault::DaemonKilled => fleet.kill(host)?,
        Fault::DaemonPaused => fleet.pause(host)?,
        Fault::DaemonRestarted => fleet.restart(host)?,
    }
    Ok(None)
}

fn end(fault: Fault, host: usize, fleet: &mut Fleet) -> Result<()> {
    match fault {
        Fault::LeaderKilled => fleet.ensemble.start(host),
        Fault::FollowerPaused => fleet.ensemble.resume(host),
        Fault::MajorityPaused => {
            others(fleet, host).try_for_each(|server| fleet.ensemble.resume(server))
        }
        Fault::DaemonKilled => fleet.start(host),
        Fault::DaemonPaused => fleet.resume(host),
        Fault::FollowerCutOff
        | Fault::LeaderCutOff
        | Fault::HostCutOff
        | Fault::DaemonRestarted => Ok(()),
    }
}

/// Drops all packets between some addresses and one server.
fn cut(addresses: Vec<Ipv4Addr>, server: usize, fleet: &mut Fleet) -> Result<usize> {
    let server = servers(fleet, |other| other == server);
    let directions = [(addresses.clone(), server.clone()), (server, addresses)];
    let faults = directions.map(|(from, to)| NetworkFault {
        from,
        to,
        how: NetworkFaultKind::Lose(100),
    });
    fleet.network.add_faults(faults.to_vec())
}

fn others(fleet: &Fleet, server: usize) -> impl Iterator<Item = usize> + use<> {
    (0..fleet.ensemble.len()).filter(move |other| *other != server)
}

fn servers(fleet: &Fleet, is_wanted: impl Fn(usize) -> bool) -> Vec<Ipv4Addr> {
    let all = fleet.plan.zookeeper_addresses().enumerate();
    all.filter_map(|(server, address)| is_wanted(server).then_some(address))
        .collect()
}
