//! The judge's rules, with exact counts.

use std::time::Duration;

use weir_experiment::{
    Counter, GROUPS, Judge, Outcome, Report, Tally, Verdict,
    report::{Measure, Row},
    tally::MAX_SAMPLED_UNITS,
};
use weir_model::{
    experiment::{Edit, End, Metric, Phase, Record, Section},
    policy::PartsPerMillion,
};

use crate::support::{MINUTE, count, even, guarded, record, text, warming_up};

fn after_a_minute(record: &Record, tally: &Tally) -> Judge {
    let mut judge = Judge::new(record);
    judge.add(record.stage(), tally);
    judge.look(MINUTE);
    judge
}

fn row(report: &Report, metric: Measure) -> &Row {
    let mut rows = report.arms[0].rows.iter();
    rows.find(|row| row.metric == metric)
        .expect("the metric has a row")
}

fn units(counts: [usize; 2]) -> Tally {
    let (mut random, mut tally) = (fastrand::Rng::with_seed(1), Tally::new(2));
    for (arm, count) in counts.into_iter().enumerate() {
        (0..count).for_each(|_| tally.sample(arm, random.u64(..)));
    }
    tally
}

#[test]
fn verdicts_follow_the_interval() {
    for (metric, least, errors, expected) in [
        (Metric::Errors, 1_000, [20, 10], Verdict::Better),
        (Metric::Errors, 1_000, [10, 20], Verdict::Worse),
        (Metric::Good, 1_000, [20, 10], Verdict::Better),
        (Metric::Good, 1_000, [10, 20], Verdict::Worse),
        (Metric::Errors, 1_000, [20, 21], Verdict::NotKnownYet),
        (Metric::Errors, 10_000, [20, 21], Verdict::NoDifference),
        (Metric::Errors, 50_000, [10, 20], Verdict::NoDifference),
        (Metric::Errors, 0, [0, 0], Verdict::NotKnownYet),
        (Metric::Reconnects, 10_000, [10, 20], Verdict::NotKnownYet),
    ] {
        let mut record = record(&[1, 1]);
        record.experiment.length = 2 * MINUTE;
        record.experiment.decide.metric = metric;
        record.experiment.decide.least = PartsPerMillion(least);
        let judge = after_a_minute(&record, &even(&errors));
        assert_eq!(
            judge.report().verdict(),
            expected,
            "{metric:?} {least} {errors:?}"
        );
        assert_eq!(judge.next_phase(), None, "a verdict ends nothing");
    }
}

#[test]
fn time_ends_the_warm_up_and_then_the_experiment() {
    let record = guarded(record(&[1, 1]), Metric::Errors, 0);
    let mut judge = after_a_minute(&warming_up(&record), &even(&[10, 50]));
    assert_eq!(judge.next_phase(), None, "guards do not judge a warm-up");
    judge.look(5 * MINUTE);
    assert_eq!(judge.next_phase(), Some(Phase::Running));

    judge.follow(&record);
    judge.add(0, &even(&[10, 500]));
    judge.add(1, &even(&[10, 10]));
    judge.look(59 * MINUTE);
    assert_eq!(
        judge.next_phase(),
        None,
        "late counts of the warm-up are ignored"
    );
    assert_eq!(judge.report().were_alike, Some(false));
    judge.look(MINUTE);
    assert_eq!(judge.next_phase(), Some(Phase::Ended(End::Time)));

    let last = judge.report();
    judge.add(1, &even(&[10, 500]));
    judge.look(MINUTE);
    assert_eq!(judge.report(), last);
}

#[test]
fn the_last_look_finds_what_early_looks_cannot() {
    let mut judge = after_a_minute(&record(&[1, 1]), &even(&[30, 32]));
    judge.look(58 * MINUTE);
    assert_eq!(judge.report().verdict(), Verdict::NotKnownYet);
    judge.look(MINUTE);
    assert_eq!(judge.report().verdict(), Verdict::Worse);
}

