//! Hosts whose kernel drops banned packets. This process is the banned client.

use std::{fs, path::Path};

use weir_proto::admin::v1::ExplainRequest;
use weir_testkit::{
    Node, Options, ZooKeeperServer, pretend_reboot, shifted_clock, wait_for_median, wait_until,
};

use super::support::{Operator, names, request};
use crate::{
    daemon_support::{Daemon, Host, ask},
    registry::support::apply,
};

/// Writes a node file whose `management` has these further ports from everywhere, and does not name the client.
pub(super) fn node_file(host: &Host, tables: &str, port: &str) {
    let config = host.node_file(tables);
    let management = format!("[{port}] }}, {{ ports = [22], from = [\"192.0.2.0/24\"]");
    let text = fs::read_to_string(&config).unwrap();
    let text = text.replace("[22], from = [\"198.18.0.0/16\"]", &management);
    fs::write(config, text).unwrap();
}

/// Writes the node file of a member.
fn join(host: &Host, zookeeper: &ZooKeeperServer) {
    let servers = host.forward(&zookeeper.connect_string());
    let here = format!("{}:7946", host.address());
    let tables = format!(
        "[zookeeper]\nservers = \"{servers}\"\n[grpc]\nlisten = \"{here}\"\nadvertise = \"{here}\"\n"
    );
    node_file(host, &tables, servers.split_once(':').unwrap().1);
}

pub(super) fn start(host: &Host) -> Daemon {
    let daemon = host.start(&host.path("node.toml"));
    daemon.wait_for_log("enforcing");
    daemon
}

/// Removes the program and its maps, as a reboot does.
fn detach(host: &Host) {
    let config = host.path("node.toml");
    host.run(&["--config", config.to_str().unwrap(), "--detach"])
        .text();
    assert_eq!(host.flood(10), 10);
}

pub(super) fn client_of(host: &Host) -> String {
    format!("{}2", host.address().strip_suffix('1').unwrap())
}

fn is_saved(file: &Path, address: &str) -> bool {
    fs::read_to_string(file).is_ok_and(|saved| saved.contains(address))
}

#[test]
fn a_host_alone_keeps_its_bans_in_the_state_directory() {
    let host = Host::new();
    node_file(&host, "[coordinator]\nkind = \"embedded\"\n", "179");
    let daemon = start(&host);
    let operator = Operator::of(&host);
    let client = client_of(&host);
    let refused = operator.send(request(["192.0.2.7"]));
    assert!(refused.protected[0].protected_by.contains("`management`"));
    assert_eq!(refused.open_management, ["ports 179 from anywhere"]);
    operator.ban(&client);
    assert_eq!(host.flood(10), 0);
    let address = client.clone();
    let explained = ask(&host, async |mut admin| {
        admin.explain(ExplainRequest { address }).await
    });
    let banned = [format!("{client}/32 host")];
    assert_eq!(names(&explained.unwrap().into_inner().bans), banned);

    let except = format!("version = 1\n[bans]\nexcept = [\"{client}\"]\n");
    apply(&host.path(""), &except);
    wait_until("the ban is ignored", || host.flood(10) == 10);
    apply(&host.path(""), "version = 1\n[bans]\nexcept = []\n");
    wait_until("the ban is enforced again", || host.flood(10) == 0);

    drop(daemon);
    detach(&host);
    let daemon = start(&host);
    wait_until("the saved ban is enforced", || host.flood(10) == 0);

    drop(daemon);
    fs::write(host.path("state/bans.json"), "{\"version\":1,").unwrap();
    let daemon = start(&host);
    // This change is enforced after all that the start has caused.
    operator.ban("198.51.100.7");
    assert_eq!(host.flood(10), 0);
    let removed = operator.unban(&client, None).removed;
    assert_eq!(names(&removed), [format!("{client}/32 (kernel)")]);
    assert_eq!(host.flood(10), 10);

    let mut brief = request([&client]);
    brief.bans[0].duration_ms = 2_000;
    assert_eq!(operator.send(brief).stored, 1);
    drop(daemon);
    wait_until("the ban ends without the daemon", || host.flood(10) == 10);
}

