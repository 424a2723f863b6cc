//! Records of the connections that leave the host, whose replies no lookup of sockets finds.

use std::{
    ffi::OsString,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream, UdpSocket},
    os::fd::{AsRawFd as _, OwnedFd},
    time::Duration,
};

use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, setsockopt, socket, sockopt,
};
use weir_loader::{AttachMode, Dataplane, LoadOptions, ManagementEntry};
use weir_model::{Nanos, ban::banned_prefix, policy::PortRange};

use crate::kernel_support::{
    TestHost, frames,
    peer::{NOW, Peer, activate},
    sh,
};

const BGP: u16 = 179;
const HTTPS: u16 = 443;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
const BLOCK: &str = "version = 2\n[[limit]]\nname = \"all\"\nblock = true\n";
const REPLIES_PASS: &str = "replies = \"pass\"\n";
/// The time for a connection that must succeed, and for one that must not.
const PATIENCE: [Duration; 2] = [Duration::from_secs(20), Duration::from_millis(300)];

fn options(host: &TestHost, mode: AttachMode, may_use_tcx: bool) -> LoadOptions {
    let bgp = ManagementEntry {
        ports: vec![PortRange {
            first: BGP,
            last: BGP,
        }],
        ..ManagementEntry::default()
    };
    LoadOptions {
        management: vec![bgp],
        inside: vec!["pod*".to_owned(), "near".to_owned()],
        may_use_tcx,
        ..host.options_in(mode, &["near"])
    }
}

fn passes(dataplane: &Dataplane, from: SocketAddr, to: SocketAddr, flags: Option<u8>) -> bool {
    let ports = (from.port(), to.port());
    let mut frame = frames::udp(from.ip(), to.ip(), ports, 60);
    if let Some(flags) = flags {
        frame = frames::tcp(from.ip(), to.ip(), ports);
        frame[46..48].copy_from_slice(&[0x50, flags]);
    }
    dataplane.run_frame(&frame).unwrap()
}

/// Returns a socket that is bound to the bridge and to this port, and connected to a server.
fn bound(kind: SockType, port: u16, server: SocketAddrV4) -> OwnedFd {
    let socket = socket(AddressFamily::Inet, kind, SockFlag::SOCK_CLOEXEC, None).unwrap();
    setsockopt(&socket, sockopt::BindToDevice, &OsString::from("br0")).unwrap();
    setsockopt(
        &socket,
        sockopt::SendTimeout,
        &nix::sys::time::TimeVal::new(20, 0),
    )
    .unwrap();
    bind(socket.as_raw_fd(), &SockaddrIn::new(0, 0, 0, 0, port)).unwrap();
    connect(socket.as_raw_fd(), &SockaddrIn::from(server)).unwrap();
    socket
}

