//! Limits with few keys: traffic within them passes on every host, also when they are new or change.

mod fleet;

use std::time::Duration;

use fleet::Fleet;
use weir_coord_core::member::HostUpdate;
use weir_model::{Amount, Limit, Revision, Scale, policy::OnExpiry};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

/// Returns a limit that writes its burst and `promise = "strict"`.
fn strict(rate: u64, period: Duration, burst: u64) -> Limit {
    let scale = Scale::finest(rate, period, burst).expect("a valid limit");
    let budget = Amount {
        rate: scale.rate(rate, period).expect("a valid rate"),
        burst: scale.units(burst).expect("a valid burst"),
    };
    Limit {
        revision: Revision(scale.fraction_bits.into()),
        ..Limit::strict("dns", scale, budget)
    }
}

/// Returns a limit that writes only its burst.
fn kept(rate: u64, period: Duration, burst: u64) -> Limit {
    Limit {
        on_expiry: OnExpiry::Keep,
        is_exact: false,
        ..strict(rate, period, burst)
    }
}

/// Returns a limit that writes only its rate.
fn plain(rate: u64) -> Limit {
    let limit = kept(rate, SECOND, (rate / 10).max(10));
    Limit {
        default_burst: Some(limit.budget.burst),
        ..limit
    }
}

fn fleet_with(hosts: usize, limit: &Limit) -> Fleet {
    let mut fleet = Fleet::new(hosts, 1);
    fleet.apply(std::slice::from_ref(limit));
    fleet
}

fn passed(counts: &[(u64, u64)]) -> u64 {
    counts.iter().map(|(_, passed)| passed).sum()
}

/// Checks the packets of each host, of which rounding may have cost one.
#[track_caller]
fn assert_packets(found: &[u64], expected: &[u64]) {
    let is_close =
        |(found, expected): (&u64, &u64)| expected.saturating_sub(1) <= *found && found <= expected;
    assert!(
        found.iter().zip(expected).all(is_close),
        "{found:?}, expected {expected:?}"
    );
}

/// Sends `load` times the budget to the first `busy` hosts, and returns the part that passes.
fn passed_part(hosts: usize, busy: usize, rate: u64, load: f64) -> f64 {
    const PACKETS: f64 = 3_000.0;
    let limit = plain(rate);
    let mut fleet = fleet_with(hosts, &limit);
    let rates = vec![rate as f64 * load / busy as f64; busy];
    fleet.send(limit.id, &rates, 5);
    let ticks = (10.0 * PACKETS / (rate as f64 * load)) as u64;
    let counts = fleet.send(limit.id, &rates, ticks.max(50));
    passed(&counts) as f64 / counts.iter().map(|(sent, _)| sent).sum::<u64>() as f64
}

#[test]
fn an_eighth_of_the_budget_passes_at_one_host_or_at_all() {
    for hosts in [2, 3, 10, 50] {
        for rate in [10, 100, 500, 2_000, 10_000, 100_000] {
            for busy in [1, hosts] {
                let part = passed_part(hosts, busy, rate, 0.125);
                println!("{rate}/s at {busy} of {hosts} hosts: {part:.4}");
                assert!(part >= 0.99, "{rate}/s at {busy} of {hosts} hosts: {part}");
            }
        }
    }
}

#[test]
fn half_of_the_budget_passes_at_one_host() {
    for hosts in [2, 3, 10, 50] {
        for rate in [100, 500, 2_000, 10_000] {
            let part = passed_part(hosts, 1, rate, 0.5);
            println!("half of {rate}/s at 1 of {hosts} hosts: {part:.4}");
            assert!(part >= 0.99, "{rate}/s on {hosts} hosts: {part}");
        }
    }
}

#[test]
fn the_budget_holds_in_a_flood() {
    for (hosts, rate) in [(2, 10), (3, 500), (50, 10), (50, 500)] {
        let limit = plain(rate);
        let mut fleet = fleet_with(hosts, &limit);
        let counts = fleet.send(limit.id, &vec![rate as f64; hosts], 600);

        let burst = (rate / 10).max(7 + 3 * hosts as u64);
        let expected = 59 * rate..=60 * rate + burst;
        assert!(expected.contains(&passed(&counts)), "{rate}/s: {counts:?}");
    }
}

#[test]
fn a_default_burst_grows_with_the_members_and_a_written_one_does_not() {
    for (limit, each) in [(plain(20), 3), (kept(20, SECOND, 12), 1)] {
        let mut fleet = fleet_with(2, &limit);
        fleet.add_hosts(10);
        fleet.idle(50);

        assert_eq!(fleet.drain(limit.id), [each; 12]);
        assert!(fleet.leader.short_bursts(fleet.now).is_empty());
    }
}

#[test]
fn a_small_burst_goes_to_the_hosts_with_traffic() {
    let limit = strict(200, SECOND, 2);
    let mut fleet = fleet_with(6, &limit);
    let rates = [0.0, 0.0, 0.0, 10.0, 0.0, 10.0];
    fleet.send(limit.id, &rates, 150);
    let counts = fleet.send(limit.id, &rates, 600);

    // A burst of one packet loses those that follow another too soon.
    for (sent, passed) in counts {
        assert!(passed * 100 >= sent * 85, "{passed} of {sent}");
    }
    assert_eq!(
        fleet.leader.short_bursts(fleet.now),
        [(limit.id, false)].into()
    );
}

