//! Simulated A/B tests of a shop. Run `i` has the seed `i`; `--nocapture` shows the figures.

use std::time::Duration;

use fastrand::Rng;
use weir_experiment::{
    Baseline, Forecast, GROUPS, Judge, Outcome, Tally, Verdict,
    report::Measure,
    rows::{Batch, Changes, Event, Moment, Rows, Step, Sums, Values},
};
use weir_model::experiment::{End, Metric, OwnMetric, Phase, Record};

use crate::{
    simulated::{expect, percentage},
    support::{MINUTE, guarded, record, shop},
};

const RUNS: u64 = 1_000;
const LOOKS: u32 = 30;
const LOOK: Duration = Duration::from_secs(120);

/// The looks before the first window closes.
const EARLY_LOOKS: u32 = 3;

/// The share of buyers in the first arm.
const ODDS: f64 = 0.04;

const PURCHASE: Metric = Metric::Own(0);
const REVENUE: Metric = Metric::Own(1);

fn decided_by(metric: Metric, weights: &[u32]) -> Record {
    let mut record = shop(weights);
    record.experiment.decide.metric = metric;
    record
}

/// Draws a user's values. Amounts are Pareto(1.5) from 23 on, so the cap is their 99th percentile.
fn values(record: &Record, random: &mut Rng, odds: f64) -> Values {
    if random.f64() >= odds {
        return Values::default();
    }
    [
        OwnMetric::FULL,
        record.experiment.metrics[1].value_of(23.0 / random.f64().powf(1.0 / 1.5)),
        0,
        0,
    ]
}

/// Runs an experiment in which the second arm has other odds.
fn run(record: &Record, users: u32, odds: f64, seed: u64) -> Judge {
    let mut random = Rng::with_seed(seed);
    let mut judge = Judge::new(record);
    let mut sums = Sums::new(record.experiment.arms.len());
    judge.look(EARLY_LOOKS * LOOK);
    for _ in EARLY_LOOKS..LOOKS {
        for _ in 0..users / LOOKS {
            let user = random.u64(..);
            let slot = ((user >> 32) % 10_000) as u16;
            let arm = record
                .assignment
                .arms
                .iter()
                .filter(|slots| slots.end <= slot)
                .count();
            sums.add(
                arm,
                user,
                values(record, &mut random, if arm == 1 { odds } else { ODDS }),
            );
        }
        judge.set_sums(sums.clone());
        judge.look(LOOK);
    }
    judge
}

/// Returns true if any look has given a verdict.
fn has_verdict(judge: &Judge) -> bool {
    judge.report().arms.iter().any(|arm| arm.rows[0].is_clear)
}

#[test]
fn equal_arms_get_at_most_five_verdicts_in_a_hundred() {
    for (weights, users) in [
        (&[1, 1][..], 15_000),
        (&[1, 1], 600),
        (&[9, 1], 6_000),
        (&[1; 4], 6_000),
    ] {
        for metric in [PURCHASE, REVENUE] {
            let record = decided_by(metric, weights);
            let case = format!(
                "false verdicts on {}, {users} users, {weights:?}",
                record.experiment.name_of(metric)
            );
            expect(
                &case,
                percentage(RUNS, |seed| has_verdict(&run(&record, users, ODDS, seed))),
                0.0..=5.0,
            );
        }
    }
}

#[test]
fn the_planned_effect_is_found_in_three_of_four() {
    const USERS: u32 = 15_000;
    let mut random = Rng::with_seed(0);
    let usual = shop(&[1, 1]);
    let amounts = Vec::from_iter(
        (0..1_000_000).map(|_| f64::from(values(&usual, &mut random, ODDS)[1]) / 2_000.0),
    );
    let [mean, square] =
        [1, 2].map(|power| amounts.iter().map(|amount| amount.powi(power)).sum::<f64>() / 1e6);
    for weights in [&[1, 1][..], &[9, 1], &[1; 4]] {
        for (metric, value, deviation) in [
            (PURCHASE, ODDS, None),
            (REVENUE, mean, Some((square - mean * mean).sqrt())),
        ] {
            let record = decided_by(metric, weights);
            let baseline = Baseline {
                users_per_day: f64::from(24 * USERS),
                value,
                deviation,
            };
            let planned = Forecast::of_users(&record.experiment, baseline).unwrap();
            let odds = ODDS * (1.0 + planned.detectable / value);
            let found = percentage(RUNS, |seed| {
                run(&record, USERS, odds, seed).report().arms[0].verdict == Verdict::Better
            });
            expect(
                &format!("planned effect on {} found, {weights:?}", planned.metric),
                found,
                75.0..=95.0,
            );
        }
    }
}

