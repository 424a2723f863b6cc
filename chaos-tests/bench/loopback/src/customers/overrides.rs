//! Overrides: their memory, the delay of a change, and a strict quota that is raised under load.

use std::{
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use tonic::transport::Endpoint;
use weir_bench_servers::{Checks, peak_memory};
use weir_proto::admin::v1::{self, r#override::Setting, requests_client::RequestsClient};
use weir_testkit::{Node, Signal, end_gate, wait_until};

use super::{
    Arguments,
    api::{Api, Client, limited_route, under_load, wait_for_status},
    block_on,
};

/// The number of overrides in one call.
const PER_CALL: usize = 10_000;

pub(super) fn tables() -> String {
    limited_route(
        "exports",
        "per = 'customer'\nquota = '1000 requests/month'\npromise = 'strict'",
    )
}

pub(super) fn run(api: &mut Api, arguments: &Arguments, checks: &mut Checks) -> Result<()> {
    raise_quota(api, checks);
    let key = api.add_key("watched");
    let without = memory_after_restart(api, arguments)?;
    fill(&api.fleet.nodes[0], arguments.size(99_998, 2_000))?;
    let change = |verb, status| {
        let begun = Instant::now();
        api.weir(&format!("customer {verb} partners/watched --suspend"))
            .text();
        wait_for_status(&api.gates(), &key, status);
        begun.elapsed().as_secs_f64()
    };
    // The other nodes read the bulk first.
    change("set", 403);
    thread::sleep(Duration::from_secs(arguments.size(10, 0)));
    let mut delays = Vec::from_iter(
        (0..arguments.size(150, 2)).flat_map(|_| [change("unset", 200), change("set", 403)]),
    );
    delays.sort_by(f64::total_cmp);
    checks.show(
        "from the command to three gates, median, ms",
        1e3 * delays[delays.len() / 2],
    );
    checks.show(
        "from the command to three gates, p99, ms",
        1e3 * delays[delays.len() * 99 / 100],
    );

    let passed = AtomicU32::new(0);
    let probe = |client: &mut Client| {
        passed.fetch_add(u32::from(client.get("/probe") == Some(200)), Relaxed);
    };
    let mut with = Ok(0);
    under_load(&api.gates()[..1], &key, 200, probe, || {
        with = memory_after_restart(api, arguments)
    });
    checks.guarantee(
        "requests of a suspended customer that pass a starting gate",
        passed.into_inner().into(),
        0.0..=0.0,
    );
    checks.show(
        "peak memory of a gate for the overrides, MB",
        with?.saturating_sub(without) as f64 / 1e6,
    );
    Ok(())
}

/// Sets a quota with an author, a reason and an end for many customers, as a billing system would.
pub(super) fn fill(node: &Node, count: usize) -> Result<()> {
    let mut client =
        RequestsClient::new(block_on(Endpoint::from_shared(node.address())?.connect())?);
    let all = Vec::from_iter((0..count).map(|number| v1::Override {
        customer: format!("partners/customer-{number}"),
        setting: Some(Setting::Limit(v1::LimitOverride {
            name: "exports".to_owned(),
            numbers: "250k requests/month".to_owned(),
        })),
        reason: format!("ticket {number}"),
        ends_at_ms: Some(1 << 42),
        ..v1::Override::default()
    }));
    for overrides in all.chunks(PER_CALL) {
        let author = v1::Author {
            name: "billing@edge-1".to_owned(),
            certified: false,
        };
        block_on(client.set_overrides(v1::SetOverridesRequest {
            overrides: overrides.to_vec(),
            author: Some(author),
        }))?;
    }
    Ok(())
}

/// Restarts the first gate, and returns its peak memory when it has had the time to save its state.
fn memory_after_restart(api: &mut Api, arguments: &Arguments) -> Result<u64> {
    let gate = &mut api.fleet.gates[0];
    end_gate(&gate.process, Signal::SIGTERM);
    gate.restart();
    thread::sleep(Duration::from_secs(arguments.size(3, 0)));
    peak_memory(gate.process.id())
}

fn raise_quota(api: &Api, checks: &mut Checks) {
    let key = api.add_key("raised");
    let served = || api.service.served("raised")[0];
    let refused = AtomicU32::new(0);
    let request = |client: &mut Client| {
        refused.fetch_add(u32::from(client.get("/exports") == Some(429)), Relaxed);
    };
    let until_used_up = || {
        refused.store(0, Relaxed);
        wait_until("the quota is used up", || refused.load(Relaxed) >= 200);
    };
    under_load(&api.gates().repeat(4), &key, 1_000, request, || {
        until_used_up();
        api.weir("customer set partners/raised --limit exports=2000requests/month")
            .text();
        wait_until("the higher quota is in use", || served() > 1_800);
        until_used_up();
    });
    checks.guarantee(
        "a strict quota is raised from 1,000 to 2,000: admitted",
        served() as f64,
        ..=2_000.0,
    );
    checks.bound(
        "the same, against its lower bound",
        served() as f64,
        1_980.0..,
    );
}
