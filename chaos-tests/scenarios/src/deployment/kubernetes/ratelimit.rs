//! The rate limit service keeps daily quotas behind a real Envoy, while its pods are killed, scaled and replaced.
//!
//! One group of customers spreads its quotas over all events. Each event also has a group of its own, which
//! spends before, during and after it, so that a wrong count names its event.

use std::{os::unix::fs::symlink, thread, time::Duration};

use anyhow::Result;

use super::{MANIFESTS, customers::Customers};
use crate::{
    deployment::{repository, sandbox::Sandbox, terminal::Terminal},
    documents::ENVOY_DIRECTORY,
    finding::Finding,
    progress,
};

/// The requests that each customer may send in a day.
const QUOTA: u16 = 5;
/// The quota of the changed `ConfigMap`.
const RAISED_QUOTA: u16 = 7;
/// A killed server may lose its latest counts. Those of this age must survive.
const SAFE_AGE: Duration = Duration::from_secs(1);
/// Maximum number of failed requests that are shown for an event.
const MAX_SHOWN: usize = 5;

#[derive(Clone, Copy, Debug)]
enum Event {
    /// One of three servers gets SIGKILL, and the kubelet starts it again.
    Kill,
    /// Three servers with volumes replace those without.
    AddVolumes,
    /// The number of servers changes to this one.
    Scale(usize),
    /// Three servers are replaced one by one.
    Rollout,
    /// All pods end, and then three start with other addresses.
    Restart,
}

const EVENTS: [(&str, Event); 8] = [
    ("kill without volumes", Event::Kill),
    ("move to volumes", Event::AddVolumes),
    ("kill with volumes", Event::Kill),
    ("3 to 5 servers", Event::Scale(5)),
    ("5 to 2 servers", Event::Scale(2)),
    // The third server finds outdated counters on its volume.
    ("2 to 3 servers", Event::Scale(3)),
    ("rollout", Event::Rollout),
    ("stop and start of all", Event::Restart),
];

/// Runs the test in the namespace `default`. The service behind Envoy must be running.
pub(super) fn test(
    sandbox: &Sandbox,
    terminal: &mut Terminal,
    findings: &mut Vec<Finding>,
) -> Result<()> {
    progress::step("Envoy", || install(sandbox, terminal))?;
    let mut groups = 0;
    let mut new_customers = |quota| {
        groups += 1;
        let mut customers = Customers::new(sandbox.network(), groups, quota);
        customers.spend(|_| true).map(|()| customers)
    };
    let mut regulars = new_customers(QUOTA)?;
    for (turn, (name, event)) in (0..).zip(EVENTS) {
        progress::step(name, || {
            let mut customers = new_customers(QUOTA)?;
            let failures = event.run(terminal, &mut customers)?;
            if event.is_seamless() {
                for failure in failures.iter().take(MAX_SHOWN) {
                    progress::note(&format!("{failure:#}"));
                }
                let failed = failures.len() as f64;
                findings.push(Finding::new(
                    format!("{name}: failed"),
                    failed,
                    (0.0, 0.0),
                    "requests",
                ));
            }
            findings.push(customers.use_up(name)?);
            // A request after every third event leaves each of them a part of the quota for the end.
            regulars.spend(|customer| customer % 3 == turn % 3)
        })?;
    }
    findings.push(regulars.use_up("all events")?);
    progress::step("changed ConfigMap", || {
        let customers = new_customers(RAISED_QUOTA)?;
        terminal.run(&format!(
            "sed 's/per_unit: {QUOTA}/per_unit: {RAISED_QUOTA}/' deploy/kubernetes/ratelimit-with-volumes.yaml | kubectl apply -f -"
        ))?;
        terminal.until(&format!("has_quota {RAISED_QUOTA}"), "")?;
        findings.push(customers.use_up("changed ConfigMap")?);
        Ok(())
    })
}

/// Starts three servers without volumes, and Envoy.
fn install(sandbox: &Sandbox, terminal: &mut Terminal) -> Result<()> {
    symlink(
        repository().join(ENVOY_DIRECTORY).join("envoy"),
        sandbox.directory().join("envoy"),
    )?;
    terminal.run_all(&[
        include_str!("ratelimit.sh"),
        &format!("edit_files {QUOTA}"),
        "kubectl label namespace default pod-security.kubernetes.io/enforce=restricted",
        "start_envoy",
    ])?;
    MANIFESTS.follow("The rate limit service", terminal)?;
    wait_for_servers(terminal, 3)?;
    terminal.run_all(&[&format!(
        "curl -si 127.0.0.1:10000 | grep 'x-ratelimit-limit: {QUOTA}, {QUOTA};w=86400'"
    )])
}

impl Event {
    /// Returns true if no request may fail. Envoy calls a killed server until its health check fails.
    fn is_seamless(self) -> bool {
        !matches!(self, Self::Kill | Self::Restart)
    }

    /// Causes the event and waits for its end, while the customers send requests. Returns those that failed.
    fn run(self, terminal: &mut Terminal, customers: &mut Customers) -> Result<Vec<anyhow::Error>> {
        terminal.run("keep_logs")?;
        match self {
            Self::Kill => {
                thread::sleep(SAFE_AGE);
                terminal.run("kill_server")?;
                customers.spend_during(|| {
                    terminal.until(
                        "servers '{.items[0]..lastState..exitCode} {.items[0]..ready}'",
                        "137 true",
                    )?;
                    wait_for_servers(terminal, 3)
                })
            }
            Self::AddVolumes => customers.spend_during(|| {
                terminal.run("create_volumes edge-{1,2,3,1,2}")?;
                MANIFESTS.follow("Volumes for the rate limit service", terminal)?;
                wait_for_servers(terminal, 3)
            }),
            Self::Scale(servers) => customers.spend_during(|| scale(terminal, servers)),
            Self::Rollout => customers.spend_during(|| {
                terminal.run("kubectl rollout restart statefulset/ratelimit")?;
                terminal.run("kubectl rollout status statefulset/ratelimit --timeout 5m")?;
                wait_for_servers(terminal, 3)
            }),
            Self::Restart => {
                let failures = customers.spend_during(|| scale(terminal, 0))?;
                scale(terminal, 3)?;
                // Until then the servers are like a divided network, whose sides each admit the rest of a quota.
                terminal.until("are_linked 3", "")?;
                Ok(failures)
            }
        }
    }
}

fn scale(terminal: &mut Terminal, servers: usize) -> Result<()> {
    terminal.run(&format!(
        "kubectl scale statefulset/ratelimit --replicas {servers}"
    ))?;
    wait_for_servers(terminal, servers)
}

fn wait_for_servers(terminal: &mut Terminal, servers: usize) -> Result<()> {
    terminal
        .until(&format!("has_servers {servers}"), "")
        .map(drop)
}
