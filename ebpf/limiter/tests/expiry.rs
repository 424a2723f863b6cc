//! The behaviour of limits after the end of their grant.
//! Guarantee 4.

use weir_abi::{InstallRequest, InstallStatus, LimitCounters, OnExpiry, Operation, Reason, Rule};
use weir_bucket::multiplier;
use weir_limiter::PacketState;

use crate::support::{Host, START, any, keyed, udp};

const SECOND: u64 = 1_000_000_000;

fn on_expiry(what: OnExpiry) -> Rule {
    Rule {
        on_expiry: what as u8,
        ..any()
    }
}

/// Grants 100 a second for one second, with a burst of 10; then a floor of 5 a second, burst 2.
fn grant(host: &Host, slot: u32) {
    let request = InstallRequest {
        operation: Operation::Grant as u16,
        rate_multiplier: multiplier(100),
        burst: 10,
        floor_multiplier: multiplier(5),
        floor_burst: 2,
        expires_ns: host.now + SECOND,
        ..InstallRequest::default()
    };
    assert_eq!(host.install(slot, request), InstallStatus::Installed);
}

/// A host at the last nanosecond of the grant on its first limit, with a full bucket.
fn before_the_end(rules: impl IntoIterator<Item = (Rule, u64)>) -> Host {
    let mut host = Host::new(rules);
    grant(&host, 0);
    host.now = START + SECOND - 1;
    host
}

#[test]
fn a_limit_with_a_floor_continues_with_the_floor() {
    let mut host = before_the_end([(on_expiry(OnExpiry::Floor), 0)]);
    assert_eq!(host.passed(&udp(53), 3), 3);
    host.now += 1;
    assert_eq!(host.passed(&udp(53), 10), 2);
    // The rate is rounded down, by 2 % at such a low rate.
    host.now += SECOND / 5 + 10_000_000;
    assert_eq!(host.passed(&udp(53), 10), 1);
    let counted = host.counted(0);
    assert_eq!(counted.over_limit.packets, 17);
    assert_eq!(counted.closed.packets + counted.failed_open.packets, 0);
}

#[test]
fn a_closed_limit_drops_everything_from_the_first_nanosecond() {
    let mut host = before_the_end([(on_expiry(OnExpiry::Closed), 0), (any(), 100)]);
    assert_eq!(host.passed(&udp(53), 12), 10);
    assert_eq!(host.decide(&udp(53)), Reason::OverLimit);
    host.now += 1;
    for _ in 0..5 {
        assert_eq!(host.decide(&udp(53)), Reason::Closed);
    }
    let [closed, other] = [host.counted(0), host.counted(1)];
    assert_eq!((closed.closed.packets, closed.closed.tokens), (5, 5));
    assert_eq!(closed.over_limit.packets, 3);
    assert_eq!(other.refused_elsewhere.packets, 8);
    assert_eq!(other.passed.packets, 10);
    let totals = host.totals();
    assert_eq!(totals.by_reason[Reason::Closed as usize].packets, 5);
    // A new grant opens the limit, with the entitlement since then.
    grant(&host, 0);
    host.now += SECOND / 100 + 1_000_000;
    assert_eq!(host.passed(&udp(53), 5), 1);
}

#[test]
fn an_open_limit_passes_everything_without_charges() {
    let mut host = before_the_end([(on_expiry(OnExpiry::Open), 0), (any(), 30)]);
    assert_eq!(host.passed(&udp(53), 11), 10);
    host.now += 1;
    // The other limit still applies: ten of its 30 tokens are spent.
    assert_eq!(host.passed(&udp(53), 50), 20);
    let [open, other] = [host.counted(0), host.counted(1)];
    assert_eq!(open.failed_open.packets, 20);
    assert_eq!(open.passed.packets, 30);
    assert_eq!(open.over_limit.packets, 1);
    assert_eq!(open.refused_elsewhere.packets, 30);
    assert_eq!(other.over_limit.packets, 30);
    assert_eq!(other.failed_open.packets, 0);
}

#[test]
fn shadow_mode_drops_nothing_after_the_end_of_a_grant() {
    let shadow = |what| Rule {
        shadow: 1,
        ..on_expiry(what)
    };
    let after = |what| {
        let mut host = before_the_end([(shadow(what), 0)]);
        host.now += 1;
        assert_eq!(host.passed(&udp(53), 10), 10);
        host.counted(0)
    };
    let floor = after(OnExpiry::Floor);
    assert_eq!((floor.passed.packets, floor.would_drop.packets), (10, 8));
    let closed = after(OnExpiry::Closed);
    assert_eq!((closed.passed.packets, closed.would_drop.packets), (10, 10));
    let open = after(OnExpiry::Open);
    assert_eq!((open.passed.packets, open.failed_open.packets), (10, 10));
    for counted in [floor, closed, open] {
        assert_eq!(counted.over_limit.packets + counted.closed.packets, 0);
    }
    assert_eq!(open.would_drop.packets + closed.failed_open.packets, 0);
}

#[test]
fn a_limit_that_never_had_a_grant_behaves_like_an_expired_one() {
    for (what, reason) in [
        (OnExpiry::Floor, Reason::OverLimit),
        (OnExpiry::Closed, Reason::Closed),
        (OnExpiry::Open, Reason::Admitted),
    ] {
        let host = Host::new([(on_expiry(what), 0)]);
        let create = InstallRequest {
            operation: Operation::Create as u16,
            ..InstallRequest::default()
        };
        assert_eq!(host.install(0, create), InstallStatus::Installed);
        assert_eq!(host.decide(&udp(53)), reason, "{what:?}");
        let counted = host.counted(0);
        let expected = match what {
            OnExpiry::Floor => counted.over_limit,
            OnExpiry::Closed => counted.closed,
            OnExpiry::Open => counted.failed_open,
        };
        assert_eq!(expected.packets, 1, "{what:?}");
        let once = LimitCounters {
            passed: counted.passed,
            over_limit: counted.over_limit,
            closed: counted.closed,
            failed_open: counted.failed_open,
            ..LimitCounters::default()
        };
        assert_eq!(counted, once, "{what:?}");
    }
}

/// The first packets leave a recent clock reading, by which the later ones must not pass.
#[test]
fn nothing_passes_after_the_membership_lease() {
    let end = START + 2 * SECOND;
    for rule in [on_expiry(OnExpiry::Floor), keyed(1_000, 2_000_000)] {
        let rule = Rule {
            membership_end_ns: end,
            ..rule
        };
        let mut host = before_the_end([(rule, 0)]);
        let mut cpu = Box::<PacketState>::default();
        host.tick = u64::MAX;
        host.now = end - 1;
        assert_eq!(host.decide_on(&mut cpu, &udp(53)), Reason::Admitted);
        host.now = end;
        assert_eq!(host.decide_on(&mut cpu, &udp(53)), Reason::Closed);
        assert_eq!(host.counted(0).closed.packets, 1);
    }
}
