//! The speed of bans: their spread, a large import, and their end without a daemon.

use std::{fmt::Write as _, fs, net::Ipv4Addr, path::Path};

use anyhow::Result;

use super::{
    faults::{Victim, play},
    judge::Verdict,
    observer::Observer,
    operator::{ADDRESS, NETWORK, Operator},
};
use crate::{
    clock, command,
    finding::{ANY, Finding},
    fleet::Fleet,
    progress,
    scenario::Options,
    series::Bin,
    traffic::SourcePool,
};

/// Number of bans in the import.
const IMPORTED: u32 = 100_000;
/// The first of the imported addresses that send nothing.
const FIRST_SILENT: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 0);

pub(in crate::scenario) fn measure(
    fleet: &mut Fleet,
    _: &Path,
    options: &Options,
) -> Result<Vec<Finding>> {
    let observer = Observer::start(&fleet.plan, &[ADDRESS, NETWORK])?;
    let mut operator = Operator { fleet, observer };
    let mut findings = progress::step("single bans", || spread(&mut operator, options.events))?;
    for change in [Verdict::Drop, Verdict::Pass] {
        progress::step("an end without a daemon", || {
            play(&mut operator, Victim::Follower, change)
        })?;
    }
    progress::step("settling", || operator.fleet.settle())?;
    findings.extend(progress::step("import", || import(&mut operator))?);
    findings.extend(operator.observer.finish()?);
    Ok(findings)
}

fn spread(operator: &mut Operator<'_>, bans: usize) -> Result<Vec<Finding>> {
    let hosts = operator.running().into_iter().cycle();
    let tick_ms = usize::try_from(operator.fleet.timing.tick.as_millis())?;
    let mut times = Vec::new();
    for (index, host) in hosts.take(bans).enumerate() {
        // Commands would otherwise all begin at the same point between two ticks.
        clock::sleep_until(clock::this_bin() + (index * tick_ms / bans) as Bin);
        let ban = operator.set(ADDRESS, Verdict::Drop, host)?;
        times.push(ban.followed - ban.begun);
        operator.set(ADDRESS, Verdict::Pass, host)?;
    }
    times.sort_unstable();
    let percentile = |(name, percent): (&str, usize)| {
        let time = times.get((bans * percent).div_ceil(100).saturating_sub(1));
        let what = format!("from `weir ban` until all hosts drop, {name}");
        Finding::new(what, time.map(|time| *time as f64), ANY, "ms")
    };
    Ok([("median", 50), ("p99", 99)].map(percentile).into())
}

/// Bans many single addresses with one command. The sources of [`NETWORK`] are a sample of them, spread over the
/// whole file, and the last in the order of addresses.
fn import(operator: &mut Operator<'_>) -> Result<Vec<Finding>> {
    let sample: SourcePool = NETWORK.sources.parse()?;
    let sampled = u32::try_from(sample.len())?;
    let mut text = String::new();
    let step = IMPORTED / sampled;
    for index in (0..IMPORTED).rev() {
        let address = match index % step {
            0 if index / step < sampled => sample.address(index / step),
            _ => Ipv4Addr::from_bits(FIRST_SILENT.to_bits() + index),
        };
        writeln!(text, "{address}")?;
    }
    let file = operator.fleet.limits_file().with_file_name("import.txt");
    fs::write(&file, text)?;

    let hosts = operator.running();
    let gaps = |fleet: &Fleet| -> Result<f64> {
        let each = hosts
            .iter()
            .map(|host| fleet.metric(*host, "weir_commit_gaps_total"));
        each.sum()
    };
    let gaps_before = gaps(operator.fleet)?;
    let begun = clock::this_bin();
    let mut weir = operator.fleet.operator.weir(0);
    command::run(weir.args(["ban", "--for", "1h", "--file"]).arg(&file))?;
    operator.observer.release(NETWORK, &hosts, begun)?;
    let followed = operator
        .observer
        .expect(NETWORK, &hosts, Verdict::Drop, begun)?;
    // Each source of the sample sends once in this many bins, so its ban may have come that much later.
    let time = followed - begun + sample.len();
    let missed = gaps(operator.fleet)? - gaps_before;
    Ok(vec![
        Finding::new("100,000 bans in force on all hosts", time as f64, ANY, "ms"),
        Finding::new("missed ticks meanwhile", missed, ANY, "ticks"),
    ])
}
