//! Experiments on a keyed limit, with real packets and leaders that are killed.
//!
//! In the first one, a heavy source of each arm sends to all hosts. Each must get the rate of its arm from
//! the fleet as a whole. In the second one, the new limit drops nearly everything, and a guard must end it.

use std::{fs, net::Ipv4Addr, ops::Range, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{hot::MERGED_WITHIN, options::Options};
use crate::{
    clock,
    finding::Finding,
    fleet::{
        Fleet,
        plan::{INTERFACE, Site},
    },
    progress,
    receiver::{Receiver, Side},
    series::Bin,
    traffic::{Flow, Generator, SourcePool},
};

/// Sources with little traffic. The heavy sources are among them.
const CROWD: &str = "198.19.244.0/22";
/// Packets per second that all of them send to each host.
const CROWD_RATE: f64 = 500.0;
/// Packets per second that a heavy source sends to each host. No host alone exceeds a limit.
const HEAVY_RATE: f64 = 150.0;
/// The ports of the crowd, and of the heavy source of each arm.
const PORTS: [u16; 3] = [5_420, 5_421, 5_422];
/// The rate of a source in the second arm, in packets per second.
const ARM_RATE: f64 = 200.0;
/// Time over which receivers count.
const WINDOW: Bin = 2_000;
/// The bar for a rollback.
const ROLLED_BACK_WITHIN: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(30);

const NAME: &str = "slower";
const IN_FORCE: &str = "rate = \"2000 packets/s\"\nburst = \"50 packets\"";
const HARMFUL: &str = "rate = \"1 packets/h\"\nburst = \"1 packets\"";

pub(super) fn run(fleet: &mut Fleet, _: &Path, _: &Options) -> Result<Vec<Finding>> {
    change(fleet, &["apply", &limits(fleet, "clients", IN_FORCE)?])?;
    let crowd: SourcePool = CROWD.parse()?;
    let _crowd = send(fleet, crowd, PORTS[0], CROWD_RATE)?;
    let mut findings = progress::step("two arms", || two_arms(fleet, crowd))?;
    findings.extend(progress::step("harm", || harm(fleet))?);
    Ok(findings)
}

fn two_arms(fleet: &mut Fleet, crowd: SourcePool) -> Result<Vec<Finding>> {
    let file = format!(
        "version = 1\n[experiment]\nname = \"{NAME}\"\nunit = \"source\"\nlength = \"1h\"\n\
         warm_up = \"0s\"\n[[arm]]\nname = \"now\"\n[[arm]]\nname = \"slow\"\n\
         limit = {{ clients = {{ rate = \"{ARM_RATE} packets/s\" }} }}\n[decide]\nmetric = \"throttled\"\n"
    );
    change(fleet, &["experiment", "start", &write(fleet, NAME, &file)?])?;
    let mut heavy = Vec::new();
    for (arm, port) in ["now", "slow"].into_iter().zip(&PORTS[1..]) {
        let source = format!("{}/32", source_of_arm(fleet, crowd, arm)?);
        heavy.push(send(fleet, source.parse()?, *port, HEAVY_RATE)?);
    }
    let mut findings = heavy_rates(fleet, "at first")?;
    restart_leader(fleet)?;
    findings.extend(heavy_rates(fleet, "with the next leader")?);

    let report = clock::wait_for("all sources in the report", TIMEOUT, || {
        let report = shown(fleet, NAME).ok()?["report"].take();
        let units = report["sampled_units"].as_array()?.iter();
        (units.filter_map(Value::as_u64).sum::<u64>() == crowd.len()).then_some(report)
    })?;
    ensure!(report["is_split_as_planned"] == true, "{report}");
    let throttled = |arm: usize| report["arms"][0]["rows"][0]["values"][arm].as_f64();
    findings.extend([
        Finding::new(
            "throttled in the first arm",
            throttled(0),
            (0.0, 0.0),
            "of 1",
        ),
        // With all its traffic, 250 of 1,200 packets a second are dropped.
        Finding::new(
            "throttled in the second",
            throttled(1),
            (0.05, 0.25),
            "of 1",
        ),
    ]);
    change(fleet, &["experiment", "stop", NAME])?;
    Ok(findings)
}

/// Gives a tenth of the sources a limit that drops their packets, and kills the leader at once.
fn harm(fleet: &mut Fleet) -> Result<Vec<Finding>> {
    let file = limits(fleet, "harmful", HARMFUL)?;
    let started = change(fleet, &["apply", &file, "--to", "10%"])?;
    let begun = clock::boot_time();
    let name = started["name"].as_str().context("the answer has no name")?;
    let has_arms = |fleet: &Fleet, host| {
        let experiments = explained(fleet, host, Ipv4Addr::UNSPECIFIED).ok()?["experiments"].take();
        Some(experiments[0]["name"] == name)
    };
    let on_all_hosts = |fleet: &Fleet, wanted| {
        let mut hosts = 0..fleet.plan.hosts.len();
        let is_everywhere = hosts.all(|host| has_arms(fleet, host) == Some(wanted));
        is_everywhere.then_some(())
    };
    clock::wait_for("the arms", TIMEOUT, || on_all_hosts(fleet, true))?;
    let leader = fleet.leader()?;
    fleet.kill(leader)?;
    fleet.start(leader)?;
    clock::wait_for("the rollback", 2 * ROLLED_BACK_WITHIN, || {
        on_all_hosts(fleet, false)
    })?;
    let lasted = (clock::boot_time() - begun).as_secs_f64();
    let ended = shown(fleet, name)?;
    ensure!(ended["ended_by"] == "guard", "{ended}");
    let [(offered, admitted)] = rates(fleet, [PORTS[0]])?;
    let most = ROLLED_BACK_WITHIN.as_secs_f64();
    Ok(vec![
        Finding::new(
            "rolled back on all hosts, though the leader died",
            lasted,
            (0.0, most),
            "s",
        ),
        Finding::new(
            "admitted afterwards",
            admitted / offered,
            (0.99, 1.01),
            "of 1",
        ),
    ])
}

fn restart_leader(fleet: &mut Fleet) -> Result<()> {
    let leader = fleet.leader()?;
    fleet.kill(leader)?;
    fleet.start(leader)?;
    fleet.settle()
}

/// Returns what the heavy sources get from the fleet, once it has merged their keys.
fn heavy_rates(fleet: &Fleet, when: &str) -> Result<Vec<Finding>> {
    clock::sleep_until(clock::this_bin() + 2 * MERGED_WITHIN);
    let [(offered, admitted), (_, slow)] = rates(fleet, [PORTS[1], PORTS[2]])?;
    Ok(vec![
        Finding::new(
            format!("admitted of a source in the first arm, {when}"),
            admitted / offered,
            (0.99, 1.01),
            "of 1",
        ),
        // The upper bar is the rate with its excess, and the burst.
        Finding::new(
            format!("rate of a source in the second arm, {when}"),
            slow,
            (0.75 * ARM_RATE, 1.25 * ARM_RATE),
            "packets/s",
        ),
    ])
}

/// Returns the packets per second that all hosts are offered on each port, and those that they admit.
fn rates<const N: usize>(fleet: &Fleet, ports: [u16; N]) -> Result<[(f64, f64); N]> {
    /// Receivers leave out the latest bins.
    const SETTLING: Bin = 50;
    let plan = &fleet.plan;
    let mut receivers = Vec::new();
    for (index, port) in ports.into_iter().enumerate() {
        for host in &plan.hosts {
            let before =
                Receiver::attach(&plan.router, &host.router_interface, Side::Offered, port);
            let behind = Receiver::attach(&host.namespace, INTERFACE, Side::Admitted, port);
            receivers.push((index, before?, behind?));
        }
    }
    let begin = clock::this_bin() + 1;
    let window: Range<Bin> = begin..begin + WINDOW;
    clock::sleep_until(window.end + SETTLING);
    let mut rates = [(0.0, 0.0); N];
    for (index, before, behind) in &mut receivers {
        rates[*index].0 += before.read()?.rate(window.clone());
        rates[*index].1 += behind.read()?.rate(window.clone());
    }
    Ok(rates)
}

/// Starts to send at this rate to each host.
fn send(fleet: &Fleet, sources: SourcePool, port: u16, rate: f64) -> Result<Generator> {
    let client = &fleet.plan.clients[0];
    let flow = |host: &Site| Flow {
        source_mac: client.mac(),
        gateway_mac: client.router_mac(),
        sources,
        destination: host.v4(),
        port,
        size: 60,
    };
    let flows: Vec<Flow> = fleet.plan.hosts.iter().map(flow).collect();
    let generator = Generator::start(&client.namespace, INTERFACE, &flows)?;
    generator.set_rates(&vec![rate; flows.len()]);
    Ok(generator)
}

/// Returns a source that `weir explain` places in this arm.
fn source_of_arm(fleet: &Fleet, crowd: SourcePool, arm: &str) -> Result<Ipv4Addr> {
    let mut sources = (0..).map(|index| crowd.address(index));
    clock::wait_for(&format!("a source in arm {arm}"), TIMEOUT, || {
        let source = sources.next()?;
        (explained(fleet, 0, source).ok()?["experiments"][0]["arm"] == arm).then_some(source)
    })
}

fn explained(fleet: &Fleet, host: usize, source: Ipv4Addr) -> Result<Value> {
    fleet
        .operator
        .change(host, &["explain", &source.to_string()])
}

/// Returns the output of `weir experiment NAME`, whose exit code is 1 after a guard.
fn shown(fleet: &Fleet, name: &str) -> Result<Value> {
    let output = fleet.operator.weir(0).args(["experiment", name]).output()?;
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    serde_json::from_slice(&output.stdout).context(error)
}

fn change(fleet: &Fleet, arguments: &[&str]) -> Result<Value> {
    fleet.operator.change(0, arguments)
}

/// Writes the fleet's limits with a keyed one of these amounts, and returns the path.
fn limits(fleet: &Fleet, name: &str, amounts: &str) -> Result<String> {
    let text = format!(
        "{}\n[[limit]]\nname = \"clients\"\nproto = \"udp\"\nports = {PORTS:?}\n\
         per = {{ source_v4 = 32 }}\n{amounts}\n",
        fs::read_to_string(fleet.limits_file())?
    );
    write(fleet, name, &text)
}

fn write(fleet: &Fleet, name: &str, text: &str) -> Result<String> {
    let path = fleet.limits_file().with_file_name(format!("{name}.toml"));
    fs::write(&path, text)?;
    Ok(path.display().to_string())
}
