//! An exported bucket continues in another program. It never gains tokens, and loses only those
//! that accrue in between.

use proptest::prelude::*;
use weir_bucket::{InstallRequest, InstallStatus, Operation, entitlement_at, install, level_at};

use crate::support::limit::{Limit, Piece, REQUEST};

const BEGIN: u64 = 1 << 40;

/// Returns the burst that a limit would admit now.
fn left(limit: &Limit, now: u64) -> u64 {
    let entitlement = entitlement_at(&limit.memory().grant().unwrap(), now);
    let left = entitlement
        .position
        .wrapping_sub(level_at(limit.memory().level(), entitlement));
    // Exactly this cost is admitted, and not a unit more.
    let most = if left <= entitlement.burst { left } else { 0 };
    assert!(weir_bucket::charge(limit.memory().level(), entitlement, most + 1).is_none());
    most
}

/// Units that accrue in between.
fn gained(limit: &Limit, since: u64, now: u64) -> u64 {
    let grant = limit.memory().grant().unwrap();
    entitlement_at(&grant, now)
        .position
        .wrapping_sub(entitlement_at(&grant, since).position)
}

fn exported(limit: &Limit, now: u64) -> InstallRequest {
    let mut request = InstallRequest {
        operation: Operation::Export as u16,
        limit: 0,
        revision: 0,
        ..REQUEST
    };
    let before = (limit.memory().grant(), limit.memory().level());
    let status = install(limit.memory(), &mut request, now);
    assert_eq!(status, InstallStatus::Exported);
    assert_eq!(
        before,
        (limit.memory().grant(), limit.memory().level()),
        "exporting changes nothing"
    );
    request
}

/// Restores a bucket into a slot that belonged to another limit.
fn restored(request: &InstallRequest, now: u64) -> Limit {
    let other = Limit::new(now);
    let another = Piece {
        expires: u64::MAX,
        rate: 1 << 30,
        burst: 1 << 40,
        ..Piece::default()
    };
    other.grant(&another, now);
    let mut request = InstallRequest {
        operation: Operation::Restore as u16,
        ..*request
    };
    let status = install(other.memory(), &mut request, now);
    assert_eq!(status, InstallStatus::Installed);
    other
}

