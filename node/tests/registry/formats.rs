//! Registrations of real clients reach the socket for gates. No gate runs here, so nothing connects to them.

use std::{sync::mpsc, thread, time::Duration};

use weir_proto::gate::v1::{FollowEndpointsRequest, endpoints_client::EndpointsClient};
use weir_testkit::{Fault, Node, Options, Proxy, ZooKeeperServer, make_path, wait_until};

use super::support::{apply, curator, kazoo, orders};

const REGISTRY: &str =
    r#"registry = { path = "/services/orders", format = "curator", within = ["192.0.2.0/24"] }"#;
const GREETER: &str = r#"[[service]]
name = "greeter"
registry = { path = "/dubbo/org.example.Greeter/providers", format = "dubbo", within = ["192.0.2.0/24"] }
[[route]]
name = "greeter"
path = "/greeter"
service = "greeter"
"#;

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
}

/// Returns the endpoints that a new gate would get, as URLs; `None` if the node has not read the registry.
fn endpoints(node: &Node, service: &str) -> Option<String> {
    let socket = format!("unix:{}", node.path("gate.sock").display());
    let first = async {
        let channel = tonic::transport::Endpoint::from_shared(socket)
            .ok()?
            .connect()
            .await
            .ok()?;
        let changes = EndpointsClient::new(channel)
            .follow(FollowEndpointsRequest {})
            .await;
        changes.ok()?.into_inner().message().await.ok()?
    };
    let first =
        runtime().block_on(async { tokio::time::timeout(Duration::from_secs(1), first).await });
    let list = first.ok()??.services.remove(service)?.endpoints;
    let mut urls: Vec<_> = list
        .iter()
        .map(|one| format!("{}://{}:{}", one.scheme, one.address, one.port))
        .collect();
    urls.sort();
    Some(urls.join(" "))
}

#[track_caller]
fn wait_for(node: &Node, service: &str, urls: &str) {
    wait_until(urls, || endpoints(node, service).as_deref() == Some(urls));
}

#[test]
fn all_formats_are_read_and_unusable_znodes_are_counted() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let servers = zookeeper.connect_string();
    // The paths of registries begin at the root, although the fleet has a chroot.
    runtime()
        .block_on(make_path(&servers, "/teams/edge"))
        .unwrap();
    let [node] = Node::fleet(&format!("{servers}/teams/edge"));
    let (mut curator, mut kazoo) = (curator(&servers), kazoo(&servers));
    kazoo.ask("put /services/orders/broken {");
    // Only a listing finds this one: ZooKeeper sends no events for znodes that a client may not read.
    kazoo.ask("hide /services/orders/hidden");
    apply(&node.path(""), &orders(REGISTRY, GREETER));
    wait_for(&node, "orders", "");

    let kinds = [
        "plain",
        "tls",
        "UP",
        "tri",
        "disabled",
        "OUT_OF_SERVICE",
        "dubbo",
    ];
    for (kind, port) in kinds.into_iter().zip(1..) {
        curator.ask(&format!("add orders 192.0.2.7 {port} {kind}"));
    }
    curator.ask("add orders 198.51.100.7 8 plain");
    curator.ask("add orders localhost 9 plain");
    curator.ask("add orders/archive 192.0.2.7 10 plain");
    kazoo.ask(&format!(
        "put /services/orders/large {}",
        "7".repeat(100_000)
    ));
    kazoo.ask(
        "provider org.example.Greeter tri://192.0.2.8:50051/org.example.Greeter?side=provider",
    );
    kazoo.ask("provider org.example.Greeter dubbo://192.0.2.8:20880/org.example.Greeter");

    wait_for(
        &node,
        "orders",
        "h2c://192.0.2.7:4 http://192.0.2.7:1 http://192.0.2.7:3 https://192.0.2.7:2",
    );
    wait_for(&node, "greeter", "h2c://192.0.2.8:50051");
    let counts = [
        ("disabled", 2),
        ("not_http", 1),
        ("outside_within", 1),
        ("local_address", 1),
        ("malformed", 1),
        ("too_large", 1),
        ("no_access", 1),
    ];
    for (reason, count) in counts {
        let line = format!(
            "weir_registry_unused_znodes{{reason=\"{reason}\",service=\"orders\"}} {count}\n"
        );
        wait_until(&line, || node.page("/metrics").unwrap().contains(&line));
    }

    curator.ask("remove 2");
    kazoo.ask(r#"put /services/orders/broken {"address":"192.0.2.9","port":80}"#);
    wait_for(
        &node,
        "orders",
        "h2c://192.0.2.7:4 http://192.0.2.7:1 http://192.0.2.7:3 http://192.0.2.9:80",
    );
    apply(
        &node.path(""),
        &orders(&REGISTRY.replace("192.0.2.0/24", "198.51.100.0/24"), ""),
    );
    wait_for(&node, "orders", "http://198.51.100.7:8");
    assert_eq!(endpoints(&node, "greeter"), None);
}

