//! `weir apply --to` with traffic on three hosts, from the command to the rollback by a guard.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use tokio::{task::JoinSet, time::interval};
use weir_testkit::Node;

use super::hosts::EchoFleet;
use crate::gateway::support::{Backend, Client, answer, free_address, get, until};

/// The number of users. Their addresses appear only in `X-Forwarded-For`.
const USERS: u32 = 2_000;
const FIRST_USER: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);
const CONNECTIONS: u32 = 24;

/// A fleet in which some users get the service `new` in place of `old`.
pub(super) struct Rollout {
    /// They end before the fleet does.
    clients: JoinSet<()>,
    pub fleet: EchoFleet<3>,
    name: String,
    /// The failures of `new`, in a thousand requests.
    failures: Arc<AtomicU32>,
    seen: Arc<Mutex<Seen>>,
    _backends: [Backend; 2],
}

/// The answers, as the clients count them.
#[derive(Default)]
struct Seen {
    /// The answers of `old` and of `new`, by user.
    by_user: BTreeMap<u32, [u32; 2]>,
    /// For each host, the time of the last answer of `new`, and the number of answers since.
    last_new: [(Option<Instant>, u32); 3],
}

impl Rollout {
    /// Applies the new service to a share of the users, and then sends `rate` requests/s. Both
    /// services fail `usual` of a thousand requests.
    pub(super) async fn start(share: &str, rate: u32, usual: u32) -> Self {
        let fleet = EchoFleet::start("", |gate| {
            gate.set("client.trusted_proxies", "['127.0.0.0/8']")
        })
        .await;
        let failures = Arc::new(AtomicU32::new(usual));
        let old = service("old", Arc::new(AtomicU32::new(usual))).await;
        let new = service("new", failures.clone()).await;
        fleet.apply(&old.requests("")).await;
        let file = fleet.gates[0].write("new.toml", &new.requests("").replace("backend", "new"));
        let started = fleet.weir(0, &["apply", file.to_str().unwrap(), "--to", share]);
        let name = started["name"].as_str().unwrap().to_owned();
        let (seen, mut clients) = (Arc::<Mutex<Seen>>::default(), JoinSet::new());
        for gate in &fleet.gates {
            gate.logs(&name).await;
        }
        for number in 0..CONNECTIONS {
            let (host, period) = (
                number as usize % 3,
                Duration::from_secs(CONNECTIONS.into()) / rate,
            );
            clients.spawn(client(host, fleet.gates[host].http, period, seen.clone()));
        }
        Self {
            fleet,
            name,
            failures,
            seen,
            clients,
            _backends: [old, new],
        }
    }

    /// Returns the requests of each arm that the clients have sent, and that the leader has counted.
    pub(super) fn requests(&self, host: usize) -> ([f64; 2], [f64; 2]) {
        let counted = self.fleet.counted(host, &self.name, "volume");
        let shown = self.fleet.weir(host, &["experiment", &self.name]);
        let share = |arm: usize| shown["arms"][arm]["share"].as_f64().unwrap();
        // The report scales each arm to the size of the first.
        let counted = counted.map_or([0.0; 2], |[old, new]| {
            [old, (new * share(1) / share(0)).round()]
        });
        let seen = self.seen.lock().unwrap();
        let sent = [0, 1].map(|arm| {
            seen.by_user
                .values()
                .map(|answers| f64::from(answers[arm]))
                .sum()
        });
        (sent, counted)
    }

    /// Waits until the leader has counted this many requests in the first arm.
    pub(super) async fn counts(&self, host: usize, requests: f64) {
        until("the leader has the counts", async || {
            tokio::time::sleep(Duration::from_millis(200)).await;
            self.requests(host).1[0] >= requests
        })
        .await;
    }

    /// Stops the clients, and returns [`Rollout::requests`] once the last counts have arrived.
    pub(super) async fn finish(mut self, host: usize) -> ([f64; 2], [f64; 2]) {
        self.clients.shutdown().await;
        let elapsed =
            || self.fleet.weir(host, &["experiment", &self.name])["report"]["elapsed_s"].as_u64();
        let later = elapsed().map(|seconds| seconds + 15);
        until("the leader has looked again", async || elapsed() >= later).await;
        self.requests(host)
    }

