//! Packets that pass as replies to the host's own connections, with real sockets.

use std::{
    io,
    net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket},
};

use weir_loader::{Dataplane, LoadOptions, ManagementEntry};
use weir_model::{Nanos, PolicyVersion, ban::banned_prefix, policy::PortRange};

use crate::kernel_support::{TestHost, close_udp, frames, ip, wait_for};

const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
const SSH: u16 = 22;
const HTTPS: u16 = 443;
/// An address of this host, and one of its peer, in each family. Both are on the loopback interface.
const HOSTS: [[&str; 2]; 2] = [["198.18.0.1", "198.18.0.2"], ["2001:db8::1", "2001:db8::2"]];
const BLOCK_ALL: &str = "version = 2\n[[limit]]\nname = \"all\"\nblock = true\n";

/// Runs `test` with the addresses of the host and its peer, for each family.
fn with_limits(
    limits: &str,
    from: &[&str],
    test: impl Fn(&mut Dataplane, IpAddr, IpAddr) + Send + Sync,
) {
    TestHost::run(|host| {
        ip(&["link", "set", "lo", "up"]);
        let ssh = ManagementEntry {
            ports: vec![PortRange {
                first: SSH,
                last: SSH,
            }],
            from: from.iter().map(|text| text.parse().unwrap()).collect(),
            ..ManagementEntry::default()
        };
        let options = LoadOptions {
            management: vec![ssh],
            ..host.options(&[])
        };
        let mut dataplane = host.load(&options).unwrap();
        dataplane
            .activate(&weir_language::parse(limits).unwrap(), PolicyVersion(1))
            .unwrap();
        for [own, peer] in HOSTS {
            for address in [own, peer] {
                ip(&["address", "add", address, "dev", "lo", "nodad"]);
                wait_for("a local route", || {
                    send_to_itself(address.parse().unwrap()).is_ok()
                });
            }
            test(&mut dataplane, own.parse().unwrap(), peer.parse().unwrap());
        }
    });
}

/// Fails unless a datagram to this address arrives at once.
///
/// The kernel adds the local route of an IPv6 address later, in a thread of its own. Until then a socket can bind and
/// connect, through the route of the prefix, but nothing is delivered.
fn send_to_itself(address: IpAddr) -> io::Result<usize> {
    let socket = UdpSocket::bind((address, 0))?;
    socket.set_nonblocking(true)?;
    socket.send_to(&[0], socket.local_addr()?)?;
    socket.recv(&mut [0])
}

fn segment(from: SocketAddr, to: SocketAddr, flags: u8) -> Vec<u8> {
    let ports = [from.port(), to.port()].map(u16::to_be_bytes).concat();
    let header = [&ports[..], &[0; 8], &[0x50, flags], &[0; 6]].concat();
    frames::ip(from.ip(), to.ip(), 6, &header, 60)
}

fn datagram(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    frames::udp(from.ip(), to.ip(), (from.port(), to.port()), 80)
}

/// Returns a server on a port of the peer, and a connection to it.
fn connection(server: SocketAddr) -> (TcpListener, TcpStream) {
    (
        TcpListener::bind(server).unwrap(),
        TcpStream::connect(server).unwrap(),
    )
}

#[test]
fn a_source_port_of_management_passes_only_on_a_connection_of_the_host() {
    for from in [&[][..], &["0.0.0.0/0", "::/0"]] {
        with_limits(BLOCK_ALL, from, |dataplane, own, peer| {
            let passes = |frame: Vec<u8>| dataplane.run_frame(&frame).unwrap();
            let ssh = SocketAddr::new(peer, SSH);
            let service = SocketAddr::new(own, HTTPS);
            assert!(passes(segment(
                (peer, 4_000).into(),
                (own, SSH).into(),
                SYN
            )));
            assert!(!passes(datagram(ssh, service)));
            for flags in [SYN, SYN | ACK, ACK] {
                assert!(!passes(segment(ssh, service, flags)), "{flags:#x}");
            }

            let (_server, client) = connection(ssh);
            let client = client.local_addr().unwrap();
            assert!(passes(segment(ssh, client, ACK)) && passes(segment(ssh, client, SYN | ACK)));
            assert!(!passes(segment(ssh, client, SYN)));
            assert!(!passes(datagram(ssh, client)));
        });
    }
}