#[test]
fn weir_run_takes_bans_and_can_keep_them() {
    let host = Host::new();
    let limits = "version = 2\n[[limit]]\nname = \"all\"\nrate = \"10k packets/s\"\n";
    fs::write(host.path("limits.toml"), limits).unwrap();
    let run = || {
        let mut run = host.command(&["run", "--iface", "eth0", "--limits", "limits.toml"]);
        run.args(["--bpffs", "bpf", "--admin-socket", "node.sock"]);
        run.args(["--state-dir", "kept"]).current_dir(host.path(""));
        host.start_command(run)
    };
    let daemon = run();
    let operator = Operator::of(&host);
    wait_until("the daemon answers", || operator.lists(&[]));
    wait_until("the client passes", || host.flood(10) == 10);
    let reply = operator.ban(&client_of(&host));
    assert_eq!(host.flood(10), 0);
    assert!(matches!(&reply.open_management[..], [entry] if entry.starts_with("igmp, ")));
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &["bans stored"]);

    wait_until("the program is removed", || host.flood(10) == 10);
    let daemon = run();
    wait_until("the kept ban is enforced", || host.flood(10) == 0);
    daemon.signal(libc::SIGTERM);
    daemon.ended().expect(0, &[]);
}

#[test]
fn a_member_holds_bans_over_restarts_without_zookeeper() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let host = Host::new();
    join(&host, &zookeeper);
    let daemon = start(&host);
    let other = Node::start(&zookeeper.connect_string(), "other", "");
    let operator = Operator::at(&other);
    wait_until("the other node has read the bans", || operator.lists(&[]));
    let client = client_of(&host);
    let file = host.path("state/bans.json");
    wait_until("the empty table is saved", || file.exists());
    let older = fs::read(&file).unwrap();
    operator.ban(&client);
    wait_until("the host drops the client", || {
        host.flood(10) == 0 && is_saved(&file, &client)
    });

    zookeeper.kill();
    drop(daemon);
    detach(&host);
    let daemon = start(&host);
    wait_until("the saved ban is enforced", || host.flood(10) == 0);

    drop(daemon);
    fs::write(&file, older).unwrap();
    let _daemon = start(&host);
    assert!(Operator::of(&host).lists(&[&format!("{client}/32 (kernel)")]));
    assert_eq!(host.flood(10), 0);

    zookeeper.restart().unwrap();
    wait_until("the host follows ZooKeeper again", || {
        assert_eq!(host.flood(10), 0);
        Operator::of(&host).lists(&[&format!("{client}/32 other")])
    });
    wait_until("the other node lifts the ban", || {
        operator.unban(&client, None).failure.is_none()
    });
    wait_until("the client passes", || host.flood(10) == 10);
}

#[test]
fn a_member_that_boots_with_its_clock_ahead_drops_banned_packets() {
    let mut zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let host = Host::new();
    join(&host, &zookeeper);
    let daemon = start(&host);
    // The host has to lead, since it cannot reach the loopback of the others.
    daemon.wait_for_log("took over");
    let others = ["second", "third"].map(|name| Node::start(&zookeeper.connect_string(), name, ""));
    wait_for_median(&host.path("state"));
    let is_member = |node: &Node| is_saved(&host.path("state/node.json"), &node.id.to_string());
    assert!(
        others.iter().all(is_member),
        "the roster must be saved before the median"
    );
    let client = client_of(&host);
    Operator::of(&host).ban(&client);
    wait_until("the ban is saved", || {
        is_saved(&host.path("state/bans.json"), &client)
    });

    drop((daemon, others));
    zookeeper.kill();
    detach(&host);
    pretend_reboot(&host.path("state"));
    let mut command = host.command(&["--config", host.path("node.toml").to_str().unwrap()]);
    command.envs(shifted_clock(3 * 86_400));
    let _daemon = host.start_command(command);
    wait_until("the saved ban is enforced", || host.flood(10) == 0);
}
