//! Decisions about packets to which several limits, or none, apply.

use weir_abi::{Cost, Protocol, Reason, Rule, maps};
use weir_limiter::{Merging, decide, parse, unmerge};

use crate::support::{Host, any, frames::tcp_header, ipv4, ipv6, named, on_port, tcp, udp};

#[test]
fn a_refusal_by_one_limit_charges_no_other() {
    let host = Host::new([(any(), 100), (any(), 3), (any(), 50)]);
    assert_eq!(host.passed(&udp(53), 40), 3);
    // These buckets would be empty if refused packets were charged.
    let spent = [host.counted(0), host.counted(1), host.counted(2)];
    for counted in spent {
        assert_eq!(counted.passed.packets, 3);
    }
    assert_eq!(spent[0].refused_elsewhere.packets, 37);
    assert_eq!(spent[1].over_limit.packets, 37);
    assert_eq!(spent[2].refused_elsewhere.packets, 37);
    let mut alone = host;
    alone.keep_only(0);
    assert_eq!(alone.passed(&udp(53), 200), 97);
}

#[test]
fn shadow_mode_counts_the_packets_that_it_would_drop() {
    let shadow = Rule { shadow: 1, ..any() };
    let host = Host::new([(shadow, 5), (any(), 20)]);
    assert_eq!(host.passed(&udp(53), 30), 20);
    let counted = host.counted(0);
    assert_eq!(counted.passed.packets, 20);
    assert_eq!(counted.would_drop.packets, 15);
    assert_eq!(counted.refused_elsewhere.packets, 10);
    assert_eq!(counted.over_limit.packets, 0);
    assert_eq!(host.counted(1).passed.packets, 20);
}

#[test]
fn the_cost_in_bits_covers_the_whole_frame() {
    let bits = Rule {
        cost: Cost::Bits as u8,
        overhead_bytes: 24,
        fraction_bits: 4,
        ..any()
    };
    let mut frame = udp(53);
    frame.resize(1_000, 0);
    let host = Host::new([(bits, 3 * 1_024 * 8 + 8_000)]);
    assert_eq!(host.passed(&frame, 10), 3);
    assert_eq!(host.counted(0).passed.tokens, 3 * 1_024 * 8);
    assert_eq!(host.counted(0).over_limit.bytes, 7_000);
}

#[test]
fn a_frame_that_costs_more_than_any_burst_is_refused() {
    let fine = Rule {
        cost: Cost::Bits as u8,
        fraction_bits: 46,
        ..any()
    };
    let host = Host::new([(fine, 1 << 14)]);
    let mut frame = udp(53);
    frame.resize(9_000, 0);
    assert_eq!(host.decide(&frame), Reason::OverLimit);
    frame.resize(1_000, 0);
    assert_eq!(host.decide(&frame), Reason::Admitted);
}

#[test]
fn protocol_ports_and_source_must_all_match() {
    let mut rule = on_port(53);
    rule.source_set = 3;
    let mut host = Host::new([(rule, 0)]);
    assert_eq!(host.decide(&udp(53)), Reason::NoMatch);
    host.source_sets = 0b100;
    host.generation += 2;
    assert_eq!(host.decide(&udp(53)), Reason::OverLimit);
    assert_eq!(host.decide(&udp(54)), Reason::NoMatch);
    assert_eq!(host.decide(&tcp(53, 0)), Reason::NoMatch);
}

#[test]
fn management_requires_port_and_source_in_one_entry() {
    let mut host = Host::new([(any(), 0)]);
    let ssh = |ports: [u8; 4]| ipv4(6, 0, 5, &[&ports[..], &tcp_header(0, 0)[4..]].concat());
    host.management_ports = vec![
        (maps::PORTS as u32 + 22, 0b01),
        (maps::PORTS as u32 + 179, 0b10),
    ];
    host.management_sources = named(0b01);
    assert_eq!(host.decide(&ssh([200, 0, 0, 22])), Reason::Management);
    assert_eq!(host.decide(&ssh([0, 22, 200, 0])), Reason::Management);
    assert_eq!(host.decide(&ssh([200, 0, 0, 179])), Reason::OverLimit);
    assert_eq!(host.decide(&ssh([200, 0, 0, 23])), Reason::OverLimit);
    // The same port of the other protocol.
    assert_eq!(host.decide(&udp(22)), Reason::OverLimit);
    // A protocol without ports, in the same entry as the source.
    const OSPF: u8 = 89;
    assert_eq!(host.decide(&ipv4(OSPF, 0, 5, &[2, 1])), Reason::OverLimit);
    host.management_ports
        .push((maps::management_protocol(OSPF), 0b01));
    assert_eq!(host.decide(&ipv4(OSPF, 0, 5, &[2, 1])), Reason::Management);
    assert_eq!(host.decide(&ipv6(OSPF, &[3, 1])), Reason::Management);
    host.management_sources = named(0);
    assert_eq!(host.decide(&ssh([200, 0, 0, 22])), Reason::OverLimit);
}

