//! The time from the start of a command until its change holds on all hosts. Commands run in each region in turn.

use std::{
    net::Ipv4Addr,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};

use super::{REQUESTS_FILE, median_and_p99, wait_for_status, write_keys};
use crate::{
    finding::{ANY, Finding},
    progress,
    traffic::probe::Probe,
    world::{Region, World, limits},
};

/// Makes the change with this number, and returns its time.
type Change = fn(&World, u8) -> Result<Duration>;

/// The kinds of changes. Overrides suspend the customers that have received keys before.
const KINDS: [(&str, Change); 5] = [
    ("ban", ban),
    ("key", add_key),
    ("override", suspend),
    ("limits file", apply_limits),
    ("requests file", apply_requests),
];

pub(super) fn measure(world: &World, events: u8) -> Result<Vec<Finding>> {
    let mut rows = Vec::new();
    for (kind, change) in KINDS {
        let time_ms = |event| Ok(change(world, event)?.as_secs_f64() * 1e3);
        let times = progress::step(kind, || (0..events).map(time_ms).collect())?;
        for (name, time) in ["median", "p99"].into_iter().zip(median_and_p99(times)) {
            let what = format!("{kind} in all regions, {name}");
            rows.push(Finding::new(what, time, ANY, "ms"));
        }
    }
    Ok(rows)
}

/// Runs a command, and returns the time from its start until `wait` ends. The command may end earlier or later.
fn time<T>(
    world: &World,
    event: u8,
    words: &str,
    wait: impl FnOnce() -> Result<T>,
) -> Result<Duration> {
    let region = Region::ALL[usize::from(event) % Region::ALL.len()];
    thread::scope(|scope| {
        let begun = Instant::now();
        let command = scope.spawn(|| world.run(region, words));
        let time = wait().map(|_| begun.elapsed());
        command
            .join()
            .map_err(|_| anyhow!("the command's thread panicked"))??;
        time
    })
}

fn customer(event: u8) -> String {
    format!("customer-{event}")
}

fn ban(world: &World, event: u8) -> Result<Duration> {
    let probe = Probe::new(&world.fleet.plan, Ipv4Addr::new(198, 19, 1, event))?;
    let words = format!("ban {} --for 1day", probe.address);
    time(world, event, &words, || probe.wait_until_dropped())
}

fn add_key(world: &World, event: u8) -> Result<Duration> {
    write_keys(world, &[customer(event)])?;
    time(world, event, "key import keys.csv", || {
        wait_for_status(world, "/keyed", &customer(event), 200)
    })
}

fn suspend(world: &World, event: u8) -> Result<Duration> {
    let words = format!("customer set partners/{} --suspend", customer(event));
    time(world, event, &words, || {
        wait_for_status(world, "/keyed", &customer(event), 403)
    })
}

fn apply_limits(world: &World, event: u8) -> Result<Duration> {
    let probe = Probe::new(&world.fleet.plan, Ipv4Addr::new(198, 19, 2, event))?;
    world.write("limits.toml", &limits::packets_file_blocking(probe.address))?;
    time(world, event, "apply limits.toml", || {
        probe.wait_until_dropped()
    })
}

fn apply_requests(world: &World, event: u8) -> Result<Duration> {
    let path = format!("/revision-{event}");
    let route = format!(
        "[[route]]\nname = \"marker\"\npath = \"{path}\"\nauth = []\nrespond = {{ status = 200 }}\n"
    );
    world.write("requests.toml", &format!("{REQUESTS_FILE}{route}"))?;
    time(world, event, "apply requests.toml", || {
        wait_for_status(world, &path, "anybody", 200)
    })
}
