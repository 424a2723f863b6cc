//! Scripted runs in which `eu` has borrowed all that it can of a packet limit, and something fails at the worst time.

use std::time::Duration;

use weir_coord_core::rules::Mutation;

use crate::{
    mutation::Defect,
    regions::{Regions, directed::Scenario},
    settings::Settings,
};

const US: usize = 0;
const EU: usize = 1;
const AP: usize = 2;
/// Traffic far above the limit, as a part of it.
pub(super) const FLOOD: f64 = 3.0;
/// A time that outlasts every run.
const FOR_GOOD: Duration = Duration::from_secs(600);
/// The time after the fault in which all loans and leases end.
const AFTERMATH: Duration = Duration::from_secs(10);

/// Returns the scripted run that reveals this broken rule, if there is one.
#[must_use]
pub fn scenario(mutation: Mutation) -> Option<Scenario> {
    match mutation {
        Mutation::LoansForgotten => Some(leader_of_lender_dies),
        Mutation::LoanOutlastsAbstention => Some(all_daemons_of_lender_restart),
        Mutation::LostLenderIgnored => Some(lender_is_powered_off),
        Mutation::LeaseOutlastsLoan => Some(daemons_of_borrower_die_late),
        Mutation::ReturnBeforeShrink => Some(host_of_borrower_is_cut_off),
        _ => None,
    }
}

/// Returns three regions. `eu` is flooded, and has borrowed nearly all of the others' portions.
fn borrowed(settings: Settings) -> Regions {
    let mut regions = Regions::quiet(settings, &[40, 35, 25], |_| {});
    regions.set_traffic(EU, FLOOD);
    regions.run_for(Duration::from_secs(2));
    // A broken rule may have ended the run while the fleets formed.
    assert!(
        regions.violation.is_some() || regions.held_part(EU) > 0.95,
        "eu has {}",
        regions.held_part(EU)
    );
    regions
}

const fn calm(seed: u64, broken: Option<Defect>) -> Settings {
    Settings {
        broken,
        ..Settings::calm(seed, 3, 0)
    }
}

/// Returns regions in which `us` is flooded too, and cannot ask for its loan.
fn lender_cut_off(seed: u64, broken: Option<Defect>) -> Regions {
    let mut regions = borrowed(calm(seed, broken));
    regions.cut_off(US, FOR_GOOD);
    regions.set_traffic(US, FLOOD);
    regions
}

fn leader_of_lender_dies(seed: u64, broken: Option<Defect>) -> Regions {
    let mut regions = lender_cut_off(seed, broken);
    let leader = regions.leader(US).expect("a host leads");
    regions.fleets[US].kill(leader, false, FOR_GOOD);
    regions.run_for(AFTERMATH);
    regions
}

/// All registers of `us` are lost. `eu` has no daemons when its loan stops counting, so its leases run out.
fn all_daemons_of_lender_restart(seed: u64, broken: Option<Defect>) -> Regions {
    let mut regions = lender_cut_off(seed, broken);
    (0..3).for_each(|host| regions.fleets[US].kill(host, false, Duration::from_millis(50)));
    regions.run_for(Duration::from_secs(2));
    (0..3).for_each(|host| regions.fleets[EU].kill(host, false, FOR_GOOD));
    regions.run_for(AFTERMATH);
    regions
}

/// ZooKeeper of `us` comes back empty, and the leader dies.
#[must_use]
pub fn lender_loses_zookeeper(seed: u64, broken: Option<Defect>) -> Regions {
    let mut regions = lender_cut_off(seed, broken);
    let leader = regions.leader(US).expect("a host leads");
    regions.fleets[US].lose_zookeeper_data(true, Duration::from_millis(100));
    regions.run_for(Duration::from_millis(100 * (seed % 12)));
    regions.fleets[US].kill(leader, false, Duration::from_millis(50));
    regions.run_for(AFTERMATH);
    regions
}

