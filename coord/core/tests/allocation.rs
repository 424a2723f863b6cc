//! Tests of the allocation of limits without floors, and of those that prefer known sources.

use weir_coord_core::{
    allocation::{AllocationInput, step, targets},
    ledger::{Entry, Holding, Ledger},
};
use weir_model::{Amount, Limit, Units, UnitsPerSecond, policy::OnExpiry};

use crate::limits::limit;

/// Creates a limit that reserves no floors but is divisible.
fn closed(name: &str, rate: u64, burst: u64) -> Limit {
    Limit {
        floor: Amount::ZERO,
        on_expiry: OnExpiry::Closed,
        ..limit(name, rate, burst, 0, false)
    }
}

fn inputs(demands: &[u64]) -> Vec<AllocationInput<'static>> {
    let input = |demand: &u64| AllocationInput {
        weight: 1,
        demand: UnitsPerSecond(demand << 10),
        usual: UnitsPerSecond(0),
        reserved: Amount {
            rate: UnitsPerSecond(u64::MAX),
            burst: Units(u64::MAX),
        },
        has_turn: true,
        holding: &Holding::NOTHING,
    };
    demands.iter().map(input).collect()
}

fn divided(limit: &Limit, demands: &[u64]) -> Vec<Entry> {
    divided_with_usual(limit, demands, &[])
}

fn divided_with_usual(limit: &Limit, demands: &[u64], usual: &[u64]) -> Vec<Entry> {
    let mut ledger = Ledger::default();
    ledger.set_limits([limit]);
    let mut inputs = inputs(demands);
    for (input, usual) in inputs.iter_mut().zip(usual) {
        input.usual = UnitsPerSecond(usual.saturating_mul(1 << 10));
    }
    let totals = ledger.totals(ledger.limit_slot(limit.id).unwrap());
    let targets = targets(limit, limit.budget, &inputs, totals);
    step(limit, &inputs, &targets, totals).collect()
}

/// Even a member with very little demand gets the burst for a packet.
#[test]
fn every_member_of_a_closed_limit_has_room_for_a_packet() {
    for (burst, demands) in [
        (8, vec![1_000_000, 1, 0, 0, 0, 0, 0, 0]),
        (8, vec![10_000; 8]),
        (100, vec![1_000_000, 300]),
        (1, vec![1_000_000]),
    ] {
        let limit = closed("shut", 10_000, burst);
        let entries = divided(&limit, &demands);
        let sum: Amount = entries.iter().map(|entry| entry.amount).sum();
        assert!(sum.fits(limit.budget), "{demands:?}");
        for (entry, demand) in entries.iter().zip(&demands) {
            assert_eq!(entry.floor, Amount::ZERO, "{demands:?}");
            assert!(entry.amount.burst >= limit.smallest_burst, "{demands:?}");
            assert!(entry.amount.rate.0 > 0 || *demand == 0, "{demands:?}");
        }
    }
}

/// With more members than the burst has packets, no member gets a burst too small for a packet.
#[test]
fn a_burst_too_small_for_all_members_goes_to_those_with_most_traffic() {
    let limit = closed("shut", 10_000, 3);
    let entries = divided(&limit, &[0, 900, 5, 0, 40, 1_000_000]);
    let bursts = Vec::from_iter(entries.iter().map(|entry| entry.amount.burst.0 >> 10));
    assert_eq!(bursts, [0, 1, 0, 0, 1, 1]);
    let sum: Amount = entries.iter().map(|entry| entry.amount).sum();
    assert!(sum.fits(limit.budget) && sum.rate.0 >> 10 > 9_900);
}

#[test]
fn shares_start_from_the_floors() {
    let limit = limit("wide", 30_000, 3_000, 40, false);
    let entries = divided(&limit, &[1_000_000, 0]);
    assert_eq!(entries[1].amount.rate, limit.floor.rate);
    assert!(entries[1].amount.burst >= limit.floor.burst);
    let rest = limit.budget.saturating_sub(entries[1].amount);
    assert_eq!(entries[0].amount.rate, rest.rate);
    assert!(entries[0].amount.fits(rest));
}

