//! The tokens, counters and debts of limits that are new or change, in the kernel.

use weir_loader::{Dataplane, GrantRequest};
use weir_model::{
    Amount, FirstTokens, Limit, Nanos, PolicyVersion, Revision, Scale,
    policy::{Key, Promise},
};

use crate::kernel_support::{TestHost, amount, limit, policy, udp};

const START: Nanos = Nanos(5_000_000_000);

/// Returns a limit of one packet a second with this burst, in units with so many bits of fraction.
fn in_units(fraction_bits: u8, burst: u64) -> Limit {
    Limit {
        scale: Scale { fraction_bits },
        revision: Revision(fraction_bits.into()),
        budget: amount(1 << fraction_bits, burst << fraction_bits),
        ..limit("slow")
    }
}

fn whole(limit: &Limit) -> GrantRequest {
    GrantRequest {
        limit: limit.id,
        amount: limit.budget,
        floor: Amount::ZERO,
        expires: Nanos(2 * START.0),
    }
}

fn started(host: &TestHost) -> Dataplane {
    let mut dataplane = host.load_detached();
    dataplane.set_test_clock(START).unwrap();
    dataplane
}

/// Activates a limit whose bucket begins with these tokens. Returns how many of two packets pass just before the switch.
fn change(dataplane: &mut Dataplane, limit: Limit, tokens: FirstTokens) -> usize {
    let first = [(whole(&limit), tokens)];
    let policy = policy([limit]);
    let version = dataplane.active_policy().next();
    let prepared = dataplane.prepare(&policy, version).unwrap();
    dataplane.start_buckets(&prepared, &first).unwrap();
    let before_switch = passed(dataplane, 2);
    dataplane.activate_prepared(&policy, prepared).unwrap();
    before_switch
}

fn passed(dataplane: &Dataplane, packets: u32) -> usize {
    let frames = std::iter::repeat_n(udp(53), packets as usize);
    frames
        .filter(|frame| dataplane.run_frame(frame).unwrap())
        .count()
}

#[test]
fn a_changed_limit_keeps_its_tokens_and_counters() {
    TestHost::run(|host| {
        let mut dataplane = started(host);
        let id = limit("slow").id;
        change(&mut dataplane, in_units(12, 40), FirstTokens::Full);
        assert_eq!(passed(&dataplane, 10), 10);

        let copied = change(&mut dataplane, in_units(20, 90), FirstTokens::Copied);
        assert_eq!((copied, passed(&dataplane, 5)), (2, 5));
        // The first bucket returns, and has room for 20 of the 25.
        let moved = change(&mut dataplane, in_units(12, 20), FirstTokens::Moved);
        assert_eq!((moved, passed(&dataplane, 30)), (0, 20));

        let counts = |dataplane: &Dataplane| {
            let count = dataplane.count(id).unwrap().unwrap();
            (count.admitted_tokens(), count.dropped_tokens())
        };
        assert_eq!(counts(&dataplane), (37, 12));
        drop(dataplane);
        assert_eq!(counts(&started(host)), (37, 12));
    });
}

#[test]
fn a_bucket_that_stays_gets_no_tokens() {
    TestHost::run(|host| {
        let mut dataplane = started(host);
        change(&mut dataplane, in_units(12, 8), FirstTokens::Full);
        assert_eq!(passed(&dataplane, 20), 8);

        change(&mut dataplane, in_units(12, 8), FirstTokens::Full);
        assert_eq!(passed(&dataplane, 20), 0);
    });
}

#[test]
fn a_bucket_that_has_refused_packets_can_be_filled() {
    TestHost::run(|host| {
        let mut dataplane = started(host);
        let limit = in_units(12, 8);
        (dataplane.activate(&policy([limit.clone()]), PolicyVersion(1))).unwrap();
        dataplane.install(&[whole(&limit)]).unwrap();
        assert_eq!(passed(&dataplane, 200), 0);

        dataplane.fill(&[limit.id]).unwrap();
        dataplane.fill(&[limit.id]).unwrap();
        assert_eq!(passed(&dataplane, 200), 8);
    });
}

#[test]
fn only_a_raised_rate_ends_the_debts_of_keys() {
    let per_source = |fraction_bits: u8, rate: u64| {
        let budget = amount(rate << fraction_bits, 6_u64 << fraction_bits);
        policy([Limit {
            promise: Promise::Local,
            per: Some(Key::default()),
            budget,
            floor: budget,
            ..in_units(fraction_bits, 6)
        }])
    };
    TestHost::run(|host| {
        let mut dataplane = started(host);
        let passed_under = |dataplane: &mut Dataplane, policy| {
            let version = dataplane.active_policy().next();
            dataplane.activate(&policy, version).unwrap();
            passed(dataplane, 10)
        };
        assert_eq!(passed_under(&mut dataplane, per_source(12, 1)), 6);
        assert_eq!(passed_under(&mut dataplane, per_source(10, 50)), 6);
        assert_eq!(passed_under(&mut dataplane, per_source(10, 50)), 0);

        drop(dataplane);
        let mut dataplane = started(host);
        assert_eq!(passed_under(&mut dataplane, per_source(10, 50)), 0);
        assert_eq!(passed_under(&mut dataplane, per_source(11, 49)), 0);
    });
}