#[test]
fn limits_apply_to_management_ports_if_the_policy_says_so() {
    let ssh = |ports: [u8; 4]| ipv4(6, 0, 5, &[&ports[..], &tcp_header(0, 0)[4..]].concat());
    let (to_ssh, from_ssh) = (ssh([200, 0, 0, 22]), ssh([0, 22, 200, 0]));
    let on_ssh = Rule {
        protocol: Protocol::Tcp as u8,
        ..on_port(22)
    };
    let verdicts = |rules: &[Rule], limits_management| {
        let mut host = Host::new(rules.iter().map(|rule| (*rule, 0)));
        host.management_ports = vec![(maps::PORTS as u32 + 22, 1)];
        host.management_sources = named(1);
        host.policy.limits_management = limits_management;
        [&to_ssh, &from_ssh].map(|frame| host.decide(frame))
    };
    let passes = [Reason::Management; 2];
    assert_eq!(verdicts(&[on_ssh], 0), passes);
    assert_eq!(verdicts(&[any()], 1), passes, "it names no port");
    let limited = [Reason::OverLimit, Reason::Management];
    assert_eq!(verdicts(&[on_ssh], 1), limited, "answers to the host pass");
    assert_eq!(verdicts(&[any(), on_ssh], 1), limited);
    assert_eq!(verdicts(&[on_ssh], 0b10), passes, "another entry yields");

    // One entry that does not yield is enough, if it has the source.
    for (entries, verdict) in [(0b01, Reason::OverLimit), (0b11, Reason::Management)] {
        let mut host = Host::new([(on_ssh, 0)]);
        host.management_ports = vec![(maps::PORTS as u32 + 22, 0b11)];
        host.management_sources = named(entries);
        host.policy.limits_management = 0b01;
        assert_eq!(host.decide(&to_ssh), verdict);
    }
}

#[test]
fn a_merged_frame_costs_as_much_as_its_packets() {
    let mut header = tcp_header(80, 0);
    header.extend([0; 450]);
    let frame = ipv4(6, 0, 5, &header);
    let bits = Rule {
        cost: Cost::Bits as u8,
        overhead_bytes: 24,
        ..any()
    };
    // The cost includes the headers of four more packets, and the overhead of all.
    let wire_bits = 8 * (frame.len() as u64 + 4 * 54 + 5 * 24);
    // A hypervisor does not say how many packets it has merged.
    for (rule, cost, packets) in [
        (any(), 5, 5),
        (any(), 5, 0),
        (bits, wire_bits, 5),
        (bits, wire_bits, 0),
    ] {
        let merging = Merging {
            packets,
            payload_bytes: 100,
        };
        let verdict = |tokens| {
            decide(&Host::new([(rule, tokens)]), |packet| {
                let parsed = parse(&frame.as_slice(), packet);
                unmerge(&frame.as_slice(), merging, packet);
                parsed
            })
        };
        assert_eq!(verdict(cost), Reason::Admitted);
        assert_eq!(verdict(cost - 1), Reason::OverLimit);
    }
}

#[test]
fn every_packet_is_counted_once() {
    let host = Host::new([(on_port(53), 2), (on_port(54), 1)]);
    let frames = [
        udp(53),
        udp(53),
        udp(53),
        udp(54),
        udp(54),
        udp(55),
        ipv4(1, 0, 5, &[3, 0]),
        vec![0; 60],
        udp(53)[..20].to_vec(),
    ];
    for frame in &frames {
        host.decide(frame);
    }
    let totals = host.totals();
    let bytes: usize = frames.iter().map(Vec::len).sum();
    assert_eq!(totals.received.packets, frames.len() as u64);
    assert_eq!(totals.received.bytes, bytes as u64);
    let counted: Vec<u64> = totals.by_reason.iter().map(|tally| tally.packets).collect();
    // In the order of `Reason::ALL`.
    assert_eq!(counted, [3, 1, 1, 1, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    let bytes: u64 = totals.by_reason.iter().map(|tally| tally.bytes).sum();
    assert_eq!(bytes, totals.received.bytes);
}

#[test]
fn a_missing_rule_drops_packets_as_an_internal_error() {
    let mut host = Host::new([(any(), 10)]);
    host.rules.clear();
    assert_eq!(host.decide(&udp(53)), Reason::Internal);
}