#[test]
fn a_guard_on_purchases_stops_only_harm() {
    let record = guarded(guarded(shop(&[1, 1]), PURCHASE, 0), REVENUE, 0);
    for (odds, bar) in [(ODDS, 0.0..=5.0), (ODDS / 2.0, 95.0..=100.0)] {
        let is_stopped = |seed| {
            matches!(
                run(&record, 15_000, odds, seed).next_phase(),
                Some(Phase::Ended(End::Guard { .. }))
            )
        };
        expect(
            &format!("stopped by a guard with odds of {odds}"),
            percentage(RUNS / 2, is_stopped),
            bar,
        );
    }
}

/// Runs an experiment through real rows, in which users of the first arm buy five minutes later. `early` closes windows
/// too soon. The sample shrinks as it does with `crowd` million users.
fn hastened(seed: u64, early: Duration, crowd: u64) -> Judge {
    let record = shop(&[1, 1]);
    let mut random = Rng::with_seed(seed);
    let mut judge = Judge::new(&record);
    let mut rows = Rows::new(&record.experiment, 1);
    let mut delayed = Vec::new();
    for look in 1..=12 {
        let now = Moment(0).after(look * 5 * MINUTE);
        let mut events = std::mem::take(&mut delayed);
        for _ in 0..250 {
            let exposure = Event {
                user: random.u64(..),
                arm: random.u8(..2),
                at: now,
                values: None,
            };
            let outcome = Event {
                values: Some(values(&record, &mut random, 0.6)),
                ..exposure
            };
            events.push(exposure);
            match exposure.arm {
                0 => delayed.push(Event {
                    at: now.after(5 * MINUTE),
                    ..outcome
                }),
                _ => events.push(outcome),
            }
        }
        rows.apply(&Step::Take(Batch {
            id: look.into(),
            events,
            dropped: 0,
        }));
        let kept = (u64::MAX / (crowd * u64::from(look))).saturating_mul(12);
        rows.apply(&Step::Merge(Changes {
            excluded: !kept,
            ..Changes::default()
        }));
        judge.set_sums(rows.sums(now.after(early)));
        judge.look(5 * MINUTE);
    }
    judge
}

#[test]
fn neither_hastened_purchases_nor_a_shrinking_sample_give_verdicts() {
    for crowd in [1, 4] {
        let decided = percentage(RUNS, |seed| {
            has_verdict(&hastened(seed, Duration::ZERO, crowd))
        });
        expect(
            &format!("false verdicts on hastened purchases, with one user in {crowd}"),
            decided,
            0.0..=5.0,
        );
    }
}

#[test]
fn broken_rule_users_are_compared_within_their_window() {
    expect(
        "false verdicts with open windows",
        percentage(50, |seed| has_verdict(&hastened(seed, 7 * MINUTE, 1))),
        50.0..=100.0,
    );
}

#[test]
fn p99_rarely_stands_out_between_equal_arms() {
    let record = record(&[1; 4]);
    for requests in [80, 2_100] {
        let stands_out = |seed| {
            let mut random = Rng::with_seed(seed);
            let mut tally = Tally::new(4);
            for request in 0..4 * requests {
                let latency = Some(Duration::from_secs_f64(0.01 / random.f64().sqrt()));
                tally.count(
                    request % 4,
                    random.usize(..GROUPS),
                    Outcome {
                        latency,
                        ..Outcome::default()
                    },
                );
            }
            let mut judge = Judge::new(&record);
            judge.add(1, &tally);
            judge.report().arms.iter().any(|arm| {
                let row = arm
                    .rows
                    .iter()
                    .find(|row| row.metric == Measure::LatencyP99)
                    .expect("it keeps its row");
                assert!(row.values.is_some() && (requests == 80 || row.effect.is_some()));
                row.is_clear
            })
        };
        expect(
            &format!("p99 stands out with {requests} requests"),
            percentage(200, stands_out),
            0.0..=5.0,
        );
    }
}
