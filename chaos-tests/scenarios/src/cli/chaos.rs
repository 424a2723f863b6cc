//! `chaos`: runs scenarios.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use weir_chaos_arguments::chaos::Chaos;

use super::session::Session;
use crate::{
    finding::{IN_BUDGET, OF_OVERLAP, OVER_ADMISSION},
    progress,
    scenario::{BROKEN, Options, Scenario, scenarios},
};

/// Name of the scenario with random faults.
const RANDOM: &str = "random";
/// Name of the scenario that runs only on request, since its figures are for optimised daemons.
const BAN_FIGURES: &str = "ban-figures";

pub(super) fn run(chaos: &Chaos) -> Result<bool> {
    ensure!(
        chaos.against.is_some() == chaos.against_node.is_some(),
        "--against needs the daemon of that commit, which `cargo xtask chaos` builds"
    );
    if chaos.list {
        for scenario in scenarios() {
            println!("{:<28}{}", scenario.name, scenario.story);
        }
        return Ok(true);
    }
    if chaos.broken {
        return break_rules(chaos);
    }
    let mut session = Session::begin(chaos.report.clone(), chaos.seed)?;
    let ran = play(chaos, &mut session);
    // Finished runs are reported even after an error.
    let reports = session.finish(&options(chaos))?;
    ran?;
    let violations = reports
        .iter()
        .filter(|report| report.verdict != "pass")
        .count();
    if chaos.json {
        println!(
            "{}",
            json!({ "scenarios": reports, "violations": violations })
        );
    }
    Ok(violations == 0)
}

fn options(chaos: &Chaos) -> Options {
    Options {
        events: chaos.events,
        seed: chaos.seed,
        broken_rule: chaos.without.clone(),
        former_daemon: chaos.against_node.clone(),
        judges_times: !chaos.without_times,
    }
}

fn wanted(chaos: &Chaos) -> Vec<&'static Scenario> {
    let is_wanted = |scenario: &&Scenario| {
        if chaos.scenario.is_empty() {
            scenario.name != BAN_FIGURES && (!chaos.short || scenario.is_short)
        } else {
            chaos.scenario.iter().any(|name| name == scenario.name)
        }
    };
    scenarios().filter(is_wanted).collect()
}

fn play(chaos: &Chaos, session: &mut Session) -> Result<()> {
    let begun = Instant::now();
    let limit = chaos
        .minutes
        .map(|minutes| Duration::from_secs(60 * minutes));
    let is_over = || limit.is_some_and(|limit| begun.elapsed() >= limit);
    let mut options = options(chaos);
    let wanted = wanted(chaos);
    for scenario in &wanted {
        if !is_over() {
            session.one(scenario, &options)?;
        }
    }
    let last = match chaos.scenario.as_slice() {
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
fn break_rules(chaos: &Chaos) -> Result<bool> {
    let mut rows: Vec<Value> = Vec::new();
    let is_wanted = |rule: &str| chaos.rule.as_deref().is_none_or(|wanted| wanted == rule);
    for broken in BROKEN.iter().filter(|broken| is_wanted(broken.rule)) {
        let name = broken.scenario;
        let scenario = scenarios().find(|scenario| scenario.name == name);
        let scenario = scenario.with_context(|| format!("no scenario {name}"))?;
        progress::note(&format!("without {}: {}", broken.rule, broken.story));
        let options = Options {
            broken_rule: Some(broken.rule.to_owned()),
            judges_times: false,
            ..options(chaos)
        };
        let report = scenario.run(&mut None, &chaos.report, &options)?;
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
    if chaos.json {
        println!("{}", json!({ "broken": rows, "violations": missed }));
    }
    Ok(missed == 0)
}

#[cfg(test)]
mod tests {
    use weir_chaos_arguments::chaos::{RULES, SCENARIOS};

    use super::*;

    #[test]
    fn the_command_line_names_every_scenario_and_rule() {
        let names = Vec::from_iter(scenarios().map(|scenario| scenario.name));
        assert_eq!(SCENARIOS, names);
        assert_eq!(RULES, BROKEN.map(|broken| broken.rule));
    }
}