/// `us` is gone, and its places go to `ap` at once. A host of `eu` goes on with its lease.
fn lender_is_powered_off(seed: u64, broken: Option<Defect>) -> Regions {
    let mut regions = borrowed(calm(seed, broken));
    regions.lose(US);
    isolate_follower(&mut regions);
    regions.set_traffic(AP, FLOOD);
    regions.apply(AP, &[0, 35, 65]);
    regions.run_for(AFTERMATH);
    regions
}

/// `eu` is cut off, and its daemons die at a time that the seed chooses.
fn daemons_of_borrower_die_late(seed: u64, broken: Option<Defect>) -> Regions {
    let mut regions = borrowed(calm(seed, broken));
    regions.cut_off(EU, FOR_GOOD);
    regions.set_traffic(US, FLOOD);
    regions.run_for(Duration::from_millis(5_000 - 400 * (seed % 12)));
    (0..3).for_each(|host| regions.fleets[EU].kill(host, false, FOR_GOOD));
    regions.run_for(AFTERMATH);
    regions
}

/// The lenders want their portions back while a host of `eu` cannot shrink.
fn host_of_borrower_is_cut_off(seed: u64, broken: Option<Defect>) -> Regions {
    let mut regions = borrowed(calm(seed, broken));
    isolate_follower(&mut regions);
    regions.set_traffic(US, FLOOD);
    regions.set_traffic(AP, FLOOD);
    regions.run_for(AFTERMATH);
    regions
}

/// Gives all traffic of `eu` to a host that does not lead, and cuts that off.
fn isolate_follower(regions: &mut Regions) {
    let host = (regions.leader(EU).expect("a host leads") + 1) % 3;
    let flood = FLOOD * regions.whole_rate();
    regions.set_traffic(EU, 0.0);
    regions.fleets[EU].loads[0].set_demand(host, flood);
    regions.run_for(Duration::from_millis(400));
    let fleet = &mut regions.fleets[EU];
    fleet.isolate(&[host], fleet.elapsed_ms() + 600_000);
}

/// Returns the part of a limit with `keep` that `eu` admits after all its daemons have died during a loan.
#[must_use]
pub fn kept_by_borrower(seed: u64) -> f64 {
    let mut regions = borrowed(Settings {
        keeps: true,
        ..calm(seed, None)
    });
    (0..3).for_each(|host| regions.fleets[EU].kill(host, false, FOR_GOOD));
    regions.run_for(Duration::from_secs(3));
    regions.admitted_parts(AFTERMATH)[EU]
}

/// Returns the part of their traffic that the other hosts of `eu` admit after its leader has died with nearly all of a
/// limit with `keep`.
#[must_use]
pub fn beside_dead_borrower(seed: u64) -> f64 {
    const CALM: f64 = 0.15;
    let mut regions = borrowed(Settings {
        keeps: true,
        ..calm(seed, None)
    });
    let leader = regions.leader(EU).expect("a host leads");
    let flood = FLOOD * regions.whole_rate();
    regions.set_traffic(EU, CALM);
    regions.fleets[EU].loads[0].set_demand(leader, flood);
    regions.run_for(Duration::from_secs(2));
    regions.fleets[EU].loads[0].set_demand(leader, 0.0);
    regions.fleets[EU].kill(leader, false, FOR_GOOD);
    let admitted = regions.admitted_parts(AFTERMATH)[EU];
    assert_eq!(regions.violation, None, "seed {seed}");
    admitted / (CALM * 2.0 / 3.0)
}

/// Returns the parts that the regions admit while `eu` receives nothing from `us`, which is idle. `ap` is flooded too.
#[must_use]
pub fn beside_one_way_link(seed: u64) -> Vec<f64> {
    let mut regions = borrowed(calm(seed, None));
    regions.set_traffic(AP, FLOOD);
    regions.links.cut(US, EU, regions.now + FOR_GOOD);
    regions.run_for(AFTERMATH);
    regions.admitted_parts(AFTERMATH)
}