#[test]
fn replies_to_bound_sockets_pass() {
    for (mode, may_use_tcx) in [(AttachMode::Native, true), (AttachMode::Tc, false)] {
        TestHost::run(|host| {
            let peer = Peer::behind("near", 0);
            sh("ip link add br0 type bridge; ip link set near master br0; ip address flush dev near
                ip address add 198.18.0.1/24 dev br0; ip link set br0 up");
            let server = |port| SocketAddrV4::new(peer.address, port);
            let _servers =
                peer.run(|| [BGP, HTTPS].map(|port| TcpListener::bind(server(port)).unwrap()));
            let mut dataplane = host.enforce(&options(host, mode, may_use_tcx), BLOCK);
            let _session = bound(SockType::Stream, 0, server(BGP));
            activate(&mut dataplane, &format!("{BLOCK}{REPLIES_PASS}"));
            let download = TcpStream::from(bound(SockType::Stream, 0, server(HTTPS)));
            let (https, local) = (server(HTTPS).into(), download.local_addr().unwrap());
            assert!(passes(&dataplane, https, local, Some(ACK)));
            assert!(!passes(&dataplane, https, local, Some(SYN)));

            // Only a datagram from an ephemeral port makes a record, and replies do not prolong it.
            let [client, service] = [0, 4_000]
                .map(|port| UdpSocket::from(bound(SockType::Datagram, port, server(HTTPS))));
            let is_answered = |dataplane: &Dataplane, socket: &UdpSocket| {
                passes(dataplane, https, socket.local_addr().unwrap(), None)
            };
            assert!(!is_answered(&dataplane, &client));
            for socket in [&client, &service] {
                socket.send(b"question").unwrap();
            }
            assert!(is_answered(&dataplane, &client) && !is_answered(&dataplane, &service));
            for (seconds, lasts) in [(59, true), (61, false)] {
                dataplane
                    .set_test_clock(Nanos(NOW.0 + seconds * 1_000_000_000))
                    .unwrap();
                assert_eq!(is_answered(&dataplane, &client), lasts);
            }
        });
    }
}

#[test]
fn only_connections_from_inside_count_as_the_hosts_own() {
    TestHost::run(|host| {
        let outside = Peer::behind("near", 0);
        let (pod, other) = (Peer::behind("pod1", 1), Peer::behind("other", 2));
        sh("echo 1 >/proc/sys/net/ipv4/ip_forward");
        let server = |port| SocketAddr::from((outside.address, port));
        let _servers =
            outside.run(|| [BGP, HTTPS].map(|port| TcpListener::bind(server(port)).unwrap()));
        let limits = format!("{BLOCK}{REPLIES_PASS}");
        let mut dataplane = host.enforce(&options(host, AttachMode::Native, true), &limits);
        let connects = |from: &Peer, port, is_expected: bool| {
            let patience = PATIENCE[usize::from(!is_expected)];
            let connected = from.run(|| TcpStream::connect_timeout(&server(port), patience));
            assert_eq!(
                connected.is_ok(),
                is_expected,
                "from {} to port {port}",
                from.address
            );
        };
        connects(&pod, HTTPS, true);
        connects(&other, HTTPS, false);

        let later = Peer::behind("pod2", 3);
        dataplane.take_coverage().unwrap().follow_changes();
        connects(&later, HTTPS, true);

        // Such a record never serves `management`.
        activate(&mut dataplane, BLOCK);
        connects(&pod, BGP, false);
    });
}

#[test]
fn a_syn_that_is_forwarded_in_and_out_makes_no_record() {
    TestHost::run(|host| {
        let outside = Peer::behind("near", 0);
        let beyond = Ipv4Addr::new(198, 18, 9, 9);
        sh(
            "echo 1 >/proc/sys/net/ipv4/ip_forward; ip route add default via 198.18.0.2
            echo 0 | tee /proc/sys/net/ipv4/conf/*/send_redirects",
        );
        let mut dataplane = host.enforce(&options(host, AttachMode::Native, true), "version = 2");
        let sender = SocketAddrV4::new(outside.address, 40_000);
        let _connecting = outside.run(|| {
            let socket = socket(
                AddressFamily::Inet,
                SockType::Stream,
                SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC,
                None,
            )
            .unwrap();
            bind(socket.as_raw_fd(), &SockaddrIn::from(sender)).unwrap();
            let _ = connect(
                socket.as_raw_fd(),
                &SockaddrIn::from(SocketAddrV4::new(beyond, BGP)),
            );
            socket
        });
        crate::kernel_support::wait_for("the SYN is back", || {
            outside
                .sh("awk '$1 == \"Ip:\" && $2 == 2 { print $6 }' /proc/thread-self/net/snmp")
                .trim()
                != "0"
        });
        activate(&mut dataplane, &format!("{BLOCK}{REPLIES_PASS}"));
        assert!(!passes(
            &dataplane,
            (beyond, BGP).into(),
            sender.into(),
            Some(SYN | ACK)
        ));
    });
}

#[test]
fn bans_can_leave_out_replies() {
    TestHost::run(|host| {
        let peer = Peer::behind("near", 0);
        let server = SocketAddr::from((peer.address, HTTPS));
        let _server = peer.run(|| TcpListener::bind(server).unwrap());
        let mut dataplane = host.load(&options(host, AttachMode::Native, true)).unwrap();
        let download = TcpStream::connect(server).unwrap();
        let local = download.local_addr().unwrap();
        dataplane.set_ban(
            banned_prefix(peer.address.to_string().parse().unwrap()).unwrap(),
            Nanos::NEVER,
        );
        dataplane.write_bans(weir_loader::now()).unwrap();
        for (table, expected) in [
            ("", false),
            (REPLIES_PASS, true),
            ("replies = \"limit\"", false),
        ] {
            activate(&mut dataplane, &format!("version = 2\n[bans]\n{table}"));
            assert_eq!(
                passes(&dataplane, server, local, Some(ACK)),
                expected,
                "{table}"
            );
            assert!(!passes(
                &dataplane,
                server,
                (peer.host, 80).into(),
                Some(ACK)
            ));
        }
    });
}