#[test]
fn versions_groups_weights_and_tls_of_registrations_are_respected() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let servers = zookeeper.connect_string();
    let mut kazoo = kazoo(&servers);
    let [node] = Node::fleet(&servers);
    for (port, parameters) in [
        (1, "version=1.4&weight=100"),
        (2, "version=1.4&group=beta&ssl-enabled=true"),
        (3, "version=1.40&ssl-enabled=false"),
        (4, "application.version=1.4&groups=beta&greet.weight=0"),
        (5, "version=1.4&weight=0"),
    ] {
        kazoo.ask(&format!(
            "provider org.example.Greeter tri://192.0.2.8:{port}/Greeter?{parameters}"
        ));
    }
    kazoo.ask(r#"put /services/orders/1 {"address":"192.0.2.9","port":8443,"sslPort":8443}"#);
    let select = |keys: &str, urls| {
        let greeter = GREETER.replace("format", &format!("{keys} format"));
        apply(&node.path(""), &orders(REGISTRY, &greeter));
        wait_for(&node, "greeter", urls);
    };
    let has_warned = || node.log().contains("several versions or groups");

    select("version = '1.4', group = '',", "h2c://192.0.2.8:1");
    wait_for(&node, "orders", "https://192.0.2.9:8443");
    for (reason, count) in [("other_version", 2), ("other_group", 1), ("disabled", 1)] {
        let line = format!("{{reason=\"{reason}\",service=\"greeter\"}} {count}\n");
        wait_until(&line, || node.page("/metrics").unwrap().contains(&line));
    }
    select("group = 'beta',", "https://192.0.2.8:2");
    select(
        "version = '1.4', group = '*',",
        "h2c://192.0.2.8:1 https://192.0.2.8:2",
    );
    select("version = '',", "h2c://192.0.2.8:4");
    assert!(!has_warned());
    select(
        "",
        "h2c://192.0.2.8:1 h2c://192.0.2.8:3 h2c://192.0.2.8:4 https://192.0.2.8:2",
    );
    wait_until("the node warns of the mixture", has_warned);
}

#[test]
fn changes_during_a_lost_connection_are_found() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let servers = zookeeper.connect_string();
    let mut kazoo = kazoo(&servers);
    let mut put = |number| {
        kazoo.ask(&format!(
            r#"put /services/orders/{number} {{"address":"192.0.2.{number}","port":80}}"#
        ))
    };
    put(1);
    let (sender, receiver) = mpsc::channel();
    let (_stop, stopped) = tokio::sync::oneshot::channel::<()>();
    thread::spawn(move || {
        runtime().block_on(async {
            sender.send(Proxy::start(servers).await.unwrap()).unwrap();
            let _ = stopped.await;
        });
    });
    let network = receiver.recv().unwrap();
    let [node] = Node::fleet(&network.connect_string());
    apply(&node.path(""), &orders(REGISTRY, ""));
    wait_for(&node, "orders", "http://192.0.2.1:80");

    // The session survives this, but the events are lost.
    network.set(Fault::LoseReplies);
    put(2);
    kazoo.ask("delete /services/orders/1");
    wait_for(&node, "orders", "http://192.0.2.1:80");
    network.set(Fault::None);
    wait_for(&node, "orders", "http://192.0.2.2:80");

    // The watch works on the new connection too.
    for port in 81..84 {
        kazoo.ask(&format!(
            r#"put /services/orders/2 {{"address":"192.0.2.2","port":{port}}}"#
        ));
        wait_for(&node, "orders", &format!("http://192.0.2.2:{port}"));
    }
}
