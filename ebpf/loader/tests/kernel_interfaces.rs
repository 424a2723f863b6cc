//! The choice of interfaces and of their hooks, and the advice in the errors.

use weir_abi::Reason;
use weir_loader::{
    AttachMode, Condition, Coverage, Hook, Interfaces, LoadError, LoadOptions, plan,
};

use crate::kernel_support::{
    TestHost, ip, named,
    peer::{BURST, NOW, Peer, SEVEN},
    sh,
};

const MODES: [AttachMode; 2] = [AttachMode::Native, AttachMode::Generic];

fn refusal(host: &TestHost, interface: &str, mode: AttachMode) -> LoadError {
    let options = LoadOptions {
        mode,
        ..host.options(&[interface])
    };
    host.load(&options).unwrap_err()
}

#[test]
fn xdp_is_refused_without_ethernet_headers() {
    TestHost::run(|host| {
        ip(&["tuntap", "add", "dev", "tun0", "mode", "tun"]);
        for mode in MODES {
            let error = refusal(host, "tun0", mode);
            assert!(
                matches!(error, LoadError::NoEthernetHeader { .. }),
                "{error}"
            );
            let text = error.to_string();
            assert!(
                text.contains("tun0 (tun)") && text.contains("--xdp-mode auto"),
                "{text}"
            );
        }
    });
}

/// Returns each interface with its hook, or with the reason why it has none.
fn hooks(coverage: &mut Coverage) -> Vec<(String, Result<Hook, Condition>)> {
    coverage.follow_changes();
    let states = coverage.states().into_iter();
    let hook = |state: weir_loader::InterfaceState| match state.condition {
        Condition::Protected => (state.name, Ok(state.hook)),
        other => (state.name, Err(other)),
    };
    states.map(hook).collect()
}

#[track_caller]
fn assert_hooks(coverage: &mut Coverage, expected: &[(&str, Result<Hook, Condition>)]) {
    let expected = Vec::from_iter(
        expected
            .iter()
            .map(|(name, hook)| ((*name).to_owned(), *hook)),
    );
    assert_eq!(hooks(coverage), expected);
}

/// Moves the address of the interface `near` to a new bridge over it.
const BRIDGE: &str =
    "ip link add br0 type bridge; ip link set near master br0; ip address flush dev near
                      ip address add 198.18.0.1/24 dev br0; ip link set br0 up";

#[test]
fn a_bridge_gets_the_tc_hook_which_covers_later_ports() {
    TestHost::run(|host| {
        let first = Peer::behind("near", 0);
        sh(BRIDGE);
        for mode in MODES {
            let text = refusal(host, "br0", mode).to_string();
            assert!(text.contains("--xdp-mode auto"), "{text}");
        }
        let options = host.options_in(AttachMode::Auto, &["br0"]);
        let planned = plan(&options).unwrap().interfaces.remove(0);
        assert_eq!(planned.hook, Some(Hook::Tc));
        assert!(
            planned.reason.contains("only to packets for this host"),
            "{}",
            planned.reason
        );
        let mut dataplane = host.enforce(&options, SEVEN);
        assert_hooks(
            &mut dataplane.take_coverage().unwrap(),
            &[("br0", Ok(Hook::Tc))],
        );
        assert_eq!(first.delivers(3), 3);
        let later = Peer::behind("left", 1);
        sh(
            "ip address flush dev left; ip link set left master br0; ip address add 198.18.1.1/24 dev br0",
        );
        assert_eq!(later.delivers(50), BURST - 3);
    });
}