    /// Kills the leader's node, waits for a successor, and returns the hosts of both. All gates go on.
    pub(super) async fn kill_leader(&mut self) -> [usize; 2] {
        let leader = self.leader().await;
        self.fleet.nodes[leader].kill();
        [leader, self.leader().await]
    }

    async fn leader(&self) -> usize {
        let leads = |node: &Node| {
            node.page("/metrics")
                .is_some_and(|page| page.contains("\nweir_is_leader 1"))
        };
        let mut leader = None;
        until("a node leads", async || {
            leader = self.fleet.nodes.iter().position(leads);
            leader.is_some()
        })
        .await;
        leader.unwrap()
    }

    /// Checks that each user has had one service only, and returns the share of those with the new one.
    pub(super) fn share_of_users(&self) -> f64 {
        let seen = self.seen.lock().unwrap();
        for (user, answers) in &seen.by_user {
            assert!(
                answers.contains(&0),
                "user {user} has had both arms: {answers:?}"
            );
        }
        let new = seen.by_user.values().filter(|[_, new]| *new > 0);
        new.count() as f64 / seen.by_user.len() as f64
    }

    /// Makes the new service fail more often, by these percentage points.
    pub(super) fn harm(&self, points: u32) {
        self.failures.fetch_add(10 * points, Relaxed);
    }

    /// Waits until no user on any host gets the new service, and returns when the last one did. The node
    /// of `host` must name a guard as the cause.
    pub(super) async fn rolled_back(&self, host: usize) -> Instant {
        // With a tenth of the users in the new arm, this many answers miss it once in 10^13 tries.
        const ANSWERS: u32 = 300;
        let last_new = || self.seen.lock().unwrap().last_new;
        until("the new service gets no requests", async || {
            last_new().iter().all(|&(_, since)| since > ANSWERS)
        })
        .await;
        let mut show = self.fleet.nodes[host].weir(&["experiment", &self.name, "--json"]);
        let shown = show.output().unwrap();
        let json: serde_json::Value = serde_json::from_slice(&shown.stdout).unwrap();
        assert_eq!(
            (shown.status.code(), json["ended_by"].as_str()),
            (Some(1), Some("guard")),
            "{json}"
        );
        last_new().iter().filter_map(|&(at, _)| at).max().unwrap()
    }
}

/// Starts a service that answers with its name, and fails some of a thousand requests at random.
async fn service(name: &'static str, failures: Arc<AtomicU32>) -> Backend {
    Backend::streaming(free_address(), move |_| {
        let fails = fastrand::u32(..1_000) < failures.load(Relaxed);
        async move { Ok(answer(if fails { 500 } else { 200 }, name)) }
    })
    .await
}

async fn client(host: usize, gate: SocketAddr, period: Duration, seen: Arc<Mutex<Seen>>) {
    let (mut client, mut ticks) = (Client::http1(gate).await, interval(period));
    loop {
        ticks.tick().await;
        let user = fastrand::u32(..USERS);
        let address = Ipv4Addr::from_bits(FIRST_USER.to_bits() + user).to_string();
        let reply = client
            .send(get("/", &[("x-forwarded-for", &address)]))
            .await;
        let arm = ["old", "new"].iter().position(|name| *name == reply.body);
        let (arm, mut seen) = (
            arm.unwrap_or_else(|| panic!("{reply:?}")),
            seen.lock().unwrap(),
        );
        seen.by_user.entry(user).or_default()[arm] += 1;
        seen.last_new[host].1 += 1;
        if arm == 1 {
            seen.last_new[host] = (Some(Instant::now()), 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guard_takes_back_a_harmful_service_although_the_leader_is_killed() {
    let mut rollout = Rollout::start("30%", 300, 0).await;
    rollout.counts(0, 1.0).await;
    let [killed, leader] = rollout.kill_leader().await;
    rollout.fleet.nodes[killed].restart();
    let ([sent, _], _) = rollout.requests(leader);
    rollout.counts(leader, sent).await;
    let share = rollout.share_of_users();
    assert!((0.2..0.4).contains(&share), "{share}");
    rollout.harm(30);
    rollout.rolled_back(leader).await;
}
