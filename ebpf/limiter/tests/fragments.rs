//! Fragmented datagrams: a flood against one service does not affect others, and no fragment
//! bypasses a limit.

use weir_abi::{Cost, Reason, Rule, maps};

use crate::support::{
    Host, any,
    frames::{SYN, from4, ports, tcp_header},
    ipv4, ipv6, named, on_port,
};

const SECOND: u64 = 1_000_000_000;

/// Returns a fragment of UDP over IPv4, with its datagram, its offset and whether more follow.
fn part4(id: u16, offset: u16, payload: &[u8]) -> Vec<u8> {
    let more = if offset < 400 { 0x2000 } else { 0 };
    let mut frame = ipv4(17, more | offset, 5, payload);
    frame[18..20].copy_from_slice(&id.to_be_bytes());
    frame
}

/// Returns a fragment over IPv6, with the protocol in its header.
fn part6(id: u8, offset: u8, protocol: u8, payload: &[u8]) -> Vec<u8> {
    let header = [protocol, 0, 0, offset << 3 | 1, 0, 0, 0, id];
    ipv6(44, &[&header[..], payload].concat())
}

#[test]
fn the_ports_of_the_first_fragment_apply_to_later_ones() {
    let later = [0; 8];
    for [dns, radius, later_dns, later_radius] in [
        [
            part4(1, 0, &ports(53)),
            part4(2, 0, &ports(1812)),
            part4(1, 185, &later),
            part4(2, 185, &later),
        ],
        [
            part6(1, 0, 17, &ports(53)),
            part6(2, 0, 17, &ports(1812)),
            // Receivers use the protocol in the first fragment.
            part6(1, 20, 6, &later),
            part6(2, 20, 17, &later),
        ],
    ] {
        let host = Host::new([(on_port(53), 0)]);
        assert_eq!(host.decide(&dns), Reason::OverLimit);
        assert_eq!(host.decide(&radius), Reason::NoMatch);
        for _ in 0..3 {
            assert_eq!(host.decide(&later_dns), Reason::OverLimit);
            assert_eq!(host.decide(&later_radius), Reason::NoMatch);
        }
    }
}

#[test]
fn fragments_without_a_first_one_pass_limits_on_ports_alone() {
    let host = Host::new([(on_port(53), 0)]);
    let later = part4(7, 185, &[0; 8]);
    assert_eq!(host.passed(&later, 40), 40);
    assert_eq!(host.decide(&later), Reason::Fragment);
    let host = Host::new([(any(), 0)]);
    assert_eq!(host.decide(&later), Reason::OverLimit);
    let fragments = Rule {
        fragments_only: 1,
        ..any()
    };
    let host = Host::new([(fragments, 0)]);
    assert_eq!(host.decide(&later), Reason::OverLimit);
}

/// A limit admits the same number of datagrams for every order of fragments.
#[test]
fn the_order_of_fragments_does_not_change_the_cost() {
    let bits = Rule {
        cost: Cost::Bits as u8,
        ..on_port(53)
    };
    let mut later = part4(1, 185, &[0; 8]);
    later.resize(1_500, 0);
    let first = part4(1, 0, &ports(53));
    let all = 8 * (first.len() + 4 * later.len()) as u64;
    for tokens in [all, all - 1] {
        let host = Host::new([(bits, tokens)]);
        for _ in 0..4 {
            assert_eq!(host.decide(&later), Reason::Fragment);
        }
        // Without the first fragment the datagram is useless.
        assert_eq!(host.decide(&first).passes(), tokens == all);
    }
    let host = Host::new([(on_port(53), 5)]);
    assert_eq!(host.passed(&later, 4), 4);
    assert!(host.decide(&first).passes());
    assert_eq!(host.counted(0).passed.tokens, 5);
}

/// Receivers keep the first of several first fragments, so another one with other ports has no
/// effect.
#[test]
fn a_second_first_fragment_changes_nothing() {
    let host = Host::new([(on_port(53), 1)]);
    assert!(host.decide(&part4(1, 0, &ports(53))).passes());
    assert!(host.decide(&part4(1, 0, &ports(99))).passes());
    let later = part4(1, 185, &[0; 8]);
    assert_eq!(host.decide(&later), Reason::OverLimit);
    // The same number from another source is another datagram.
    let other = from4(later, [198, 18, 0, 9]);
    assert_eq!(host.decide(&other), Reason::Fragment);
}

#[test]
fn datagram_numbers_may_be_reused() {
    let mut host = Host::new([(on_port(53), 0)]);
    host.decide(&part4(1, 0, &ports(53)));
    host.now += 61 * SECOND;
    assert_eq!(host.decide(&part4(1, 0, &ports(1812))), Reason::NoMatch);
    assert_eq!(host.decide(&part4(1, 185, &[0; 8])), Reason::NoMatch);
}

#[test]
fn later_fragments_are_management_if_the_first_one_is() {
    let mut host = Host::new([(any(), 0)]);
    host.management_ports = vec![(1812, 1)];
    host.management_sources = named(1);
    let later = part4(1, 185, &[0; 8]);
    assert_eq!(host.decide(&part4(1, 0, &ports(1812))), Reason::Management);
    assert_eq!(host.decide(&later), Reason::Management);
    // The ports of another datagram are unknown.
    assert_eq!(host.decide(&part4(2, 185, &[0; 8])), Reason::OverLimit);
    host.management_ports = vec![(maps::management_protocol(17), 1)];
    assert_eq!(host.decide(&part4(2, 185, &[0; 8])), Reason::Management);
}

#[test]
fn flags_are_those_of_the_first_fragment() {
    let reset = Rule {
        protocol: 6,
        tcp_flags: [0x04, 0x04],
        ..any()
    };
    let host = Host::new([(reset, 0)]);
    for (id, flags) in [(1, 0x04), (2, SYN)] {
        let mut first = ipv4(6, 0x2000, 5, &tcp_header(80, flags));
        let mut later = ipv4(6, 0x2064, 5, &[0; 8]);
        first[19] = id;
        later[19] = id;
        let is_reset = flags == 0x04;
        assert_eq!(host.decide(&first).passes(), !is_reset);
        assert_eq!(host.decide(&later).passes(), !is_reset);
    }
}
