//! Real packets on real interfaces. The receiver counts those that pass.
//! Guarantee 7.

use std::{
    net::{IpAddr, Ipv4Addr},
    thread,
    time::Duration,
};

use nix::{
    sched::{CpuSet, sched_getcpu, sched_setaffinity},
    unistd::Pid,
};
use weir_abi::{Reason, maps};
use weir_loader::{
    Dataplane, GrantRequest, InstallOutcome, LoadError, LoadOptions, ManagementEntry,
};
use weir_model::{Amount, LimitId, Nanos, PolicyVersion, Scale, policy::PortRange};

use crate::kernel_support::{
    self, TestHost, Wire, allow_list, amount, frames, limit, policy, program_id, stingy, udp,
    upgrade::Build, wait_for,
};

#[test]
fn packets_are_limited_and_management_passes_first() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let mut options = host.options(&["near"]);
        options.management = vec![ManagementEntry {
            ports: vec![PortRange {
                first: 22,
                last: 22,
            }],
            from: vec!["198.18.0.0/15".parse().unwrap()],
            ..ManagementEntry::default()
        }];
        let mut dataplane = host.load(&options).unwrap();
        let mut strict = limit("nothing");
        strict.budget = amount(1, 1);
        dataplane
            .activate(&policy([strict]), PolicyVersion(1))
            .unwrap();
        let (far, near) = (Wire::open("far"), Wire::open("near"));
        let source: IpAddr = "198.18.0.1".parse().unwrap();
        let stranger: IpAddr = "203.0.113.1".parse().unwrap();
        let destination: IpAddr = "198.18.0.2".parse().unwrap();
        let ssh = frames::tcp(source, destination, (40_000, 22));
        let answer = frames::tcp(source, destination, (22, 40_000));
        let spoofed = frames::tcp(stranger, destination, (40_000, 22));
        for _ in 0..100 {
            for frame in [&udp(53), &ssh, &spoofed, &answer, &frames::arp()] {
                far.send(frame);
            }
        }
        let counted = || dataplane.counters().unwrap();
        wait_for("500 packets", || counted().totals.received.packets == 500);
        let counted = counted();
        kernel_support::host::check_totals(&counted.totals);
        assert_eq!(counted.of(Reason::Management).packets, 200);
        assert_eq!(counted.of(Reason::NotIp).packets, 100);
        assert_eq!(counted.of(Reason::OverLimit).packets, 200);
        assert_eq!(counted.limits[0].offered_tokens(), 200);
        assert_eq!(counted.limits[0].dropped_tokens(), 200);
        // The receiver's count is independent.
        assert_eq!(near.drain(), 300);
    });
}

/// Guarantee 11.
#[test]
fn another_allow_list_replaces_the_whole_earlier_one() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let load = |port, from: &str| {
            let mut options = host.options(&["near"]);
            options.management = vec![ManagementEntry {
                ports: vec![PortRange {
                    first: port,
                    last: port,
                }],
                from: vec![from.parse().unwrap()],
                ..ManagementEntry::default()
            }];
            host.load(&options).unwrap()
        };
        let mut strict = limit("nothing");
        strict.budget = amount(1, 1);
        load(22, "198.18.0.0/15")
            .activate(&policy([strict]), PolicyVersion(1))
            .unwrap();
        let dataplane = load(51_820, "203.0.113.0/24");

        let far = Wire::open("far");
        let destination: IpAddr = "198.18.0.2".parse().unwrap();
        let cases = [
            ("203.0.113.1", 51_820, 1),
            ("203.0.113.1", 22, 2),
            ("198.18.0.1", 51_820, 4),
            ("198.18.0.1", 22, 8),
        ];
        for (source, port, count) in cases {
            (0..count).for_each(|_| {
                far.send(&frames::tcp(
                    source.parse().unwrap(),
                    destination,
                    (40_000, port),
                ))
            });
        }
        let counted = || dataplane.counters().unwrap();
        wait_for("15 packets", || counted().totals.received.packets == 15);
        assert_eq!(counted().of(Reason::Management).packets, 1);
    });
}

/// Plans belong to a CPU, so a test of them must not move to another one.
fn stay_on_this_cpu() {
    let mut cpus = CpuSet::new();
    cpus.set(sched_getcpu().unwrap()).unwrap();
    sched_setaffinity(Pid::from_raw(0), &cpus).unwrap();
}

