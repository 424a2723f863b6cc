//! Changes of the regions file while links fail.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use weir_reference::rng::Rng;

use super::run::{Run, hold};
use crate::{
    clock,
    process::Server,
    world::{
        PORTIONS, Portions,
        Region::{self, Ap, Eu, Us},
    },
};

/// The portions before `ap` joins, and after it has left.
pub(super) const WITHOUT_AP: Portions = [60, 40, 0];
/// Each change, the region that is cut off, and the latest start of the cut in milliseconds after the change.
const CHANGES: [(Portions, Region, u64); 4] = [
    ([55, 35, 10], Ap, 0),
    ([20, 25, 55], Us, 400),
    ([30, 55, 15], Eu, 800),
    (WITHOUT_AP, Ap, 400),
];
/// Length of each cut. It outlasts leases, the timeouts of links, and a window of the brief quota.
const CUT: Duration = Duration::from_secs(8);
/// Time for which the last portions are measured.
const MEASURED: Duration = Duration::from_secs(10);
/// Time for the source to store a regions file.
const STORED_WITHIN: Duration = Duration::from_secs(30);

/// Adds `ap`, moves portions in every direction, and removes `ap`, which is still offered its traffic.
pub(super) fn run(run: &mut Run<'_>) -> Result<()> {
    run.note("ap joins");
    run.world.write_regions(Us, PORTIONS)?;
    run.world.run(Us, "apply regions.toml")?;
    run.world.run(Ap, "apply regions.toml")?;
    // Until it has the documents, it limits nothing.
    run.world.wait_until_settled(PORTIONS)?;
    run.load.add(run.world, Ap);
    run.settle(PORTIONS)?;

    let mut rng = Rng::new(run.options.seed);
    for (portions, region, latest_ms) in CHANGES {
        let delay = Duration::from_millis(rng.below(latest_ms + 1));
        let (cut, _command) = change_and_cut(run, portions, region, delay)?;
        hold(clock::this_bin(), CUT)?;
        if region.part(portions) > 0.0 {
            run.world.write_regions(Us, PORTIONS)?;
            let applied = run.world.run(Us, "apply regions.toml");
            ensure!(applied.is_err(), "portions change without {region}");
        }
        run.world.heal(cut)?;
        run.settle(portions)?;
    }
    let bins = hold(clock::this_bin(), MEASURED)?;
    run.judge_use(Us, WITHOUT_AP, &bins);
    run.judge_use(Eu, WITHOUT_AP, &bins);
    let admitted = run.load.packet_rate(Ap, &bins) + run.load.request_rate(Ap, &bins);
    ensure!(
        admitted == 0.0,
        "ap has left, but admits {admitted:.1} packets and requests a second"
    );
    Ok(())
}

/// Changes the portions, and cuts a region off at `delay` after the source has saved them. An earlier cut would make
/// the source refuse the file. Returns the ticket of the cut, and the command, which may still wait for the region.
pub(super) fn change_and_cut(
    run: &mut Run<'_>,
    portions: Portions,
    region: Region,
    delay: Duration,
) -> Result<(usize, Server)> {
    run.note(&format!(
        "portions change to {portions:?}, and {region} is cut off {} ms later",
        delay.as_millis()
    ));
    let world = &mut *run.world;
    world.write_regions(Us, portions)?;
    let [(_, state), _] = world.fleet.programs_of(world.hosts(Us).start)?;
    let record = state.join("world.json");
    let before = saved_serial(&record)?;
    let log = world.fleet.directory().join("apply.log");
    let command = Server::start(&mut world.weir(Us, "apply regions.toml")?, &log)?;
    clock::wait_for("a new record at the source", STORED_WITHIN, || {
        saved_serial(&record).ok().filter(|now| *now > before)
    })
    .with_context(|| fs::read_to_string(&log).unwrap_or_default())?;
    hold(clock::this_bin(), delay)?;
    Ok((world.cut(region)?, command))
}

/// Returns the number of the record in a `world.json`. That file also changes with each confirmation and document.
fn saved_serial(file: &Path) -> Result<u64> {
    let saved: Value = serde_json::from_slice(&fs::read(file)?)?;
    saved["world"]["state"]["news"]["record"]["serial"]
        .as_u64()
        .with_context(|| format!("no record in {}", file.display()))
}
