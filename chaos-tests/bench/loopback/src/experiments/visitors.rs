//! The shop's visitors, who keep their own counts, and the experiment on them.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use weir_bench_servers::Checks;
use weir_testkit::{
    DEADLINE, Gate, Ran,
    http::{Connection, Response},
    wait_until,
};

const EXPERIMENT: &str = "version = 1\n\
    experiment = { name = 'checkout-1', unit = 'cookie:uid', length = '30min', within = '8s' }\n\
    arm = [{ name = 'now' }, { name = 'one-page', flag.checkout = 'one-page' }]\n\
    metric = [{ name = 'purchase' }, { name = 'revenue', event = 'purchase', cap = 500 }]\n";

/// The arguments of `weir` for [`start`] and for [`Visitors::compare`].
pub(super) const START: &[&str] = &["experiment", "start", "-"];
pub(super) const SHOW: &[&str] = &["experiment", "checkout-1", "--json"];

/// Starts the experiment, and waits until all gates have its arms.
pub(super) fn start(weir: Command, gates: &[Gate]) {
    Ran::with_input(weir, EXPERIMENT).text();
    wait_until("all gates have the arms", || {
        gates
            .iter()
            .all(|gate| gate.process.log().contains("checkout-1 (running)"))
    });
}

/// Visitors who come one after the other. Each sees the cart at one gate, and buys at the next ones.
pub(super) struct Visitors {
    /// The ports of each gate for clients, and for applications.
    ports: Vec<[SocketAddr; 2]>,
    connections: BTreeMap<SocketAddr, Connection>,
    /// The probability of a purchase in each arm.
    odds: [f64; 2],
    /// The users, the buyers and the revenue of each arm.
    counts: [[u64; 3]; 2],
}

impl Visitors {
    pub(super) fn new(gates: &[Gate], odds: [f64; 2]) -> Self {
        Self {
            ports: gates.iter().map(|gate| [gate.proxy, gate.http]).collect(),
            connections: BTreeMap::new(),
            odds,
            counts: Default::default(),
        }
    }

    pub(super) const fn users(&self) -> u64 {
        self.counts[0][0] + self.counts[1][0]
    }

    /// Lets a new user visit. A tenth of the buyers buy twice.
    pub(super) fn visit(&mut self) {
        let user = self.users();
        let mut random = fastrand::Rng::with_seed(user);
        let arm = self.see_cart(user);
        self.counts[arm][0] += 1;
        if random.f64() >= self.odds[arm] {
            return;
        }
        self.counts[arm][1] += 1;
        for turn in 1..=1 + u64::from(random.u8(..10) == 0) {
            let amount = random.u64(1..100);
            let body =
                json!({ "event": "purchase", "user": name(user), "amount": amount }).to_string();
            let [_, port] = self.ports_of(user + turn);
            assert_eq!(
                self.send(port, |connection| connection.post("/v1/track", &body))
                    .status,
                202
            );
            self.counts[arm][2] += amount;
        }
    }

    /// Requests the cart, and returns the arm whose checkout the shop has got.
    pub(super) fn see_cart(&mut self, user: u64) -> usize {
        let headers = format!(
            "user-agent: visitor\r\naccept: */*\r\ncookie: theme=dark; uid={}\r\n",
            name(user)
        );
        let [port, _] = self.ports_of(user);
        let response = self.send(port, |connection| connection.get("/cart", &headers));
        assert_eq!(response.status, 200, "{response}");
        usize::from(response.body == "one-page")
    }

    /// Waits until Weir's results have these visitors, and checks the differences that remain. Returns the results.
    pub(super) fn compare(&self, case: &str, show: &mut Command, checks: &mut Checks) -> Value {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let shown = Ran::of(show).output.parse().unwrap_or_default();
            let differences = self.differences(&shown);
            if differences == [0.0; 3] || Instant::now() > deadline {
                checks.show(&format!("{case}: users"), self.users() as f64);
                for (what, difference) in ["users", "buyers", "revenue"].iter().zip(differences) {
                    checks.guarantee(&format!("{case}: miscounted {what}"), difference, ..=0.0);
                }
                return shown;
            }
            thread::sleep(Duration::from_millis(500));
        }
    }

    fn differences(&self, shown: &Value) -> [f64; 3] {
        let report = &shown["report"];
        let mut differences = [0.0; 3];
        for (arm, counts) in self.counts.iter().enumerate() {
            let users = report["users"]["compared"][arm].as_f64().unwrap_or(0.0);
            let sum = |row: usize| {
                report["arms"][0]["rows"][row]["values"][arm]
                    .as_f64()
                    .unwrap_or(0.0)
                    * users
            };
            for (kind, found) in [users, sum(0), sum(1)].into_iter().enumerate() {
                differences[kind] += (found.round() - counts[kind] as f64).abs();
            }
        }
        differences
    }

    fn ports_of(&self, turn: u64) -> [SocketAddr; 2] {
        self.ports[turn as usize % self.ports.len()]
    }

    /// Sends a request, on a new connection if a reload has closed the last one.
    fn send(
        &mut self,
        port: SocketAddr,
        request: impl Fn(&mut Connection) -> io::Result<Response>,
    ) -> Response {
        if let Some(Ok(response)) = self.connections.get_mut(&port).map(&request) {
            return response;
        }
        let mut connection = Connection::open(port, DEADLINE).expect("the gate listens");
        let response = request(&mut connection).expect("the gate responds");
        self.connections.insert(port, connection);
        response
    }
}

fn name(user: u64) -> String {
    format!("user-{user:07}")
}