#[test]
fn no_packet_is_charged_by_two_hooks() {
    TestHost::run(|host| {
        let peer = Peer::behind("near", 0);
        sh(BRIDGE);
        let options = host.options_in(AttachMode::Auto, &["br0", "near"]);
        let mut dataplane = host.enforce(&options, SEVEN);
        let mut coverage = dataplane.take_coverage().unwrap();
        assert_hooks(
            &mut coverage,
            &[("br0", Ok(Hook::Native)), ("near", Ok(Hook::Native))],
        );
        assert_eq!(peer.delivers(50), BURST);

        // With a second port neither receives all packets of the other. The start goes on with the present hook.
        host.wire("left", "right");
        sh("ip link set left master br0");
        assert_hooks(
            &mut coverage,
            &[("br0", Err(Condition::New)), ("near", Ok(Hook::Native))],
        );
        drop((dataplane, coverage));
        let mut coverage = host.load(&options).unwrap().take_coverage().unwrap();
        assert_hooks(
            &mut coverage,
            &[("br0", Err(Condition::Refused)), ("near", Ok(Hook::Native))],
        );
        weir_loader::detach(&options.bpffs, "test").unwrap();
        for error in [
            plan(&options).unwrap_err(),
            host.load(&options).unwrap_err(),
        ] {
            assert!(
                error.to_string().contains("both br0 and near") && error.needs_operator(),
                "{error}"
            );
        }
    });
}

#[test]
fn hooks_that_come_to_overlap_are_a_problem() {
    TestHost::run(|host| {
        host.wire("near", "far");
        sh("ip link add br0 type bridge");
        let mut dataplane = host
            .load(&host.options_in(AttachMode::Tc, &["near", "br0"]))
            .unwrap();
        let mut coverage = dataplane.take_coverage().unwrap();
        assert_eq!(coverage.problems(), [""; 0]);
        sh("ip link set near master br0");
        coverage.follow_changes();
        assert!(coverage.problems()[0].contains("both near and br0"));
    });
}

#[test]
fn interfaces_with_different_hooks_spend_one_budget() {
    TestHost::run(|host| {
        let (bridged, direct) = (Peer::behind("near", 0), Peer::behind("left", 1));
        sh(BRIDGE);
        let mut dataplane =
            host.enforce(&host.options_in(AttachMode::Auto, &["br0", "left"]), SEVEN);
        assert_hooks(
            &mut dataplane.take_coverage().unwrap(),
            &[("br0", Ok(Hook::Tc)), ("left", Ok(Hook::Native))],
        );
        assert_eq!(
            [
                direct.delivers(2),
                bridged.delivers(2),
                direct.delivers(2),
                bridged.delivers(9)
            ],
            [2, 2, 2, 1]
        );
    });
}

#[test]
fn a_change_of_the_mode_has_no_gap_and_keeps_the_buckets() {
    use AttachMode::{Auto, Generic, Native, Tc};
    TestHost::run(|host| {
        let peer = Peer::behind("near", 0);
        // A real clock, and a rate that adds nothing during the test.
        let limits = SEVEN.replace("7 packets/s", "1 packets/h");
        let options = |mode| LoadOptions {
            mode,
            ..host.options(&["near"])
        };
        let mut first = host.load(&options(Native)).unwrap();
        first
            .activate(
                &weir_language::parse(&limits).unwrap(),
                weir_model::PolicyVersion(1),
            )
            .unwrap();
        assert!(peer.delivers(50) <= BURST);
        let passed = first.counters().unwrap().of(Reason::Admitted);
        drop(first);
        let changes = [
            (Tc, Hook::Tc),
            (Auto, Hook::Tc),
            (Generic, Hook::Generic),
            (Native, Hook::Native),
            (Generic, Hook::Generic),
        ];
        for (mode, hook) in changes {
            let (mut dataplane, _) =
                peer.fails_to_deliver_during(|| host.load(&options(mode)).unwrap());
            assert_hooks(
                &mut dataplane.take_coverage().unwrap(),
                &[("near", Ok(hook))],
            );
            let before = dataplane.counters().unwrap();
            assert_eq!(before.of(Reason::Admitted), passed);
            // The former hook is gone, since the end mark is counted once.
            peer.delivers(0);
            let unlimited = |counters: &weir_loader::Counters| counters.of(Reason::NoMatch).packets;
            assert_eq!(
                unlimited(&dataplane.counters().unwrap()),
                unlimited(&before) + 1,
                "{mode:?}"
            );
        }
    });
}

