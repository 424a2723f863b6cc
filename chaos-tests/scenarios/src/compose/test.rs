//! Test of the cluster. It applies a limit and floods every host. Then it kills and restarts a daemon and the
//! leader's daemon, while receivers in the hosts' containers count arrivals.

use std::{fs, ops::Range, path::Path, thread, time::Duration};

use anyhow::{Context as _, Result, anyhow};
use serde_json::Value;
use weir_model::file;

use super::{
    cluster::{Cluster, NODES},
    engine::Engine,
};
use crate::{
    clock,
    finding::Finding,
    fleet::Timing,
    interrupt,
    oracle::{Budget, over_admission},
    progress,
    receiver::{Receiver, Side},
    series::{Bin, Series},
};

const PORT: u16 = 9_000;
/// Packets a second to each host. Together they are several times the budget, and each is more than a third
/// of it.
const FLOOD: [(&str, u64); 3] = [("node1", 5_000), ("node2", 3_000), ("node3", 2_500)];
/// Duration of the flood in seconds; longer than the test.
const FLOOD_S: u64 = 45;
/// Time until the flood has started and shares have settled.
const SETTLING_MS: u64 = 4_000;
const CALM_MS: u64 = 5_000;
/// Downtime of a daemon. It is longer than a lease, so other hosts get the share.
const AWAY_MS: u64 = 4_000;
/// Time until a restarted daemon has joined or a new leader leads.
const RECOVERY_MS: u64 = 5_000;
/// Interval between two readings, short enough that the receiver's ring does not wrap.
const READING: Duration = Duration::from_millis(500);
/// Values for the variables that Grafana inserts into expressions.
const DASHBOARD_VARIABLES: [(&str, &str); 3] = [
    ("$__rate_interval", "5s"),
    ("$fleet", ".*"),
    ("$limit", ".*"),
];

/// Starts the cluster, injects faults, evaluates the traffic, and removes the cluster. A missed bar is part of
/// the result, not an error.
pub(crate) fn test(repository: &Path, binaries: &Path, files: &Path) -> Result<Vec<Finding>> {
    let engine = progress::step("docker", || Engine::find_or_start(files))?;
    progress::step("images", || engine.make_images(repository, binaries))?;
    let cluster = progress::step("up", || Cluster::up(&engine, repository))?;
    progress::step("apply", || cluster.apply())?;
    let mut findings = progress::step("flood", || flood(&cluster, &budget(repository)?))?;
    findings.push(progress::step("requests", || requests(&cluster))?);
    findings.extend(progress::step("metrics", || metrics(&cluster, repository))?);
    progress::step("down", || {
        drop(cluster);
        Ok(())
    })?;
    Ok(findings)
}

/// Returns the budget. The limits file is the oracle's only input.
fn budget(repository: &Path) -> Result<Budget> {
    let text = fs::read_to_string(repository.join("deploy/compose/config/limits.toml"))?;
    let policy = file::parse(&text).map_err(|problems| anyhow!("{problems:?}"))?;
    let limit = policy.limits.first().context("the file has no limit")?;
    Ok(Budget {
        rate: limit.scale.tokens_per_second(limit.budget.rate),
        burst: limit.scale.tokens(limit.budget.burst),
        drift: Timing::DRIFT,
    })
}

fn flood(cluster: &Cluster<'_>, budget: &Budget) -> Result<Vec<Finding>> {
    let hosts = cluster.hosts()?;
    let receivers = hosts
        .iter()
        .map(|host| Receiver::attach(host, "eth0", Side::Admitted, PORT));
    let mut watch = Watch(receivers.collect::<Result<_>>()?);
    let mut traffic = cluster.flood(FLOOD_S, &FLOOD)?;
    let played = play(cluster, &mut watch);
    // The container is removed when its client exits.
    let _ended = traffic.kill().and_then(|()| traffic.wait());
    let intervals = played?;
    watch.read()?;
    let admitted = Series::total(watch.0.iter().map(Receiver::series).collect::<Vec<_>>());
    let excess = over_admission(&admitted, budget);
    let mut findings = vec![Finding::excess("over-admission, throughout", excess)];
    findings.extend(intervals.map(|(what, bins, least)| {
        let used = admitted.rate(bins) / budget.rate;
        Finding::new(format!("utilisation, {what}"), used, (least, 1.01), "of 1")
    }));
    Ok(findings)
}

