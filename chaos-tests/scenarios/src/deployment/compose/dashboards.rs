//! Asks the demonstration's Prometheus for the data of every panel.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::{
    deployment::{repository, terminal::Terminal},
    finding::Finding,
};

const DASHBOARDS: [&str; 2] = ["weir.json", "ratelimit.json"];
/// Values for the variables that Grafana inserts into expressions.
const VARIABLES: [(&str, &str); 4] = [
    ("$__rate_interval", "1m"),
    ("$domain", ".*"),
    ("$fleet", ".*"),
    ("$limit", ".*"),
];
/// Panels that may show nothing but 0, since the demonstration has no failures, keyed packet limits or overload.
const QUIET: [&str; 8] = [
    "Unprotected interfaces",
    "Promise",
    "Hosts that do not answer",
    "Hosts on a floor",
    "Members on their floor",
    "Falls to floors",
    "Table of keys",
    "Throttle level",
];

/// Waits until every expression has a number, and every other panel one above 0.
pub(super) fn check(terminal: &mut Terminal, findings: &mut Vec<Finding>) -> Result<()> {
    for name in DASHBOARDS {
        let text = fs::read_to_string(repository().join("deploy/grafana/dashboards").join(name))?;
        let dashboard: Value = serde_json::from_str(&text).context(name)?;
        for panel in dashboard["panels"]
            .as_array()
            .context("the dashboard has no panels")?
        {
            (terminal.eventually(|terminal| check_panel(terminal, panel)))
                .with_context(|| format!("{name}, panel {}", panel["title"]))?;
        }
    }
    let hosts = query(terminal, r#"max_over_time(up{job="weir"}[1m]) == 1"#)?.len() as f64;
    findings.push(Finding::new(
        "hosts that Prometheus reads",
        hosts,
        (3.0, 3.0),
        "hosts",
    ));
    Ok(())
}

fn check_panel(terminal: &mut Terminal, panel: &Value) -> Result<()> {
    let mut is_active = QUIET.iter().any(|title| panel["title"] == *title);
    for target in panel["targets"].as_array().context("it has no targets")? {
        let mut expression = target["expr"]
            .as_str()
            .context("a target has no expression")?
            .to_owned();
        for (variable, value) in VARIABLES {
            expression = expression.replace(variable, value);
        }
        let series = query(terminal, &expression)?;
        let numbers = series
            .iter()
            .filter_map(|one| one["value"][1].as_str()?.parse::<f64>().ok());
        let largest = numbers.fold(f64::NAN, f64::max);
        ensure!(largest.is_finite(), "{expression} has no number");
        is_active |= largest > 0.0;
        let mut hosts = series
            .iter()
            .filter_map(|one| one["metric"]["instance"].as_str());
        ensure!(
            !hosts.any(|host| host.contains(':')),
            "{expression} names a host by its address"
        );
    }
    ensure!(is_active, "it shows only 0");
    Ok(())
}

fn query(terminal: &mut Terminal, expression: &str) -> Result<Vec<Value>> {
    let command = format!(
        "curl -sS --fail-with-body 198.19.53.30:9090/api/v1/query --data-urlencode 'query={expression}'"
    );
    let mut response: Value = serde_json::from_str(&terminal.run(&command)?)?;
    Ok(serde_json::from_value(response["data"]["result"].take())?)
}
