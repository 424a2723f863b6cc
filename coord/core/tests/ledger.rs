//! Tests of the leader's ledger: upper bounds must cover everything that nodes may hold.

use weir_coord_core::{
    ledger::{Change, Entry, Ledger},
    record::{LimitEnvelope, NodeEnvelope, Register},
};
use weir_model::{
    Amount, Generation, Limit, LimitId, Nanos, NodeId, PolicyVersion, Scale, Term, Units,
    UnitsPerSecond,
};

const SCALE: Scale = Scale { fraction_bits: 10 };
const NODE: NodeId = NodeId::from_u128(2);
const ID: LimitId = LimitId::of("web");

fn amount(rate: u64, burst: u64) -> Amount {
    Amount {
        rate: UnitsPerSecond(rate << 10),
        burst: Units(burst << 10),
    }
}

fn limit(rate: u64, floor: u64, scale: Scale) -> Limit {
    let scaled = |rate, burst| amount(rate, burst).rescaled_down(SCALE, scale);
    Limit {
        floor: scaled(floor, 1),
        ..Limit::strict("web", scale, scaled(rate, 3_000))
    }
}

fn record(amount: Amount, floor: Amount) -> Register {
    let held = LimitEnvelope {
        limit: ID,
        scale: SCALE,
        amount,
        floor,
    };
    Register {
        term: Term(1),
        generation: Generation(1),
        lease: std::time::Duration::from_secs(2),
        policy: PolicyVersion(1),
        nodes: vec![NodeEnvelope {
            node: NODE,
            limits: vec![held],
        }],
    }
}

fn propose(ledger: &mut Ledger, generation: u64, entry: Entry) {
    let (node, limit) = (ledger.account(NODE), ledger.limit_slot(ID).unwrap());
    ledger.propose(node, Generation(generation), vec![Change { limit, entry }]);
}

fn acknowledge(ledger: &mut Ledger, generation: u64) {
    let node = ledger.account(NODE);
    ledger.acknowledge(node, Generation(generation));
}

/// Guarantee 1.
#[test]
fn a_floor_outlives_leases_and_take_overs() {
    let mut ledger = Ledger::default();
    ledger.set_limits(&[limit(30_000, 40, SCALE)]);
    ledger.adopt(&record(amount(12_000, 100), amount(9_000, 10)), Nanos(50));
    ledger.reserve(NODE, ID, SCALE, amount(40, 1));
    assert_eq!(ledger.envelope(NODE, ID), amount(12_000, 100));
    ledger.expire(Nanos(50));
    assert_eq!(
        ledger.envelope(NODE, ID),
        amount(9_000, 10),
        "the kernel still has that floor"
    );
    let stored = &ledger.envelopes_since(None)[0].limits[0];
    assert_eq!(stored.floor, amount(9_000, 10), "the next leader needs it");
}

/// Guarantee 1.
#[test]
fn a_removed_limit_is_still_held_when_it_returns() {
    let mut ledger = Ledger::default();
    ledger.set_limits(&[limit(30_000, 40, SCALE)]);
    propose(
        &mut ledger,
        1,
        Entry {
            amount: amount(15_000, 9),
            floor: amount(40, 1),
        },
    );
    let node = ledger.account(NODE);
    ledger.extend_lease(node, Nanos(100));
    ledger.set_limits(&[]);
    assert_eq!(
        ledger.over_budget().count(),
        0,
        "an inactive limit has no guarantee"
    );
    let fine = Scale { fraction_bits: 12 };
    ledger.set_limits(&[limit(30_000, 40, fine)]);
    let held = amount(15_000, 9).rescaled_up(SCALE, fine);
    assert_eq!(ledger.envelope(NODE, ID), held, "in the new units");
    ledger.expire(Nanos(100));
    assert_eq!(
        ledger.envelope(NODE, ID),
        amount(40, 1).rescaled_up(SCALE, fine)
    );
}

/// Guarantee 1.
#[test]
fn a_limit_missing_from_the_policy_is_adopted() {
    let mut ledger = Ledger::default();
    ledger.adopt(&record(amount(29_000, 100), amount(40, 1)), Nanos(50));
    ledger.set_limits(&[limit(30_000, 40, SCALE)]);
    assert_eq!(ledger.free(ID).rate, amount(1_000, 0).rate);
}

