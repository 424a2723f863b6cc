//! Two limits on the same packets. A packet passes only if both admit it, and only then is it charged.

use weir_coord_core::{
    demand::Meter,
    share::{ShareRequest, divide},
};
use weir_model::{Amount, Nanos, Scale, Units, UnitsPerSecond, message::LimitReport};

const SCALE: Scale = Scale { fraction_bits: 0 };
const TICKS_PER_SECOND: u64 = 10;

/// One limit on one host.
#[derive(Default)]
struct Bucket {
    meter: Meter,
    counted: LimitReport,
    share: u64,
}

/// Plays three seconds, and returns the admitted rates of both hosts in the last tick. The first host has 3,000
/// packets a second under both limits. The second has 5,000 under the first and 5,000 under the second limit alone.
fn admitted(budgets: [u64; 2], first_shares: [u64; 2]) -> (u64, u64) {
    let mut limits: [[Bucket; 2]; 2] = Default::default();
    for (limit, share) in limits.iter_mut().zip(first_shares) {
        limit[0].share = share;
    }
    let mut last = (0, 0);
    for tick in 1..=3 * TICKS_PER_SECOND {
        let both = limits[0][0].share.min(limits[1][0].share).min(3_000);
        last = (both, limits[0][1].share.min(5_000));
        for (limit, budget) in limits.iter_mut().zip(budgets) {
            let traffic = [(3_000, both), (5_000, limit[1].share.min(5_000))];
            for (bucket, (offered, passed)) in limit.iter_mut().zip(traffic) {
                // A bucket that is not the narrowest keeps its tokens, and drops nothing.
                let dropped = if bucket.share > passed {
                    0
                } else {
                    offered - passed
                };
                let counted = &mut bucket.counted;
                counted.offered += offered / TICKS_PER_SECOND;
                counted.admitted += passed / TICKS_PER_SECOND;
                counted.dropped += dropped / TICKS_PER_SECOND;
                counted.held = Amount {
                    rate: UnitsPerSecond(bucket.share),
                    burst: Units(1),
                };
                bucket
                    .meter
                    .observe(Nanos(tick * 100_000_000), counted, SCALE);
            }
            let request = |bucket: &Bucket| ShareRequest {
                weight: 1,
                demand: bucket.meter.rates().demand.0,
                floor: 10,
            };
            let shares = divide(budget, &limit.each_ref().map(request));
            (limit[0].share, limit[1].share) = (shares[0], shares[1]);
        }
    }
    last
}

#[test]
fn a_host_gets_no_share_for_packets_that_another_limit_drops() {
    let (narrowed, other) = admitted([4_000, 1_000], [2_000, 500]);
    assert_eq!(narrowed, 500);
    assert!(narrowed + other >= 3_900, "{narrowed} and {other} of 4,000");
}

#[test]
fn two_limits_that_wait_for_a_share_do_not_starve_each_other() {
    for first_shares in [[10, 10], [2_000, 10], [10, 2_000]] {
        let (both, _) = admitted([4_000, 4_000], first_shares);
        assert_eq!(both, 2_000, "{first_shares:?}");
    }
}
