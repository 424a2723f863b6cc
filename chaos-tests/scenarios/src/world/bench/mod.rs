//! The benchmark of regions. Changes are timed by their effect on packets and requests at every host.

mod backlog;
mod calls;
mod changes;
mod packets;
mod rivals;

use anyhow::{Context as _, Result};
use weir_chaos_arguments::regions::Part;

use super::{Layout, PORTIONS, Region, World};
use crate::{
    clock,
    finding::Finding,
    fleet::plan::{GATE_PORT, Site},
    progress,
    traffic::{probe::EFFECT_WITHIN, requests},
};

/// A route for API keys, and two actions whose strict limits differ only in their scope.
const REQUESTS_FILE: &str = r#"version = 2
auth = [{ name = "partners", api_keys = { header = "x-api-key" } }]
action = [{ name = "world" }, { name = "fleet" }]
limit = [
    { name = "world", actions = ["world"], per = ["customer"], rate = "1k requests/s", promise = "strict", scope = "world" },
    { name = "fleet", actions = ["fleet"], per = ["customer"], rate = "1k requests/s", promise = "strict", scope = "fleet" },
]

[[route]]
name = "keyed"
path = "/keyed"
auth = ["partners"]
respond = { status = 200 }
"#;

/// Runs these parts, with `events` changes of each kind. All but the last one share a world.
pub(crate) fn run(parts: &[Part], events: u8) -> Result<Vec<Finding>> {
    let mut rows = Vec::new();
    if parts.iter().any(|part| *part != Part::Requests) {
        let mut world = World::start(Layout::ORDINARY)?;
        rows = measure(&mut world, parts, events).with_context(|| world.fleet.logs())?;
    }
    if parts.contains(&Part::Requests) {
        rows.extend(rivals::run()?);
    }
    Ok(rows)
}

fn measure(world: &mut World, parts: &[Part], events: u8) -> Result<Vec<Finding>> {
    progress::step("joining", || {
        world.join(PORTIONS)?;
        world.write("requests.toml", REQUESTS_FILE)?;
        world.run(Region::Us, "apply requests.toml")?;
        world.wait_until_settled(PORTIONS)
    })?;
    let mut rows = Vec::from(world.round_trips().map(Finding::without_upper_bar));
    if parts.contains(&Part::Calls) {
        rows.extend(progress::step("calls", || calls::measure(world))?);
    }
    if parts.contains(&Part::Changes) {
        rows.extend(changes::measure(world, events)?);
    }
    if parts.contains(&Part::Return) {
        rows.extend(backlog::measure(world)?);
    }
    if parts.contains(&Part::Packets) {
        rows.extend(packets::measure(world)?);
    }
    Ok(rows)
}

fn api_key(customer: &str) -> String {
    format!("the-secret-api-key-of-{customer}")
}

/// Writes `keys.csv` with a key for each customer.
fn write_keys(world: &World, customers: &[String]) -> Result<()> {
    let row = |customer: &String| format!("partners,{customer},{}\n", api_key(customer));
    let rows = String::from_iter(customers.iter().map(row));
    world.write("keys.csv", &format!("auth,customer,key\n{rows}"))
}

/// Waits until every gate responds with `status` to a request with the customer's key.
fn wait_for_status(world: &World, path: &str, customer: &str, status: u16) -> Result<()> {
    let plan = &world.fleet.plan;
    let header = format!("x-api-key: {}\r\n", api_key(customer));
    let wait = |site: &Site| {
        let what = format!("{status} for {customer} at {}{path}", site.name);
        clock::wait_for(&what, EFFECT_WITHIN, || {
            let found = requests::fetch((site.v4(), GATE_PORT).into(), path, &header);
            (found.ok()? == status).then_some(())
        })
    };
    plan.clients[0]
        .namespace
        .inside(|| plan.hosts.iter().try_for_each(wait))?
}

/// Returns the median and the 99th percentile of at least one value, by nearest rank.
fn median_and_p99(mut values: Vec<f64>) -> [f64; 2] {
    values.sort_by(f64::total_cmp);
    [50, 99].map(|percent| values[(values.len() * percent).div_ceil(100) - 1])
}
