//! Many runs and their summary.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    thread,
};

use serde::Serialize;

use crate::{
    digest::Digest,
    faults::Faults,
    load::Pattern,
    oracle::Violation,
    regions::RegionsTally,
    settings::Settings,
    world::{World, gates::oracle::Tally},
};

/// Result of one run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Seed.
    pub seed: u64,
    /// First violation, if any.
    pub violation: Option<Violation>,
    /// Traffic pattern.
    pub pattern: Pattern,
    /// Part of the possible tokens that was admitted.
    pub utilisation: Option<f64>,
    /// Jain's index, if all hosts have equal demand.
    pub jain: Option<f64>,
    /// Ticks until shares converged, for each shift of demand.
    pub convergence_ticks: Vec<u64>,
    /// Longest time between two commits, in milliseconds.
    pub commit_gap_ms: u64,
    /// Injected faults.
    pub faults: Faults,
    /// Number of complete cuts.
    pub cuts: u64,
    /// Number of events.
    pub events: u64,
    /// Number of installed grants.
    pub installs: u64,
    /// Figures of the gates.
    pub requests: Tally,
    /// Hash of all hosts' decisions.
    pub digest: Digest,
}

/// Plays one run to its end.
#[must_use]
pub fn play(settings: Settings) -> Outcome {
    let mut world = World::new(settings);
    world.run();
    outcome(&world)
}

/// Returns the results of a world so far.
#[must_use]
pub fn outcome(world: &World) -> Outcome {
    let figures = &world.oracle.figures;
    let pattern = world.loads[0].pattern();
    let mut digest = Digest::default();
    for host in &world.hosts {
        let kernels = [&host.machine.kernel, &host.machine.keys.cold];
        digest.add(kernels.map(|kernel| kernel.digest().value()));
    }
    Outcome {
        seed: world.settings.seed,
        violation: world.oracle.violation.clone(),
        pattern,
        utilisation: figures.utilisation(),
        jain: (pattern == Pattern::Steady)
            .then(|| figures.jain())
            .flatten(),
        convergence_ticks: figures.convergence_ticks.clone(),
        commit_gap_ms: figures.commit_gap_ms,
        faults: world.faults,
        cuts: world.oracle.cuts,
        events: world.events,
        installs: figures.installs,
        requests: world.gates.oracle.tally,
        digest,
    }
}

/// Summary of many runs.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Summary {
    /// Number of runs.
    pub runs: u64,
    /// Number of runs with a violation.
    pub violations: u64,
    /// First percentile of the runs' utilisation.
    pub utilisation_p01: Option<f64>,
    /// 99th percentile over all shifts of demand.
    pub convergence_ticks_p99: Option<u64>,
    /// First percentile of Jain's index, over the runs with equal demand.
    pub jain_p01: Option<f64>,
    /// Sums of the figures of the gates.
    #[serde(flatten)]
    pub requests: Tally,
    /// Sums of the figures between regions, in runs with several.
    #[serde(flatten)]
    pub regions: Option<RegionsTally>,
    /// Hash of all installed grants and admitted tokens.
    pub digest: String,
}

impl Summary {
    /// Summarises runs.
    #[must_use]
    pub fn of(outcomes: &[Outcome]) -> Self {
        let figures = |figure: fn(&Outcome) -> Option<f64>| {
            let mut figures: Vec<f64> = outcomes.iter().filter_map(figure).collect();
            figures.sort_by(f64::total_cmp);
            // With fewer than a hundred values this is the lowest.
            figures.get(figures.len() / 100).copied()
        };
        let mut shifts: Vec<u64> = outcomes
            .iter()
            .flat_map(|outcome| outcome.convergence_ticks.iter().copied())
            .collect();
        shifts.sort_unstable();
        let mut digest = Digest::default();
        digest.add(outcomes.iter().map(|outcome| outcome.digest.value()));
        let is_violated = |outcome: &&Outcome| outcome.violation.is_some();
        Self {
            runs: outcomes.len() as u64,
            violations: outcomes.iter().filter(is_violated).count() as u64,
            utilisation_p01: figures(|outcome| outcome.utilisation),
            convergence_ticks_p99: shifts
                .len()
                .checked_sub(shifts.len() / 100 + 1)
                .map(|index| shifts[index]),
            jain_p01: figures(|outcome| outcome.jain),
            requests: outcomes
                .iter()
                .fold(Tally::default(), |sum, one| sum + one.requests),
            regions: None,
            digest: format!("{:016x}", digest.value()),
        }
    }
}

/// Plays `seeds` runs, beginning with the settings' seed, one on each thread. Calls `seen` for each result,
/// in no particular order.
pub fn play_all(
    settings: &Settings,
    seeds: u64,
    threads: usize,
    seen: impl Fn(&Outcome) + Sync,
) -> Vec<Outcome> {
    for_each_seed(settings, seeds, threads, |settings| {
        let outcome = play(settings);
        seen(&outcome);
        outcome
    })
}

/// Returns the results of `play` for `seeds` seeds in their order, beginning with that of the settings.
pub fn for_each_seed<T: Send>(
    settings: &Settings,
    seeds: u64,
    threads: usize,
    play: impl Fn(Settings) -> T + Sync,
) -> Vec<T> {
    let next = AtomicU64::new(0);
    let mut outcomes: Vec<(u64, T)> = thread::scope(|scope| {
        let workers: Vec<_> = (0..threads.max(1))
            .map(|_| {
                scope.spawn(|| {
                    let mut outcomes = Vec::new();
                    loop {
                        let number = next.fetch_add(1, Ordering::Relaxed);
                        if number >= seeds {
                            return outcomes;
                        }
                        let seed = settings.seed.wrapping_add(number);
                        let outcome = play(Settings {
                            seed,
                            ..settings.clone()
                        });
                        outcomes.push((seed, outcome));
                    }
                })
            })
            .collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().expect("a run does not panic"))
            .collect()
    });
    outcomes.sort_by_key(|(seed, _)| *seed);
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}
