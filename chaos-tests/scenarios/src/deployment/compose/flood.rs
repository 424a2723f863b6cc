//! Floods every host while a daemon and then the leader are killed. Receivers in the hosts' containers count
//! what is admitted.

use std::{fs, sync::Mutex, thread, time::Duration};

use anyhow::{Context as _, Result, anyhow, ensure};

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
};

const PORT: u16 = 9_000;
/// Together the rates are several times the budget, and each is more than a third of it.
const FLOOD: &str = "docker compose run --detach --name flood traffic --seconds 900 node1=5000 node2=3000 node3=2500";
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
    let mut receivers = Vec::new();
    for host in ["host1", "host2", "host3"] {
        let pid = terminal.run(&format!(
            "docker inspect -f '{{{{.State.Pid}}}}' $(docker compose ps -q {host})"
        ))?;
        let network = Namespace::at(host, sandbox.path_outside(&format!("/proc/{pid}/ns/net")));
        receivers.push(Receiver::attach(&network, "eth0", Side::Admitted, PORT)?);
    }
    let watch = Watch {
        receivers: Mutex::new(receivers),
        budget: budget()?,
    };
    let stop = Flag::default();
    let mut findings = thread::scope(|scope| {
        let reader = scope.spawn(|| {
            while !stop.is_raised() {
                watch.admitted()?;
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
    let excess = over_admission(&watch.admitted()?, &watch.budget);
    findings.push(Finding::excess("over-admission, throughout", excess));
    Ok(findings)
}

fn play(
    terminal: &mut Terminal,
    watch: &Watch,
    kill_leader: impl FnOnce(&mut Terminal) -> Result<()>,
) -> Result<Vec<Finding>> {
    terminal.run(FLOOD)?;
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
    terminal.run("docker rm --force flood")?;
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

struct Watch {
    receivers: Mutex<Vec<Receiver>>,
    budget: Budget,
}

impl Watch {
    /// Reads the receivers, and returns all that they have counted.
    fn admitted(&self) -> Result<Series> {
        let mut receivers = self.receivers.lock().expect("no reader panics");
        for receiver in receivers.iter_mut() {
            receiver.read()?;
        }
        Ok(Series::total(
            receivers.iter().map(Receiver::series).collect::<Vec<_>>(),
        ))
    }

    /// Waits for a window that begins from now on, and in which the fleet admits this part of its budget.
    fn utilisation(&self, terminal: &mut Terminal, state: &str, least: f64) -> Result<Finding> {
        clock::sleep_until(clock::this_bin() + WINDOW_MS);
        terminal.eventually(|_| {
            let end = clock::this_bin();
            thread::sleep(READING);
            let used = self.admitted()?.rate(end - WINDOW_MS..end) / self.budget.rate;
            let finding =
                Finding::new(format!("utilisation, {state}"), used, (least, 1.01), "of 1");
            ensure!(finding.holds(), "{}", finding.line().trim());
            Ok(finding)
        })
    }
}
