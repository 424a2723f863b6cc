//! The tc hook, through tcx and through `clsact`: its budget, its counts, and the filters of others.

use std::{
    fs::File,
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    os::fd::AsRawFd as _,
    thread,
};

use nix::sys::socket::{setsockopt, sockopt};
use weir_abi::{Reason, Tally};
use weir_loader::{AttachMode, Condition, Dataplane, LoadOptions, detach};

use crate::kernel_support::{
    TestHost, Wire, frames,
    peer::{BURST, NOW, PORT, Peer, SEVEN, activate},
    sh, udp,
    upgrade::Build,
    wait_for,
};

fn at_tc(host: &TestHost, interface: &str, may_use_tcx: bool) -> LoadOptions {
    LoadOptions {
        may_use_tcx,
        ..host.options_in(AttachMode::Tc, &[interface])
    }
}

fn counted(dataplane: &Dataplane, reason: Reason) -> Tally {
    dataplane.counters().unwrap().of(reason)
}

#[test]
fn the_hook_keeps_a_budget_across_starts_and_leaves_nothing() {
    for may_use_tcx in [true, false] {
        TestHost::run(|host| {
            let peer = Peer::behind("near", 0);
            let options = at_tc(host, "near", may_use_tcx);
            drop(host.enforce(&options, SEVEN));
            assert_eq!(
                sh("tc filter show dev near ingress").contains("weir_tc"),
                !may_use_tcx
            );
            assert_eq!(peer.delivers(3), 3, "without a daemon");
            let mut again = host.load(&options).unwrap();
            again.set_test_clock(NOW).unwrap();
            assert_eq!(peer.delivers(50), BURST - 3);
            assert_eq!(counted(&again, Reason::OverLimit).packets, 46);
            drop(again);
            assert_eq!(detach(&options.bpffs, "test").unwrap(), ["near"]);
            assert_eq!(peer.delivers(50), 50);
            assert!(!sh("tc qdisc show dev near").contains("clsact"));
        });
    }
}

#[test]
fn the_hook_is_upgraded_without_a_gap() {
    let block =
        "version = 2\n[[limit]]\nname = \"all\"\nproto = \"udp\"\nports = [5000]\nblock = true\n";
    let policy = weir_language::parse(block).unwrap();
    for may_use_tcx in [true, false] {
        TestHost::run(|host| {
            let peer = Peer::behind("near", 0);
            let load = |build: Build| {
                let options = LoadOptions {
                    mode: AttachMode::Tc,
                    may_use_tcx,
                    ..build.options(host, Some(policy.clone()))
                };
                build.load(&options).unwrap()
            };
            load(Build::current(64, 1 << 10)).activate(&policy);
            let (loaded, sent) = peer.fails_to_deliver_during(|| load(Build::other(128, 1 << 10)));
            assert_eq!(loaded.counted("all").offered, sent);
        });
    }
}

#[test]
fn filters_and_qdiscs_of_others_stay_and_get_what_passes() {
    for (qdisc, may_use_tcx) in [("clsact", true), ("clsact", false), ("ingress", false)] {
        TestHost::run(|host| {
            let peer = Peer::behind("near", 0);
            // A classic program that accepts every packet.
            sh(&format!(
                "tc qdisc add dev near {qdisc}; tc filter add dev near ingress pref 1 bpf bytecode '1,6 0 0 4294967295'"
            ));
            let before = sh("tc qdisc show dev near; tc filter show dev near ingress");
            let options = at_tc(host, "near", may_use_tcx);
            let mut dataplane = host.enforce(&options, SEVEN);
            assert_eq!(peer.delivers(50), BURST, "{qdisc}");
            let reason = dataplane.take_coverage().unwrap().states().remove(0).reason;
            assert!(!reason.contains("runs first"), "{reason}");
            assert_eq!(
                reason.contains("replies to bound sockets"),
                qdisc == "ingress",
                "{reason}"
            );
            drop(dataplane);
            detach(&options.bpffs, "test").unwrap();
            assert_eq!(
                sh("tc qdisc show dev near; tc filter show dev near ingress"),
                before
            );
        });
    }
}