#[test]
fn a_guard_ends_the_experiment_for_more_harm_than_it_tolerates() {
    let ended = |metric, arm| Some(Phase::Ended(End::Guard { metric, arm }));
    for (metric, errors, expected) in [
        (Metric::Errors, [10, 10, 30], ended(Metric::Errors, 2)),
        (Metric::Good, [10, 30, 10], ended(Metric::Good, 1)),
        (Metric::Errors, [10, 20, 20], None),
        (Metric::Reconnects, [10, 30, 30], None),
    ] {
        let judge = after_a_minute(&guarded(record(&[1; 3]), metric, 10_000), &even(&errors));
        assert_eq!(judge.next_phase(), expected, "{metric:?} {errors:?}");
    }
}

#[test]
fn broken_rule_a_two_sided_guard() {
    let judge = after_a_minute(
        &guarded(record(&[1, 1]), Metric::Errors, 2_000),
        &even(&[50, 10]),
    );
    let effect = judge.report().arms[0].rows[1]
        .effect
        .expect("enough counts");
    assert!(
        effect.high < -0.002,
        "a two-sided guard would end this improvement"
    );
    assert_eq!(judge.next_phase(), None);
}

#[test]
fn a_warm_up_without_errors_leaves_guards_quick() {
    let record = guarded(record(&[1, 1]), Metric::Errors, 2_000);
    let mut judge = Judge::new(&warming_up(&record));
    (0..100).for_each(|_| judge.add(0, &even(&[0, 0])));
    judge.look(6 * MINUTE);
    judge.follow(&record);
    judge.add(1, &even(&[0, 20]));
    judge.look(Duration::from_secs(5));
    assert!(matches!(
        judge.next_phase(),
        Some(Phase::Ended(End::Guard { .. }))
    ));
}

#[test]
fn a_few_users_prove_nothing() {
    let record = guarded(record(&[1, 1]), Metric::Errors, 0);
    for (groups, expected) in [(7, Verdict::NotKnownYet), (8, Verdict::Worse)] {
        let mut tally = Tally::new(2);
        for group in 0..groups {
            count(&mut tally, 0, group, 1_000, 0);
            count(&mut tally, 1, group, 1_000, 1_000);
        }
        let report = after_a_minute(&record, &tally).report();
        assert_eq!(report.verdict(), expected);
        assert_eq!(
            text(&record, &report).contains("too few users"),
            groups == 7
        );
    }
}

#[test]
fn arms_of_the_wrong_size_are_not_valid_for_good() {
    let verdict = |weights, counts| {
        after_a_minute(&record(weights), &units(counts))
            .report()
            .verdict()
    };
    assert_eq!(verdict(&[1, 1], [20_113, 20_046]), Verdict::NotKnownYet);
    assert_eq!(verdict(&[9, 1], [180_000, 20_000]), Verdict::NotKnownYet);
    assert_eq!(verdict(&[9, 1], [180_000, 17_000]), Verdict::NotValid);

    let mut judge = after_a_minute(&record(&[1, 1]), &units([20_000, 18_000]));
    judge.add(1, &units([20_000, 20_000]));
    judge.look(MINUTE);
    assert_eq!(judge.report().sampled_units, [20_000; 2]);
    assert_eq!(judge.report().verdict(), Verdict::NotValid);
}

#[test]
fn the_sample_is_bounded_and_counts_each_unit_once() {
    let (mut few, many) = (units([100, 0]), units([100_000, 50_000]));
    assert_eq!(
        many.sampled_units().iter().sum::<u64>(),
        MAX_SAMPLED_UNITS as u64
    );
    few.merge(&many);
    assert_eq!(few, many);
}

