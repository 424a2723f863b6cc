//! Essential packets pass an exhausted limit, but cannot be used to bypass limits.

use weir_abi::Reason;

use crate::support::{
    Host, any,
    frames::{from6, to6},
    ipv4, ipv6,
};

const SECOND: u64 = 1_000_000_000;
const LINK_LOCAL: [u8; 16] = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2];
const ALL_NODES: [u8; 16] = [0xff, 0x02, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];

fn with_hop_limit(mut frame: Vec<u8>, hop_limit: u8) -> Vec<u8> {
    frame[21] = hop_limit;
    frame
}

/// Returns the packets that pass an exhausted limit during a flood of 100 a second for ten seconds.
fn passed_of_a_flood(frame: &[u8]) -> usize {
    let mut host = Host::new([(any(), 0)]);
    let mut passed = 0;
    for _ in 0..1_000 {
        host.now += SECOND / 100;
        passed += host.passed(frame, 1);
    }
    passed
}

#[test]
fn every_essential_kind_passes_an_exhausted_limit() {
    let host = Host::new([(any(), 0)]);
    let icmp = [3, 4, 11, 12].map(|kind| ipv4(1, 0, 5, &[kind, 0]));
    let icmp6 = (1..=4)
        .chain(130..=137)
        .chain([141, 142, 143, 148, 149, 151, 152, 153]);
    let icmp6 = icmp6.map(|kind| ipv6(58, &[kind, 0]));
    let dhcp = [[0, 67, 0, 68], [0, 68, 0, 67], [0, 67, 0, 67]].map(|ports| ipv4(17, 0, 5, &ports));
    let dhcp6 = [[2, 0x22, 2, 0x23], [2, 0x23, 2, 0x22]].map(|ports| ipv6(17, &ports));
    for frame in icmp.into_iter().chain(icmp6).chain(dhcp).chain(dhcp6) {
        assert_eq!(host.decide(&frame), Reason::Management, "{frame:02x?}");
    }
    // Similar packets do not pass.
    for (protocol, payload) in [(1, [8, 0, 0, 0]), (1, [0, 0, 0, 0]), (17, [0, 68, 0, 68])] {
        let frame = ipv4(protocol, 0, 5, &payload);
        assert_eq!(host.decide(&frame), Reason::OverLimit);
    }
    for kind in [128, 129, 138, 140, 144, 150, 154] {
        assert_eq!(host.decide(&ipv6(58, &[kind, 0])), Reason::OverLimit);
    }
    assert_eq!(host.decide(&ipv6(17, &[0, 67, 0, 68])), Reason::OverLimit);
}

#[test]
fn a_flood_of_one_essential_kind_does_not_affect_the_others() {
    for flood in [
        ipv4(1, 0, 5, &[3, 3]),
        ipv4(1, 0, 5, &[11, 0]),
        ipv6(58, &[1, 4]),
        ipv6(58, &[135, 0]),
        ipv4(17, 0, 5, &[0, 67, 0, 68]),
    ] {
        let passed = passed_of_a_flood(&flood);
        assert!((10..=16).contains(&passed), "{passed}: {flood:02x?}");
    }
    let host = Host::new([(any(), 0)]);
    assert!(host.passed(&ipv4(1, 0, 5, &[3, 3]), 1_000) < 10);
    for frame in [
        ipv4(1, 0, 5, &[3, 4]),
        ipv4(1, 0, 5, &[11, 0]),
        ipv6(58, &[3, 0]),
    ] {
        assert!(host.decide(&frame).passes(), "{frame:02x?}");
    }
}

#[test]
fn messages_about_too_large_packets_have_their_own_bucket() {
    for frame in [ipv4(1, 0, 5, &[3, 4]), ipv6(58, &[2, 0])] {
        assert_eq!(passed_of_a_flood(&frame), 1_000);
        let host = Host::new([(any(), 0)]);
        assert_eq!(host.passed(&frame, 5_000), 1_000);
    }
}

#[test]
fn neighbour_discovery_always_passes() {
    for kind in [130, 131, 132, 133, 134, 135, 136, 137, 143] {
        let message = ipv6(58, &[kind, 0]);
        for frame in [
            with_hop_limit(message.clone(), 255),
            with_hop_limit(to6(from6(message.clone(), LINK_LOCAL), ALL_NODES), 1),
            with_hop_limit(to6(from6(message.clone(), LINK_LOCAL), LINK_LOCAL), 1),
            with_hop_limit(to6(from6(message, [0; 16]), ALL_NODES), 1),
        ] {
            let host = Host::new([(any(), 0)]);
            assert_eq!(host.passed(&frame, 10_000), 10_000, "{frame:02x?}");
        }
    }
    // Errors do not count as messages of neighbours, wherever they come from.
    let error = with_hop_limit(ipv6(58, &[1, 4]), 255);
    assert!(passed_of_a_flood(&error) < 20);
}

#[test]
fn forged_sources_of_the_link_do_not_make_a_routed_flood_essential() {
    for source in [LINK_LOCAL, [0; 16]] {
        let routed = with_hop_limit(from6(ipv6(58, &[135, 0]), source), 57);
        assert!((10..=16).contains(&passed_of_a_flood(&routed)));
    }
}

#[test]
fn answers_to_a_waiting_socket_pass() {
    let answer = |port: u8| ipv4(17, 0, 5, &[0, port, 200, 1]);
    let mut host = Host::new([(any(), 1)]);
    host.is_connected = true;
    // While the limit admits packets, they count against it.
    assert_eq!(host.decide(&answer(53)), Reason::Admitted);
    assert_eq!(host.decide(&answer(53)), Reason::Answer);
    assert_eq!(host.decide(&answer(123)), Reason::Answer);
    assert_eq!(host.counted(0).over_limit.packets, 0);
    // Answers of other services, over TCP, and without a waiting socket.
    assert_eq!(host.decide(&answer(80)), Reason::OverLimit);
    let segment = [&[0, 53, 200, 1][..], &[0; 16]].concat();
    assert_eq!(host.decide(&ipv4(6, 0, 5, &segment)), Reason::OverLimit);
    assert!(host.passed(&answer(53), 5_000) < 1_001);
    host.now += SECOND;
    // A server may connect a socket to each client, which chooses its own port.
    host.is_listening = true;
    assert_eq!(host.decide(&answer(53)), Reason::OverLimit);
    host.is_listening = false;
    host.is_connected = false;
    assert_eq!(host.decide(&answer(53)), Reason::OverLimit);
}
