//! Records and counts for tests.

use std::time::Duration;

use weir_experiment::{Counter, GROUPS, Report, Tally, results::Results};
use weir_model::{
    experiment::{
        Arm, Assignment, Decide, Experiment, ExperimentId, Guard, Metric, OwnMetric, Phase, Record,
        SLOTS, Seeds, Summary, Unit,
    },
    policy::PartsPerMillion,
};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// Returns a running experiment of an hour with arms of these weights. Any difference in errors matters.
pub(crate) fn record(weights: &[u32]) -> Record {
    let arm = |(name, &weight): (&str, &u32)| Arm {
        name: name.to_owned(),
        weight,
        edits: Vec::new(),
        descriptor_rates: Vec::new(),
        users: Vec::new(),
    };
    let experiment = Experiment {
        name: "login".to_owned(),
        unit: Unit::Source,
        share: SLOTS,
        layer: None,
        warm_up: 6 * MINUTE,
        length: 60 * MINUTE,
        slow: Duration::from_millis(300),
        arms: ["now", "new", "third", "fourth"]
            .into_iter()
            .zip(weights)
            .map(arm)
            .collect(),
        decide: Decide {
            metric: Metric::Errors,
            least: PartsPerMillion(0),
        },
        guards: Vec::new(),
        metrics: Vec::new(),
        within: Duration::ZERO,
        stops_arms_alone: false,
        decodes_cookie: false,
    };
    let seeds = Seeds {
        layer: 1,
        arm: 2,
        group: 3,
    };
    Record {
        id: ExperimentId(1),
        assignment: Assignment::new("login", None, seeds, experiment.arm_slots()),
        experiment,
        phase: Phase::Running,
        is_rollout: false,
        started_at_ms: 0,
        author: None,
        stopped: Vec::new(),
    }
}

/// Adds a guard that tolerates this many parts per million.
pub(crate) fn guarded(mut record: Record, metric: Metric, worse_by: u32) -> Record {
    let worse_by = PartsPerMillion(worse_by);
    record.experiment.guards.push(Guard { metric, worse_by });
    record
}

/// Returns the same experiment in its warm-up.
pub(crate) fn warming_up(record: &Record) -> Record {
    Record {
        phase: Phase::WarmingUp,
        ..record.clone()
    }
}

/// Counts requests of which some failed, and the others were good.
pub(crate) fn count(tally: &mut Tally, arm: usize, group: usize, requests: u64, errors: u64) {
    tally.add(arm, group, Counter::Requests, requests);
    tally.add(arm, group, Counter::Errors, errors);
    tally.add(arm, group, Counter::Good, requests - errors);
}

/// Returns 1,000 requests in each group, with these errors in each group of an arm.
pub(crate) fn even(errors: &[u64]) -> Tally {
    let mut tally = Tally::new(errors.len());
    for (arm, &errors) in errors.iter().enumerate() {
        (0..GROUPS).for_each(|group| count(&mut tally, arm, group, 1_000, errors));
    }
    tally
}

/// Returns an experiment with a window of six minutes. `purchase` decides, and `revenue` has a cap of 500.
pub(crate) fn shop(weights: &[u32]) -> Record {
    let metric = |name: &str, cap_millionths| OwnMetric {
        name: name.to_owned(),
        event: "purchase".to_owned(),
        cap_millionths,
        is_higher_better: true,
    };
    let mut record = record(weights);
    record.experiment = Experiment {
        unit: Unit::Id,
        warm_up: Duration::ZERO,
        within: 6 * MINUTE,
        metrics: vec![
            metric("purchase", None),
            metric("revenue", Some(500_000_000)),
        ],
        stops_arms_alone: weights.len() > 2,
        ..record.experiment
    };
    record.experiment.decide.metric = Metric::Own(0);
    record
}

/// Returns the results as `weir experiment NAME --details` prints them.
pub(crate) fn text(record: &Record, report: &Report) -> String {
    Results::new(&Summary::of(record), Some(report)).text(&record.experiment.name, true, false)
}