#[test]
fn the_acknowledged_and_later_generations_count() {
    let mut ledger = Ledger::default();
    ledger.set_limits(&[limit(30_000, 40, SCALE)]);
    let entry = |rate| Entry {
        amount: amount(rate, 1),
        floor: amount(40, 1),
    };
    for (generation, rate) in [(1, 20_000), (2, 5_000), (3, 8_000)] {
        propose(&mut ledger, generation, entry(rate));
    }
    assert_eq!(ledger.envelope(NODE, ID).rate, amount(20_000, 1).rate);
    acknowledge(&mut ledger, 2);
    assert_eq!(ledger.envelope(NODE, ID).rate, amount(8_000, 1).rate);
    acknowledge(&mut ledger, 3);
    assert_eq!(ledger.latest(NODE, ID), entry(8_000));
}

#[test]
fn merged_unanswered_proposals_keep_the_maximum() {
    let mut ledger = Ledger::default();
    ledger.set_limits(&[limit(30_000, 40, SCALE)]);
    for generation in 1..=200_u64 {
        let amount = amount(30_000 - generation, 1);
        propose(
            &mut ledger,
            generation,
            Entry {
                amount,
                floor: amount,
            },
        );
    }
    assert_eq!(ledger.envelope(NODE, ID).rate, amount(29_999, 1).rate);
    acknowledge(&mut ledger, 200);
    assert_eq!(ledger.envelope(NODE, ID).rate, amount(29_800, 1).rate);
}

/// Renewals repeat the latest entry, and no share of a borrower may grow above it (rule 29).
#[test]
fn only_a_proposal_raises_the_latest_entry() {
    let entry = |rate| Entry {
        amount: amount(rate, 1),
        floor: amount(40, 1),
    };
    for renewals in [0, 200] {
        let mut ledger = Ledger::default();
        ledger.set_limits(&[limit(30_000, 40, SCALE)]);
        propose(&mut ledger, 1, entry(20_000));
        propose(&mut ledger, 2, entry(5_000));
        let node = ledger.account(NODE);
        for generation in 3..3 + renewals {
            ledger.propose(node, Generation(generation), Vec::new());
            assert_eq!(ledger.latest(NODE, ID), entry(5_000));
        }
        // A voter also acknowledges proposals that have no rows for it.
        acknowledge(&mut ledger, 300);
        assert_eq!(ledger.latest(NODE, ID), entry(5_000));
        assert_eq!(ledger.envelope(NODE, ID).rate, amount(20_000, 1).rate);

        ledger.propose(node, Generation(301), Vec::new());
        acknowledge(&mut ledger, 301);
        assert_eq!(ledger.envelope(NODE, ID).rate, amount(5_000, 1).rate);
    }
}

/// An amount that does not fit the units of one policy stays unknown in the coarser units of the
/// next.
/// Guarantee 1.
#[test]
fn an_overflow_of_units_lasts_until_the_next_acknowledgement() {
    let most = Amount {
        rate: UnitsPerSecond::MAX,
        burst: Units::MAX,
    };
    let floor = Amount {
        rate: UnitsPerSecond::MAX,
        burst: Units(1),
    };
    for finer in 1..=Scale::MAX_FRACTION_BITS {
        let in_units = |fraction_bits| Limit {
            scale: Scale { fraction_bits },
            budget: most,
            ..limit(0, 0, SCALE)
        };
        let mut ledger = Ledger::default();
        ledger.set_limits(&[in_units(0)]);
        let entry = Entry {
            amount: most,
            floor,
        };
        propose(&mut ledger, 1, entry);
        let node = ledger.account(NODE);
        ledger.extend_lease(node, Nanos(100));
        ledger.set_limits(&[in_units(finer)]);
        assert_eq!(ledger.free(ID), Amount::ZERO, "{finer} bits");
        // The register that the next leader adopts.
        let stored = Register {
            nodes: ledger.envelopes_since(None),
            ..record(Amount::ZERO, Amount::ZERO)
        };
        let mut adopting = Ledger::default();
        adopting.set_limits(&[in_units(0)]);
        adopting.adopt(&stored, Nanos(100));
        ledger.set_limits(&[in_units(0)]);
        for ledger in [&mut ledger, &mut adopting] {
            assert!(most.fits(ledger.envelope(NODE, ID)), "{finer} bits");
            ledger.expire(Nanos(100));
            assert!(floor.fits(ledger.envelope(NODE, ID)), "{finer} bits");
        }
        // An acknowledgement gives an exact value again.
        let answered = Entry::floor(amount(40, 1));
        propose(&mut ledger, 2, answered);
        acknowledge(&mut ledger, 2);
        assert_eq!(ledger.envelope(NODE, ID), answered.amount, "{finer} bits");
    }
}