#[test]
fn limits_on_packets_are_judged_by_packets() {
    let mut record = record(&[1, 1]);
    record.experiment.arms[1].edits.push(Edit {
        section: Section::PacketLimit,
        name: "login".to_owned(),
        before: None,
        after: None,
    });
    let mut tally = Tally::new(2);
    for (arm, group) in (0..2).flat_map(|arm| (0..GROUPS).map(move |group| (arm, group))) {
        tally.add(arm, group, Counter::Packets, 64);
        tally.add(arm, group, Counter::Dropped, [8, 16][arm]);
        tally.add(arm, group, Counter::Syns, 4);
        tally.add(arm, group, Counter::Reconnects, [0, 2][arm]);
    }
    let values = |tally: &Tally, metric| {
        row(
            &after_a_minute(&record, tally).report(),
            Measure::Share(metric),
        )
        .values
    };
    assert_eq!(values(&tally, Metric::Reconnects), Some([0.0, 0.5]));
    assert_eq!(values(&tally, Metric::Good), Some([0.875, 0.75]));
    tally.merge(&even(&[0, 500]));
    assert_eq!(values(&tally, Metric::Throttled), Some([0.125, 0.25]));
    assert_eq!(values(&tally, Metric::Good), Some([1.0, 0.5]));
    record.experiment.decide.metric = Metric::Throttled;
    let without_packets = after_a_minute(&record, &even(&[0, 0])).report();
    assert_eq!(
        row(&without_packets, Measure::Share(Metric::Throttled)).values,
        None
    );
}

#[test]
fn another_judge_continues_from_the_stored_state() {
    let record = guarded(record(&[1, 1]), Metric::Good, 50_000);
    let mut first = after_a_minute(&warming_up(&record), &even(&[10, 10]));
    first.follow(&record);
    for _ in 0..500 {
        first.add(1, &even(&[10, 11]));
        first.look(Duration::from_secs(5));
    }
    let three_arms = crate::support::record(&[1; 3]);
    let (progress, tallies) = first.state();
    let json = serde_json::to_string(progress).expect("JSON");
    let resume = |record| {
        Judge::resume(
            record,
            serde_json::from_str(&json).ok()?,
            tallies.map(Tally::clone),
        )
    };
    let mut second = resume(&record).expect("the state fits");
    assert!(resume(&three_arms).is_none());
    for judge in [&mut first, &mut second] {
        judge.add(1, &even(&[10, 12]));
        judge.look(MINUTE);
    }
    assert_eq!(
        text(&record, &second.report()),
        text(&record, &first.report())
    );
    let history = &second.report().arms[0].rows[0].history;
    assert_eq!(
        (history.len(), history[0].at_s, history[47].at_s),
        (48, 5, 2_560)
    );
}

#[test]
fn a_report_is_text_and_json() {
    let record = guarded(record(&[1, 1]), Metric::Good, 10_000);
    let mut tally = units([2_011, 2_004]);
    for request in 0..256_000 {
        let (arm, turn) = (request % 2, request / 2);
        let is_error = turn % [101, 97][arm] == 0;
        let outcome = Outcome {
            is_error,
            is_good: !is_error,
            is_slow: turn % [53, 23][arm] == 0,
            latency: Some(Duration::from_millis((turn % 401) as u64 * [2, 1][arm])),
            ..Outcome::default()
        };
        tally.count(arm, turn % GROUPS, outcome);
    }
    tally.add(1, 0, Counter::Requests, 50);
    let report = after_a_minute(&record, &tally).report();
    let text = text(&record, &report);
    assert_eq!(text, include_str!("report.txt"), "\n{text}");
    let json = serde_json::to_value(&report).expect("JSON");
    let rows = &json["arms"][0]["rows"];
    assert_eq!(
        [&rows[0]["metric"], &rows[4]["metric"]],
        ["errors", "latency_p99"]
    );
    assert_eq!(
        serde_json::from_value::<Report>(json).expect("a report"),
        report
    );
}

#[test]
fn a_guard_shows_the_recent_counts_that_proved_a_late_harm() {
    let record = guarded(record(&[1, 1]), Metric::Errors, 2_000);
    let mut judge = Judge::new(&record);
    let look = |judge: &mut Judge, errors| {
        judge.add(1, &even(&[10, errors]));
        judge.look(Duration::from_secs(5));
    };
    (0..600).for_each(|_| look(&mut judge, 10));
    assert_eq!(judge.next_phase(), None);
    look(&mut judge, 100);
    let (metric, arm) = (Metric::Errors, 1);
    let ended = Phase::Ended(End::Guard { metric, arm });
    assert_eq!(judge.next_phase(), Some(ended));
    let text = text(&record, &judge.report());
    for part in [
        "errors rose from 1.0 % to 2.0 %",
        "+100 %",
        "0.20 points in the last 45 s",
    ] {
        assert!(text.contains(part), "{text}");
    }
}
