//! Failures and planned restarts of Weir that must cost no packet within a host's share.

use std::{fs, path::Path, thread, time::Duration};

use anyhow::{Context as _, Result};

use super::{
    options::Options,
    reading::while_reading,
    testbed::{RATE, packets},
};
use crate::{
    clock,
    finding::{Finding, MORE},
    fleet::{Fleet, plan::LIMITED_PORT},
    interrupt::Flag,
    priority, progress,
    series::Series,
    stage::Stage,
};

pub(super) const HOSTS: usize = 3;
/// The clients' packets a second at each host: a quarter of the budget in all.
const LOAD: f64 = RATE / 4.0 / HOSTS as f64;
/// The time in which the last packets arrive, and in which shares follow new traffic.
const SETTLING: Duration = Duration::from_millis(700);
/// The number of threads that keep the processors busy.
const BUSY_THREADS: usize = 4;

pub(super) fn short(fleet: &mut Fleet, _: &Path, _: &Options) -> Result<Vec<Finding>> {
    let mut stage = prepare(fleet, "keep")?;
    let outage = Duration::from_secs(6);
    lost(
        fleet,
        &mut stage,
        LOAD,
        "all daemons and ZooKeeper",
        |fleet| down(fleet, &[0, 1, 2], true, outage),
    )
    .map(Vec::from)
}

pub(super) fn minutes(fleet: &mut Fleet, _: &Path, _: &Options) -> Result<Vec<Finding>> {
    let mut stage = prepare(fleet, "keep")?;
    let minute = Duration::from_secs(60);
    let findings = [
        lost(fleet, &mut stage, LOAD, "a follower", |fleet| {
            down(fleet, &[(fleet.leader()? + 1) % HOSTS], false, minute)
        })?,
        lost(
            fleet,
            &mut stage,
            LOAD,
            "the leader and ZooKeeper",
            |fleet| down(fleet, &[fleet.leader()?], true, minute),
        )?,
        lost(
            fleet,
            &mut stage,
            LOAD,
            "all daemons and ZooKeeper",
            |fleet| down(fleet, &[0, 1, 2], true, minute),
        )?,
        progress::step("a flood", || excess(fleet, &mut stage, RATE, RATE / 4.0))?,
    ];
    Ok(findings.concat())
}

pub(super) fn planned(fleet: &mut Fleet, _: &Path, _: &Options) -> Result<Vec<Finding>> {
    let mut stage = prepare(fleet, "floor")?;
    let in_turn = |fleet: &mut Fleet, restart: fn(&mut Fleet, usize) -> Result<()>| {
        beside_busy_processors(|| {
            (0..HOSTS).try_for_each(|host| restart(fleet, host).and_then(|()| fleet.settle()))
        })
    };
    let findings = [
        lost(fleet, &mut stage, LOAD, "other programs", |fleet| {
            in_turn(fleet, Fleet::upgrade_programs)
        })?,
        lost(fleet, &mut stage, LOAD, "another `management`", |fleet| {
            in_turn(fleet, |fleet, host| fleet.open_for_management(host, 51_820))
        })?,
    ];
    Ok(findings.concat())
}

/// Applies one limit, whose burst outlasts a stall of the sender.
fn prepare(fleet: &Fleet, on_expiry: &str) -> Result<Stage> {
    let text = format!(
        "version = 2\n\n[fleet]\nmax_members = 64\n\n[[limit]]\nname = \"service\"\nproto = \"udp\"\nports = [{LIMITED_PORT}]\n\
         rate = \"{RATE} packets/s\"\nburst = \"{} packets\"\non_expiry = \"{on_expiry}\"\n",
        RATE / 4.0
    );
    fs::write(fleet.limits_file(), text)?;
    fleet
        .operator
        .change(0, &["apply", &fleet.limits_file().display().to_string()])?;
    fleet.settle()?;
    Stage::set(&fleet.plan, &packets()?)
}

