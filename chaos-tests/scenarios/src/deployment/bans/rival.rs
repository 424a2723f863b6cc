//! The time from CrowdSec's decisions to drops on three hosts: with its firewall bouncer and nftables on each
//! host, and with one custom bouncer and Weir.

use std::{
    fs,
    net::Ipv4Addr,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use weir_reference::rng::Rng;

use super::{crowdsec::CrowdSec, probe::Probe, programs::Server, test::Findings};
use crate::{fleet::Fleet, progress};

/// The interval at which the firewall bouncer asks for decisions by default.
const DEFAULT_INTERVAL_MS: u64 = 10_000;
/// Number of single decisions that are timed.
const SINGLE_DECISIONS: u8 = 12;
/// Number of decisions of the import.
const IMPORTED: u32 = 100_000;
/// Number of imported addresses that are probed. They are spread evenly, and include the last one.
const PROBED: u32 = 100;

/// Starts the bouncers of one side.
type Start = fn(&Fleet, &CrowdSec<'_>) -> Result<Vec<Server>>;

/// Measures both sides, each with a new database.
pub(super) fn measure(fleet: &Fleet, directory: &Path, findings: &Findings) -> Result<()> {
    let weir: Start = |_, crowdsec| Ok(vec![crowdsec.start_custom_bouncer()?]);
    for (subnet, side, start) in [
        (10, "nftables", firewall_bouncers as Start),
        (20, "Weir", weir),
    ] {
        progress::step(side, || {
            let crowdsec = CrowdSec::start(fleet, &directory.join(side))?;
            let probes = |subnet, count| {
                let address = |last| Ipv4Addr::new(198, 19, subnet, last);
                let probes = (1..=count).map(|last| Probe::new(&fleet.plan, address(last)));
                probes.collect::<Result<Vec<_>>>()
            };
            let _bouncers = start(fleet, &crowdsec)?;
            let delays = time_single(&crowdsec, &probes(subnet, SINGLE_DECISIONS)?)?;
            findings.delay(
                format!("{side}: one decision, median"),
                delays[delays.len() / 2],
            );
            findings.delay(
                format!("{side}: one decision, slowest"),
                delays[delays.len() - 1],
            );
            let (stored, in_force) = time_import(&crowdsec, &probes(subnet + 1, PROBED as u8)?)?;
            findings.delay(
                format!("{side}: cscli imports {IMPORTED} decisions"),
                stored,
            );
            findings.delay(
                format!("{side}: from then until all are in force"),
                in_force,
            );
            Ok(())
        })?;
    }
    Ok(())
}

fn firewall_bouncers(fleet: &Fleet, crowdsec: &CrowdSec<'_>) -> Result<Vec<Server>> {
    let start = |site| {
        let mut bouncer =
            crowdsec.bouncer("crowdsec-firewall-bouncer", site, "mode: nftables\n")?;
        let log = format!("{}-bouncer.log", site.name);
        Server::start(&mut bouncer, &crowdsec.directory.join(log))
    };
    fleet.plan.hosts.iter().map(start).collect()
}

/// Returns the sorted times from the end of `cscli decisions add` until all hosts drop.
fn time_single(crowdsec: &CrowdSec<'_>, probes: &[Probe]) -> Result<Vec<Duration>> {
    let mut rng = Rng::new(1);
    let mut delays = Vec::new();
    for probe in probes {
        // Without a pause, each decision would come just after the bouncers have asked.
        thread::sleep(rng.up_to_ms(DEFAULT_INTERVAL_MS));
        crowdsec.cscli(&format!("decisions add --ip {}", probe.address))?;
        delays.push(probe.wait_until_dropped()?);
    }
    delays.sort_unstable();
    Ok(delays)
}

/// Returns the time that an import takes, and the further time until all hosts drop all probes.
fn time_import(crowdsec: &CrowdSec<'_>, probes: &[Probe]) -> Result<(Duration, Duration)> {
    // The other addresses are never used. No two are neighbours, so that nftables cannot merge them.
    let unused =
        |number: u32| Ipv4Addr::from_bits(Ipv4Addr::new(100, 64, 0, 0).to_bits() + 2 * number);
    let stride = IMPORTED / PROBED;
    let lines = (1..=IMPORTED).map(|number| match number % stride {
        0 => format!("{}\n", probes[(number / stride - 1) as usize].address),
        _ => format!("{}\n", unused(number)),
    });
    let list = format!("value\n{}", lines.collect::<String>());
    fs::write(crowdsec.directory.join("import.csv"), list)?;
    let begun = Instant::now();
    crowdsec.cscli("decisions import --input import.csv --duration 1h")?;
    let stored = begun.elapsed();
    for probe in probes {
        probe.wait_until_dropped()?;
    }
    Ok((stored, begun.elapsed() - stored))
}
