//! Loans of packet limits between regions, in short: `cargo xtask sim --packet-loans` measures more seeds.

use weir_coord_core::rules::Mutation;
use weir_sim::{
    Defect,
    mutations::find_defect,
    regions::packet_loans::{
        directed::{
            beside_dead_borrower, beside_one_way_link, kept_by_borrower, lender_loses_zookeeper,
            scenario,
        },
        figures::LoanFigures,
    },
};

#[test]
fn the_budget_follows_its_traffic() {
    let figures = LoanFigures::measure(1).unwrap();
    assert!(figures.are_reached(), "{figures}");
}

#[test]
fn no_failure_during_a_loan_exceeds_the_limit() {
    let runs = Mutation::ALL.into_iter().filter_map(scenario);
    for (number, play) in runs.chain([lender_loses_zookeeper as _]).enumerate() {
        for seed in [2, 5, 7] {
            assert_eq!(
                play(seed, None).violation,
                None,
                "run {number}, seed {seed}"
            );
        }
    }
}

#[test]
fn broken_rules_of_loans_exceed_the_limit() {
    let mutations = Mutation::ALL
        .into_iter()
        .filter(|one| one.concerns_packet_loans());
    for broken in mutations.map(Defect::Rule).filter(|one| !one.needs_model()) {
        let found = find_defect(broken).unwrap_or_else(|| panic!("{broken:?} is not found"));
        println!("{}: {found}", broken.name());
        assert_eq!(
            found.violation.what, "I1",
            "{broken:?}: {}",
            found.violation
        );
    }
}

#[test]
fn a_kept_share_includes_no_loan() {
    let kept = kept_by_borrower(1);
    assert!(
        (0.34..0.355).contains(&kept),
        "eu keeps {kept} with a portion of 35 %"
    );
}

#[test]
fn the_death_of_a_borrowing_leader_costs_the_other_hosts_nothing() {
    for seed in 1..=3 {
        let admitted = beside_dead_borrower(seed);
        assert!(admitted > 0.998, "seed {seed}: {admitted}");
    }
}

#[test]
fn loans_that_do_not_arrive_go_to_another_region() {
    let parts = beside_one_way_link(1);
    assert!(
        parts.iter().sum::<f64>() > 0.97 && parts[1] > 0.345,
        "{parts:?}"
    );
}