#[test]
fn the_interfaces_of_default_routes_only_grow_and_keep_their_buckets() {
    TestHost::run(|host| {
        let peers = [("wan0", 0), ("wan1", 1), ("wan2", 2)]
            .map(|(name, network)| Peer::behind(name, network));
        let options = LoadOptions {
            interfaces: Interfaces::DefaultRoute,
            ..host.options_in(AttachMode::Auto, &[])
        };
        let mut dataplane = host.enforce(&options, SEVEN);
        let mut coverage = dataplane.take_coverage().unwrap();
        assert!(coverage.problems()[0].contains("no interface has a default route"));
        let mut start_after = |routes: &str, expected: &[(&str, Result<Hook, Condition>)], old| {
            sh(routes);
            assert_hooks(&mut coverage, expected);
            drop(old);
            let mut dataplane = host.load(&options).unwrap();
            dataplane.set_test_clock(NOW).unwrap();
            coverage = dataplane.take_coverage().unwrap();
            dataplane
        };
        let (new, native) = (Err(Condition::New), Ok(Hook::Native));
        let dataplane = start_after(
            "ip route add default via 198.18.0.2",
            &[("wan0", new)],
            dataplane,
        );
        assert_eq!([peers[0].delivers(3), peers[1].delivers(50)], [3, 50]);
        let _dataplane = start_after(
            "ip route del default; ip route add default table 7 nexthop via 198.18.1.2 nexthop via 198.18.2.2",
            &[("wan0", native), ("wan1", new), ("wan2", new)],
            dataplane,
        );
        assert_eq!(peers.each_ref().map(|peer| peer.delivers(2)), [2, 2, 0]);
    });
}

#[test]
fn the_hook_follows_a_default_route_from_a_card_to_its_bridge() {
    TestHost::run(|host| {
        let (first, second) = (Peer::behind("near", 0), Peer::behind("left", 1));
        let route = "ip route replace default via 198.18.0.2";
        sh(route);
        let options = LoadOptions {
            interfaces: Interfaces::DefaultRoute,
            ..host.options_in(AttachMode::Auto, &[])
        };
        drop(host.enforce(&options, SEVEN));
        sh(&format!(
            "{BRIDGE}; {route}; ip address flush dev left; ip link set left master br0
             ip address add 198.18.1.1/24 dev br0"
        ));
        let mut dataplane = host.load(&options).unwrap();
        dataplane.set_test_clock(NOW).unwrap();
        assert_hooks(
            &mut dataplane.take_coverage().unwrap(),
            &[("br0", Ok(Hook::Tc))],
        );
        assert_eq!([first.delivers(3), second.delivers(50)], [3, BURST - 3]);
    });
}

#[test]
fn other_names_of_interfaces_keep_the_buckets() {
    TestHost::run(|host| {
        let peers = [Peer::behind("wan0", 0), Peer::behind("wan1", 1)];
        let options = |names: &[&str]| LoadOptions {
            group: named(names).group(),
            owner: Some("the daemon".to_owned()),
            ..host.options_in(AttachMode::Auto, names)
        };
        let first = host.enforce(&options(&["wan0"]), SEVEN);
        assert_eq!(peers[0].delivers(3), 3);
        drop(first);
        let mut second = host.load(&options(&["wan1"])).unwrap();
        second.set_test_clock(NOW).unwrap();
        assert_eq!(
            peers.each_ref().map(|peer| peer.delivers(50)),
            [50, BURST - 3]
        );
        drop(second);
        assert_eq!(weir_loader::detach_all(&host.bpffs()).unwrap(), ["wan1"]);
    });
}

#[test]
fn too_few_queues_are_reported() {
    TestHost::run(|host| {
        // Without explicit numbers, both ends would start with one queue.
        let few = ["link", "add", "few", "numtxqueues", "4", "numrxqueues", "1"];
        let many = ["type", "veth", "peer", "name", "many", "numtxqueues", "4"];
        ip(&[&few[..], &many[..]].concat());
        let error = refusal(host, "few", AttachMode::Native);
        assert!(matches!(error, LoadError::NativeRefused { .. }), "{error}");
        let text = error.to_string();
        assert!(
            text.contains("more queues than the 1 that it receives on"),
            "{text}"
        );
        let mut automatic = host
            .load(&host.options_in(AttachMode::Auto, &["few"]))
            .unwrap();
        let state = automatic.take_coverage().unwrap().states().remove(0);
        assert!(
            state.hook == Hook::Tc && state.reason.contains("more queues"),
            "{state:?}"
        );
    });
}