fn pieces() -> impl Strategy<Value = Piece> {
    let rate = prop_oneof![Just(0), 0..5_000_u64, 0..=1_u64 << 40];
    let burst = prop_oneof![Just(0), 0..100_u64, 0..1_u64 << 40];
    let expires = prop_oneof![0..3_000_000_000_u64, Just(u64::MAX - BEGIN)];
    (rate.clone(), burst.clone(), rate, burst, expires).prop_map(
        |(rate, burst, floor_rate, floor_burst, life)| Piece {
            begins: BEGIN,
            expires: BEGIN + life,
            rate,
            burst,
            floor_rate,
            floor_burst,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(6_000))]

    /// A bucket is charged, exported and restored after a pause, and then compared with the
    /// original, which was not used meanwhile; before and after the end of the grant.
    #[test]
    fn a_restored_bucket_has_no_more_tokens_and_few_less(
        piece in pieces(),
        first in 0..3_000_000_000_u64,
        spent in 0.0..1.2_f64,
        until_export in 0..2_000_000_000_u64,
        pause in prop_oneof![Just(0), 0..1_000_u64, 0..3_000_000_000_u64],
        after in prop::collection::vec((0..1_500_000_000_u64, 0.0..1.0_f64), 1..12),
    ) {
        let old = Limit::new(BEGIN);
        old.grant(&piece, BEGIN);
        let mut now = BEGIN + first;
        let spend = (left(&old, now) as f64 * spent) as u64;
        old.offer(spend, now);
        now += until_export;
        let request = exported(&old, now);
        prop_assert_eq!((request.limit, request.revision), (REQUEST.limit, REQUEST.revision));
        prop_assert_eq!(request.unspent, left(&old, now));
        let since = now;
        now += pause;
        // Units that accrue in between are lost. Positions are rounded down in both segments.
        let between = gained(&old, since, now) + 2;
        let new = restored(&request, now);
        for (wait, share) in after {
            let (of_old, of_new) = (left(&old, now), left(&new, now));
            // At the first charge of a full bucket, positions are rounded down by a unit.
            prop_assert!(of_new <= of_old + 1, "{of_new} of {of_old}");
            prop_assert!(of_new + between >= of_old, "{of_new} of {of_old}, less {between}");
            let cost = (of_new.min(of_old) as f64 * share) as u64;
            prop_assert!(old.offer(cost, now));
            prop_assert!(new.offer(cost, now));
            now += wait;
        }
        // A grant has the same effect on both: unspent units stay, up to the burst.
        let next = Piece { begins: now, expires: now + 1_000_000_000, ..piece };
        let status = old.grant(&next, now);
        prop_assert!(matches!(status, InstallStatus::Installed | InstallStatus::Renewed));
        prop_assert_eq!(new.grant(&next, now), status);
        for later in [0, 500_000_000, 1_500_000_000] {
            let (of_old, of_new) = (left(&old, now + later), left(&new, now + later));
            prop_assert!(of_new <= of_old + 1, "{of_new} of {of_old}");
            prop_assert!(of_new + between + 1 >= of_old, "{of_new} of {of_old}");
        }
    }

    /// Repeated transfers gain nothing.
    #[test]
    fn repeated_transfers_without_a_pause_keep_the_bucket(
        piece in pieces(),
        first in 0..3_000_000_000_u64,
        times in 1..6_usize,
    ) {
        let old = Limit::new(BEGIN);
        old.grant(&piece, BEGIN);
        let now = BEGIN + first;
        let mut new = restored(&exported(&old, now), now);
        for _ in 1..times {
            let again = exported(&new, now);
            // The burst of an expired grant has no meaning.
            let is_dead = again.expires_ns <= now;
            let of_old = exported(&old, now);
            let burst = if is_dead { again.burst } else { of_old.burst };
            prop_assert_eq!(again, InstallRequest { burst, ..of_old });
            new = restored(&again, now);
        }
        prop_assert_eq!(left(&new, now), left(&old, now));
    }
}

#[test]
fn an_unused_slot_is_exported_as_such() {
    let unused = Limit {
        slot: Box::default(),
    };
    let request = exported(&unused, BEGIN);
    assert_eq!((request.limit, request.revision), (0, 0));
    assert_eq!((request.unspent, request.carried_burst), (0, 0));
}

#[test]
fn a_restored_slot_belongs_to_its_limit() {
    let request = InstallRequest {
        limit: 9,
        revision: 3,
        expires_ns: u64::MAX,
        ..REQUEST
    };
    let new = restored(&request, BEGIN);
    let again = exported(&new, BEGIN);
    assert_eq!((again.limit, again.revision), (9, 3));
    // Grants for another limit are refused.
    assert_eq!(
        new.grant(&Piece::default(), BEGIN),
        InstallStatus::WrongLimit
    );
}

#[test]
fn restored_tokens_never_exceed_the_burst() {
    // For any exported value.
    for unspent in [100, 101, 1 << 59, 1 << 62, u64::MAX - 1, u64::MAX] {
        let request = InstallRequest {
            rate_multiplier: 0,
            burst: 100,
            expires_ns: u64::MAX,
            unspent,
            carried_burst: 100,
            ..REQUEST
        };
        let new = restored(&request, BEGIN);
        assert_eq!(left(&new, BEGIN), 100, "{unspent}");
    }
}

#[test]
fn a_bucket_ahead_of_the_exporters_clock_has_no_unspent_tokens() {
    let old = Limit::new(BEGIN);
    let piece = Piece {
        begins: BEGIN,
        expires: u64::MAX,
        rate: 1_000_000_000,
        burst: 1_000,
        ..Piece::default()
    };
    old.grant(&piece, BEGIN);
    let now = BEGIN + 10_000;
    assert!(old.offer(left(&old, now), now));
    // Another CPU's clock is half a microsecond behind.
    let request = exported(&old, now - 500);
    assert_eq!(request.unspent, 0);
    assert_eq!(left(&restored(&request, now - 500), now - 500), 0);
}