/// Guarantee 11.
#[test]
fn a_new_port_of_the_allow_list_passes_although_its_flow_has_a_plan() {
    TestHost::run(|host| {
        stay_on_this_cpu();
        let passes = |dataplane: &Dataplane, port| {
            let [source, destination] =
                ["203.0.113.1", "198.18.0.2"].map(|text| text.parse().unwrap());
            let frame = frames::tcp(source, destination, (40_000, port));
            [(); 3].map(|()| dataplane.run_frame(&frame).unwrap())
        };
        let mut options = host.options(&[]);
        let mut dataplane = host.load(&options).unwrap();
        // Without a grant, all packets would take the general path.
        let nothing = policy([stingy(0)]);
        dataplane.activate(&nothing, PolicyVersion(1)).unwrap();
        // The first port represents the second one in that policy.
        for port in [u16::MAX, 51_820] {
            assert_eq!(passes(&dataplane, port), [false; 3]);
            drop(dataplane);
            options.management = allow_list(port);
            dataplane = host.load(&options).unwrap();
            assert_eq!(passes(&dataplane, 443), [false; 3]);
            assert_eq!(passes(&dataplane, port), [true; 3]);
        }
    });
}

/// Guarantee 11.
#[test]
fn the_largest_allow_list_changes_without_a_drop_of_a_packet_that_both_lists_have() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let mut options = host.options(&["near"]);
        // The entry for SSH changes its position and its prefix, and the other one all of its sources.
        let list = |round: u8| {
            let mut list = [allow_list(22), allow_list(179)].concat();
            let admins = ["203.0.113.0/24", "203.0.0.0/16"][usize::from(round % 2)];
            list[0].from = vec![admins.parse().unwrap()];
            let first = Ipv4Addr::new(10, round, 0, 0).to_bits();
            let peers = (first..).take(maps::MANAGEMENT_PREFIXES - 1);
            let peers = peers.map(|peer| format!("{}/32", Ipv4Addr::from_bits(peer)));
            list[1].from = peers.map(|peer| peer.parse().unwrap()).collect();
            list.rotate_left(usize::from(round % 2));
            list
        };
        options.management = list(0);
        host.load(&options)
            .unwrap()
            .activate(&policy([stingy(0)]), PolicyVersion(1))
            .unwrap();
        let program = program_id("near");
        for round in 1..=4 {
            options.management = list(round);
            assert_eq!(drops_of_ssh_during_start(host, &options, "far"), 0);
            assert_eq!(program_id("near"), program);
        }
    });
}

/// Guarantee 11.
#[test]
fn a_further_interface_has_the_new_allow_list_from_its_first_packet() {
    TestHost::run(|host| {
        host.wire("near", "far");
        host.wire("added", "admins");
        host.load(&host.options(&["near"]))
            .unwrap()
            .activate(&policy([stingy(0)]), PolicyVersion(1))
            .unwrap();
        let mut options = host.options(&["added", "near"]);
        options.management = allow_list(22);
        assert_eq!(drops_of_ssh_during_start(host, &options, "admins"), 0);
    });
}

/// Sends SSH packets on an interface while a daemon starts. Returns the number of packets that limits have dropped.
fn drops_of_ssh_during_start(host: &TestHost, options: &LoadOptions, interface: &str) -> u64 {
    let [source, destination] = ["203.0.113.1", "198.18.0.2"].map(|text| text.parse().unwrap());
    let ssh = frames::tcp(source, destination, (40_000, 22));
    let wire = Wire::open(interface);
    let dataplane = thread::scope(|scope| {
        let start = scope.spawn(|| host.load(options).unwrap());
        while !start.is_finished() {
            wire.send(&ssh);
        }
        start.join().unwrap()
    });
    let counted = |reason| dataplane.counters().unwrap().of(reason).packets;
    let passed = counted(Reason::Management);
    wire.send(&ssh);
    wait_for("the last packet", || counted(Reason::Management) > passed);
    counted(Reason::OverLimit)
}

