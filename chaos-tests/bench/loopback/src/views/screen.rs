//! The rates in a browser, against what the service and the clients have counted.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use weir_bench_servers::Checks;
use weir_testkit::{Browser, DEADLINE, Fleet, Gate, GateLauncher, Shop, http::Connection};

const LIMIT: &str = "[[limit]]\nname = 'each-client'\nper = ['address']\nrate = '50 requests/s'\n";
/// The clients that order, each within its limit.
const BUYERS: u32 = 12;
const ORDERS_PER_SECOND: u32 = 25;
/// The rate of one client that searches, beyond its limit.
const SEARCHES_PER_SECOND: u32 = 200;
/// The time until the first burst has left the rates.
const WARM_UP: Duration = Duration::from_secs(15);
/// The time in which service and clients count. It covers a whole step of the charts.
const MEASURED: Duration = Duration::from_secs(20);

pub(super) fn run(checks: &mut Checks) -> Result<()> {
    let shop = Shop::start();
    let requests = shop.requests_file() + LIMIT;
    let gate = Gate::alone(&requests, GateLauncher::trust_loopback);
    measure("alone", &shop, gate.admin, &[gate.proxy], checks)?;
    let fleet = Fleet::start(&requests, GateLauncher::trust_loopback);
    measure(
        "fleet",
        &shop,
        fleet.nodes[0].http,
        &fleet.gates.each_ref().map(|gate| gate.proxy),
        checks,
    )
}

#[derive(Default)]
struct Clients {
    refusals: AtomicU64,
    have_ended: AtomicBool,
}

impl Clients {
    fn send(&self, gates: &[SocketAddr], client: u32, path: &str, per_second: u32) {
        let mut connections = Vec::from_iter(
            gates
                .iter()
                .map(|gate| Connection::open(*gate, DEADLINE).expect("a gate")),
        );
        let begun = Instant::now();
        let most = 2 * per_second * (WARM_UP + MEASURED).as_secs() as u32;
        for turn in (0..most).take_while(|_| !self.have_ended.load(Relaxed)) {
            thread::sleep(
                (Duration::from_secs(turn.into()) / per_second).saturating_sub(begun.elapsed()),
            );
            let response = connections[turn as usize % gates.len()]
                .get(path, &format!("x-forwarded-for: 192.0.2.{client}\r\n"));
            self.refusals.fetch_add(
                (response.expect("a response").status == 429).into(),
                Relaxed,
            );
        }
    }
}

fn measure(
    place: &str,
    shop: &Shop,
    console: SocketAddr,
    gates: &[SocketAddr],
    checks: &mut Checks,
) -> Result<()> {
    let mut browser = Browser::start();
    browser.looks(1440, 1200, "light");
    browser.open(&format!("http://{console}/requests?show=rates"));
    let clients = &Clients::default();
    let counts = || {
        let [succeeded, failed] = shop.orders();
        [succeeded, failed, clients.refusals.load(Relaxed)]
            .map(|count| count as f64 / MEASURED.as_secs_f64())
    };
    let (counted, routes, chart) = thread::scope(|scope| {
        for buyer in 1..=BUYERS {
            scope.spawn(move || clients.send(gates, buyer, "/orders", ORDERS_PER_SECOND));
        }
        scope.spawn(|| clients.send(gates, 200, "/search", SEARCHES_PER_SECOND));
        thread::sleep(WARM_UP);
        let before = counts();
        thread::sleep(MEASURED);
        let counted = Vec::from_iter(
            counts()
                .into_iter()
                .zip(before)
                .map(|(after, before)| after - before),
        );
        let routes = browser.table("Routes");
        let chart = browser.read_chart("reasons");
        browser.picture(&format!("screen-{place}"));
        clients.have_ended.store(true, Relaxed);
        (counted, routes, chart)
    });
    for (what, shown, counted) in [
        ("successes", routes[0].number("2xx"), counted[0]),
        ("errors", routes[0].number("5xx"), counted[1]),
        ("refusals", routes[1].number("Refused"), counted[2]),
        (
            "refusals in the chart",
            chart.parse::<f64>().context("no chart")?,
            counted[2],
        ),
    ] {
        checks.bound(
            &format!("{place}: deviation of {what}, %"),
            100.0 * (shown / counted - 1.0).abs(),
            ..=2.0,
        );
    }
    checks.show(
        &format!(
            "{place}: p50 of a service that takes {:?}, ms",
            Shop::ORDER_TIME
        ),
        routes[0].number("p50"),
    );
    Ok(())
}
