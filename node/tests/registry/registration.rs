//! `weir register`.

use std::fs;

use nix::sys::signal::Signal;
use weir_testkit::{Node, Options, Process, Ran, ZooKeeperServer, free_port, wait_until};

use super::support::{apply, curator, kazoo, orders};

/// Listens on the port in its argument after a line of input. On SIGTERM it exits with 7.
const SERVER: &str = "import signal, socket, sys\n\
                      signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))\n\
                      open(sys.argv[2], 'w').close()\n\
                      input()\n\
                      server = socket.create_server(('127.0.0.1', int(sys.argv[1])))\n\
                      signal.pause()";

fn register(node: &Node, arguments: &str) -> std::process::Command {
    let mut weir = node.weir(&["register"]);
    weir.args(arguments.split(' '));
    weir
}

/// Runs `weir register` until ZooKeeper has answered in time. A repetition changes nothing else.
fn answered(node: &Node, arguments: &str) -> Ran {
    let mut last = None;
    wait_until("ZooKeeper answers", || {
        let ended = last.insert(Ran::of(&mut register(node, arguments)));
        !ended.printed().contains("ZooKeeper does not answer")
    });
    last.unwrap()
}

fn terminate(mut process: Process) -> Option<i32> {
    process.signal(Signal::SIGTERM);
    process.wait().code()
}

#[test]
fn curator_finds_registered_services() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [node] = Node::fleet(&zookeeper.connect_string());
    let mut curator = curator(&zookeeper.connect_string());
    let once = |arguments| answered(&node, arguments);

    once("orders --host 192.0.2.7 --port 80 --once --lifetime 1h --json")
        .expect(0, &["/services/orders/weir-192.0.2.7:80"]);
    assert_eq!(curator.ask("list orders"), "http://192.0.2.7:80");
    once("orders --host 192.0.2.7 --port 80 --remove").expect(0, &["removed"]);
    assert_eq!(curator.ask("list orders"), "");
    once("orders --host 192.0.2.7 --port 80 --once --lifetime 1s").expect(0, &["registered"]);
    wait_until("the lifetime ends", || {
        curator.ask("list orders").is_empty()
    });

    once("../weir --host 192.0.2.7 --port 80 --once").expect(2, &["name"]);
    once("orders --port 80 --once").expect(2, &["127.0.0.1", "cannot reach"]);
    once("orders --host a/b --port 80").expect(2, &["cannot reach"]);
    once("orders --port 80 --lifetime 48h").expect(2, &["1 day"]);

    let registry =
        r#"registry = { path = "/services/shop", format = "curator", within = ["192.0.2.0/24"] }"#;
    apply(&node.path(""), &orders(registry, ""));
    let is_read = |count| {
        node.page("/metrics").unwrap().contains(&format!(
            "weir_registry_endpoints{{service=\"orders\"}} {count}"
        ))
    };
    wait_until("the registry is read", || is_read(0));
    let port = free_port().unwrap();
    let mut weir = register(
        &node,
        &format!("orders --host 192.0.2.8 --port {port} -- /usr/bin/python3 -c"),
    );
    let mut server = Process::spawn_piped(
        weir.args([SERVER, &port.to_string()])
            .arg(node.path("started")),
    );
    wait_until("the command runs", || {
        fs::exists(node.path("started")).unwrap()
    });
    assert_eq!(curator.ask("list shop"), "", "it does not listen yet");
    server.send("");
    wait_until("it is registered", || is_read(1));
    assert_eq!(curator.ask("list shop"), format!("http://192.0.2.8:{port}"));
    assert_eq!(terminate(server), Some(7));
    assert_eq!(curator.ask("list shop"), "");
}

#[test]
fn registrations_return_after_a_lost_session_and_a_restart() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let [mut node] = Node::fleet(&zookeeper.connect_string());
    let mut kazoo = kazoo(&zookeeper.connect_string());
    let mut next_owner = |port, former: &str| {
        let mut owner = String::new();
        wait_until("another session owns the znode", || {
            owner = kazoo.ask(&format!("owner /services/orders/weir-192.0.2.7:{port}"));
            !["none", "0", former].contains(&owner.as_str())
        });
        owner
    };

    // Nothing renews this one.
    answered(
        &node,
        "orders --host 192.0.2.7 --port 80 --once --lifetime 1h",
    )
    .expect(0, &[]);
    let first = next_owner(80, "");
    zookeeper.pause().unwrap();
    wait_until("the session ends", || {
        node.log().contains("session of the services ended")
    });
    zookeeper.resume().unwrap();
    next_owner(80, &first);

    let renewing = Process::spawn_piped(&mut register(&node, "orders --host 192.0.2.7 --port 81"));
    let first = next_owner(81, "");
    node.restart();
    next_owner(81, &first);
    assert_eq!(terminate(renewing), Some(0));
    assert_eq!(
        kazoo.ask("owner /services/orders/weir-192.0.2.7:81"),
        "none"
    );
}