/// Guarantee 11.
#[test]
fn the_running_program_keeps_its_allow_list_if_a_start_with_another_one_fails() {
    for is_other_version in [false, true] {
        TestHost::run(move |host| {
            stay_on_this_cpu();
            host.wire("near", "far");
            let mut options = host.options(&["near"]);
            options.management = allow_list(22);
            host.load(&options)
                .unwrap()
                .activate(&policy([stingy(0)]), PolicyVersion(1))
                .unwrap();
            if is_other_version {
                // Without their description, the pinned programs are not reused.
                let build = Build::current(options.sizes.limit_slots, options.sizes.key_slots);
                let layout = host.bpffs().join("weir/test").join(build.layout());
                std::fs::remove_file(layout.join("loaded")).unwrap();
            }
            let mut refused = host.options(&["lo"]);
            refused.management = allow_list(443);
            let error = host.load(&refused).unwrap_err();
            assert!(matches!(error, LoadError::NativeRefused { .. }), "{error}");

            let (far, near) = (Wire::open("far"), Wire::open("near"));
            let [source, destination] =
                ["203.0.113.1", "198.18.0.2"].map(|text| text.parse().unwrap());
            let passed = [80, 443, 22].map(|port| {
                (0..100).for_each(|_| far.send(&frames::tcp(source, destination, (40_000, port))));
                near.drain()
            });
            assert_eq!(passed, [0, 0, 100], "another version: {is_other_version}");
        });
    }
}

#[test]
fn limits_keep_their_ports_and_lists_if_the_index_is_lost() {
    TestHost::run(|host| {
        let options = host.options(&[]);
        let text = "version = 2\n[[limit]]\nname = \"listed\"\nproto = \"tcp\"\nports = [443]\n\
                    from = [\"203.0.113.0/24\"]\nblock = true\n";
        let blocking = weir_language::parse(text).unwrap();
        host.load(&options)
            .unwrap()
            .activate(&blocking, PolicyVersion(1))
            .unwrap();
        let build = Build::current(options.sizes.limit_slots, options.sizes.key_slots);
        let layout = host.bpffs().join("weir/test").join(build.layout());
        std::fs::remove_file(layout.join(maps::INDEX)).unwrap();

        let dataplane = host.load(&options).unwrap();
        let cases = [
            ("203.0.113.1", 80, true),
            ("203.0.113.1", 443, false),
            ("198.18.0.1", 443, true),
        ];
        for (source, port, passes) in cases.repeat(3) {
            let [from, to] = [source, "198.18.0.2"].map(|text| text.parse().unwrap());
            let frame = frames::tcp(from, to, (40_000, port));
            assert_eq!(
                dataplane.run_frame(&frame).unwrap(),
                passes,
                "{source}, {port}"
            );
        }
    });
}

#[test]
fn the_kernel_falls_to_the_floor_without_a_daemon() {
    TestHost::run_alone(|host| {
        host.wire("near", "far");
        let mut dataplane = host.load(&host.options(&["near"])).unwrap();
        // The budget grows by whole units, so an interval can get one unit early. The units are small, as in a real policy.
        let mut leased = limit("leased");
        leased.scale = Scale { fraction_bits: 20 };
        dataplane
            .activate(&policy([leased]), PolicyVersion(1))
            .unwrap();
        let (far, near) = (Wire::open("far"), Wire::open("near"));
        let end = Nanos(weir_loader::now().0 + 200_000_000);
        let request = GrantRequest {
            limit: LimitId::of("leased"),
            amount: amount(1_000_000 << 20, 100_000 << 20),
            floor: amount(100 << 20, 5 << 20),
            expires: end,
        };
        dataplane.install(&[request]).unwrap();
        drop(dataplane);

        let frame = udp(53);
        while weir_loader::now() < end {
            far.send(&frame);
        }
        // The floor's bucket fills, so that the bound has no slack.
        std::thread::sleep(Duration::from_millis(60));
        near.drain();
        let begin = weir_loader::now();
        let mut last = begin;
        let mut flooded = Duration::ZERO;
        let (mut sent, mut passed) = (0, 0);
        while sent <= 1_000 || flooded < Duration::from_millis(500) {
            far.send(&frame);
            sent += 1;
            passed += near.drain();
            let now = weir_loader::now();
            let most = 100.0 * (now - begin).as_secs_f64() + 5.0;
            assert!(passed as f64 <= most, "{passed} passed, {most} may");
            // The bucket overflows while the sender has no processor.
            flooded += (now - last).min(Duration::from_millis(20));
            last = now;
        }
        assert!(
            passed as f64 >= 5.0 + 100.0 * flooded.as_secs_f64() * 0.9 - 1.0,
            "{passed} passed in {flooded:?}"
        );
    });
}

