//! Temporary allowances.

use weir_bucket::PACKET_BITS_OF_BIT_LIMITS;

use super::*;

#[test]
fn a_reported_source_starts_with_16_packets_a_second_and_four_in_its_bucket() {
    let mut host = Host::new();
    host.known.report(LIMIT.id, source(1));
    host.flood(1, 0);
    assert!(host.state(source(1)).unwrap().is_newcomer);
    assert_eq!(host.allowance(source(1)), 16.0);
    assert_eq!(host.protected(source(1), 100), 4);
}

#[test]
fn a_limit_in_bits_starts_with_as_many_packets() {
    let cost = Cost::Bits;
    let mut host = Host::booted(64, PreferringLimit { cost, ..LIMIT });
    host.report([source(1)]);
    let bits = 16 << PACKET_BITS_OF_BIT_LIMITS;
    assert_eq!(host.allowance(source(1)), f64::from(bits));
}

#[test]
fn reports_double_an_allowance_at_most_once_a_second() {
    let mut host = Host::new();
    host.traffic.share = 1e6;
    for _ in 0..25 {
        host.known.report(LIMIT.id, source(1));
        host.flood(1, 0);
    }
    assert_eq!(host.allowance(source(1)), 64.0);
}

#[test]
fn newcomers_leave_half_of_the_room_to_established_sources() {
    let mut host = Host::new();
    // The usual traffic is 360 of 1,000, so the room is 320. Each of these sources has 32.
    host.send(0..36, 1, 50);
    host.report((100..200).map(source));
    assert_eq!(host.counts().newcomers, 160 / 16);
    host.report((0..36).map(source));
    let raised = (0..36).filter(|number| host.allowance(source(*number)) == 64.0);
    assert_eq!(raised.count(), 160 / 32);
    host.check();
}

#[test]
fn one_network_gets_a_sixteenth_of_the_share_but_at_least_32_packets() {
    let v4: fn(u8) -> IpAddr = |last| [192, 0, 2, last].into();
    let v6: fn(u8) -> IpAddr = |last| [0x2001, 0xdb8, 1, u16::from(last) << 8, 0, 0, 0, 1].into();
    for member in [v4, v6] {
        for (share, newcomers) in [(2_560.0, 10), (200.0, 2)] {
            let mut host = Host::new();
            host.traffic.share = share;
            host.report((0..100).map(member));
            assert_eq!(host.counts().newcomers, newcomers);
            host.report([source(1)]);
            assert_eq!(host.allowance(source(1)), 16.0);
        }
    }
}

#[test]
fn temporary_allowances_end_after_an_unused_minute() {
    let mut host = Host::new();
    host.send(1..2, 1, 50);
    host.report((1..4).map(source));
    let allowances = |host: &Host| [1, 2, 3].map(|number| host.allowance(source(number)));
    for (seconds, expected) in [(55, [64.0, 16.0, 16.0]), (10, [32.0, 0.0, 16.0])] {
        for _ in 0..seconds {
            host.flood(10, 0);
            assert_eq!(host.protected(source(3), 1), 1);
        }
        assert_eq!(allowances(&host), expected);
    }
    host.check();
}

#[test]
fn a_newcomer_becomes_established_after_the_flood() {
    let mut host = Host::new();
    host.report([source(1)]);
    host.send(1..2, 1, 50);
    assert!(!host.state(source(1)).unwrap().is_newcomer);
    assert_eq!(host.allowance(source(1)), 32.0);
    host.check();
}

#[test]
fn a_full_history_has_room_for_newcomers() {
    let mut host = Host::new();
    host.traffic.share = 1e6;
    host.send(0..8_000, 1, 4);
    assert_eq!(host.counts().established, 4_096 - 64);
    host.report((10_000..11_000).map(source));
    assert_eq!(host.counts().newcomers, 64);
}
