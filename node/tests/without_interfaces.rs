//! Members with `interfaces = []`.

use std::{fs, os::unix::fs::chown};

use weir_proto::admin::v1;
use weir_testkit::{Node, Options, ZooKeeperServer, wait_until};

use crate::daemon_support::{Host, ask};

const LIMITS: &str = "version = 1\n[fleet]\nmax_members = 4\n[[limit]]\nname = \"udp\"\n\
                      proto = \"udp\"\nrate = \"10k packets/s\"\nfloor = \"10%\"\n";

fn apply(host: &Host) {
    let request = v1::ApplyRequest {
        document: LIMITS.to_owned(),
        ..v1::ApplyRequest::default()
    };
    ask(host, async |mut admin| admin.apply(request).await).unwrap();
}

fn status(host: &Host) -> v1::StatusReply {
    let status = ask(host, async |mut admin| {
        admin.status(v1::StatusRequest {}).await
    });
    status.unwrap().into_inner()
}

/// Returns the tables of a member on a host of its own.
fn member_tables(host: &Host, zookeeper: &ZooKeeperServer) -> String {
    let servers = host.forward(&zookeeper.connect_string());
    let here = format!("{}:7946", host.address());
    format!(
        "[zookeeper]\nservers = \"{servers}\"\n[grpc]\nlisten = \"{here}\"\nadvertise = \"{here}\"\n"
    )
}

#[test]
fn a_member_without_interfaces_takes_neither_share_nor_floor() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let host = Host::new();
    let daemon = host.start(&host.node_file(&member_tables(&host, &zookeeper)));
    daemon.wait_for_log("leading");
    let other = Node::start(&zookeeper.connect_string(), "other", "");
    other.wait_until_ready();
    apply(&host);

    wait_until("the host with interfaces has the whole budget", || {
        let nodes = ask(&host, async |mut admin| {
            admin.nodes(v1::NodesRequest {}).await
        });
        let nodes = nodes.unwrap().into_inner().nodes;
        let shares = nodes.iter().flat_map(|node| &node.limits);
        matches!(shares.collect::<Vec<_>>()[..], [only] if only.share > 9_999.0)
    });
    wait_until("both enforce the policy", || {
        status(&host)
            .members
            .iter()
            .all(|member| member.policy_version == 1)
    });
    let status = status(&host);
    let state = |member: &v1::Member| (member.has_no_interfaces, member.on_floor);
    let members: Vec<_> = status.members.iter().map(state).collect();
    assert_eq!(members, [(false, false), (true, false)]);
    assert_eq!(status.limits[0].nodes_on_floor, 0);
    let metrics = other.page("/metrics").unwrap();
    assert!(metrics.contains("weir_zookeeper_connected 1"), "{metrics}");
    assert!(
        !metrics.contains("weir_lease_remaining_seconds"),
        "{metrics}"
    );
}

#[test]
fn a_member_without_interfaces_leads_without_privileges() {
    const USER: u32 = 65_534;
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let host = Host::new();
    let config = host.node_file(&member_tables(&host, &zookeeper));
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, text.replace("[\"eth0\"]", "[]")).unwrap();
    chown(host.directory.path(), Some(USER), Some(USER)).unwrap();
    chown(host.path("fleet.secret"), Some(USER), Some(USER)).unwrap();
    let user = USER.to_string();
    let nobody = [
        "--reuid",
        &user,
        "--regid",
        &user,
        "--clear-groups",
        "--bounding-set=-all",
    ];
    let daemon =
        host.start_command(host.command_as(&nobody, &["--config", config.to_str().unwrap()]));
    daemon.wait_for_log("leading");
    apply(&host);
    wait_until("the policy is in force", || {
        status(&host).policy_version == 1
    });
    assert!(!host.is_attached() && !host.path("bpf").exists());
}

#[test]
fn members_without_interfaces_elect_another_leader() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let mut nodes = Node::fleet::<3>(&zookeeper.connect_string());
    let leads = |node: &Node| {
        node.page("/metrics")
            .is_some_and(|text| text.contains("weir_is_leader 1"))
    };
    wait_until("a node leads", || nodes.iter().any(leads));
    nodes.iter_mut().find(|node| leads(node)).unwrap().kill();
    wait_until("another node leads", || nodes.iter().any(leads));
}