#[test]
fn packets_are_enforced_through_a_restart() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let options = host.options(&["near"]);
        let mut dataplane = host.load(&options).unwrap();
        dataplane
            .activate(&policy([limit("closed")]), PolicyVersion(1))
            .unwrap();
        let (far, near) = (Wire::open("far"), Wire::open("near"));
        let frame = udp(53);
        let done = std::sync::atomic::AtomicBool::new(false);
        let mut daemon = Some(dataplane);
        let sent = std::thread::scope(|scope| {
            let sender = scope.spawn(|| {
                let mut sent = 0_u64;
                while !done.load(std::sync::atomic::Ordering::Relaxed) {
                    far.send(&frame);
                    sent += 1;
                }
                sent
            });
            for _ in 0..5 {
                drop(daemon.take());
                daemon = Some(host.load(&options).unwrap());
            }
            done.store(true, std::sync::atomic::Ordering::Relaxed);
            sender.join().unwrap()
        });
        let dataplane = daemon.unwrap();
        let received = || dataplane.counters().unwrap().totals.received.packets;
        wait_for("all packets", || received() == sent);
        // There are no grants, so no packet may have passed at any time.
        assert!(sent > 1_000, "only {sent} were sent");
        assert_eq!(near.drain(), 0);
    });
}

#[test]
fn concurrent_installs_admit_no_more_than_granted() {
    const MILLIS: u64 = 300;
    TestHost::run_alone(|host| {
        host.wire("near", "far");
        let mut dataplane = host.load(&host.options(&["near"])).unwrap();
        // Each install rounds down to a unit, so the units are small.
        let mut shared = limit("shared");
        shared.scale = Scale { fraction_bits: 20 };
        dataplane
            .activate(&policy([shared]), PolicyVersion(1))
            .unwrap();
        let near = Wire::open("near");
        let begin = weir_loader::now();
        let end = Nanos(begin.0 + MILLIS * 1_000_000);
        let send = || {
            let far = Wire::open_in("far", host.namespace());
            let frame = udp(53);
            let mut sent = 0_u64;
            while weir_loader::now() < end {
                far.send(&frame);
                sent += 1;
            }
            sent
        };
        let (sent, installed) = std::thread::scope(|scope| {
            let senders = [scope.spawn(send), scope.spawn(send)];
            let mut installed = 0_u64;
            while weir_loader::now() < end {
                // Rates of 20,000 and 40,000 alternate, with different bursts.
                let request = GrantRequest {
                    limit: LimitId::of("shared"),
                    amount: amount(
                        20_000 << 20 << (installed & 1),
                        2_000 << 20 << (installed & 1),
                    ),
                    floor: Amount::ZERO,
                    expires: Nanos::NEVER,
                };
                dataplane.install(&[request]).unwrap();
                installed += 1;
            }
            let sent: u64 = senders.map(|sender| sender.join().unwrap()).iter().sum();
            (sent, installed)
        });
        let received = || dataplane.counters().unwrap().totals.received.packets;
        wait_for("all packets", || received() == sent);
        let seconds = (weir_loader::now() - begin).as_secs_f64();
        let counted = dataplane.counters().unwrap();
        kernel_support::host::check_totals(&counted.totals);
        let passed = near.drain() as f64;
        assert_eq!(passed, counted.limits[0].admitted_tokens() as f64);
        assert_eq!(counted.limits[0].offered_tokens(), sent);
        assert!(installed > 1_000, "only {installed} installs");
        assert!(
            passed <= 40_000.0 * seconds + 4_000.0,
            "{passed} in {seconds} s"
        );
        assert!(
            sent as f64 > 45_000.0 * seconds,
            "{sent} offered in {seconds} s are too few"
        );
        assert!(passed >= 10_000.0 * seconds, "{passed} in {seconds} s");
    });
}

