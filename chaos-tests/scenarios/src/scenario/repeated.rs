//! Repeated runs of one script on the same fleet, to measure a percentile.

use std::path::Path;

use anyhow::{Result, ensure};

use super::{
    declared::{Declared, PlayedScenario},
    options::Options,
    testbed::Testbed,
};
use crate::{
    finding::{Finding, figure},
    progress,
};

/// Minimum part of the runs with judged times. Below it the machine was too busy for a percentile.
const MIN_JUDGED_PART: f64 = 0.5;

/// Plays `declared` as often as the options say. Returns the worst value of each finding, and the 99th
/// percentile of the recovery.
pub(super) fn play(
    declared: &Declared,
    options: &Options,
    there: &mut Option<Testbed>,
    directory: &Path,
) -> Result<(Vec<Finding>, Option<PlayedScenario>)> {
    ensure!(options.events > 0, "--events must be at least 1");
    let mut all = Vec::new();
    let mut last = None;
    for number in 1..=options.events {
        let played = declared.play(there, directory, options)?;
        let recovery = find(&played.findings, figure::RECOVERY).and_then(|found| found.measured);
        let shown = recovery.map_or("not measured".to_owned(), |ms| format!("{ms:.0} ms"));
        progress::note(&format!("{number} of {}: {shown}", options.events));
        all.push(played.findings.clone());
        // Keep the run that missed a bar for the report.
        let missed = !played.findings.iter().all(Finding::holds);
        if missed || last.is_none() {
            last = Some(played);
        }
    }
    Ok((judge(&all), last))
}

fn find<'a>(findings: &'a [Finding], what: &str) -> Option<&'a Finding> {
    findings.iter().find(|found| found.what == what)
}

/// Returns the 99th percentile of at least 100 values; of fewer, the largest.
pub(super) fn percentile_99(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let from_the_end = values.len() / 100;
    values.iter().rev().nth(from_the_end).copied()
}

/// Summarises all runs. Runs without judged times are left out where times matter. A missing value counts as
/// worse than any measured one.
fn judge(runs: &[Vec<Finding>]) -> Vec<Finding> {
    let Some(first) = runs.first() else {
        return Vec::new();
    };
    let mut findings: Vec<Finding> = first.iter().map(|found| worst(found, runs)).collect();
    let judged = runs
        .iter()
        .filter(|run| run.iter().all(|found| found.judged));
    let part = judged.count() as f64 / runs.len() as f64;
    let bar = (MIN_JUDGED_PART, 1.0);
    findings.push(Finding::new("runs with judged times", part, bar, "of 1"));
    findings
}

fn worst(kind: &Finding, runs: &[Vec<Finding>]) -> Finding {
    let same = runs.iter().filter_map(|run| find(run, &kind.what));
    let same: Vec<&Finding> = same.filter(|found| found.judged).collect();
    let measured: Option<Vec<f64>> = same.iter().map(|found| found.measured).collect();
    let (least, most) = kind.bar;
    let worst = |values: Vec<f64>| {
        if kind.what == figure::RECOVERY {
            return percentile_99(values);
        }
        // Returns the distance beyond the bar. A value that is near a lower end of zero is a good one.
        let beyond = |value: &f64| match least == 0.0 && *value >= 0.0 {
            true => value - most,
            false => (least - value).max(value - most),
        };
        values
            .into_iter()
            .max_by(|a, b| beyond(a).total_cmp(&beyond(b)))
    };
    Finding {
        measured: measured.and_then(worst),
        judged: !same.is_empty(),
        ..kind.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::MORE;

    fn run(recovery: Option<f64>, used: f64, judged: bool) -> Vec<Finding> {
        let findings = [
            Finding::new(figure::RECOVERY, recovery, (0.0, 2_500.0), "ms"),
            Finding::new(figure::UTILISATION, used, (0.97, MORE), "of 1"),
        ];
        findings
            .map(|finding| Finding { judged, ..finding })
            .to_vec()
    }

    fn failed(runs: &[Vec<Finding>]) -> Vec<String> {
        let missed = judge(runs).into_iter().filter(|found| !found.holds());
        missed.map(|found| found.what).collect()
    }

    #[test]
    fn a_percentile_needs_its_events() {
        let values = |count: usize| (1..=count).map(|value| value as f64).collect();
        assert_eq!(percentile_99(Vec::new()), None);
        assert_eq!(percentile_99(values(20)), Some(20.0));
        assert_eq!(percentile_99(values(100)), Some(99.0));
    }

    #[test]
    fn one_late_recovery_of_a_hundred_is_allowed_and_two_are_not() {
        let mut runs = vec![run(Some(900.0), 1.0, true); 99];
        runs.push(run(Some(9_000.0), 1.0, true));
        assert_eq!(failed(&runs), Vec::<String>::new());
        runs[0] = run(Some(9_000.0), 1.0, true);
        assert_eq!(failed(&runs), [figure::RECOVERY]);
        runs[0] = run(None, 1.0, true);
        assert_eq!(
            failed(&runs),
            [figure::RECOVERY],
            "a missing value is worse than a late one"
        );
        runs[0] = run(Some(900.0), 0.5, true);
        assert_eq!(failed(&runs), [figure::UTILISATION], "the worst of all");
    }

    #[test]
    fn a_busy_machine_makes_the_result_invalid() {
        let calm = run(Some(900.0), 1.0, true);
        let busy = run(Some(9_000.0), 0.5, false);
        assert_eq!(failed(&[calm.clone(), busy.clone()]), Vec::<String>::new());
        let told = failed(&[calm, busy.clone(), busy]);
        assert_eq!(told, ["runs with judged times"]);
    }
}
