//! Leaked resources after all runs: memory and descriptors of daemons, namespaces, files and pins.

use super::{options::Options, report::Report};
use crate::{
    finding::{Finding, MORE},
    fleet::DaemonResources,
    stage::MIN_PACE,
};

/// Minimum number of runs for a statement about growth.
const MIN_RUNS: usize = 6;
/// Tolerated growth of descriptors, which come and go with connections.
const SPARE_DESCRIPTORS: f64 = 24.0;
/// Tolerated growth factor of memory, which allocators keep.
const SPARE_GROWTH: f64 = 1.5;
/// Minimum part of the runs with judged times. Below it the machine was too busy, and only budgets are
/// reliable.
const MIN_CALM: f64 = 0.5;

/// Resources that were found between runs and after them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeakedResources {
    /// Maximum number of namespaces, mounts, directories and processes without a fleet in use.
    behind: usize,
    /// The suite's own descriptors after each run.
    descriptors: Vec<usize>,
}

impl LeakedResources {
    /// Records the resources after a run.
    pub(crate) fn note(&mut self, behind: usize, descriptors: usize) {
        self.behind = self.behind.max(behind);
        self.descriptors.push(descriptors);
    }
}

/// Returns the maxima of the first and the last third of the runs; `None` if there are too few runs.
fn thirds<T>(runs: &[T], most: impl Fn(&[T]) -> f64) -> Option<(f64, f64)> {
    let third = runs.len() / 3;
    let (first, last) = (most(runs.get(..third)?), most(&runs[runs.len() - third..]));
    (runs.len() >= MIN_RUNS && first > 0.0).then_some((first, last))
}

/// Compares the daemons' resources in the last third of the runs with those in the first, and checks for
/// leaked resources. If one scenario ran often, only its runs are compared, since other fleets have other
/// sizes. No I/O.
pub(crate) fn leaks(reports: &[Report], left: &LeakedResources, options: &Options) -> Report {
    let often = reports.last().map_or("", |report| report.name);
    let same: Vec<&Report> = reports
        .iter()
        .filter(|report| report.name == often)
        .collect();
    let compared = if same.len() >= MIN_RUNS {
        same
    } else {
        reports.iter().collect()
    };
    let played = compared.iter().filter_map(|report| report.played.as_ref());
    let held: Vec<&[DaemonResources]> = played.map(|played| played.held.as_slice()).collect();
    let growth = |of: fn(&DaemonResources) -> f64| {
        thirds(&held, |runs| {
            let all = runs.iter().flat_map(|held| held.iter());
            all.map(of).fold(0.0, f64::max)
        })
    };
    let descriptors = growth(|held| held.descriptors as f64);
    let memory = growth(|held| held.resident_kib as f64);
    let own = thirds(&left.descriptors, |all| {
        all.iter().max().map_or(0.0, |most| *most as f64)
    });
    let paces: Vec<f64> = reports.iter().filter_map(|report| report.pace).collect();
    let calm = paces.iter().filter(|pace| **pace >= MIN_PACE).count();
    let calm = (paces.len() >= MIN_RUNS).then(|| calm as f64 / paces.len() as f64);
    // Without enough runs nothing is judged.
    let growth = |what, measured: Option<f64>, most, unit| Finding {
        judged: measured.is_some(),
        ..Finding::new(what, measured, (-MORE, most), unit)
    };
    let added = |growth: Option<(f64, f64)>| growth.map(|(first, last)| last - first);
    let findings = vec![
        Finding::new(
            "namespaces, mounts, directories, processes left",
            left.behind as f64,
            (0.0, 0.0),
            "things",
        ),
        growth(
            "growth of descriptors",
            added(descriptors),
            SPARE_DESCRIPTORS,
            "descriptors",
        ),
        growth(
            "growth of memory",
            memory.map(|(first, last)| last / first),
            SPARE_GROWTH,
            "times",
        ),
        growth(
            "growth of the suite's own descriptors",
            added(own),
            SPARE_DESCRIPTORS,
            "descriptors",
        ),
        Finding {
            judged: options.judges_times && calm.is_some(),
            ..Finding::new("runs with judged times", calm, (MIN_CALM, 1.0), "of 1")
        },
    ];
    let story = "Resources that remain after all runs.";
    Report::new("leaks", story, options.seed, findings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        scenario::declared::PlayedScenario,
        stage::{self, Recording},
    };

    fn options() -> Options {
        Options {
            judges_times: true,
            ..Options::default()
        }
    }

    fn run(name: &'static str, descriptors: usize, resident_kib: u64) -> Report {
        let recording = Recording::default();
        let limit = crate::scenario::testbed::limit();
        let judgement = stage::judge(
            &recording,
            &limit,
            &crate::fleet::Timing::default(),
            stage::Settling::InTime,
        );
        let held = vec![DaemonResources {
            resident_kib,
            descriptors,
        }];
        let mut report = leaks(&[], &LeakedResources::default(), &options());
        report.name = name;
        report.pace = Some(1.0);
        report.played = Some(PlayedScenario {
            recording,
            judgement,
            findings: Vec::new(),
            held,
        });
        report
    }

    fn runs(grows: fn(usize) -> (usize, u64)) -> Vec<Report> {
        let run = |number| {
            let (descriptors, memory) = grows(number);
            run("random", descriptors, memory)
        };
        (0..9).map(run).collect()
    }

    fn failed(runs: &[Report], left: &LeakedResources) -> Vec<String> {
        let report = leaks(runs, left, &options());
        let missed = report.findings.into_iter().filter(|found| !found.holds());
        missed.map(|found| found.what).collect()
    }

    const NONE: [&str; 0] = [];

    #[test]
    fn growth_of_daemons_is_found() {
        let failed = |grows| failed(&runs(grows), &LeakedResources::default());
        assert_eq!(failed(|_| (60, 30_000)), NONE);
        assert_eq!(
            failed(|number| (60 + 5 * number, 30_000)),
            ["growth of descriptors"]
        );
        let grows = |number| (60, 30_000 + 5_000 * number as u64);
        assert_eq!(failed(grows), ["growth of memory"]);
    }

    #[test]
    fn only_runs_of_the_same_scenario_are_compared() {
        let mut all = vec![run("ten-join", 500, 90_000)];
        all.extend(runs(|number| (60 + 5 * number, 30_000)));
        assert_eq!(
            failed(&all, &LeakedResources::default()),
            ["growth of descriptors"]
        );
    }

    #[test]
    fn temporary_leaks_are_found() {
        let mut left = LeakedResources::default();
        left.note(0, 20);
        assert_eq!(failed(&[], &left), NONE);
        left.note(1, 20);
        left.note(0, 20);
        assert_eq!(failed(&[], &left).len(), 1);
    }

    #[test]
    fn growth_of_the_suite_is_found() {
        let mut left = LeakedResources::default();
        for number in 0..9 {
            left.note(0, 20 + 5 * number);
        }
        assert_eq!(
            failed(&[], &left),
            ["growth of the suite's own descriptors"]
        );
    }

    #[test]
    fn a_slow_machine_makes_the_result_invalid() {
        let mut all = runs(|_| (60, 30_000));
        all[..4].iter_mut().for_each(|run| run.pace = Some(0.9));
        assert_eq!(failed(&all, &LeakedResources::default()), NONE);
        all[4].pace = Some(0.9);
        assert_eq!(
            failed(&all, &LeakedResources::default()),
            ["runs with judged times"]
        );
    }
}
