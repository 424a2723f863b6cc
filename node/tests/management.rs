//! Limits and bans on the ports of the default `management`, on real hosts.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use weir_testkit::{Options, Ran, ZooKeeperServer, wait_until};

use crate::{
    daemon_support::{Daemon, Host},
    registry::support::{apply, weir},
};

/// Blocks all datagrams, and names the ports of SSH and of nodes.
const LIMITS: &str = "version = 2\n\
    [[limit]]\nname = \"named\"\nproto = \"udp\"\nports = [22, 7946]\nblock = true\n\
    [[limit]]\nname = \"all\"\nproto = \"udp\"\nblock = true\n";
const ALONE: &str = "[coordinator]\nkind = \"embedded\"\n";

/// Starts a daemon whose node file has this line in place of the usual `management`.
fn start(host: &Host, management: &str, tables: &str) -> Daemon {
    let config = host.node_file(tables);
    let text = fs::read_to_string(&config).unwrap();
    let usual = text
        .lines()
        .find(|line| line.starts_with("management"))
        .unwrap();
    fs::write(&config, text.replace(usual, management)).unwrap();
    let daemon = host.start(&config);
    daemon.wait_for_log("enforcing");
    daemon
}

/// Returns true if all of five packets pass, and false if none does.
fn passes(host: &Host, source: &str, port: u16) -> bool {
    let passed = host.flood_between(&format!("{source}:0"), port, 5);
    assert!(matches!(passed, 0 | 5), "{passed} of 5 to port {port}");
    passed == 5
}

#[test]
fn a_limit_applies_to_the_default_list_only_and_stored_revisions_keep_their_meaning() {
    let host = Host::new();
    let client = host.add_neighbour(9);
    let reached = || [22, 179, 80].map(|port| passes(&host, &client, port));
    let daemon = start(&host, "", ALONE);
    apply(&host.path(""), LIMITS);
    assert_eq!(reached(), [false, true, false]);

    drop(daemon);
    let daemon = start(&host, "management = [{ ports = [22] }]", ALONE);
    assert_eq!(reached(), [true, false, false]);

    // Earlier releases stored the text without the mark.
    drop(daemon);
    let state = fs::read_to_string(host.path("state/node.json")).unwrap();
    assert!(state.contains("# weir:"), "{state}");
    fs::write(host.path("state/node.json"), state.replace("# weir:", "#")).unwrap();
    let _daemon = start(&host, "", ALONE);
    assert_eq!(reached(), [true, true, false]);
    let status = || Ran::of(weir(&host.path("")).arg("status")).output;
    assert!(status().contains("pass named"), "{}", status());
    apply(&host.path(""), LIMITS);
    assert_eq!(reached(), [false, true, false]);
    assert!(!status().contains("pass named"));
}

/// Returns true if this process can open a connection to a port on which the host listens.
fn connects(host: &Host, port: u16) -> bool {
    TcpStream::connect_timeout(&host.socket_address(port), Duration::from_millis(500)).is_ok()
}

#[test]
fn a_ban_stops_new_connections_to_the_default_list_only() {
    let host = Host::new();
    let daemon = start(&host, "", ALONE);
    let ssh = host.listen(22);
    let mut session = TcpStream::connect(host.socket_address(22)).unwrap();
    let (mut served, client) = ssh.accept().unwrap();
    let client = client.ip().to_string();
    let run = |words: &[&str]| Ran::of(weir(&host.path("")).args(words));
    let banned = run(&["ban", &client, "--for", "1h"]);
    banned.expect(0, &["banned"]);
    assert!(!banned.printed().contains("SSH"), "{}", banned.printed());
    assert!(!connects(&host, 22));
    served
        .set_read_timeout(Some(Duration::from_secs(20)))
        .unwrap();
    session.write_all(b"x").unwrap();
    served.read_exact(&mut [0]).unwrap();
    run(&["explain", &client]).expect(0, &["established connections and UDP to ports 22, "]);

    drop(daemon);
    let daemon = start(&host, "management = [{ ports = [22] }]", ALONE);
    assert_eq!(host.flood(5), 0);
    wait_until("the written list passes", || connects(&host, 22));

    drop(daemon);
    let daemon = start(&host, "management = [{ ports = [179] }]", ALONE);
    daemon.wait_for_log("no entry has port 22 (SSH)");
    assert!(!daemon.log().contains("port 7947"), "{}", daemon.log());
}

#[test]
fn members_and_servers_keep_the_ports_of_the_fleet_also_after_a_reboot() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let host = Host::new();
    let servers = host.forward(&zookeeper.connect_string());
    let server = servers.split_once(':').unwrap().0;
    let [member, stranger] = [8, 9].map(|number| host.add_neighbour(number));
    let tables = format!(
        "[zookeeper]\nservers = \"{servers}\"\n[grpc]\nlisten = \"{}:7946\"\n",
        host.address()
    );
    let daemon = start(&host, "", &tables);
    apply(&host.path(""), LIMITS);
    wait_until("the limits apply", || {
        host.flood_between(&format!("{member}:0"), 7946, 5) == 0
    });

    let directory = host.path("member");
    let text = format!(
        "fleet = \"test\"\ninterfaces = []\nstate_dir = \"{0}\"\n[admin]\nsocket = \"{0}.d/node.sock\"\n\
         [node]\nid = \"7b0e2c1e-4c1f-4c3e-9d55-0f6a3f1d2a02\"\nname = \"member\"\n\
         [zookeeper]\nservers = \"{servers}\"\n[grpc]\nlisten = \"{member}:7946\"\n",
        directory.display()
    );
    fs::write(host.path("member.toml"), text).unwrap();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_weir-node"));
    command.arg("--config").arg(host.path("member.toml"));
    command.env("WEIR_SECRET_FILE", host.path("fleet.secret"));
    let other = host.start_logged(command, "member.log");
    other.wait_for_log("is_member=true");
    wait_until("the member's address is saved", || {
        fs::read_to_string(host.path("state/addresses.json"))
            .is_ok_and(|saved| saved.contains(&member))
    });
    let check = || {
        let reached = |source| [7946, 2888, 3888, 22, 80].map(|port| passes(&host, source, port));
        assert_eq!(reached(server), [true, true, true, false, false]);
        assert_eq!(reached(&member), [true, false, false, false, false]);
        assert_eq!(reached(&stranger), [false; 5]);
        // Anybody can forge that address and choose this port.
        assert_eq!(host.flood_between(&format!("{server}:2888"), 80, 5), 0);
    };
    check();

    // This process connects from the address of ZooKeeper's server.
    let _listeners = [22, 2888].map(|port| host.listen(port));
    let ban = |words: &[&str]| Ran::of(weir(&host.path("")).args(words).arg(server)).expect(0, &[]);
    ban(&["ban", "--for", "1h"]);
    assert!(!connects(&host, 22));
    wait_until("the fleet's ports are open", || {
        connects(&host, 7946) && connects(&host, 2888)
    });
    ban(&["unban"]);

    zookeeper.kill();
    drop((other, daemon));
    let config = host.path("node.toml");
    host.run(&["--config", config.to_str().unwrap(), "--detach"])
        .text();
    let _daemon = start(&host, "", &tables);
    check();
}