#[test]
fn later_changes_of_others_are_reported_and_kept() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let options = at_tc(host, "near", false);
        let mut dataplane = host.load(&options).unwrap();
        let coverage = dataplane.take_coverage().unwrap();
        let add = "tc filter add dev near ingress pref 1 bpf bytecode '1,6 0 0 4294967295'";
        sh(&format!("{add}; tc filter del dev near egress"));
        let reason = coverage.states().remove(0).reason;
        assert!(
            reason.contains("filter bpf (pref 1) runs first"),
            "{reason}"
        );
        assert!(reason.contains("on the way out was removed"), "{reason}");
        sh(&format!(
            "tc filter del dev near ingress; {}",
            add.replace("pref", "chain 5 pref")
        ));
        assert_eq!(coverage.states()[0].condition, Condition::Detached);
        drop(dataplane);
        drop(host.load(&options).unwrap());
        detach(&options.bpffs, "test").unwrap();
        let left = sh("tc filter show dev near ingress");
        assert!(left.contains("chain 5") && !left.contains("weir"), "{left}");
    });
}

#[test]
fn a_link_without_its_pin_is_reported_and_ends_with_the_daemon() {
    TestHost::run(|host| {
        let peer = Peer::behind("near", 0);
        let mut dataplane = host.enforce(&at_tc(host, "near", true), SEVEN);
        let coverage = dataplane.take_coverage().unwrap();
        assert_eq!(coverage.states()[0].condition, Condition::Protected);
        std::fs::remove_dir_all(host.bpffs().join("weir")).unwrap();
        assert_eq!(coverage.states()[0].condition, Condition::Detached);
        drop((dataplane, coverage));
        wait_for("the link has ended", || peer.delivers(50) == 50);
    });
}

#[test]
fn a_filter_without_pins_is_removed_by_the_next_start() {
    TestHost::run(|host| {
        let peer = Peer::behind("near", 0);
        drop(host.enforce(&at_tc(host, "near", false), SEVEN));
        std::fs::remove_dir_all(host.bpffs().join("weir")).unwrap();
        assert_eq!(peer.delivers(50), BURST);
        let _native = host.load(&host.options(&["near"])).unwrap();
        assert_eq!(peer.delivers(50), 50);
    });
}

#[test]
fn merged_datagrams_cost_each_and_pass_as_a_whole() {
    TestHost::run(|host| {
        let peer = Peer::behind("near", 0);
        let dataplane = host.enforce(&at_tc(host, "near", true), SEVEN);
        let merged = |bytes: usize| {
            peer.delivers_of(|socket| {
                setsockopt(socket, sockopt::UdpGsoSegment, &100).unwrap();
                socket.send(&vec![0; bytes]).unwrap();
            })
        };
        assert_eq!([merged(450), merged(300), merged(200)], [5, 0, 2]);
        let tally = |packets: u64, payload: u64| Tally {
            packets,
            bytes: payload + packets * (14 + 20 + 8),
        };
        assert_eq!(counted(&dataplane, Reason::Admitted), tally(7, 650));
        assert_eq!(counted(&dataplane, Reason::OverLimit), tally(3, 300));
    });
}

