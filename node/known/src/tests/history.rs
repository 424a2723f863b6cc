//! Learning, ageing and pressure.

use weir_model::prefix::Prefix;

use super::*;

#[test]
fn a_source_needs_samples_in_two_ticks() {
    let mut host = Host::new();
    host.admit(source(1), 1);
    host.send(1..2, 1, 1);
    assert_eq!(host.state(source(1)), None);
    assert_eq!(host.protected(source(1), 1), 0);
    host.send(1..2, 1, 1);
    assert!(!host.state(source(1)).unwrap().is_newcomer);
    assert_eq!(host.protected(source(1), 1), 1);
}

#[test]
fn an_allowance_is_two_to_four_times_the_average_rate() {
    for (rate, allowance) in [(10, 32), (30, 64), (40, 128), (100_000, 262_144)] {
        let mut host = Host::new();
        host.send(1..2, rate / 10, 50);
        assert_eq!(host.allowance(source(1)), allowance as f64);
        assert_eq!(host.known.usual(LIMIT.id), rate);
        if allowance < 1_000 {
            assert_eq!(host.protected(source(1), 1_000), allowance);
        }
    }
}

#[test]
fn an_ipv6_source_is_a_64() {
    let mut host = Host::new();
    for text in ["2001:db8:0:1::1", "2001:db8:0:1:ffff::2"] {
        host.admit(address(text), 1);
        host.tick(TICK);
    }
    assert_eq!(host.protected(address("2001:db8:0:1::3"), 1), 1);
    assert_eq!(host.protected(address("2001:db8:0:2::1"), 1), 0);
}

/// Sources with one period come in the same order each time, and must not keep overwriting each other.
#[test]
fn sources_that_take_turns_are_all_learned() {
    let mut host = Host::with_capacity(1 << 16);
    for _ in 0..5 {
        for first in (0..16_000).step_by(4_000) {
            host.send(first..first + 4_000, 1, 1);
        }
    }
    assert!(host.counts().established > 15_990, "{:?}", host.counts());
}

#[test]
fn a_silent_source_keeps_16_packets_for_six_calm_hours() {
    let mut host = Host::new();
    host.send(1..2, 10, 10);
    host.wait(Duration::from_mins(359));
    assert_eq!(host.allowance(source(1)), 1.0 / 16.0);
    assert_eq!(host.protected(source(1), 100), 16);
    host.wait(Duration::from_mins(2));
    assert_eq!(host.state(source(1)), None);
    assert_eq!(host.used_words(), 0);
}

/// The flood is longer than the range of the times in the table.
#[test]
fn the_history_neither_learns_nor_ages_under_pressure() {
    let mut host = Host::new();
    host.send(1..2, 1, 50);
    for _ in 0..7 * 720 {
        host.admit(source(2), 100);
        host.flood_for(LONG_TICK, 0);
    }
    assert_eq!(host.protected(source(1), 100), 32);
    assert_eq!(host.state(source(2)), None);
    assert_eq!(host.known.usual(LIMIT.id), 10);
}

#[test]
fn pressure_outlasts_an_overload_by_four_times_its_length_and_at_most_ten_seconds() {
    for (overloaded, held) in [(1, 4), (10, 40), (25, 100), (600, 100)] {
        let mut host = Host::new();
        host.flood(overloaded, 0);
        (1..held).for_each(|_| host.tick(TICK));
        assert!(host.is_under_pressure(), "{overloaded}");
        host.tick(TICK);
        assert!(!host.is_under_pressure(), "{overloaded}");
    }
}

#[test]
fn a_few_refusals_are_no_pressure() {
    for (refused, is_pressure) in [(10, false), (11, true)] {
        let mut host = Host::new();
        host.admit(source(1), 320);
        host.traffic.refused += refused;
        host.tick(TICK);
        assert_eq!(host.is_under_pressure(), is_pressure);
    }
}

#[test]
fn samples_do_not_count_after_a_pause_or_a_restart_of_the_counters() {
    let mut host = Host::new();
    host.send(1..2, 100, 1);
    host.admit(source(1), 1);
    host.tick(LONG_TICK + TICK);
    (host.traffic.offered, host.traffic.admitted) = (0, 0);
    host.send(1..2, 1, 1);
    assert_eq!(host.state(source(1)), None);
    host.send(1..2, 1, 1);
    assert!(host.state(source(1)).is_some());
}

#[test]
fn a_full_history_replaces_only_sources_that_were_silent_for_an_hour() {
    let mut host = Host::with_capacity(4);
    host.send(0..4, 1, 2);
    host.wait(Duration::from_mins(59));
    host.send(0..3, 1, 1);
    host.send(4..6, 1, 4);
    assert_eq!(host.state(source(4)), None);
    host.wait(Duration::from_mins(2));
    host.send(4..6, 1, 4);
    let known = (0..6).filter(|number| host.state(source(*number)).is_some());
    assert_eq!(known.collect::<Vec<_>>(), [0, 1, 2, 4]);
    host.check();
}

#[test]
fn a_prefix_is_known_for_as_long_as_its_oldest_established_source() {
    let mut host = Host::new();
    for texts in [["192.0.2.1", "2001:db8:0:1::1"], ["192.0.2.2", "192.0.3.1"]] {
        for _ in 0..2 {
            for text in texts {
                host.admit(address(text), 1);
            }
            host.tick(TICK);
        }
        host.wait(Duration::from_secs(100));
    }
    host.report([address("198.51.100.1")]);
    for (text, length, seconds) in [
        ("192.0.2.1", 32, Some(201)),
        ("192.0.2.2", 32, Some(101)),
        ("192.0.2.3", 32, None),
        ("192.0.2.0", 24, Some(201)),
        ("192.0.3.0", 24, Some(101)),
        ("192.0.0.0", 16, Some(201)),
        ("192.1.0.0", 16, None),
        ("198.51.100.1", 32, None),
        ("2001:db8:0:1::9", 128, Some(201)),
        ("2001:db8::", 56, Some(201)),
        ("2001:db8::", 48, Some(201)),
        ("2001:db8:1::", 48, None),
        ("::", 32, None),
    ] {
        let prefix = Prefix::containing(address(text), length).unwrap();
        let age = host.known.known_for(prefix, host.now);
        assert_eq!(age, seconds.map(Duration::from_secs), "{text}/{length}");
    }
}
