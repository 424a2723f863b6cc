//! The time that a returning region needs for the bans and keys that were made without it.

use std::{net::Ipv4Addr, time::Instant};

use anyhow::{Context as _, Result, ensure};

use super::{wait_for_status, write_keys};
use crate::{
    clock,
    finding::{ANY, Finding},
    progress,
    traffic::probe::{EFFECT_WITHIN, Probe},
    world::{
        Region::{self, Ap, Eu, Us},
        World,
    },
};

/// Number of bans, and of keys.
const ENTRIES: u32 = 10_000;
/// The first banned address.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 19, 64, 0);
/// Distance between the entries that are tried on every host.
const SAMPLE_STEP: usize = 500;

/// Measures from the end of the cut until every host enforces a sample, and `ap` has listed all entries.
pub(super) fn measure(world: &mut World) -> Result<[Finding; 3]> {
    let customers = Vec::from_iter((0..ENTRIES).map(|number| format!("late-{number}")));
    let addresses =
        (0..ENTRIES).map(|number| Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + number));
    let sample = addresses.clone().step_by(SAMPLE_STEP);
    let probes: Vec<Probe> = sample
        .map(|address| Probe::new(&world.fleet.plan, address))
        .collect::<Result<_>>()?;
    write_keys(world, &customers)?;
    world.write(
        "bans.txt",
        &String::from_iter(addresses.map(|address| format!("{address}\n"))),
    )?;
    let before = count_entries(world, Ap)?;
    let all = before.map(|count| count + ENTRIES as usize);

    let cut = world.cut(Ap)?;
    progress::step("backlog", || {
        world.run(Us, "ban --file bans.txt --for 1day")?;
        world.report(Us, "key import keys.csv")?;
        wait_for_entries(world, Eu, all)
    })?;
    ensure!(count_entries(world, Ap)? == before, "ap is not cut off");
    world.heal(cut)?;
    let healed = Instant::now();
    let row = |what: &str| {
        let time = healed.elapsed().as_secs_f64() * 1e3;
        Finding::new(format!("return: {what}"), time, ANY, "ms")
    };
    progress::step("return", || {
        for probe in &probes {
            probe.wait_until_dropped()?;
        }
        let bans = row(&format!("{ENTRIES} bans hold"));
        for customer in customers.iter().step_by(SAMPLE_STEP) {
            wait_for_status(world, "/keyed", customer, 200)?;
        }
        let keys = row(&format!("{ENTRIES} keys hold too"));
        wait_for_entries(world, Ap, all)?;
        Ok([bans, keys, row("`weir` has listed them all")])
    })
}

/// Returns the numbers of bans and of keys that a region stores.
fn count_entries(world: &World, region: Region) -> Result<[usize; 2]> {
    let count = |command: &str, key: &str| {
        let listing = world.report(region, &format!("{command} --region {region}"))?;
        listing[key]
            .as_array()
            .map(Vec::len)
            .with_context(|| format!("no {key} in {listing}"))
    };
    Ok([count("bans", "bans")?, count("key list", "keys")?])
}

fn wait_for_entries(world: &World, region: Region, expected: [usize; 2]) -> Result<()> {
    let what = format!("{expected:?} bans and keys in {region}");
    clock::wait_for(&what, EFFECT_WITHIN, || {
        (count_entries(world, region).ok()? == expected).then_some(())
    })
}
