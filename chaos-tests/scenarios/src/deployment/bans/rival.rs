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

use super::{crowdsec::CrowdSec, test::Findings};
use crate::{fleet::Fleet, interrupt, process::Server, progress, traffic::probe::Probe};

/// The interval at which the firewall bouncer asks for decisions by default.
const DEFAULT_INTERVAL_MS: u64 = 10_000;
/// Number of single decisions that are timed.
const SINGLE_DECISIONS: u8 = 12;
/// Number of decisions that are in force at once.
const IMPORTED: usize = 100_000;
/// Maximum number of decisions in one call of `cscli`. With all at once, it fails with "database is locked".
const DECISIONS_PER_IMPORT: usize = 5_000;
/// Number of imported addresses that are probed.
const PROBED: u8 = 100;
/// Maximum time for a side to put the imported decisions in force. A slower one is reported as not measured.
const IMPORTED_WITHIN: Duration = Duration::from_secs(360);
/// The pause between two probes during that time.
const PROBE_PAUSE: Duration = Duration::from_millis(100);

/// Starts the bouncers of one side.
type Start = fn(&Fleet, &CrowdSec<'_>) -> Result<Vec<Server>>;

/// Measures both sides. Each measurement has a new database.
pub(super) fn measure(fleet: &Fleet, directory: &Path, findings: &Findings) -> Result<()> {
    let weir: Start = |_, crowdsec| Ok(vec![crowdsec.start_custom_bouncer()?]);
    let probes = |subnet, count| {
        let probe = |last| Probe::new(&fleet.plan, Ipv4Addr::new(198, 19, subnet, last));
        (1..=count).map(probe).collect::<Result<Vec<_>>>()
    };
    for (subnet, side, start) in [(10, "Weir", weir), (20, "nftables", firewall_bouncers)] {
        progress::step(&format!("{side}, single decisions"), || {
            let crowdsec = CrowdSec::start(fleet, &directory.join(format!("{side}-single")))?;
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
            Ok(())
        })?;
        progress::step(&format!("{side}, many decisions"), || {
            let crowdsec = CrowdSec::start(fleet, &directory.join(format!("{side}-many")))?;
            let probes = probes(subnet + 1, PROBED)?;
            // The bouncers start afterwards, so that the time of `cscli` does not count.
            import(&crowdsec, &probes)?;
            let begun = Instant::now();
            let _bouncers = start(fleet, &crowdsec)?;
            let what = format!("{side}: {IMPORTED} decisions, from the bouncers' start");
            findings.delay_within(what, time_all(&probes, begun)?, IMPORTED_WITHIN);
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

/// Adds [`IMPORTED`] decisions, with those for the probes spread evenly among them.
fn import(crowdsec: &CrowdSec<'_>, probes: &[Probe]) -> Result<()> {
    // No two of the other addresses are neighbours, so that nftables cannot merge them.
    let first_unused = Ipv4Addr::new(100, 64, 0, 0).to_bits();
    let stride = IMPORTED / probes.len();
    let addresses = (1..=IMPORTED).map(|number| match number % stride {
        0 => probes[number / stride - 1].address,
        _ => Ipv4Addr::from_bits(first_unused + 2 * number as u32),
    });
    let lines = Vec::from_iter(addresses.map(|address| format!("{address}\n")));
    for part in lines.chunks(DECISIONS_PER_IMPORT) {
        fs::write(
            crowdsec.directory.join("import.csv"),
            format!("value\n{}", part.concat()),
        )?;
        crowdsec.cscli("decisions import --input import.csv --duration 1h")?;
    }
    Ok(())
}

/// Returns the time from `begun` until all hosts drop all probes; `None` if it exceeds [`IMPORTED_WITHIN`].
fn time_all(probes: &[Probe], begun: Instant) -> Result<Option<Duration>> {
    for probe in probes {
        while !probe.is_dropped_by_all()? {
            interrupt::check()?;
            if begun.elapsed() > IMPORTED_WITHIN {
                return Ok(None);
            }
            thread::sleep(PROBE_PAUSE);
        }
    }
    Ok(Some(begun.elapsed()))
}
