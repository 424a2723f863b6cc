//! The page of all requests with 5,000 routes and 1,000 limits, all of which have traffic.

use std::{net::SocketAddr, thread, time::Duration};

use anyhow::{Context as _, Result};
use weir_bench_servers::Checks;
use weir_testkit::{Browser, DEADLINE, Fleet, Gate, Shop, http::Connection};

const ROUTES: u32 = 5_000;
const LIMITS: u32 = 1_000;
const TURNS: usize = 5;
/// A pause after which the gates have sampled the traffic, and the console has kept no data.
const PAUSE: Duration = Duration::from_secs(2);
const PAINT: &str = "performance.getEntriesByName('first-contentful-paint')[0]?.startTime";

pub(super) fn run(checks: &mut Checks) -> Result<()> {
    let mut requests = Shop::start().requests_file();
    // The shop has two routes of its own.
    requests.extend(
        (2..ROUTES).map(|n| format!("[[route]]\nname='r{n}'\npath='/{n}'\nservice='shop'\n")),
    );
    requests.extend((2..LIMITS + 2).map(|n| {
        format!("[[limit]]\nname='l{n}'\nroutes=['r{n}']\nper=['address']\nrate='3 requests/min'\n")
    }));
    let gate = Gate::alone(&requests, |_| {});
    checks.show(
        "slowest first paint on a gate alone, ms",
        slowest_paint(gate.admin, &[gate.proxy])?,
    );
    drop(gate);
    let fleet = Fleet::start(&requests, |_| {});
    let gates = fleet.gates.each_ref().map(|gate| gate.proxy);
    checks.show(
        "slowest first paint on a fleet, ms",
        slowest_paint(fleet.nodes[0].http, &gates)?,
    );
    Ok(())
}

fn slowest_paint(console: SocketAddr, gates: &[SocketAddr]) -> Result<f64> {
    let mut browser = Browser::start();
    browser.looks(1440, 1400, "light");
    let mut slowest = 0.0_f64;
    for _ in 0..TURNS {
        browser.open("about:blank");
        for &gate in gates {
            let mut connection = Connection::open(gate, DEADLINE)?;
            (2..ROUTES)
                .try_for_each(|route| connection.get(&format!("/{route}/200"), "").map(drop))?;
        }
        thread::sleep(PAUSE);
        browser.open(&format!("http://{console}/requests"));
        browser.until(PAINT);
        slowest = slowest.max(browser.value(PAINT).as_f64().context("no paint")?);
        browser.shows("50 of 5,000");
    }
    browser.picture(&format!("routes-on-{}", gates.len()));
    Ok(slowest)
}
