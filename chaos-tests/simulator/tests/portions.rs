//! Worldwide limits in several regions, in short: `cargo xtask sim --regions 3` plays more.

use weir_coord_core::{
    regions::{RegionState, records},
    rules::{Mutation, Rules},
};
use weir_sim::{
    Defect, Settings,
    mutations::find_defect,
    regions::{
        self, Regions,
        directed::scenario,
        files::{file, fleet_id, founded},
    },
};

#[test]
fn no_fault_or_change_breaks_a_worldwide_limit() {
    for count in regions::COUNTS {
        let (mut raises, mut lent) = (0, 0);
        let mut packet_loans = 0;
        for seed in 1..=12 {
            let mut regions = Regions::new(Settings::rough(seed, 3, 300), count);
            regions.run();
            assert_eq!(
                regions.violation, None,
                "cargo xtask sim --regions {count} --seed {seed} --log"
            );
            assert!(regions.tally.unjudged_percent() <= 1.0, "seed {seed}");
            packet_loans += regions.tally.packet_loans;
            raises += regions.tally.raises_during_faults;
            lent += regions.tally.lent_tokens;
        }
        assert!(lent > 0, "no token was lent among {count} regions");
        assert!(
            packet_loans > 0,
            "no packets were lent among {count} regions"
        );
        assert!(raises > 0, "no change was completed among {count} regions");
    }
}

#[test]
fn places_that_move_at_a_window_start_or_after_a_burst_are_spent_once() {
    for play in Mutation::ALL.into_iter().filter_map(scenario) {
        for seed in 1..=12 {
            let regions = play(seed, None);
            assert_eq!(regions.violation, None, "seed {seed}");
            assert_eq!(regions.tally.raises, 1, "seed {seed}");
        }
    }
}

#[test]
fn a_host_that_stores_news_by_a_wrong_clock_delays_no_raise() {
    const AHEAD_MS: u64 = 86_400_000;
    let first = founded(&[50, 50]);
    let [mut us, mut eu] = [0, 1]
        .map(|region| RegionState::join(fleet_id(region), first.clone().into(), 1, Rules::ALL));
    us.receive(
        &records::revised(&first, &file(0, &[20, 80]), &[], 0).into(),
        AHEAD_MS,
    );
    us.confirm(us.portion().revision, 1_000);
    assert!(us.is_lowering(), "the gates lack the corrected portion");
    us.confirm(us.portion().revision, 2_000);
    eu.receive(us.news(), AHEAD_MS);
    eu.receive(us.news(), 3_000);
    assert_eq!(
        [us, eu].map(|state| state.portion().for_window(5_000).percent()),
        [20, 80]
    );
}

#[test]
fn broken_rules_exceed_a_worldwide_limit() {
    let mutations = Mutation::ALL
        .into_iter()
        .filter(|one| one.concerns_regions());
    for broken in mutations.map(Defect::Rule).filter(|one| !one.needs_model()) {
        let found = find_defect(broken).unwrap_or_else(|| panic!("{broken:?} is not found"));
        println!("{}: {found}", broken.name());
        assert!(
            found.violation.details.contains("all regions"),
            "{broken:?}: {}",
            found.violation
        );
    }
}
