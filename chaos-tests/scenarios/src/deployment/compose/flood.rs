//! Floods every host while a daemon and then the leader are killed. Receivers in the hosts' containers count
//! what is admitted.

use std::{
    fs,
    net::Ipv4Addr,
    sync::{Mutex, MutexGuard},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};

use crate::{
    clock,
    deployment::{repository, sandbox::Sandbox, terminal::Terminal},
    finding::Finding,
    fleet::{FleetStatus, Timing},
    interrupt::Flag,
    namespace::Namespace,
    oracle::{Budget, over_admission},
    receiver::{Receiver, Side},
    series::Series,
    traffic::{Flow, Generator},
};

const PORT: u16 = 9_000;
const INTERFACE: &str = "eth0";
const FRAME_BYTES: usize = 60;
const HOSTS: [&str; 3] = ["host1", "host2", "host3"];
/// Packets a second to each host. Together they are several times the budget, and each is more than a third of it.
const RATES: [f64; 3] = [5_000.0, 3_000.0, 2_500.0];
/// The time over which utilisation is measured.
const WINDOW_MS: u64 = 3_000;
/// Interval between two readings, short enough that the receiver's ring does not wrap.
const READING: Duration = Duration::from_millis(200);

/// Plays the faults. `kill_leader` returns when the leader's daemon was started again.
pub(super) fn run(
    sandbox: &Sandbox,
    terminal: &mut Terminal,
    kill_leader: impl FnOnce(&mut Terminal) -> Result<()>,
) -> Result<Vec<Finding>> {
    // The service `traffic` would need most of a CPU for these rates.
    let sender = Container::inspect(sandbox, terminal, "backend")?;
    let mut receivers = Vec::new();
    let mut flows = Vec::new();
    for name in HOSTS {
        let host = Container::inspect(sandbox, terminal, name)?;
        receivers.push(Receiver::attach(
            &host.network,
            INTERFACE,
            Side::Admitted,
            PORT,
        )?);
        flows.push(Flow {
            source_mac: sender.mac,
            gateway_mac: host.mac,
            sources: format!("{}/32", sender.address).parse()?,
            destination: host.address,
            port: PORT,
            size: FRAME_BYTES,
        });
    }
    let flood = Generator::start(&sender.network, INTERFACE, &flows)?;
    flood.set_rates(&RATES);
    let watch = Watch {
        receivers: Mutex::new(receivers),
        budget: budget()?,
    };
    let stop = Flag::default();
    let mut findings = thread::scope(|scope| {
        let reader = scope.spawn(|| {
            while !stop.is_raised() {
                watch.read()?;
                thread::sleep(READING);
            }
            Ok(())
        });
        let played = play(terminal, &watch, kill_leader);
        stop.raise();
        reader
            .join()
            .expect("the reader does not panic")
            .and(played)
    })?;
    drop(flood);
    watch.read()?;
    let admitted = Series::total(Vec::from_iter(
        watch.receivers().iter().map(Receiver::series),
    ));
    let excess = over_admission(&admitted, &watch.budget);
    findings.push(Finding::excess("over-admission, throughout", excess));
    Ok(findings)
}

fn play(
    terminal: &mut Terminal,
    watch: &Watch,
    kill_leader: impl FnOnce(&mut Terminal) -> Result<()>,
) -> Result<Vec<Finding>> {
    let calm = watch.utilisation(terminal, "all well", 0.97)?;
    let leader = wait_for_members(terminal, "node1", 0)?;
    let other = if leader == "node1" { "node2" } else { "node1" };
    terminal.run(&format!("docker compose kill {other}"))?;
    wait_for_members(terminal, &leader, 1)?;
    let away = watch.utilisation(terminal, "one daemon down for longer than a lease", 0.6)?;
    terminal.run(&format!("docker compose start {other}"))?;
    wait_for_members(terminal, other, 0)?;
    kill_leader(terminal)?;
    wait_for_members(terminal, other, 0)?;
    let recovered = watch.utilisation(terminal, "all back again", 0.97)?;
    Ok(vec![calm, away, recovered])
}

/// Waits until a node reports this number of members without a grant, and returns the leader.
fn wait_for_members(terminal: &mut Terminal, node: &str, on_floor: usize) -> Result<String> {
    terminal.eventually(|terminal| {
        let output = terminal.run(&format!(
            "docker compose exec {node} weir status --json || true"
        ))?;
        let status: FleetStatus = serde_json::from_str(&output).context(output)?;
        let away = status
            .members
            .iter()
            .filter(|member| member.on_floor || !member.live);
        ensure!(
            away.count() == on_floor,
            "expected {on_floor} members on their floors: {status:?}"
        );
        Ok(status.leader.context("no daemon leads")?.name)
    })
}

/// Returns the budget. The limits file is the oracle's only input.
fn budget() -> Result<Budget> {
    let text = fs::read_to_string(repository().join("deploy/compose/config/limits.toml"))?;
    let policy = weir_language::parse(&text).map_err(|problems| anyhow!("{problems:?}"))?;
    let limit = policy.limits.first().context("the file has no limit")?;
    Ok(Budget {
        rate: limit.scale.tokens_per_second(limit.budget.rate),
        burst: limit.scale.tokens(limit.budget.burst),
        drift: Timing::DRIFT,
    })
}

/// A container's place in the fleet's network.
struct Container {
    network: Namespace,
    address: Ipv4Addr,
    mac: [u8; 6],
}

impl Container {
    fn inspect(sandbox: &Sandbox, terminal: &mut Terminal, service: &str) -> Result<Self> {
        const FORMAT: &str = "{{.State.Pid}}{{range .NetworkSettings.Networks}} {{.IPAddress}} {{.MacAddress}}{{end}}";
        let output = terminal.run(&format!(
            "docker inspect -f '{FORMAT}' $(docker compose ps -q {service})"
        ))?;
        let [pid, address, mac] = Vec::from_iter(output.split(' '))[..] else {
            bail!("expected the process and one network of {service}, found {output:?}");
        };
        let [_, _, mac @ ..] = u64::from_str_radix(&mac.replace(':', ""), 16)?.to_be_bytes();
        Ok(Self {
            network: Namespace::at(
                service,
                sandbox.path_outside(&format!("/proc/{pid}/ns/net")),
            ),
            address: address.parse()?,
            mac,
        })
    }
}

struct Watch {
    receivers: Mutex<Vec<Receiver>>,
    budget: Budget,
}

impl Watch {
    fn receivers(&self) -> MutexGuard<'_, Vec<Receiver>> {
        self.receivers.lock().expect("no reader panics")
    }

    fn read(&self) -> Result<()> {
        let mut receivers = self.receivers();
        receivers
            .iter_mut()
            .try_for_each(|receiver| receiver.read().map(drop))
    }

    /// Waits for a window that begins from now on, and in which the fleet admits this part of its budget.
    fn utilisation(&self, terminal: &mut Terminal, state: &str, least: f64) -> Result<Finding> {
        clock::sleep_until(clock::this_bin() + WINDOW_MS);
        terminal.eventually(|_| {
            let end = clock::this_bin();
            thread::sleep(READING);
            self.read()?;
            let rate = |receiver: &Receiver| receiver.series().rate(end - WINDOW_MS..end);
            let used = self.receivers().iter().map(rate).sum::<f64>() / self.budget.rate;
            let finding =
                Finding::new(format!("utilisation, {state}"), used, (least, 1.01), "of 1");
            ensure!(finding.holds(), "{}", finding.line().trim());
            Ok(finding)
        })
    }
}
