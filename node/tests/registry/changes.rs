//! No request fails while endpoints change, or while ZooKeeper is down.

use std::{
    collections::BTreeSet,
    fs,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use prost::Message as _;
use weir_proto::gate::v1::EndpointChanges;
use weir_testkit::{Ensemble, Node, Options, Process, free_port, http::Connection, wait_until};

use super::support::{apply, curator, get, orders, request_on, serve, start_gate};
use crate::daemon_support::Host;

const ENDPOINTS: u16 = 4;
const FIRST_PORT: u16 = 10_000;
/// Time between two changes of the endpoints.
const STEP: Duration = Duration::from_millis(200);
/// Number of clients. Every other one opens a connection for each request.
const CLIENTS: u32 = 8;
/// Time limit for each response of the gate.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A node with a gate, and backends on another host that Curator registers.
struct Testbed {
    gate: Option<Process>,
    listen: SocketAddr,
    node: Node,
    curator: Process,
    ensemble: Ensemble,
    servers: usize,
    backends: Host,
}

impl Testbed {
    fn start(servers: usize) -> Self {
        let ensemble = Ensemble::start(servers, &Options::default()).unwrap();
        let [node] = Node::fleet(&ensemble.connect_string());
        let registry = r#"registry = { path = "/services/orders", format = "curator", within = ["198.18.0.0/15"] }"#;
        apply(&node.path(""), &orders(registry, ""));
        let mut testbed = Self {
            gate: None,
            listen: (Ipv4Addr::LOCALHOST, free_port().unwrap()).into(),
            node,
            curator: curator(&ensemble.connect_string()),
            ensemble,
            servers,
            backends: Host::new(),
        };
        for port in FIRST_PORT..FIRST_PORT + ENDPOINTS {
            testbed.join(port);
        }
        testbed.restart_gate();
        testbed.wait_for_endpoints(FIRST_PORT);
        testbed
    }

    fn restart_gate(&mut self) {
        self.gate = None;
        self.gate = Some(start_gate(&[], &self.node.path(""), self.listen));
    }

    /// Starts and registers a backend. Returns the time of its first request.
    fn join(&mut self, port: u16) -> Arc<OnceLock<Instant>> {
        let first = serve(self.backends.listen(port));
        self.curator.ask(&format!(
            "add orders {} {port} plain",
            self.backends.address()
        ));
        first
    }

    /// Waits until exactly the endpoints from this port on answer.
    fn wait_for_endpoints(&self, first: u16) {
        let expected: BTreeSet<_> = (first..first + ENDPOINTS)
            .map(|port| Some((200, port.to_string())))
            .collect();
        wait_until("the registered endpoints answer", || {
            (0..100)
                .map(|_| get(self.listen, TIMEOUT).ok())
                .collect::<BTreeSet<_>>()
                == expected
        });
    }

    /// Waits until the gate's copy on disk has exactly the endpoints from this port on.
    fn wait_for_saved_endpoints(&self, first: u16) {
        let expected: BTreeSet<u32> = (first..first + ENDPOINTS).map(u32::from).collect();
        wait_until("the gate has saved the endpoints", || {
            let bytes = fs::read(self.node.path("gate/endpoints")).unwrap_or_default();
            let saved = EndpointChanges::decode(bytes.as_slice()).unwrap_or_default();
            let endpoints = saved.services.values().flat_map(|list| &list.endpoints);
            endpoints.map(|one| one.port).collect::<BTreeSet<u32>>() == expected
        });
    }

    /// Sends requests at this rate while `change` runs. None may fail.
    fn under_load(&mut self, rate: u32, change: impl FnOnce(&mut Self)) {
        let (listen, is_over, start) = (self.listen, &AtomicBool::new(false), Instant::now());
        let client = move |number: u32| {
            let mut kept = Connection::open(listen, TIMEOUT).unwrap();
            let mut sent = 0;
            while !is_over.load(Ordering::Relaxed) {
                let answer = if number.is_multiple_of(2) {
                    request_on(&mut kept)
                } else {
                    get(listen, TIMEOUT)
                };
                assert!(
                    matches!(answer, Ok((200, _))),
                    "after {sent} requests: {answer:?}"
                );
                sent += 1;
                let next = start + Duration::from_secs(1) * (sent * CLIENTS + number) / rate;
                thread::sleep(next.saturating_duration_since(Instant::now()));
            }
            sent
        };
        let sent: u32 = thread::scope(|scope| {
            let clients: Vec<_> = (0..CLIENTS)
                .map(|number| scope.spawn(move || client(number)))
                .collect();
            let changed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| change(self)));
            is_over.store(true, Ordering::Relaxed);
            changed.unwrap();
            clients
                .into_iter()
                .map(|client| client.join().unwrap())
                .sum()
        });
        assert!(sent >= CLIENTS);
        println!("{sent} requests in {:.1?}, none failed", start.elapsed());
    }

    /// Replaces one endpoint after the other, and prints how long new ones wait for a request.
    fn replace_endpoints(&mut self, count: u16) {
        let mut joined = Vec::new();
        for port in FIRST_PORT..FIRST_PORT + count {
            self.curator.ask(&format!("remove {port}"));
            thread::sleep(STEP);
            joined.push((Instant::now(), self.join(port + ENDPOINTS)));
            thread::sleep(STEP);
        }
        self.wait_for_endpoints(FIRST_PORT + count);
        let waits: Vec<_> = joined
            .iter()
            .map(|(at, first)| first.get().map(|first| *first - *at))
            .collect();
        let unused = waits.iter().filter(|wait| wait.is_none()).count();
        println!(
            "new endpoints: first request after at most {:?}; {unused} got none",
            waits.iter().flatten().max()
        );
    }

    /// Stops all servers for at least this time, and restarts the node meanwhile.
    fn interrupt_zookeeper(&mut self, time: Duration, first: u16) {
        let end = Instant::now() + time;
        (0..self.servers).for_each(|server| self.ensemble.kill(server));
        wait_until("the session ends", || {
            self.node.log().contains("session of the services ended")
        });
        self.wait_for_endpoints(first);
        self.node.restart();
        wait_until("the node runs", || self.node.page("/healthz").is_some());
        thread::sleep(end.saturating_duration_since(Instant::now()));
        self.wait_for_endpoints(first);
        (0..self.servers).for_each(|server| self.ensemble.restart(server).unwrap());
        (0..self.servers).for_each(|server| self.ensemble.wait_until_serving(server).unwrap());
        self.join(first + ENDPOINTS);
        self.curator.ask(&format!("remove {first}"));
        self.wait_for_endpoints(first + 1);
    }
}

fn change_everything(servers: usize, rate: u32, time: Duration) {
    let mut testbed = Testbed::start(servers);
    let count = (time.as_millis() / STEP.as_millis() / 2) as u16;
    testbed.under_load(rate, |testbed| testbed.replace_endpoints(count));
    testbed.under_load(rate, |testbed| {
        testbed.interrupt_zookeeper(time, FIRST_PORT + count)
    });
    // A new gate has the endpoints of the last one, also without the node.
    testbed.wait_for_saved_endpoints(FIRST_PORT + count + 1);
    testbed.node.kill();
    testbed.restart_gate();
    testbed.wait_for_endpoints(FIRST_PORT + count + 1);
}

#[test]
fn no_request_fails_while_endpoints_and_zookeeper_change() {
    change_everything(1, 200, Duration::from_secs(2));
}

#[test]
#[ignore = "takes more than two minutes"]
fn no_request_fails_at_full_length() {
    change_everything(3, 1_000, Duration::from_secs(60));
}
