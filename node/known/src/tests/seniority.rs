//! Suspension and restoration.

use super::*;

const SOURCES: u32 = 40;

/// Returns a flooded host whose sources have 32 packets/s each. Smaller numbers are older.
fn flooded_host() -> Host {
    let mut host = Host::new();
    (1..=SOURCES + 1).for_each(|count| host.send(0..count.min(SOURCES), 1, 1));
    host.flood(30, SHARE * 85 / 100);
    host
}

/// Floods for a tick in which all sources use their allowances.
fn press(host: &mut Host, protected_rate: u64) {
    (0..SOURCES).for_each(|number| _ = host.protected(source(number), 1));
    host.flood(1, protected_rate);
}

/// Returns the number of protected sources, and checks that they are the oldest ones.
fn in_force(host: &Host) -> u32 {
    let count = host.counts().established as u32;
    for number in 0..SOURCES {
        let is_suspended = host.state(source(number)).unwrap().is_suspended;
        assert_eq!(is_suspended, number >= count, "source {number}");
    }
    host.check();
    count
}

#[test]
fn a_tick_suspends_the_youngest_sources_up_to_a_quarter_of_the_share() {
    let mut host = flooded_host();
    for left in [32, 24] {
        press(&mut host, 10 * SHARE);
        assert_eq!(in_force(&host), left);
    }
    host.flood(20, SHARE * 85 / 100);
    assert_eq!(host.protected(source(23), 1), 1);
    assert_eq!(host.protected(source(24), 1), 0);
}

#[test]
fn silent_sources_do_not_delay_the_suspension_of_active_ones() {
    let mut host = flooded_host();
    (0..20).for_each(|number| _ = host.protected(source(number), 1));
    host.flood(1, 10 * SHARE);
    assert_eq!(in_force(&host), 12);
}

#[test]
fn nothing_changes_between_80_and_90_per_cent() {
    let mut host = flooded_host();
    press(&mut host, 10 * SHARE);
    for percent in [81, 89] {
        (0..100).for_each(|_| press(&mut host, SHARE * percent / 100));
        assert_eq!(in_force(&host), 32);
    }
}

#[test]
fn sources_return_in_order_and_with_empty_buckets() {
    let mut host = flooded_host();
    press(&mut host, 2 * SHARE);
    let mut count = in_force(&host);
    assert!(count < SOURCES);
    for _ in 0..100 {
        host.flood(1, SHARE * 7 / 10);
        let restored = in_force(&host) - count;
        assert!(restored <= 1, "a quarter of the gap is less than a source");
        if restored == 1 {
            assert_eq!(host.protected(source(count), 1), 0);
        }
        count += restored;
    }
    assert_eq!(count, SOURCES);
}

#[test]
fn new_allowances_wait_until_all_are_restored() {
    let mut host = flooded_host();
    press(&mut host, 10 * SHARE);
    host.known.report(LIMIT.id, source(100));
    press(&mut host, SHARE * 85 / 100);
    assert_eq!(host.state(source(100)), None);
    host.flood(50, 0);
    host.report([source(100)]);
    assert_eq!(host.allowance(source(100)), 16.0);
}

#[test]
fn the_raise_of_an_old_source_is_young() {
    let mut host = flooded_host();
    host.known.report(LIMIT.id, source(0));
    press(&mut host, SHARE * 85 / 100);
    assert_eq!(host.allowance(source(0)), 64.0);
    press(&mut host, 10 * SHARE);
    assert_eq!(host.allowance(source(0)), 32.0);
    assert_eq!(in_force(&host), 33);
}

#[test]
fn a_gap_in_a_flood_restores_nothing_but_ten_quiet_seconds_restore_all() {
    let mut host = flooded_host();
    press(&mut host, 10 * SHARE);
    (0..99).for_each(|_| host.tick(TICK));
    assert_eq!(in_force(&host), 32);
    host.tick(TICK);
    assert_eq!(in_force(&host), SOURCES);
}