#[test]
fn hosts_take_turns_at_a_burst_too_small_for_them() {
    for (rate, period, ticks) in [(20, SECOND, 1_200), (1_800, HOUR, 6_000)] {
        let limit = strict(rate, period, 2);
        let mut fleet = fleet_with(6, &limit);
        let counts = fleet.send(limit.id, &[0.0, 400.0, 300.0, 500.0, 400.0, 400.0], ticks);

        let budget = rate * ticks / 10 / period.as_secs();
        assert!(passed(&counts) <= budget + 2, "{counts:?}");
        for (_, passed) in &counts[1..] {
            assert!(passed * 100 >= budget / 5 * 70, "{counts:?} of {budget}");
        }
        assert_eq!(
            fleet.leader.short_bursts(fleet.now),
            [(limit.id, true)].into()
        );
    }
}

#[test]
fn a_new_limit_begins_with_one_burst_for_the_fleet() {
    for limit in [strict(60, HOUR, 30), kept(60, HOUR, 30)] {
        let mut fleet = fleet_with(3, &limit);

        // Traffic at one host costs the others no tokens.
        assert_eq!(fleet.send(limit.id, &[5.0], 200)[0].1, 10);
        assert_packets(&fleet.drain(limit.id), &[0, 10, 10]);
    }
}

#[test]
fn only_a_written_strict_drops_packets_before_the_first_commit() {
    let closed = Limit {
        on_expiry: OnExpiry::Closed,
        ..kept(60, HOUR, 30)
    };
    for (limit, each) in [
        (strict(60, HOUR, 30), 0),
        (kept(60, HOUR, 30), 10),
        (closed, 10),
    ] {
        let mut fleet = Fleet::new(3, 1);
        fleet.loses_acks = true;
        fleet.apply(std::slice::from_ref(&limit));

        assert_packets(&fleet.drain(limit.id), &[each; 3]);
    }
}

#[test]
fn applies_restarts_and_joins_give_no_further_burst() {
    for limit in [strict(1, HOUR, 30), kept(1, HOUR, 30)] {
        let other = Limit::strict("other", limit.scale, limit.budget);
        let mut fleet = fleet_with(3, &limit);
        assert_packets(&fleet.drain(limit.id), &[10; 3]);

        for limits in [&[limit.clone(), other][..], std::slice::from_ref(&limit)].repeat(2) {
            fleet.apply(limits);
            fleet.restart(1, false);
            fleet.restart(2, true);
            fleet.add_hosts(1);
            assert!(fleet.drain(limit.id).iter().all(|packets| *packets == 0));
        }
    }
}

#[test]
fn a_host_that_gets_the_limit_late_starts_empty() {
    for (limit, has_next) in [(strict(1, HOUR, 30), false), (kept(1, HOUR, 30), true)] {
        let mut fleet = Fleet::new(3, 1);
        fleet.cut_off.insert(2);
        fleet.idle(30);
        fleet.apply(std::slice::from_ref(&limit));
        assert_packets(&fleet.drain(limit.id)[..2], &[15; 2]);

        fleet.cut_off.clear();
        if has_next {
            // It takes part in the first commit of a policy in which the limit is not new.
            fleet.apply(std::slice::from_ref(&limit));
        }
        fleet.idle(30);
        assert_eq!(fleet.drain(limit.id), [0; 3]);
    }
}

#[test]
fn a_changed_limit_keeps_its_tokens_up_to_the_new_burst() {
    for limit in [strict, kept] {
        let id = limit(1, HOUR, 1).id;
        for (burst, expected) in [(64_000, [256, 512]), (512, [256, 256])] {
            let (before, after) = (limit(60, HOUR, 1_024), limit(600, HOUR, burst));
            assert_ne!(before.revision, after.revision);
            let mut fleet = fleet_with(2, &before);
            assert_eq!(fleet.spend(0, id, 256), 256);

            fleet.apply(&[after]);
            assert_packets(&fleet.drain(id), &expected);
        }
    }
}

#[test]
fn a_change_of_the_units_costs_uneven_traffic_nothing() {
    let id = plain(1).id;
    let mut fleet = fleet_with(3, &plain(2_000));
    let rates = [1_200.0, 100.0, 0.0];
    fleet.send(id, &rates, 20);

    for rate in [400_000, 2_000, 4_500, 2_000] {
        fleet.store(&[plain(rate)]);
        for (sent, passed) in fleet.send(id, &rates, 10) {
            assert_eq!(passed, sent, "at {rate}/s");
        }
    }
}

#[test]
fn a_lowered_limit_leaves_each_host_its_first_packets() {
    let mut fleet = fleet_with(20, &plain(1_000));
    fleet.apply(&[plain(100)]);

    assert_eq!(fleet.drain(plain(1).id), [3; 20]);
}

#[test]
fn a_forgotten_host_keeps_its_share_until_it_is_removed() {
    let limit = plain(3_000);
    let mut fleet = fleet_with(3, &limit);
    fleet.cut_off.insert(0);
    fleet.idle(50);
    fleet.update(0, HostUpdate::Member(None));
    let [(sent, passed)] = fleet.send(limit.id, &[500.0], 50)[..] else {
        unreachable!("one host has traffic");
    };
    assert_eq!(passed, sent);

    fleet.update(0, HostUpdate::RosterSize(0));
    fleet.idle(1);
    assert_eq!(fleet.spend(0, limit.id, 1), 0);
}