#[test]
fn merged_segments_are_counted_as_their_sender_counts_them() {
    let limits = "version = 2\n[[limit]]\nname = \"tcp\"\nproto = \"tcp\"\nrate = \"1M packets/s\"\n\
                  burst = \"1M packets\"\npromise = \"local\"\n";
    TestHost::run(|host| {
        let peer = Peer::behind("near", 0);
        let dataplane = host.enforce(&at_tc(host, "near", true), limits);
        let server = TcpListener::bind((peer.host, PORT)).unwrap();
        for (mtu, segment) in [(1_500, 1_460), (1_500, 200), (9_000, 1_460), (9_000, 8_960)] {
            sh(&format!(
                "ip link set near mtu {mtu}; ip route replace {} dev near advmss {segment}",
                peer.address
            ));
            peer.sh(&format!("ip link set far mtu {mtu}"));
            thread::scope(|scope| {
                scope.spawn(|| {
                    server
                        .accept()
                        .unwrap()
                        .0
                        .read_to_end(&mut Vec::new())
                        .unwrap()
                });
                peer.run(|| {
                    TcpStream::connect((peer.host, PORT))
                        .unwrap()
                        .write_all(&vec![0; 1 << 20])
                        .unwrap()
                });
            });
            wait_for("equal counts", || {
                let sent = peer.sh("awk '$1 == \"Tcp:\" && $2 == 1 { print $12 + $13 }' /proc/thread-self/net/snmp");
                sent.trim().parse() == Ok(counted(&dataplane, Reason::Admitted).packets)
            });
        }
        let frames: u64 = peer
            .sh("awk '$1 == \"far:\" { print $11 }' /proc/thread-self/net/dev")
            .trim()
            .parse()
            .unwrap();
        assert!(
            2 * frames < counted(&dataplane, Reason::Admitted).packets,
            "{frames} frames were not merged"
        );
    });
}

#[test]
fn a_tag_that_the_kernel_has_removed_costs_as_in_native_mode() {
    let bare = udp(PORT);
    let once = frames::tagged(&bare, 0x8100);
    let twice = frames::tagged(&once, 0x88a8);
    let thrice = frames::tagged(&twice, 0x88a8);
    let [native, tc] = [AttachMode::Native, AttachMode::Tc].map(|mode| {
        TestHost::run(|host| {
            host.wire("near", "far");
            let dataplane = host.enforce(&host.options_in(mode, &["near"]), SEVEN);
            let far = Wire::open("far");
            for frame in [&bare, &once, &twice, &thrice].repeat(4) {
                let received = || dataplane.counters().unwrap().totals.received.packets;
                let before = received();
                far.send(frame);
                wait_for("the frame", || received() > before);
            }
            dataplane.counters().unwrap()
        })
    });
    assert_eq!(native.of(Reason::Admitted).packets, BURST as u64);
    assert_eq!(tc, native);
}

/// Opens a new interface without Ethernet headers, which receives what is written to the file.
fn tun(name: &str) -> File {
    let file = File::options()
        .read(true)
        .write(true)
        .open("/dev/net/tun")
        .unwrap();
    // `struct ifreq`: the name, and then the flags.
    let mut request = [0_u8; 40];
    request[..name.len()].copy_from_slice(name.as_bytes());
    request[16..18].copy_from_slice(&((libc::IFF_TUN | libc::IFF_NO_PI) as u16).to_ne_bytes());
    // SAFETY: the request has the size that the kernel reads and writes.
    let created = unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) };
    assert_eq!(created, 0);
    sh(&format!("ip link set {name} up"));
    file
}

#[test]
fn packets_without_an_ethernet_header_cost_its_bytes_too() {
    TestHost::run(|host| {
        let mut tun = tun("tun0");
        let mut dataplane = host.enforce(&host.options_in(AttachMode::Auto, &["tun0"]), SEVEN);
        for (source, destination) in [("198.18.0.1", "198.18.0.2"), ("2001:db8::1", "2001:db8::2")]
        {
            let frame = frames::udp(
                source.parse().unwrap(),
                destination.parse().unwrap(),
                (4_000, PORT),
                100,
            );
            (0..5).for_each(|_| tun.write_all(&frame[14..]).unwrap());
        }
        let tally = |packets| Tally {
            packets,
            bytes: packets * 100,
        };
        wait_for("all packets", || {
            counted(&dataplane, Reason::OverLimit) == tally(3)
        });
        assert_eq!(counted(&dataplane, Reason::Admitted), tally(7));

        // A driver that merges packets without saying so delivers frames above the MTU.
        activate(&mut dataplane, "version = 2");
        let long = frames::udp(
            [198, 18, 0, 1].into(),
            [198, 18, 0, 2].into(),
            (4_000, PORT),
            14_000,
        );
        tun.write_all(&long[14..]).unwrap();
        wait_for("the estimate", || {
            counted(&dataplane, Reason::NoMatch).packets == 10
        });
    });
}
