//! Failures of the daemon. Each ends with a message that describes the problem and the remedy, and with an exit
//! code, and nothing is left half-attached.

use std::{
    fs,
    time::{Duration, Instant},
};

use weir_proto::admin::v1::{ApplyRequest, StatusRequest};
use weir_testkit::{Options, Ran, ZooKeeperServer, closed_pipe, http::get, wait_until};

use crate::daemon_support::{Daemon, Host, ask};

const EMBEDDED: &str = "[coordinator]\nkind = \"embedded\"\n";
/// ZooKeeper settings with an address where nothing listens.
const NO_ZOOKEEPER: &str = "[zookeeper]\nservers = \"127.0.0.1:1\"\n\
                            [grpc]\nlisten = \"127.0.0.1:0\"\nadvertise = \"127.0.0.1:7946\"\n";
const LIMITS: &str = "version = 1\n[[limit]]\nname = \"udp\"\nproto = \"udp\"\n\
                      ports = [9999]\nrate = \"1 packets/s\"\nburst = \"64 packets\"\n";

/// Writes the state file of a daemon that enforced [`LIMITS`].
fn remember(host: &Host, node: &str, is_member: bool) {
    remember_limits(host, node, is_member, LIMITS);
}

fn remember_limits(host: &Host, node: &str, is_member: bool, limits: &str) {
    fs::create_dir_all(host.path("state")).unwrap();
    let memory = format!(
        "{{\"node\":\"{node}\",\"fleet\":\"test\",\"is_member\":{is_member},\"policy\":[1,{limits:?}]}}"
    );
    fs::write(host.path("state/node.json"), memory).unwrap();
}

const THIS_NODE: &str = "7b0e2c1e-4c1f-4c3e-9d55-0f6a3f1d2a01";

#[test]
fn a_missing_node_file_is_an_error() {
    let host = Host::new();
    host.run(&["--config", "/nonexistent/node.toml"])
        .expect(1, &["/nonexistent/node.toml"]);
}

#[test]
fn all_problems_of_a_node_file_are_reported() {
    let host = Host::new();
    let path = host.path("bad.toml");
    fs::write(
        &path,
        "flet = \"x\"\ninterfaces = [0]\n[timing]\ntick = \"5 parsecs\"\n",
    )
    .unwrap();
    let ended = host.run(&["--config", path.to_str().unwrap(), "--check"]);
    ended.expect(
        2,
        &["bad.toml:1:1: error", "fleet", "bad.toml:2:", "bad.toml:4:"],
    );
}

/// Otherwise the kernel would kill the daemon without a message.
#[test]
fn maps_must_fit_into_the_control_group() {
    let host = Host::new();
    let config = host.node_file(EMBEDDED);
    let group = host.path("pod/container");
    fs::create_dir_all(&group).unwrap();
    fs::write(group.join("memory.max"), "max\n").unwrap();
    fs::write(host.path("pod/memory.max"), "20971520\n").unwrap();
    let mut command = host.command(&["--config", config.to_str().unwrap()]);
    let ended = Ran::of(command.env("WEIR_CGROUP", group));
    ended.expect(1, &["the BPF maps take", "allows 20 MiB"]);
    assert!(!host.is_attached());
}

#[test]
fn a_missing_interface_is_an_error_and_leaves_nothing() {
    let host = Host::new();
    let config = host.node_file(EMBEDDED);
    let text = fs::read_to_string(&config).unwrap().replace("eth0", "eth9");
    fs::write(&config, text).unwrap();
    host.run(&["--config", config.to_str().unwrap()])
        .expect(1, &["eth9"]);
    assert!(!host.is_attached());
}

#[test]
fn only_one_daemon_can_use_an_interface() {
    let host = Host::new();
    let config = host.node_file(EMBEDDED);
    let first = host.start(&config);
    first.wait_for_log("enforcing");
    let config = config.to_str().unwrap();
    host.run(&["--config", config])
        .expect(1, &["running", "node.sock"]);
    let other_socket = host.path("other.sock");
    let second = host.run(&[
        "--config",
        config,
        "--admin-socket",
        other_socket.to_str().unwrap(),
    ]);
    second.expect(1, &["only one daemon", "weir-node", "eth0"]);
    assert!(host.is_attached(), "the first one continues");
    first.signal(libc::SIGTERM);
    first.ended().expect(0, &["stopped"]);
}

