//! `chaos`: runs scenarios.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use clap::{Args, builder::PossibleValuesParser};
use serde_json::{Value, json};

use super::session::Session;
use crate::{
    finding::{IN_BUDGET, OF_OVERLAP, OVER_ADMISSION},
    progress,
    scenario::{BROKEN, Options, Scenario, scenarios},
};

/// Name of the scenario with random faults.
const RANDOM: &str = "random";

#[derive(Debug, Args)]
pub(crate) struct Chaos {
    /// Run only these scenarios
    #[arg(long, value_parser = PossibleValuesParser::new(scenarios().map(|scenario| scenario.name)))]
    scenario: Vec<String>,
    /// Run only the scenarios of the short form, which takes minutes
    #[arg(long, conflicts_with = "scenario")]
    short: bool,
    /// Print time-dependent figures without judging them. Use this on a machine with other work
    #[arg(long)]
    without_times: bool,
    /// After each scenario has run once, repeat the last one (random faults by default) until this many
    /// minutes have passed. A run that cannot start counts as failed, and the next begins
    #[arg(long)]
    minutes: Option<u64>,
    /// Seed of random choices; each further run uses the next number
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Let the daemons break one rule after the other, and check that a scenario finds each
    #[arg(long, conflicts_with_all = ["short", "minutes", "scenario"])]
    broken: bool,
    /// Let the daemons break this rule; the scenario should fail
    #[arg(long, value_name = "RULE")]
    without: Option<String>,
    /// Begin with the daemons of this commit. Those that a scenario upgrades are of this build
    #[arg(
        long,
        value_name = "COMMIT",
        requires = "against_node",
        conflicts_with_all = ["broken", "without"]
    )]
    against: Option<String>,
    /// Daemon of that commit, which `cargo xtask` builds
    #[arg(long, value_name = "FILE", hide = true, requires = "against")]
    against_node: Option<PathBuf>,
    /// With `--broken`: break only this rule
    #[arg(long, requires = "broken", value_parser = PossibleValuesParser::new(BROKEN.map(|broken| broken.rule)))]
    rule: Option<String>,
    /// Number of faults in scenarios that repeat one
    #[arg(long, default_value_t = 20)]
    events: usize,
    /// Directory for the report
    #[arg(long, default_value = "target/chaos")]
    report: PathBuf,
    /// Print the names of all scenarios
    #[arg(long)]
    list: bool,
    /// Print one JSON object on standard output
    #[arg(long)]
    json: bool,
}

impl Chaos {
    pub(crate) fn run(self) -> Result<bool> {
        if self.list {
            for scenario in scenarios() {
                println!("{:<28}{}", scenario.name, scenario.story);
            }
            return Ok(true);
        }
        if self.broken {
            return self.break_rules();
        }
        let mut session = Session::begin(self.report.clone(), self.seed)?;
        let ran = self.play(&mut session);
        // Finished runs are reported even after an error.
        let reports = session.finish(&self.options())?;
        ran?;
        let violations = reports
            .iter()
            .filter(|report| report.verdict != "pass")
            .count();
        if self.json {
            println!(
                "{}",
                json!({ "scenarios": reports, "violations": violations })
            );
        }
        Ok(violations == 0)
    }

    fn options(&self) -> Options {
        Options {
            events: self.events,
            seed: self.seed,
            broken_rule: self.without.clone(),
            former_daemon: self.against_node.clone(),
            judges_times: !self.without_times,
        }
    }

    fn wanted(&self) -> Vec<&'static Scenario> {
        let is_wanted = |scenario: &&Scenario| {
            if self.scenario.is_empty() {
                !self.short || scenario.is_short
            } else {
                self.scenario.iter().any(|name| name == scenario.name)
            }
        };
        scenarios().filter(is_wanted).collect()
    }

    fn play(&self, session: &mut Session) -> Result<()> {
        let begun = Instant::now();
        let limit = self
            .minutes
            .map(|minutes| Duration::from_secs(60 * minutes));
        let is_over = || limit.is_some_and(|limit| begun.elapsed() >= limit);
        let mut options = self.options();
        let wanted = self.wanted();
        for scenario in &wanted {
            if !is_over() {
                session.one(scenario, &options)?;
            }
        }
        let last = match self.scenario.as_slice() {
            [] => scenarios().find(|scenario| scenario.name == RANDOM),
            _ => wanted.last().copied(),
        };
        while let (Some(limit), Some(scenario), false) = (limit, last, is_over()) {
            options.seed += 1;
            let (played, failed) = session.tally();
            progress::note(&format!(
                "minute {} of {}: {played} runs, {failed} failed",
                begun.elapsed().as_secs() / 60,
                limit.as_secs() / 60,
            ));
            session.one(scenario, &options)?;
        }
        Ok(())
    }

    /// Breaks each rule, and checks that the receivers of its scenario count too many packets.
    fn break_rules(&self) -> Result<bool> {
        let mut rows: Vec<Value> = Vec::new();
        let is_wanted = |rule: &str| self.rule.as_deref().is_none_or(|wanted| wanted == rule);
        for broken in BROKEN.iter().filter(|broken| is_wanted(broken.rule)) {
            let name = broken.scenario;
            let scenario = scenarios().find(|scenario| scenario.name == name);
            let scenario = scenario.with_context(|| format!("no scenario {name}"))?;
            progress::note(&format!("without {}: {}", broken.rule, broken.story));
            let options = Options {
                broken_rule: Some(broken.rule.to_owned()),
                judges_times: false,
                ..self.options()
            };
            let report = scenario.run(&mut None, &self.report, &options)?;
            // Include every budget: that of the flood, those of single sources, and the one holder of a lock.
            let findings = report.findings.iter();
            let over = findings
                .filter(|found| matches!(found.unit, IN_BUDGET | OF_OVERLAP))
                .filter_map(|found| found.measured)
                .fold(0.0, f64::max);
            let is_caught = over > OVER_ADMISSION;
            let mark = if is_caught {
                "✓ found"
            } else {
                "✗ not found"
            };
            eprintln!("  {mark} by {name}: an excess of {over:.3} s");
            rows.push(json!({
                "rule": broken.rule,
                "scenario": name,
                "over_admission": over,
                "caught": is_caught,
            }));
        }
        let missed = rows.iter().filter(|row| row["caught"] != true).count();
        if self.json {
            println!("{}", json!({ "broken": rows, "violations": missed }));
        }
        Ok(missed == 0)
    }
}
