//! Three hosts under light traffic, with ever new names and with kills. Nothing may still grow in the last third.
//!
//! One host is killed again and again. The leader and the other follower run throughout, and are measured.

mod growth;
mod operator;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use crate::{
    clock,
    finding::{Finding, MORE},
    fleet::{
        Fleet, Plan, Setup, Timing,
        plan::{INTERFACE, LIMITED_PORT, SOURCES, Site},
    },
    interrupt, progress,
    traffic::{Flow, Generator, Service, request},
};
use growth::Growth;

const HOSTS: usize = 3;
/// The length of a round, in milliseconds. Each changes every document, so that 100 versions exist after 7 minutes.
const ROUND_MS: u64 = 4_000;
/// The rounds from one kill to the next.
const ROUNDS_PER_KILL: u64 = 30;
/// Packets per second to each host.
const PACKET_RATE: f64 = 140.0;
/// The requests of a round, half of them by new customers.
const REQUESTS: u16 = 60;
/// A bound that a few minutes fill.
const NODE_TABLES: &str = "\n[locks]\nmax_once_names = 20\n";

pub(crate) fn run(minutes: u64, findings: &mut Vec<Finding>) -> Result<()> {
    let setup = Setup {
        limits: Some(operator::limits_file(0)),
        has_gates: true,
        timing: Timing::DAEMON_DEFAULTS,
        ..Setup::new(Plan::of_this_process("soak", HOSTS, 1, 1)?)
    };
    let mut fleet = setup.build()?;
    progress::step("bounds", || {
        (0..HOSTS).try_for_each(|host| {
            fleet
                .add_to_node_file(host, NODE_TABLES)
                .and_then(|()| fleet.settle())
        })
    })?;
    let client = fleet.plan.clients[0].clone();
    let _service = Service::at(client.namespace.clone(), client.v4())?;
    let _packets = send_packets(&fleet)?;
    let leader = fleet.leader()?;
    let (measured, killed) = ([leader, (leader + 1) % HOSTS], (leader + 2) % HOSTS);

    let (begun, mut growth) = (Instant::now(), Growth::default());
    let (mut round, mut failed, mut served) = (0, 0_u32, 0_u32);
    while begun.elapsed() < Duration::from_secs(60 * minutes) {
        let next = clock::this_bin() + ROUND_MS;
        round += 1;
        for error in
            operator::change_everything(&fleet, measured[round as usize % measured.len()], round)
        {
            failed += 1;
            progress::note(&format!("round {round}: {error:#}"));
        }
        served += client
            .namespace
            .inside(|| send_requests(&fleet.plan, round))?;
        clock::sleep_until(next);
        interrupt::check()?;
        growth
            .sample(&fleet, measured)
            .with_context(|| fleet.logs())?;
        if round % ROUNDS_PER_KILL == 0 {
            progress::note(&format!(
                "minute {} of {minutes}: {}",
                begun.elapsed().as_secs() / 60,
                growth.latest()
            ));
            fleet.crash(killed)?;
            fleet.settle()?;
        }
    }
    let sent = round as f64 * f64::from(REQUESTS);
    findings.extend([
        Finding::new("failed commands", f64::from(failed), (0.0, 0.0), ""),
        Finding::new(
            "served requests",
            100.0 * f64::from(served) / sent,
            (99.0, MORE),
            "%",
        ),
    ]);
    findings.extend(growth.findings());
    Ok(())
}

fn send_packets(fleet: &Fleet) -> Result<Generator> {
    let (client, sources) = (&fleet.plan.clients[0], SOURCES.parse()?);
    let flow = |host: &Site| Flow {
        source_mac: client.mac(),
        gateway_mac: client.router_mac(),
        sources,
        destination: host.v4(),
        port: LIMITED_PORT,
        size: 60,
    };
    let generator = Generator::start(
        &client.namespace,
        INTERFACE,
        &Vec::from_iter(fleet.plan.hosts.iter().map(flow)),
    )?;
    generator.set_rates(&[PACKET_RATE; HOSTS]);
    Ok(generator)
}

/// Sends the requests of a round from the current namespace, and returns the number of those that were served.
fn send_requests(plan: &Plan, round: u64) -> u32 {
    let is_served = |number: &u16| {
        let customer = if number.is_multiple_of(2) {
            *number
        } else {
            (round as u16).wrapping_mul(REQUESTS).wrapping_add(*number)
        };
        request(plan.hosts[usize::from(*number) % HOSTS].v4(), customer)
            .is_ok_and(|status| status == 200)
    };
    (0..REQUESTS).filter(is_served).count() as u32
}