/// Guarantee 5.
#[test]
fn a_clean_stop_leaves_enforcement_and_detach_removes_it() {
    let host = Host::new();
    let config = host.node_file(EMBEDDED);
    remember(&host, THIS_NODE, true);
    let daemon = host.start(&config);
    daemon.wait_for_log("enforcing");
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &["stopped"]);
    assert!(host.is_attached());
    assert!(
        host.flood(500) <= 80,
        "a burst of 64 and a few seconds of 1 packet/s"
    );
    let restarted = host.start(&config);
    restarted.wait_for_log("enforcing");
    assert!(host.flood(500) <= 20, "a restart refills no bucket");
    restarted.signal(libc::SIGKILL);
    restarted.ended();
    let config = config.to_str().unwrap().to_owned();
    host.run(&["--config", &config, "--detach"])
        .expect(0, &["eth0"]);
    assert!(!host.is_attached());
    assert!(host.flood(500) > 80, "no limits apply now");
    host.run(&["--config", &config, "--detach"]).expect(0, &[]);
}

#[test]
fn all_interfaces_are_detached_without_a_node_file_once_the_daemon_has_ended() {
    let host = Host::new();
    let bpffs = host.path("bpf");
    let detach_all = || host.run(&["--detach-all", "--bpffs", bpffs.to_str().unwrap()]);
    detach_all().expect(0, &["nothing was attached"]);
    let daemon = host.start(&host.node_file(EMBEDDED));
    daemon.wait_for_log("enforcing");
    detach_all().expect(1, &["another process holds"]);
    assert!(host.is_attached());
    daemon.signal(libc::SIGTERM);
    daemon.ended();
    detach_all().expect(0, &["eth0"]);
    assert!(!host.is_attached());
}

/// Guarantee 4.
#[test]
fn a_host_that_starts_without_zookeeper_spends_nothing() {
    let host = Host::new();
    let config = host.node_file(NO_ZOOKEEPER);
    remember(&host, THIS_NODE, true);
    let daemon = host.start(&config);
    daemon.wait_for_log("cannot use this ZooKeeper server");
    assert_eq!(
        host.flood(500),
        0,
        "the floor may have been given to others"
    );
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &["stopped"]);
}

/// A host alone in a fleet with a ZooKeeper of its own, which leads and uses the whole budget.
struct Leading {
    host: Host,
    zookeeper: ZooKeeperServer,
    daemon: Daemon,
}

impl Leading {
    fn start(coordinator: &str) -> Self {
        let host = Host::new();
        let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
        let servers = host.forward(&zookeeper.connect_string());
        let here = format!("{}:7946", host.address());
        let config = host.node_file(&format!(
            "[zookeeper]\nservers = \"{servers}\"\nsession_timeout = \"1s\"\n\
             [grpc]\nlisten = \"{here}\"\nadvertise = \"{here}\"\n\
             [timing]\nlease = \"1s\"\n{coordinator}"
        ));
        let limits = LIMITS
            .replace("1 packets/s", "10k packets/s")
            .replace("64", "500");
        remember_limits(&host, THIS_NODE, true, &limits);
        let daemon = host.start(&config);
        daemon.wait_for_log("leading");
        wait_until("the budget is in use", || host.flood(500) > 200);
        Self {
            host,
            zookeeper,
            daemon,
        }
    }

    fn stop(self) {
        self.daemon.signal(libc::SIGTERM);
        self.daemon.ended().expect(0, &["stopped"]);
    }
}