/// Sends more requests than the quota of `edge.toml`, spread over all gates.
fn requests(cluster: &Cluster<'_>) -> Result<Finding> {
    const QUOTA: f64 = 10.0;
    cluster.apply_requests()?;
    let admitted = cluster.admitted_requests(&NODES.repeat(4))? as f64;
    let what = "admitted by three gates, of 12";
    Ok(Finding::new(what, admitted, (QUOTA, QUOTA), "requests"))
}

/// Injects the faults. Returns the judged intervals, each with its minimum utilisation.
fn play(cluster: &Cluster<'_>, watch: &mut Watch) -> Result<[(&'static str, Range<Bin>, f64); 3]> {
    watch.until_traffic()?;
    watch.go_on(SETTLING_MS)?;
    let calm = watch.go_on(CALM_MS)?;
    let leader = cluster.leader()?;
    let other = NODES.into_iter().find(|node| *node != leader);
    let other = other.context("every node leads")?;
    cluster.kill(other)?;
    watch.go_on(AWAY_MS)?;
    let away = watch.go_on(AWAY_MS / 2)?;
    cluster.start(other)?;
    watch.go_on(RECOVERY_MS)?;
    cluster.kill(&leader)?;
    watch.go_on(AWAY_MS)?;
    cluster.start(&leader)?;
    watch.go_on(RECOVERY_MS)?;
    let recovered = watch.go_on(CALM_MS)?;
    Ok([
        ("all well", calm, 0.97),
        ("one daemon down for longer than a lease", away, 0.6),
        ("all back again", recovered, 0.97),
    ])
}

/// Receivers that are read regularly while the test waits.
struct Watch(Vec<Receiver>);

impl Watch {
    fn read(&mut self) -> Result<()> {
        interrupt::check()?;
        for receiver in &mut self.0 {
            receiver.read()?;
        }
        Ok(())
    }

    fn until_traffic(&mut self) -> Result<()> {
        let has_traffic = |receiver: &Receiver| {
            let begun = clock::this_bin().saturating_sub(1_000);
            receiver.series().sum(begun..Bin::MAX) > 100
        };
        while !self.0.iter().all(has_traffic) {
            thread::sleep(READING);
            self.read()?;
        }
        Ok(())
    }

    fn go_on(&mut self, ms: u64) -> Result<Range<Bin>> {
        let begun = clock::this_bin();
        while clock::this_bin() < begun + ms {
            thread::sleep(READING.min(Duration::from_millis(ms)));
            self.read()?;
        }
        Ok(begun..clock::this_bin())
    }
}

/// Checks that Prometheus has the fleet's metrics and a series for every expression of the dashboard.
/// `cargo xtask test` runs the tests of the alert rules.
fn metrics(cluster: &Cluster<'_>, repository: &Path) -> Result<[Finding; 2]> {
    let dashboard = repository.join("deploy/grafana/dashboards/weir.json");
    let dashboard: Value = serde_json::from_str(&fs::read_to_string(dashboard)?)?;
    let panels = dashboard["panels"].as_array();
    let panels = panels.context("the dashboard has no panels")?.iter();
    let targets = panels.filter_map(|panel| panel["targets"].as_array());
    let mut empty = 0;
    for target in targets.flatten() {
        let expression = target["expr"].as_str();
        let mut asked = expression.context("a target has no expression")?.to_owned();
        for (variable, value) in DASHBOARD_VARIABLES {
            asked = asked.replace(variable, value);
        }
        let found = cluster.query(&asked).context(asked)?;
        empty += usize::from(found == 0);
    }
    let up = cluster.query("up{job=\"weir\"} == 1")? as f64;
    let hosts = NODES.len() as f64;
    Ok([
        Finding::new("hosts that Prometheus reads", up, (hosts, hosts), "hosts"),
        Finding::new(
            "expressions of the dashboard without a series",
            empty as f64,
            (0.0, 0.0),
            "expressions",
        ),
    ])
}
