//! A gate that cannot reach the others, while its node can.

use std::{cell::RefCell, fs, net::SocketAddr, time::Duration};

use nix::unistd::Pid;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
};
use weir_model::NodeId;
use weir_testkit::Node;
use weir_tls::issue::{Authority, Subject};

use super::{
    hosts::EchoFleet,
    strict::{left, strict_quota},
};
use crate::gateway::support::{Gate, free_address};

const DAY: Duration = Duration::from_secs(86_400);

/// The process and the port of the gate that is cut off.
type Victim = Option<(Pid, SocketAddr)>;

/// Forwards connections to a gate's port, except those from and to the victim.
async fn firewall(listener: TcpListener, port: SocketAddr, victim: watch::Receiver<Victim>) {
    while let Ok((mut client, source)) = listener.accept().await {
        let mut victim = victim.clone();
        tokio::spawn(async move {
            let is_cut = |victim: &Victim| {
                victim.is_some_and(|(pid, own)| own == port || has_socket(pid, source))
            };
            let forward = async {
                let mut gate = TcpStream::connect(port).await?;
                client.set_nodelay(true)?;
                gate.set_nodelay(true)?;
                copy_bidirectional(&mut client, &mut gate).await
            };
            tokio::select! {
                biased;
                _ = victim.wait_for(is_cut) => {}
                _ = forward => {}
            }
        });
    }
}

/// Returns true if a process has a socket with the port of this local address.
fn has_socket(pid: Pid, address: SocketAddr) -> bool {
    let files = fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten();
    let targets: Vec<_> = files
        .filter_map(|file| fs::read_link(file.ok()?.path()).ok())
        .collect();
    let port = format!(":{:04X}", address.port());
    fs::read_to_string("/proc/net/tcp")
        .unwrap()
        .lines()
        .any(|line| {
            let fields: Vec<_> = line.split_whitespace().collect();
            fields[1].ends_with(&port)
                && targets.contains(&format!("socket:[{}]", fields[9]).into())
        })
}

/// Gives a gate the certificate of the node beside it.
fn with_certificate(gate: Gate, node: &Node, authority: &Authority) -> Gate {
    let file = fs::read_to_string(node.path("node.toml")).unwrap();
    let file: toml::Table = file.parse().unwrap();
    let id = NodeId(file["node"]["id"].as_str().unwrap().parse().unwrap());
    let issued = authority.issue(Subject::Gate(id), "gate", DAY).unwrap();
    let files = [
        ("ca", authority.certificate()),
        ("certificate", &issued.certificate),
        ("key", &issued.key),
    ];
    files.into_iter().fold(gate, |gate, (name, text)| {
        let file = gate.write(name, text);
        gate.set_text(&format!("peers.tls.{name}_file"), file.display())
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn the_counts_of_a_gate_that_is_cut_off_reach_the_others_through_the_nodes() {
    cut_off(|gate, _| gate).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tunnels_also_carry_the_own_certificates_of_gates() {
    let authority = Authority::create(DAY).unwrap();
    cut_off(|gate, node| with_certificate(gate, node, &authority)).await;
}

/// Cuts the owner of a key off, and lets it return.
async fn cut_off(change: impl Fn(Gate, &Node) -> Gate) {
    let (victim, victims) = watch::channel(None);
    let ports = RefCell::new(Vec::new());
    let behind_firewall = |gate: Gate, node: &Node| {
        let (port, advertised) = (free_address(), free_address());
        let listener = std::net::TcpListener::bind(advertised).unwrap();
        listener.set_nonblocking(true).unwrap();
        tokio::spawn(firewall(
            listener.try_into().unwrap(),
            port,
            victims.clone(),
        ));
        ports.borrow_mut().push(port);
        change(gate, node)
            .set_text("peers.listen", port)
            .set_text("peers.advertise", advertised)
    };
    let mut fleet = EchoFleet::<3>::start_with(&strict_quota(100_000), behind_firewall).await;
    let host = fleet.owner_of_only_key().await;
    let (apart, other) = (&fleet.gates[host], &fleet.gates[(host + 1) % 3]);
    let before = left(apart).await;
    victim.send_replace(Some((apart.running()[0], ports.borrow()[host])));
    fleet.wait_until_shared_by([(host + 1) % 3, (host + 2) % 3]);
    assert_eq!(left(other).await, before - 1);
    assert_eq!(other.page("/readyz").await.status, 200);
    let readiness = apart.page("/readyz").await;
    assert!(
        readiness.status == 503 && readiness.body.contains("cut off"),
        "{readiness:?}"
    );
    fleet.nodes[host].kill();
    let apart = &fleet.gates[host];
    apart.metric_falls_to_zero("weir_gate_has_lease").await;
    assert_eq!(apart.page("/readyz").await.status, 503);
    fleet.nodes[host].restart();
    victim.send_replace(None);
    fleet.gates[host]
        .metric_reaches("weir_gate_ready", 1.0)
        .await;
}
