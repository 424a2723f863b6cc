//! The rarer keys of a match, from the text of a limits file to the kernel's verdict.

use std::net::{IpAddr, Ipv4Addr};

use weir_language::Scope;
use weir_loader::Dataplane;
use weir_model::{Nanos, PolicyVersion};

use crate::kernel_support::{TestHost, frames};

const V4: [&str; 2] = ["198.18.0.1", "192.0.2.1"];
const V6: [&str; 2] = ["2001:db8:18::1", "2001:db8::1"];

fn activate(dataplane: &mut Dataplane, limits: &str) {
    let policy = Scope::OneHost
        .parse(&format!("version = 2\n{limits}"))
        .unwrap();
    let version = PolicyVersion(dataplane.active_policy().0 + 1);
    dataplane.activate(&policy, version).unwrap();
}

/// Returns a frame whose IP packet has this length.
fn packet(
    [source, destination]: [&str; 2],
    protocol: u8,
    payload: &[u8],
    length: usize,
) -> Vec<u8> {
    let source = source.parse().unwrap();
    frames::ip(
        source,
        destination.parse().unwrap(),
        protocol,
        payload,
        14 + length,
    )
}

fn udp(source_port: u16, destination_port: u16) -> Vec<u8> {
    let ports = [source_port, destination_port, 0, 0].map(u16::to_be_bytes);
    packet(V4, 17, &ports.concat(), 60)
}

/// Returns a later fragment of the IPv4 packet whose first fragment it makes of `first`.
fn fragmented(first: &mut [u8], id: u8) -> Vec<u8> {
    first[19..22].copy_from_slice(&[id, 0x20, 0]);
    let mut later = first.to_vec();
    later[20..22].copy_from_slice(&[0, 185]);
    later[34..].fill(0xff);
    later
}

#[test]
fn a_block_drops_exactly_what_it_matches() {
    let many: Vec<String> = (1..=32).map(|number| (number * 10).to_string()).collect();
    let many = many.join(", ");
    let padded = [packet(V4, 17, &[0; 8], 28), vec![0; 18]].concat();
    let mut ping = packet(V4, 1, &[8, 0], 1_500);
    let rest_of_ping = fragmented(&mut ping, 1);
    let mut pong = packet(V4, 1, &[0, 0], 1_500);
    let rest_of_pong = fragmented(&mut pong, 2);
    let sized = |addresses, length| packet(addresses, 17, &[0; 8], length);
    let cases = [
        (
            "proto = \"gre\"".to_owned(),
            vec![packet(V4, 47, &[], 60), packet(V6, 47, &[], 60)],
            vec![packet(V4, 50, &[], 60), udp(47, 47)],
        ),
        (
            "proto = 253".to_owned(),
            vec![packet(V6, 253, &[], 60)],
            vec![packet(V6, 254, &[], 60)],
        ),
        (
            "icmp_types = [\"echo-request\", \"timestamp-request\"]".to_owned(),
            vec![
                packet(V4, 1, &[13, 0], 84),
                packet(V6, 58, &[128, 0], 84),
                ping,
                rest_of_ping,
            ],
            vec![
                packet(V4, 1, &[128, 0], 84),
                packet(V6, 58, &[129, 0], 84),
                packet(V6, 58, &[13, 0], 84),
                udp(0x0800, 8),
                pong,
                rest_of_pong,
            ],
        ),
        (
            "length = \"0-64\"".to_owned(),
            vec![
                sized(V4, 64),
                sized(V6, 64),
                frames::tagged(&sized(V4, 64), 0x8100),
            ],
            vec![sized(V4, 65), sized(V6, 65)],
        ),
        (
            "length = \"1200-\"".to_owned(),
            vec![sized(V4, 1_200), sized(V6, 1_500)],
            vec![sized(V6, 1_199)],
        ),
        ("length = 28".to_owned(), vec![padded], vec![sized(V4, 46)]),
        (
            format!("proto = \"udp\"\nports = [{many}]"),
            vec![udp(1, 10), udp(1, 90), udp(1, 320)],
            vec![udp(1, 91), udp(320, 1)],
        ),
        (
            format!("proto = \"udp\"\nsource_ports = [{many}]"),
            vec![udp(80, 1), udp(320, 1)],
            vec![udp(321, 1), udp(1, 320)],
        ),
    ];
    TestHost::run(|host| {
        let mut dataplane = host.load_detached();
        // The block is checked first, last, and behind the limits of a service's first entry.
        for (before, behind) in [(0, 0), (0, 3), (3, 0), (11, 0)] {
            let others = |numbers: std::ops::Range<u32>| -> String {
                let other = |number| {
                    format!("[[limit]]\nname = \"l{number}\"\nproto = \"tcp\"\nblock = true\n")
                };
                numbers.map(other).collect()
            };
            let (first, last) = (others(0..before), others(before..before + behind));
            for (keys, dropped, passed) in &cases {
                activate(
                    &mut dataplane,
                    &format!("{first}[[limit]]\nname = \"a\"\nblock = true\n{keys}\n{last}"),
                );
                for (frames, passes) in [(dropped, false), (passed, true)] {
                    for (index, frame) in frames.iter().enumerate() {
                        assert_eq!(
                            dataplane.run_frame(frame).unwrap(),
                            passes,
                            "{keys}: {index}"
                        );
                    }
                }
            }
        }
    });
}

