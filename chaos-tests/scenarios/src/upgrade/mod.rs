//! Upgrades from the last release, host by host and as the manual describes them.

mod closing;
mod customers;
mod datagrams;
mod peers;
mod regions;
mod stranger;

use std::{net::Ipv4Addr, path::Path, time::Duration};

use anyhow::{Context as _, Result};
use serde_json::Value;
use weir_chaos_arguments::upgrade::{Part, UpgradeTest};

use crate::{
    finding::Finding,
    fleet::Timing,
    progress,
    world::{Region, World, poll},
};

/// Strict limits refuse if a restart outlasts the lease, and an unoptimised daemon needs more than the default 2 s for it.
const DEVELOPMENT_TIMING: Timing = Timing {
    tick: Duration::from_millis(250),
    lease: Duration::from_secs(6),
    session: Duration::from_secs(8),
};
/// The address that is banned before the upgrade.
const BANNED: Ipv4Addr = Ipv4Addr::new(198, 19, 3, 1);
/// The pause after each host, in addition to the time for which it abstains as a voter.
const MARGIN: Duration = Duration::from_secs(1);
/// The directory that gets the logs of all programs.
const LOGS: &str = "target/upgrade";

/// Upgrades from the programs beside `former_daemon` to those of this build.
pub(crate) fn test(
    former_daemon: &Path,
    options: &UpgradeTest,
    findings: &mut Vec<Finding>,
) -> Result<()> {
    let timing = match options.development {
        true => DEVELOPMENT_TIMING,
        false => Timing::DAEMON_DEFAULTS,
    };
    for part in options
        .only
        .map_or(vec![Part::Closing, Part::Regions], |part| vec![part])
    {
        let (name, layout) = match part {
            Part::Closing => ("closing", closing::LAYOUT),
            Part::Regions => ("regions", regions::LAYOUT),
        };
        let mut world = World::start_from(layout, timing, Some(former_daemon))?;
        let logs = Path::new(LOGS).join(name);
        let ended = match part {
            Part::Closing => closing::run(&mut world, &logs, findings),
            Part::Regions => regions::run(&mut world, findings),
        };
        world.fleet.keep_logs(&logs)?;
        progress::note(&format!("the logs are in {}", logs.display()));
        ended?;
    }
    Ok(())
}

/// Waits until a region's status reports that the next round is safe, and `is_reached` accepts its `security`.
fn wait_until_safe(world: &World, region: Region, is_reached: fn(&Value) -> bool) -> Result<()> {
    let mut security = Value::Null;
    poll(&format!("the end of the round in {region}"), || {
        security = world.report(region, "status").ok()?["security"].take();
        (security["is_settled"] == true && is_reached(&security)).then_some(())
    })
    .with_context(|| format!("the status has {security}"))
}

/// Waits until a region's status reports that it is closed, and that the next round is safe.
fn wait_until_closed(world: &World, region: Region) -> Result<()> {
    wait_until_safe(world, region, |security| security["is_closed"] == true)
}

/// Returns a count that must be 0.
fn none(what: &str, count: usize) -> Finding {
    Finding::new(what, count as f64, (0.0, 0.0), "")
}
