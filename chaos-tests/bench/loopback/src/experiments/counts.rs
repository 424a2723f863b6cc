//! The counts of users, with many of them and under failures.

use std::{slice, thread, time::Duration};

use anyhow::Result;
use serde_json::Value;
use weir_bench_servers::{Checks, peak_memory};
use weir_testkit::{Fleet, Gate, Node, Shop, Signal, end_gate, wait_until};

use super::visitors::{SHOW, START, Visitors, start};

const MILLION: u64 = 1_000_000;

/// The most memory is needed if all users buy.
const ALL_BUY: [f64; 2] = [1.0; 2];

/// The odds of a checkout that is clearly better, and the users that prove it.
const BETTER: [f64; 2] = [0.2, 0.6];
const ENOUGH_USERS: u64 = 2_000;

pub(super) fn million_alone(checks: &mut Checks) -> Result<()> {
    let (mut gate, mut visitors) = alone(ALL_BUY);
    (0..MILLION).for_each(|_| visitors.visit());
    for case in ["a gate alone", "after its restart"] {
        wait_until("the gate has read its rows", || judges(&gate));
        visitors.compare(case, &mut gate.weir(SHOW), checks);
        checks.show(
            &format!("{case}: peak memory, MB"),
            peak_memory(gate.process.id())? as f64 / 1e6,
        );
        gate.restart();
    }
    Ok(())
}

pub(super) fn million_in_fleet(checks: &mut Checks) -> Result<()> {
    let (fleet, mut visitors) = fleet(ALL_BUY);
    (0..MILLION).for_each(|_| visitors.visit());
    visitors.compare("a fleet", &mut fleet.nodes[0].weir(SHOW), checks);
    checks.show(
        "a fleet: peak memory of a gate, MB",
        peak_memory(fleet.gates[0].process.id())? as f64 / 1e6,
    );
    checks.show(
        "a fleet: peak memory of the leader, MB",
        peak_memory(fleet.nodes[leader(&fleet.nodes)].process_id())? as f64 / 1e6,
    );
    Ok(())
}

pub(super) fn leader_killed(times: u32, checks: &mut Checks) {
    let (mut fleet, mut visitors) = fleet(BETTER);
    during(&mut visitors, || {
        for _ in 0..times {
            pause();
            let killed = leader(&fleet.nodes);
            fleet.nodes[killed].kill();
            let next = leader(&fleet.nodes);
            fleet.nodes[killed].restart();
            fleet.nodes[killed].wait_until_ready();
            end_gate(&fleet.gates[next].process, Signal::SIGHUP);
        }
    });
    let case = format!("killed leaders ({times})");
    check_advice(
        &case,
        &visitors.compare(&case, &mut fleet.nodes[0].weir(SHOW), checks),
        checks,
    );
    for gate in &fleet.gates {
        end_gate(&gate.process, Signal::SIGKILL);
    }
}

pub(super) fn reloaded(times: u32, checks: &mut Checks) {
    let (mut gate, mut visitors) = alone(BETTER);
    during(&mut visitors, || {
        for _ in 0..times {
            pause();
            end_gate(&gate.process, Signal::SIGHUP);
        }
    });
    end_gate(&gate.process, Signal::SIGTERM);
    gate.restart();
    let case = format!("{times} reloads and a restart");
    let shown = visitors.compare(&case, &mut gate.weir(SHOW), checks);
    check_advice(&case, &shown, checks);
    let mut rows = shown["report"]["arms"][0]["rows"]
        .as_array()
        .into_iter()
        .flatten();
    let volumes = rows
        .find(|row| row["metric"] == "volume")
        .and_then(|row| row["values"].as_array());
    let requests: f64 = volumes
        .into_iter()
        .flatten()
        .filter_map(Value::as_f64)
        .sum();
    checks.guarantee(
        &format!("{case}: miscounted requests"),
        (requests.round() - visitors.users() as f64).abs(),
        ..=0.0,
    );

    (0..ENOUGH_USERS).for_each(|_| visitors.visit());
    thread::sleep(Duration::from_secs(1));
    gate.restart();
    visitors.compare(
        "killed a second after the last user",
        &mut gate.weir(SHOW),
        checks,
    );
}

fn alone(odds: [f64; 2]) -> (Gate, Visitors) {
    let gate = Gate::alone(&Shop::start().requests_file_with_flag(), |_| {});
    start(gate.weir(START), slice::from_ref(&gate));
    let visitors = Visitors::new(slice::from_ref(&gate), odds);
    (gate, visitors)
}

fn fleet(odds: [f64; 2]) -> (Fleet, Visitors) {
    let fleet = Fleet::start(&Shop::start().requests_file_with_flag(), |_| {});
    start(fleet.nodes[0].weir(START), &fleet.gates);
    let visitors = Visitors::new(&fleet.gates, odds);
    (fleet, visitors)
}

/// Lets up to 1,000 users a second visit until the faults are over.
fn during(visitors: &mut Visitors, faults: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let faults = scope.spawn(faults);
        while visitors.users()
            < if faults.is_finished() {
                ENOUGH_USERS
            } else {
                MILLION
            }
        {
            visitors.visit();
            thread::sleep(Duration::from_millis(1));
        }
    });
}

/// Lets a fault meet the periods of gates and nodes at any point.
fn pause() {
    thread::sleep(Duration::from_millis(fastrand::u64(200..2_000)));
}

/// Waits until a node leads, and returns its position.
fn leader(nodes: &[Node]) -> usize {
    let leads = |node: &Node| {
        node.page("/metrics")
            .is_some_and(|page| page.contains("\nweir_is_leader 1"))
    };
    let mut found = None;
    wait_until("a node leads", || {
        found = nodes.iter().position(leads);
        found.is_some()
    });
    found.unwrap_or_default()
}

fn judges(gate: &Gate) -> bool {
    weir_testkit::http::get(gate.admin, "/metrics", "")
        .is_ok_and(|page| page.body.contains("\nweir_experiment_verdict{"))
}

fn check_advice(case: &str, shown: &Value, checks: &mut Checks) {
    checks.guarantee(
        &format!("{case}: advises the better checkout"),
        f64::from(shown["headline"] == "adopt one-page"),
        1.0..,
    );
}