/// Commits do not use ZooKeeper: traffic is not affected if it is lost for longer than a lease and a session,
/// even with the setting of earlier versions.
#[test]
fn losing_zookeeper_does_not_affect_traffic() {
    let mut leading = Leading::start("[coordinator]\ncommit = \"zookeeper\"\n");
    leading.daemon.wait_for_log("has no effect");
    leading.zookeeper.kill();
    leading.daemon.wait_for_log("ZooKeeper is out of reach");
    let host = &leading.host;
    // Three leases and three sessions: earlier grants have expired, and a floor is only one packet.
    let lost = Instant::now();
    while lost.elapsed() < Duration::from_secs(3) {
        wait_until("the budget is in use", || host.flood(500) > 200);
    }
    leading.zookeeper.restart().unwrap();
    leading.daemon.wait_for_log("connected to ZooKeeper");
    wait_until("the budget is still in use", || host.flood(500) > 200);
    leading.stop();
}

#[test]
fn the_status_names_a_limit_without_the_default_keep_until_it_is_applied() {
    let leading = Leading::start("");
    let lacks_keep = || {
        let status = ask(&leading.host, async |mut client| {
            client.status(StatusRequest {}).await
        });
        status.unwrap().into_inner().limits[0].lacks_default_keep
    };
    assert!(lacks_keep());

    // Restores and other regions pass the stored text on.
    for is_stored in [true, false] {
        let request = ApplyRequest {
            document: LIMITS.to_owned(),
            is_stored,
            ..ApplyRequest::default()
        };
        wait_until("the file is applied", || {
            ask(&leading.host, async |mut client| {
                client.apply(request.clone()).await.is_ok()
            })
        });
        assert_eq!(lacks_keep(), is_stored);
    }
    leading.stop();
}

/// The default of a login, 1,024, would be too low for a leader of a thousand hosts.
#[test]
fn the_limit_for_open_files_is_raised() {
    let host = Host::new();
    let config = host.node_file(EMBEDDED);
    let mut command = host.command_within(&["prlimit", "--nofile=256:3333"]);
    command.arg("--config").arg(&config);
    let daemon = host.start_command(command);
    daemon.wait_for_log("enforcing");
    let limits = fs::read_to_string(format!("/proc/{}/limits", daemon.process())).unwrap();
    let line = limits
        .lines()
        .find(|line| line.starts_with("Max open files"));
    let words: Vec<&str> = line.unwrap().split_whitespace().collect();
    assert_eq!(words[3..5], ["3333", "3333"], "soft and hard");
}

#[test]
fn a_non_member_admits_nothing_of_a_strict_limit() {
    let host = Host::new();
    let config = host.node_file(NO_ZOOKEEPER);
    remember(&host, THIS_NODE, false);
    let daemon = host.start(&config);
    daemon.wait_for_log("enforcing");
    assert_eq!(host.flood(500), 0);
}

#[test]
fn a_copied_state_directory_is_refused() {
    let host = Host::new();
    let config = host.node_file(EMBEDDED);
    remember(&host, "7b0e2c1e-4c1f-4c3e-9d55-0f6a3f1d2a02", true);
    let ended = host.run(&["--config", config.to_str().unwrap()]);
    ended.expect(1, &["copied", "3f1d2a02"]);
    assert!(!host.is_attached());
}

#[test]
fn the_daemon_exits_when_its_interface_disappears() {
    let host = Host::new();
    let config = host.node_file(EMBEDDED);
    let daemon = host.start(&config);
    daemon.wait_for_log("enforcing");
    host.remove_interface();
    daemon.ended().expect(1, &["eth0 is gone"]);
    host.add_interface();
    let again = host.start(&config);
    again.wait_for_log("enforcing");
    assert!(
        host.is_attached(),
        "a new start attaches to the new interface"
    );
}

#[test]
fn an_address_in_use_is_an_error() {
    let host = Host::new();
    let config = host.node_file(&format!(
        "{}[http]\nlisten = \"192.0.2.77:80\"\ninsecure = true\n",
        EMBEDDED
    ));
    host.run(&["--config", config.to_str().unwrap()])
        .expect(1, &["http.listen", "192.0.2.77:80"]);
    assert!(
        !host.is_attached(),
        "sockets are opened before programs are attached"
    );
}

