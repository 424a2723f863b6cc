//! Cost of a daemon without traffic, in a fleet of three hosts with limits.

use std::{fs, time::Duration};

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;
use weir_chaos::{
    clock,
    fleet::{Plan, Setup, Timing, plan::INTERFACE},
    interrupt, process, progress,
};

/// Hosts of the fleet.
const HOSTS: usize = 3;
/// ZooKeeper servers.
const SERVERS: usize = 1;
/// Time until the costs of the start are over and histories and tables have their first entries.
const SETTLED_AFTER_MS: u64 = 5_000;

/// Options of the measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub limits: usize,
    pub length: Duration,
}

/// Cost of one daemon.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Cost {
    pub host: String,
    pub leads: bool,
    /// Resident memory at the end, in MiB.
    pub resident_mib: f64,
    /// Peak of the resident memory, in MiB.
    pub peak_mib: f64,
    /// Load of one CPU in percent: user and system time of all threads.
    pub cpu_percent: f64,
}

/// Measures every daemon of an idle fleet.
pub(crate) fn run(options: Options) -> Result<Vec<Cost>> {
    let setup = Setup {
        limits: Some(limits_file(options.limits)),
        // The ZooKeeper client wakes up twenty times during a session, so the shortest one would quadruple that.
        timing: Timing::DAEMON_DEFAULTS,
        ..Setup::new(Plan::of_this_process("idle", HOSTS, 1, SERVERS)?)
    };
    let fleet = setup.build()?;
    progress::step("settling", || {
        fleet.settle()?;
        wait(SETTLED_AFTER_MS)
    })?;
    let leader = fleet.leader()?;
    let pids = fleet.pids().into_iter().collect::<Option<Vec<_>>>();
    let pids = pids.context("a daemon does not run")?;
    let used = || {
        pids.iter()
            .map(|pid| cpu_seconds(*pid))
            .collect::<Result<Vec<_>>>()
    };
    let (begun, before) = (clock::boot_time(), used()?);
    progress::step("measuring", || {
        wait(u64::try_from(options.length.as_millis())?)
    })?;
    let (passed, after) = ((clock::boot_time() - begun).as_secs_f64(), used()?);
    ensure!(
        leader == fleet.leader()?,
        "the leader changed during the measurement"
    );
    let mib =
        |pid: u32, name| Ok::<_, anyhow::Error>(process::memory_kib(pid, name)? as f64 / 1024.0);
    let hosts = fleet
        .plan
        .hosts
        .iter()
        .zip(pids.iter().copied())
        .enumerate();
    hosts
        .map(|(host, (site, pid))| {
            Ok(Cost {
                host: site.name.clone(),
                leads: host == leader,
                resident_mib: mib(pid, "VmRSS")?,
                peak_mib: mib(pid, "VmHWM")?,
                cpu_percent: 100.0 * (after[host] - before[host]) / passed,
            })
        })
        .collect()
}

fn wait(ms: u64) -> Result<()> {
    clock::sleep_until(clock::this_bin() + ms);
    Ok(interrupt::check()?)
}

/// Returns the CPU time of all threads of a process, in seconds.
fn cpu_seconds(pid: u32) -> Result<f64> {
    let mut sum = Duration::ZERO;
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let thread = thread?.file_name().to_string_lossy().parse()?;
        sum += process::thread_time(thread)?;
    }
    Ok(sum.as_secs_f64())
}

/// Returns the figures as a table.
pub(crate) fn markdown(options: Options, costs: &[Cost]) -> String {
    let mut table = format!(
        "{} limits on {INTERFACE}, no packets, a tick of {} ms, over {} s:\n\n\
         | daemon | resident, MiB | most, MiB | of one CPU |\n| --- | --- | --- | --- |\n",
        options.limits,
        Timing::default().tick.as_millis(),
        options.length.as_secs()
    );
    for cost in costs {
        let role = if cost.leads { "the leader" } else { "a member" };
        table += &format!(
            "| {role} | {:.1} | {:.1} | {:.2} % |\n",
            cost.resident_mib, cost.peak_mib, cost.cpu_percent
        );
    }
    table
}

fn limits_file(limits: usize) -> String {
    let mut text = format!("version = 1\n\n[fleet]\nmax_members = {HOSTS}\n");
    for number in 0..limits {
        // The number of limits for any destination is small.
        text += &format!(
            "\n[[limit]]\nname  = \"limit-{number}\"\nto    = [\"203.0.{}.{}\"]\nproto = \"udp\"\n\
             rate  = \"{}k packets/s\"\npromise = \"strict\"\n",
            number / 256,
            number % 256,
            10 + number
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_file_is_valid() {
        let policy = weir_language::parse(&limits_file(100)).unwrap();
        assert_eq!(policy.limits.len(), 100);
    }
}
