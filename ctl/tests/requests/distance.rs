//! A host far from ZooKeeper, in a fleet with the most API keys and a full history.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, TcpListener, TcpStream},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use serde_json::json;
use weir_coord::zookeeper::HISTORY_MAX;
use weir_model::requests::MAX_KEYS;
use weir_testkit::{Node, Options, ZooKeeperServer, wait_until};

use super::{
    support::{customers, document, lone_node, service, weir},
    znodes::Znodes,
};

const ROUND_TRIP: Duration = Duration::from_millis(150);

/// Starts a relay that delays the server's replies, and returns its address. It runs until the tests end.
fn distant(server: String) -> String {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            if let Ok(server) = TcpStream::connect(&server) {
                relay(&client, &server, Duration::ZERO).unwrap();
                relay(&server, &client, ROUND_TRIP).unwrap();
            }
        }
    });
    address
}

fn relay(from: &TcpStream, to: &TcpStream, delay: Duration) -> io::Result<()> {
    let (mut from, mut to) = (from.try_clone()?, to.try_clone()?);
    to.set_nodelay(true)?;
    let (sender, under_way) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer)
            && sender
                .send((Instant::now() + delay, buffer[..length].to_vec()))
                .is_ok()
        {}
    });
    thread::spawn(move || {
        for (due, bytes) in under_way {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)?;
        }
        to.shutdown(Shutdown::Both)
    });
    Ok(())
}

#[test]
fn the_most_keys_and_a_full_history_reach_a_distant_host_and_fit_a_backup() {
    let zookeeper = ZooKeeperServer::start(Options::default()).unwrap();
    let near = lone_node(&zookeeper, "");
    // Together the versions are larger than any single message.
    let file = document(service(), "mark") + &format!("# {}\n", "x".repeat(30_000));
    let znodes = Znodes::connect(&zookeeper.connect_string());
    znodes.create(&[
        ("/requests", r#"{"version":0,"before":0}"#),
        ("/api-keys", ""),
    ]);
    for version in 1..=HISTORY_MAX {
        let path = format!("/requests/v_{version:010}");
        znodes.create(&[(path.clone(), &*file), (path + "/origin", "{}")]);
    }
    let state = json!({"version": HISTORY_MAX, "before": HISTORY_MAX - 1});
    znodes.write("/requests", state.to_string().as_bytes());
    znodes.create(&Vec::from_iter((0..MAX_KEYS).map(|number| {
        let key = json!({"sha256": format!("{number:012x}{:052}", 0), "auth": "partners", "customer": "acme"});
        (format!("/api-keys/{number:012x}"), key.to_string())
    })));

    let far = Node::start(&distant(zookeeper.connect_string()), "far", "");
    wait_until("the distant host has all keys", || {
        let saved = fs::read_to_string(far.path("state/requests.json")).unwrap_or_default();
        saved.matches("acme").count() == MAX_KEYS
    });

    let backup = near.path("backup.json").display().to_string();
    weir(&near, &format!("backup {backup} --timeout 60s")).text();
    let other = lone_node(&zookeeper, "/other");
    weir(&other, &format!("restore {backup} --timeout 60s")).text();
    assert_eq!(customers(&other).len(), MAX_KEYS);

    for node in [&far, &other] {
        let history = weir(node, "history --document requests --json").json();
        assert_eq!(history["versions"].as_array().unwrap().len(), HISTORY_MAX);
    }
}