#[test]
fn interfaces_share_their_limits() {
    TestHost::run(|host| {
        host.wire("near", "far");
        host.wire("near2", "far2");
        let mut dataplane = host.load(&host.options(&["near", "near2"])).unwrap();
        dataplane
            .activate(&policy([stingy(10)]), PolicyVersion(1))
            .unwrap();
        // A bucket starts empty. Wait until it is full.
        let full = || {
            dataplane
                .held(LimitId::of("stingy"))
                .unwrap()
                .unwrap()
                .unspent
                .0
                == 10
        };
        wait_for("a full bucket", full);
        let (near, near2) = (Wire::open("near"), Wire::open("near2"));
        let wires = [Wire::open("far"), Wire::open("far2")];
        let begin = weir_loader::now();
        for round in 0..100 {
            wires[round % 2].send(&udp(53));
        }
        let received = || dataplane.counters().unwrap().totals.received.packets;
        wait_for("100 packets", || received() == 100);
        let gained = 10.0 * (weir_loader::now() - begin).as_secs_f64() + 1.0;
        let passed = near.drain() + near2.drain();
        assert!((10..=10 + gained as usize).contains(&passed), "{passed}");
    });
}

#[test]
fn grants_need_no_privileges() {
    TestHost::run(|host| {
        host.wire("near", "far");
        let mut dataplane = host.load(&host.options(&["near"])).unwrap();
        dataplane
            .activate(&policy([limit("leased")]), PolicyVersion(1))
            .unwrap();
        let options = host.options(&["near"]);
        std::thread::scope(|scope| {
            let unprivileged = scope.spawn(|| {
                become_nobody();
                let error = host.load(&options).unwrap_err();
                assert!(matches!(error, LoadError::Privileges { .. }), "{error}");
                assert!(error.to_string().contains("CAP_BPF"), "{error}");
                let request = GrantRequest {
                    limit: LimitId::of("leased"),
                    amount: amount(5, 5),
                    floor: Amount::ZERO,
                    expires: Nanos::NEVER,
                };
                let outcomes = dataplane.install(&[request]).unwrap();
                assert!(matches!(outcomes[..], [InstallOutcome::Installed { .. }]));
                let held = dataplane.held(request.limit).unwrap().unwrap();
                assert_eq!(held.amount, request.amount);
                assert_eq!(dataplane.counters().unwrap().limits.len(), 1);
                let version = PolicyVersion(2);
                dataplane.activate(&policy([stingy(1)]), version).unwrap();
                assert_eq!(dataplane.active_policy(), version);
            });
            if let Err(panic) = unprivileged.join() {
                std::panic::resume_unwind(panic);
            }
        });
    });
}

/// Drops root, and with it every capability, for this thread.
fn become_nobody() {
    const NOBODY: libc::c_long = 65_534;
    // SAFETY: the calls take no pointers. Unlike the C library's functions, they only change this thread.
    unsafe {
        assert_eq!(
            libc::syscall(libc::SYS_setresgid, NOBODY, NOBODY, NOBODY),
            0
        );
        assert_eq!(
            libc::syscall(libc::SYS_setresuid, NOBODY, NOBODY, NOBODY),
            0
        );
    }
}

/// The kernel knows which sockets wait for a datagram.
#[test]
fn replies_to_the_hosts_own_requests_pass() {
    TestHost::run(|host| {
        kernel_support::ip(&["link", "set", "lo", "up"]);
        let mut dataplane = host.load_detached();
        dataplane.set_test_clock(Nanos(1 << 40)).unwrap();
        dataplane
            .activate(&policy([limit("nothing")]), PolicyVersion(1))
            .unwrap();
        // No packet is sent: a connected socket has a peer, which is enough.
        let resolver: IpAddr = "127.0.0.2".parse().unwrap();
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let here = socket.local_addr().unwrap();
        let answer = |port| frames::udp(resolver, here.ip(), (port, here.port()), 60);
        let passes = |port| dataplane.run_frame(&answer(port)).unwrap();
        assert!(!passes(53), "the socket has no peer");
        socket.connect((resolver, 53)).unwrap();
        assert!(passes(53));
        assert!(!passes(5353), "another port than the peer's");
        kernel_support::close_udp(socket);
        assert!(!passes(53), "no socket waits");
    });
}
