//! Checks of alert rules and dashboards with `promtool`: rules pass their tests, and all expressions are
//! valid.

use std::{fs, path::PathBuf, process::Command};

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::{output, setup, shell, tally::Tally};

/// The folders and files that these checks read.
pub(crate) const INPUTS: [&str; 3] = ["deploy/prometheus/", "deploy/grafana/", EXAMPLE];
const RULES: &str = "deploy/prometheus/alerts.yml";
const TESTS: &str = "deploy/prometheus/alerts.test.yml";
const SCRAPED: &str = "deploy/prometheus/prometheus.yml";
const EXAMPLE: &str = "deploy/examples/five-hosts/prometheus.yml";
const DASHBOARDS: [&str; 2] = [
    "deploy/grafana/dashboards/weir.json",
    "deploy/grafana/dashboards/ratelimit.json",
];
/// Example values for the variables that Grafana inserts into expressions.
const VARIABLES: [(&str, &str); 4] = [
    ("$__rate_interval", "1m"),
    ("$domain", ".*"),
    ("$fleet", "edge"),
    ("$limit", ".*"),
];

/// Runs all checks.
pub(crate) fn tally() -> Result<Tally> {
    let promtool = setup::promtool()?;
    let expressions = expressions()?;
    let mut tally = Tally::default();
    let expressions = expressions.display().to_string();
    for (what, arguments) in [
        ("alert rules", &["check", "rules", RULES][..]),
        ("tests of the alert rules", &["test", "rules", TESTS]),
        (
            "expressions of the dashboards",
            &["check", "rules", &expressions],
        ),
        (
            "scrape configuration",
            &["check", "config", "--syntax-only", SCRAPED, EXAMPLE],
        ),
    ] {
        let mut command = Command::new(&promtool);
        let asked = shell::output(command.args(arguments).current_dir(shell::root()));
        match &asked {
            Ok(_) => output::success(what),
            Err(error) => output::failure(&format!("{what}: {error:#}")),
        }
        tally += Tally::of(asked.is_ok());
    }
    Ok(tally)
}

/// Writes a file of rules with every expression of the dashboards, for `promtool`.
fn expressions() -> Result<PathBuf> {
    let mut found = Vec::new();
    for path in DASHBOARDS {
        let text = fs::read_to_string(shell::root().join(path)).context(path)?;
        let dashboard: Value = serde_json::from_str(&text).context(path)?;
        let mut own = Vec::new();
        collect(&dashboard, &mut own);
        anyhow::ensure!(!own.is_empty(), "{path} has no expressions");
        found.extend(own.into_iter().map(str::to_owned));
    }
    let rules = found.iter().enumerate().map(|(number, expression)| {
        let expression = VARIABLES
            .iter()
            .fold(expression.clone(), |text, (variable, value)| {
                text.replace(variable, value)
            });
        // JSON is valid YAML.
        let quoted = Value::from(expression);
        format!("      - record: weir:panel:{number}\n        expr: {quoted}\n")
    });
    let rules: String = rules.collect();
    let path = shell::target()?.join("dashboard.rules.yml");
    fs::write(
        &path,
        format!("groups:\n  - name: dashboard\n    rules:\n{rules}"),
    )
    .with_context(|| path.display().to_string())?;
    Ok(path)
}

/// Appends every `expr` within a value.
fn collect<'v>(value: &'v Value, found: &mut Vec<&'v str>) {
    match value {
        Value::Object(entries) => {
            for (key, value) in entries {
                match value {
                    Value::String(text) if key == "expr" => found.push(text),
                    value => collect(value, found),
                }
            }
        }
        Value::Array(values) => values.iter().for_each(|value| collect(value, found)),
        _ => {}
    }
}
