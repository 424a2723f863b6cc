//! Experiments with made-up counts, judged by the real judge.

use std::time::Duration;

use weir_experiment::{Counter, GROUPS, Judge, Report, Tally};
use weir_language::experiment::check;
use weir_model::experiment::{Assignment, ExperimentId, Phase, Record, Seeds};

/// Returns one experiment that does well, and one that a guard has ended.
pub(crate) fn latest() -> Vec<(Record, Option<Report>)> {
    vec![
        judged("login-20", "twenty", 3_600, [20, 19], [30, 22]),
        judged("orders-v2", "v2", 5, [20, 26], [30, 30]),
    ]
}

/// Takes 31 looks, each `period_s` after the last, with about these errors and refusals in a thousand.
fn judged(
    name: &str,
    arm: &str,
    period_s: u64,
    errors: [u64; 2],
    refused: [u64; 2],
) -> (Record, Option<Report>) {
    let text = format!(
        "version = 1\n[experiment]\nname = '{name}'\nunit = 'source'\nshare = '20%'\nlength = '7d'\n\
         [[arm]]\nname = 'now'\n[[arm]]\nname = '{arm}'\n[decide]\nmetric = 'good'\nleast = '0.5%'\n\
         [[guard]]\nmetric = 'errors'\nworse_by = '0.2%'\n"
    );
    let experiment = check(&text, None).into_result().unwrap();
    let seeds = Seeds {
        layer: 1,
        arm: 2,
        group: 3,
    };
    let mut record = Record {
        id: ExperimentId(1),
        assignment: Assignment::new(name, None, seeds, experiment.arm_slots()),
        experiment,
        phase: Phase::Running,
        is_rollout: false,
        started_at_ms: 0,
        author: None,
        stopped: Vec::new(),
    };
    let (mut judge, mut random) = (Judge::new(&record), fastrand::Rng::with_seed(1));
    for _ in 0..31 {
        let mut tally = Tally::new(2);
        for (arm, group) in (0..2 * GROUPS).map(|cell| (cell % 2, cell / 2)) {
            let requests = random.u64(30..50);
            let mut draw =
                |odds: u64| (0..requests).filter(|_| random.u64(..1_000) < odds).count() as u64;
            let (errors, refused) = (draw(errors[arm]), draw(refused[arm]));
            tally.add(arm, group, Counter::Requests, requests);
            tally.add(arm, group, Counter::Errors, errors);
            tally.add(arm, group, Counter::Throttled, refused);
            tally.add(arm, group, Counter::Good, requests - errors - refused);
            tally.sample(arm, random.u64(..));
        }
        judge.add(record.stage(), &tally);
        judge.look(Duration::from_secs(period_s));
    }
    record.phase = judge.next_phase().unwrap_or(Phase::Running);
    (record, Some(judge.report()))
}