#[test]
fn a_file_that_is_not_a_socket_is_not_replaced() {
    let host = Host::new();
    let config = host.node_file(EMBEDDED);
    fs::write(host.path("node.sock"), "precious").unwrap();
    host.run(&["--config", config.to_str().unwrap()])
        .expect(1, &["not a socket", "node.sock"]);
    assert_eq!(
        fs::read_to_string(host.path("node.sock")).unwrap(),
        "precious"
    );
    assert!(!host.is_attached());
}

#[test]
fn missing_privileges_are_reported() {
    let host = Host::new();
    let config = host.node_file(EMBEDDED);
    let ended = host.run_unprivileged(&["--config", config.to_str().unwrap()]);
    ended.expect(1, &["CAP_NET_ADMIN", "CAP_BPF"]);
}

#[test]
fn an_invalid_file_is_wrong_usage_even_if_nobody_reads_the_errors() {
    let host = Host::new();
    fs::write(host.path("bad.toml"), "version = 1\ncolour = 1\n").unwrap();
    for arguments in ["--config bad.toml", "run --iface eth0 --limits bad.toml"] {
        let mut command = host.command(&Vec::from_iter(arguments.split(' ')));
        command.current_dir(host.path(".")).stderr(closed_pipe());
        assert_eq!(command.status().unwrap().code(), Some(2), "{arguments}");
    }
}

/// Trying a file on one host leaves nothing behind, whenever it is stopped. Paths may be relative.
#[test]
fn run_leaves_nothing_whenever_it_is_stopped() {
    let host = Host::new();
    fs::write(host.path("limits.toml"), LIMITS).unwrap();
    let (bpffs, socket) = (host.path("bpf"), host.path("node.sock"));
    let arguments = [
        "run",
        "--iface",
        "eth0",
        "--limits",
        "limits.toml",
        "--bpffs",
        "bpf",
        "--admin-socket",
        "node.sock",
    ];
    for (signal, moment) in [
        (libc::SIGINT, "any source"),
        (libc::SIGTERM, "policy in force"),
        (libc::SIGHUP, "rate"),
    ] {
        let mut command = host.command(&arguments);
        command.current_dir(host.path("."));
        let daemon = host.start_command(command);
        daemon.wait_for_log(moment);
        daemon.signal(signal);
        daemon.ended().expect(0, &[]);
        assert!(!host.is_attached(), "stopped at {moment:?}");
        assert!(!socket.exists(), "stopped at {moment:?}");
        let pins = fs::read_dir(bpffs.join("weir")).map_or(0, Iterator::count);
        assert_eq!(pins, 0, "stopped at {moment:?}");
    }
}

#[test]
fn metrics_need_the_token_and_readiness_a_policy() {
    let host = Host::new();
    let token = host.path("token");
    fs::write(&token, "canary-0123456789abcdef\nnot this line\n").unwrap();
    let http = format!(
        "[http]\nlisten = \"{}:9100\"\ninsecure = true\ntoken_file = \"{}\"\n",
        host.address(),
        token.display()
    );
    let status = |path: &str, header: &str| {
        let response = get(host.socket_address(9_100), path, header);
        response
            .map(|response| response.status.to_string())
            .unwrap_or_default()
    };
    let known = "Authorization: Bearer canary-0123456789abcdef\r\n";
    let config = host.node_file(&format!("{EMBEDDED}{http}"));
    let daemon = host.start(&config);
    wait_until("it serves", || status("/healthz", "") == "200");
    assert_eq!(status("/readyz", ""), "503", "there is no policy");
    assert_eq!(status("/metrics", ""), "401");
    assert_eq!(status("/metrics", "Authorization: Bearer guess\r\n"), "401");
    assert_eq!(status("/metrics", known), "200");
    assert!(!daemon.log().contains("canary"), "{}", daemon.log());
    drop(daemon);
    remember(&host, THIS_NODE, true);
    let config = host.node_file(&format!("{EMBEDDED}{http}public_metrics = true\n"));
    let _daemon = host.start(&config);
    wait_until("it is ready", || status("/readyz", "") == "200");
    assert_eq!(status("/metrics", ""), "200");
    assert_eq!(status("/events", ""), "401", "the console stays closed");
    assert_eq!(status("/customers", ""), "303", "a page leads to /login");
}