/// The hosts together may have more than one bucket can hold, since the excess of a hot key is
/// added to its rate. A single host may not.
#[test]
fn no_grant_exceeds_the_capacity_of_a_bucket() {
    let mut limit = closed("clients", 10_000, 100);
    limit.budget.rate = UnitsPerSecond(UnitsPerSecond::MAX.0 + (UnitsPerSecond::MAX.0 >> 3));
    for demands in [[u64::MAX >> 10, 0, 0], [u64::MAX >> 10; 3]] {
        let entries = divided(&limit, &demands);
        let rates = entries.iter().map(|entry| entry.amount.rate);
        assert!(
            rates.clone().all(|rate| rate <= UnitsPerSecond::MAX),
            "{demands:?}"
        );
        let sum: u64 = rates.map(|rate| rate.0).sum();
        assert!(sum > limit.budget.rate.0 / 16 * 13, "{demands:?}");
    }
}

fn preferring(burst: u64) -> Limit {
    Limit {
        prefers_known: true,
        ..limit("dns", 9_000, burst, 10, false)
    }
}

/// Guarantee 3.
#[test]
fn usual_traffic_is_served_before_a_flood() {
    const FLOOD: u64 = 1_000_000;
    for (demands, usual, expected) in [
        // Hosts of older releases report no usual rate.
        ([FLOOD; 3], [0; 3], [3_000; 3]),
        ([FLOOD; 3], [1_000, 500, 0], [3_000; 3]),
        ([FLOOD; 3], [4_000, 100, 100], [6_000, 1_500, 1_500]),
        // A claim ends at the demand.
        ([4_200, FLOOD, FLOOD], [4_000, 0, 0], [4_200, 2_400, 2_400]),
        ([0, FLOOD, FLOOD], [4_000, 0, 0], [10, 4_495, 4_495]),
        // The margins shrink to fit, but a calm host keeps its usual rate.
        ([FLOOD; 3], [6_000, 1_000, 500], [7_200, 1_200, 600]),
        (
            [6_000, FLOOD, FLOOD],
            [6_000, 1_500, 1_000],
            [6_000, 1_800, 1_200],
        ),
        // A host that overstates its rate leaves the others theirs.
        ([FLOOD; 3], [u64::MAX, 2_000, 500], [6_500, 2_000, 500]),
    ] {
        let limit = preferring(900);
        let entries = divided_with_usual(&limit, &demands, &usual);
        let sum: Amount = entries.iter().map(|entry| entry.amount).sum();
        assert!(sum.fits(limit.budget), "{usual:?}");
        for (entry, expected) in entries.iter().zip(expected) {
            let share = entry.amount.rate.0 >> 10;
            assert!(share.abs_diff(expected) <= 3, "{usual:?}: {entries:?}");
            assert_eq!(entry.floor, limit.floor, "no more outlasts the lease");
        }
    }
}

#[test]
fn a_limit_without_prefer_ignores_usual_rates() {
    let limit = limit("dns", 9_000, 900, 10, false);
    let demands = [1_000_000; 3];
    assert_eq!(
        divided_with_usual(&limit, &demands, &[6_000, 0, 0]),
        divided(&limit, &demands)
    );
}

#[test]
fn a_small_share_of_a_preferring_limit_has_a_burst_with_headroom() {
    for (burst, least) in [(900, 20), (60, 10), (3, 1)] {
        let limit = preferring(burst);
        let entries = divided_with_usual(&limit, &[1_000_000; 3], &[8_800, 50, 50]);
        let sum: Amount = entries.iter().map(|entry| entry.amount).sum();
        assert!(sum.fits(limit.budget), "{burst}");
        let bursts: Vec<u64> = entries.iter().map(|one| one.amount.burst.0 >> 10).collect();
        assert!(bursts.iter().all(|burst| *burst >= least), "{bursts:?}");
        assert!(bursts[0] >= burst * 6 / 10 || burst == 3, "{bursts:?}");
    }
}