#[test]
fn a_limit_that_becomes_a_block_keeps_no_tokens() {
    TestHost::run(|host| {
        let mut dataplane = host.load_detached();
        let rate = "rate = \"1k packets/s\"\npromise = \"local\"";
        for (second, (keys, passes)) in
            (1..).zip([(rate, true), ("block = true", false), (rate, true)])
        {
            activate(
                &mut dataplane,
                &format!("[[limit]]\nname = \"a\"\n{keys}\n"),
            );
            dataplane
                .set_test_clock(Nanos(second * 1_000_000_000))
                .unwrap();
            assert_eq!(dataplane.run_frame(&udp(1, 53)).unwrap(), passes, "{keys}");
        }
    });
}

#[test]
fn each_destination_has_one_bucket_for_all_sources() {
    TestHost::run(|host| {
        let mut dataplane = host.load_detached();
        let limit =
            "[[limit]]\nname = \"a\"\nrate = \"1 packets/s\"\nper = { destination_v4 = 31 }\n";
        activate(&mut dataplane, limit);
        let passed = |destination: &str| {
            let destination: IpAddr = destination.parse().unwrap();
            let from = |number: u8| {
                let source = Ipv4Addr::new(198, 18, number, 1);
                let source = match destination {
                    IpAddr::V4(_) => IpAddr::V4(source),
                    IpAddr::V6(_) => IpAddr::V6((u128::from(source.to_bits()) << 96).into()),
                };
                frames::udp(source, destination, (4_000, 53), 80)
            };
            (0..50)
                .filter(|number| dataplane.run_frame(&from(*number)).unwrap())
                .count()
        };
        let destinations = [
            "192.0.2.2",
            "192.0.2.3",
            "192.0.2.4",
            "2001:db8::2",
            "2001:db8::3",
        ];
        assert_eq!(destinations.map(passed), [10, 0, 10, 10, 10]);
    });
}

#[test]
fn a_limit_that_names_a_protocol_of_management_can_apply_to_it() {
    const ESP: u8 = 50;
    TestHost::run(|host| {
        let mut options = host.options(&[]);
        options.management = vec![weir_loader::ManagementEntry {
            protocols: vec![ESP],
            yields: true,
            ..Default::default()
        }];
        let mut dataplane = host.load(&options).unwrap();
        let passes = |dataplane: &mut Dataplane, keys: &str| {
            activate(
                dataplane,
                &format!("[[limit]]\nname = \"a\"\nblock = true\n{keys}\n"),
            );
            dataplane.run_frame(&packet(V4, ESP, &[], 60)).unwrap()
        };
        assert!(passes(&mut dataplane, "proto = \"esp\""));
        let mark = "# weir: limits apply to the default management traffic that they name";
        let mut passes = |keys: &str| passes(&mut dataplane, &format!("{keys}\n{mark}"));
        assert!(!passes("proto = \"esp\""));
        assert!(passes("") && passes("length = \"0-99\""));
    });
}