/// Kills daemons, and ZooKeeper too if that is wanted. Starts them again after the outage.
pub(super) fn down(
    fleet: &mut Fleet,
    hosts: &[usize],
    has_zookeeper: bool,
    outage: Duration,
) -> Result<()> {
    let servers = if has_zookeeper {
        0..fleet.ensemble.len()
    } else {
        0..0
    };
    servers
        .clone()
        .try_for_each(|server| fleet.ensemble.kill(server))?;
    hosts.iter().try_for_each(|host| fleet.kill(*host))?;
    pass(outage)?;
    hosts.iter().try_for_each(|host| fleet.start(*host))?;
    servers
        .into_iter()
        .try_for_each(|server| fleet.ensemble.start(server))?;
    fleet.settle()
}

/// Counts the packets that clients send and lose during an event, at this rate for each host.
pub(super) fn lost(
    fleet: &mut Fleet,
    stage: &mut Stage,
    rate: f64,
    what: &str,
    event: impl FnOnce(&mut Fleet) -> Result<()>,
) -> Result<[Finding; 2]> {
    let begin = clock::this_bin();
    stage.shape(&[rate; HOSTS]);
    progress::step(what, || {
        while_reading(
            || stage.read(),
            || pass(SETTLING).and_then(|()| event(fleet)),
        )
    })?;
    stage.shape(&[0.0; HOSTS]);
    pass(SETTLING)?;
    stage.read()?;
    let sum = |series: &Series| series.sum(begin..clock::this_bin()) as f64;
    let (offered, admitted): (f64, f64) = (
        stage.offered().map(sum).sum(),
        stage.admitted().map(sum).sum(),
    );
    Ok([
        Finding::new(format!("{what}: sent"), offered, (1.0, MORE), "packets"),
        Finding::new(
            format!("{what}: lost"),
            offered - admitted,
            (0.0, 0.0),
            "packets",
        ),
    ])
}

/// Floods a fleet in which one daemon is dead, and compares the excess with the one that `weir status` names.
pub(super) fn excess(
    fleet: &mut Fleet,
    stage: &mut Stage,
    rate: f64,
    burst: f64,
) -> Result<[Finding; 2]> {
    const FLOOD: Duration = Duration::from_secs(10);
    stage.shape(&[2.5 * rate / HOSTS as f64; HOSTS]);
    let (named, bins) = while_reading(
        || stage.read(),
        || {
            pass(3 * SETTLING)?;
            let leader = fleet.leader()?;
            fleet.kill((leader + 1) % HOSTS)?;
            pass(fleet.timing.recovery())?;
            let begin = clock::this_bin();
            pass(FLOOD)?;
            let named = fleet
                .operator
                .status(leader)?
                .limits
                .first()
                .context("the fleet has no limit")?
                .largest_excess;
            Ok((named, begin..clock::this_bin()))
        },
    )?;
    stage.shape(&[0.0; HOSTS]);
    let excess = stage
        .admitted()
        .map(|series| series.rate(bins.clone()))
        .sum::<f64>()
        - rate;
    // The buckets may be full at the beginning.
    let bursts = 2.0 * burst / FLOOD.as_secs_f64();
    Ok([
        Finding::new(
            "the kept share in `weir status`",
            named,
            (rate / HOSTS as f64 - 1.0, rate / 2.0),
            "packets/s",
        ),
        Finding::new(
            "excess in a flood",
            excess,
            (0.0, named + bursts),
            "packets/s",
        ),
    ])
}

fn beside_busy_processors(act: impl FnOnce() -> Result<()>) -> Result<()> {
    let is_over = Flag::default();
    thread::scope(|scope| {
        let spin = || {
            priority::run_as_ordinary_program()?;
            while !is_over.is_raised() {
                std::hint::spin_loop()
            }
            Ok(())
        };
        let threads = [(); BUSY_THREADS].map(|()| scope.spawn(spin));
        let result = is_over.raise_after(act);
        let spun = threads.map(|thread| thread.join().expect("the loop cannot panic"));
        spun.into_iter().chain([result]).collect()
    })
}

pub(super) fn pass(time: Duration) -> Result<()> {
    clock::wait_until(clock::boot_time() + time)
}