#[test]
fn a_client_gains_nothing_by_connecting_from_a_port_of_management() {
    use nix::sys::socket::{
        AddressFamily, SockFlag, SockType, SockaddrStorage, bind, connect, setsockopt, socket,
        sockopt,
    };
    use std::os::fd::AsRawFd as _;

    with_limits(BLOCK_ALL, &[], |dataplane, own, peer| {
        let open = |kind, local: SocketAddr| {
            let family = if own.is_ipv4() {
                AddressFamily::Inet
            } else {
                AddressFamily::Inet6
            };
            let socket = socket(family, kind, SockFlag::SOCK_CLOEXEC, None).unwrap();
            setsockopt(&socket, sockopt::ReuseAddr, &true).unwrap();
            bind(socket.as_raw_fd(), &SockaddrStorage::from(local)).unwrap();
            socket
        };
        let client = SocketAddr::new(peer, SSH);
        let service = SocketAddr::new(own, HTTPS);
        let server = TcpListener::bind(service).unwrap();
        let stream = open(SockType::Stream, client);
        connect(stream.as_raw_fd(), &SockaddrStorage::from(service)).unwrap();
        let _accepted = server.accept().unwrap();
        assert!(!dataplane.run_frame(&segment(client, service, ACK)).unwrap());

        // Some servers of QUIC and DTLS connect a socket to each client, beside the one that listens.
        for client in [client, SocketAddr::new(peer, 53)] {
            let listening = open(SockType::Datagram, service);
            let connected = UdpSocket::from(open(SockType::Datagram, service));
            connected.connect(client).unwrap();
            assert!(!dataplane.run_frame(&datagram(client, service)).unwrap());
            close_udp(listening);
            assert!(dataplane.run_frame(&datagram(client, service)).unwrap());
        }
    });
}

#[test]
fn an_entry_with_from_passes_its_sources_on_either_port() {
    with_limits(
        BLOCK_ALL,
        &["198.18.0.2", "2001:db8::2"],
        |dataplane, own, peer| {
            let passes = |source| {
                dataplane.run_frame(&segment((source, SSH).into(), (own, HTTPS).into(), ACK))
            };
            assert!(passes(peer).unwrap() && !passes(own).unwrap());
        },
    );
}

#[test]
fn a_limit_can_leave_out_replies() {
    for (replies, expected) in [("pass", true), ("limit", false)] {
        let limits = format!("{BLOCK_ALL}replies = \"{replies}\"\n");
        with_limits(&limits, &[], |dataplane, own, peer| {
            let passes = |frame: Vec<u8>| dataplane.run_frame(&frame).unwrap();
            let server = SocketAddr::new(peer, HTTPS);
            let (_server, download) = connection(server);
            let download = download.local_addr().unwrap();
            let quic = UdpSocket::bind((own, 0)).unwrap();
            assert!(!passes(datagram(server, quic.local_addr().unwrap())));
            quic.connect(server).unwrap();
            assert_eq!(
                passes(datagram(server, quic.local_addr().unwrap())),
                expected
            );
            assert_eq!(passes(segment(server, download, ACK)), expected);
            assert!(!passes(segment(server, download, SYN)));
            assert!(!passes(segment((peer, 444).into(), download, ACK)));
            assert!(!passes(segment(download, server, ACK)));
        });
    }
}

#[test]
fn a_banned_resolver_still_answers_the_host() {
    with_limits("version = 2", &[], |dataplane, own, peer| {
        let banned = banned_prefix(peer.to_string().parse().unwrap()).unwrap();
        dataplane.set_ban(banned, Nanos::NEVER);
        dataplane.write_bans(weir_loader::now()).unwrap();
        for (port, is_answer) in [(53, true), (HTTPS, false)] {
            let server = SocketAddr::new(peer, port);
            let client = UdpSocket::bind((own, 0)).unwrap();
            let reply = datagram(server, client.local_addr().unwrap());
            assert!(!dataplane.run_frame(&reply).unwrap());
            client.connect(server).unwrap();
            assert_eq!(dataplane.run_frame(&reply).unwrap(), is_answer);
        }
    });
}
