//! The advice for exact counts, and arms that end alone.

use fastrand::Rng;
use weir_experiment::{Judge, Report, Tally, Verdict, results::Results, rows::Sums};
use weir_model::{
    experiment::{End, Metric, OwnMetric, Phase, Record, Summary},
    policy::PartsPerMillion,
};

use crate::support::{MINUTE, even, guarded, shop, text};

/// Returns the counts of arms with these numbers of buyers and users. Each buyer spends a tenth of the cap.
fn counts(arms: &[[u32; 2]]) -> (Sums, Tally) {
    let mut random = Rng::with_seed(1);
    let mut sums = Sums::new(arms.len());
    let mut tally = Tally::new(arms.len());
    for (arm, &[buyers, users]) in arms.iter().enumerate() {
        for number in 0..users {
            let user = random.u64(..);
            let value = u32::from(number < buyers) * OwnMetric::FULL;
            sums.add(arm, user, [value, value / 10, 0, 0]);
            tally.sample(arm, user);
        }
    }
    (sums, tally)
}

fn feed(judge: &mut Judge, arms: &[[u32; 2]]) {
    let (sums, tally) = counts(arms);
    judge.set_sums(sums);
    judge.add(1, &tally);
}

/// Returns the text and the next command after some minutes.
fn shown(mut record: Record, arms: &[[u32; 2]], minutes: u32) -> (String, Option<String>) {
    let mut judge = Judge::new(&record);
    feed(&mut judge, arms);
    judge.look(minutes * MINUTE);
    record.phase = judge.next_phase().unwrap_or(record.phase);
    let stored = serde_json::to_string(&judge.report()).expect("JSON");
    let report: Report = serde_json::from_str(&stored).expect("a report");
    (
        text(&record, &report),
        Results::new(&Summary::of(&record), Some(&report)).next,
    )
}

#[test]
fn the_first_sentence_is_the_advice() {
    let mut record = shop(&[1, 1]);
    record.experiment.decide.least = PartsPerMillion(5_000);
    let first = [4_100, 100_000];
    for (arms, minutes, expected, command) in [
        (
            [first, [4_900, 100_000]],
            40,
            "adopt new. It raises purchase from 4.1 % to 4.9 %.",
            Some("adopt login new"),
        ),
        (
            [first, [4_900, 100_000]],
            60,
            "adopt new.",
            Some("adopt login new"),
        ),
        (
            [first, [3_000, 100_000]],
            40,
            "keep now. new lowers purchase from 4.1 % to 3.0 %.",
            Some("stop login"),
        ),
        (
            [first, first],
            40,
            "either will do. new changes purchase by less than 0.50 points.",
            Some("stop login"),
        ),
        (
            [[41, 1_000]; 2],
            40,
            "wait. The difference in purchase may still be chance.",
            None,
        ),
        ([[0, 0]; 2], 1, "wait. No user has been exposed yet.", None),
        (
            [[0, 9_000]; 2],
            40,
            "wait. No event has counted for purchase yet.",
            None,
        ),
        (
            [[400, 100_000], [200, 100_000]],
            40,
            "keep now.",
            Some("stop login"),
        ),
        (
            [[1, 3]; 2],
            40,
            "wait. There are too few users so far.",
            None,
        ),
        (
            [[41, 1_000]; 2],
            60,
            "ended without an answer. new may change purchase by anything from −",
            None,
        ),
        (
            [first, [4_900, 90_000]],
            40,
            "do not trust this.",
            Some("stop login"),
        ),
    ] {
        let (text, next) = shown(record.clone(), &arms, minutes);
        assert!(text.starts_with(&format!("login: {expected}")), "{text}");
        assert_eq!(
            next,
            command.map(|words| format!("weir experiment {words}")),
            "{text}"
        );
    }
}

#[test]
fn the_best_arm_is_advised_in_the_direction_of_the_metric() {
    let arms = [
        [4_000, 50_000],
        [5_000, 50_000],
        [6_000, 50_000],
        [3_000, 50_000],
    ];
    let mut record = shop(&[1; 4]);
    record.experiment.decide.metric = Metric::Own(1);
    for (is_higher_better, expected) in [
        (true, "adopt third. It raises revenue from 4.00 to 6.00."),
        (
            false,
            "adopt fourth. It lowers revenue from 4.00 to 3.00. But it lowers purchase from 8.0 % to 6.0 %.",
        ),
    ] {
        record.experiment.metrics[1].is_higher_better = is_higher_better;
        let (text, _) = shown(record.clone(), &arms, 40);
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn an_experiment_that_has_ended_promises_nothing() {
    for phase in [
        Phase::Ended(End::Operator),
        Phase::Ended(End::Policy),
        Phase::Adopted { arm: 1 },
    ] {
        for users in [0, 3, 1_000] {
            let (text, next) = shown(
                Record {
                    phase,
                    ..shop(&[1, 1])
                },
                &[[users / 3, users]; 2],
                10,
            );
            assert!(
                text.contains("ended without an answer") && next.is_none(),
                "{text}"
            );
            assert!(
                ["yet", "the end", "so far", "wait"]
                    .iter()
                    .all(|words| !text.contains(words)),
                "{text}"
            );
        }
    }
}

#[test]
fn a_metric_without_any_event_is_pointed_out() {
    let (text, _) = shown(shop(&[1, 1]), &[[0, 5_000]; 2], 10);
    assert!(
        text.contains("No user has a value for purchase or revenue"),
        "{text}"
    );
}

/// The counts are those of the public Cookie Cats experiment: players who returned after seven days.
#[test]
fn a_published_loss_of_retention_is_found() {
    let (text, _) = shown(shop(&[1, 1]), &[[8_502, 44_700], [8_279, 45_489]], 60);
    assert!(text.contains("worse (−0.82 points)"), "{text}");
}

/// The counts and mean earnings are those of the National Supported Work experiment (Dehejia and Wahba, 1999).
#[test]
fn a_published_gain_in_earnings_is_shown_as_an_amount() {
    let mut record = shop(&[260, 185]);
    record.experiment.decide.metric = Metric::Own(1);
    record.experiment.metrics[1].cap_millionths = Some(100_000_000_000);
    let mut random = Rng::with_seed(1);
    let mut sums = Sums::new(2);
    for (arm, (people, earners, mean)) in [(260, 168, 4_554.8), (185, 140, 6_349.1)]
        .into_iter()
        .enumerate()
    {
        let sizes = Vec::from_iter((0..people).map(|person| {
            if person < earners {
                -random.f64().ln()
            } else {
                0.0
            }
        }));
        let unit = mean * f64::from(people) / sizes.iter().sum::<f64>();
        for size in sizes {
            sums.add(
                arm,
                random.u64(..),
                [0, record.experiment.metrics[1].value_of(size * unit), 0, 0],
            );
        }
    }
    let mut judge = Judge::new(&record);
    judge.set_sums(sums);
    judge.look(60 * MINUTE);
    let text = text(&record, &judge.report());
    assert!(text.contains("(+1,794)"), "{text}");
}

#[test]
fn a_harmful_arm_ends_alone_and_the_last_one_ends_the_experiment() {
    let mut record = guarded(shop(&[1; 3]), Metric::Errors, 2_000);
    let mut judge = Judge::new(&record);
    judge.add(1, &even(&[2, 2, 60]));
    judge.look(3 * MINUTE);
    assert_eq!((judge.stopped_arms(), judge.next_phase()), (vec![2], None));
    let frozen = judge.report().arms.remove(1);

    record.stopped = vec![2];
    let (progress, tallies) = judge.state();
    let mut judge = Judge::resume(&record, progress.clone(), tallies.map(Tally::clone)).unwrap();
    judge.follow(&record);
    feed(&mut judge, &[[2_000, 50_000], [3_000, 50_000], [90, 100]]);
    judge.look(30 * MINUTE);
    let report = judge.report();
    assert_eq!(
        (report.arms[0].verdict, &report.arms[1]),
        (Verdict::Better, &frozen)
    );
    let text = text(&record, &report);
    assert!(
        text.contains("stopped after 3 min: errors rose from 0.2 % to 6.0 %"),
        "{text}"
    );

    let mut without_counts = Judge::new(&record);
    without_counts.follow(&record);
    for judge in [&mut judge, &mut without_counts] {
        judge.add(1, &even(&[2, 90, 0]));
        judge.look(MINUTE);
        assert_eq!(
            judge.next_phase(),
            Some(Phase::Ended(End::Guard {
                metric: Metric::Errors,
                arm: 1
            }))
        );
    }
}

#[test]
fn advice_is_withdrawn_when_an_effect_wears_off() {
    let mut judge = Judge::new(&shop(&[1, 1]));
    for (arms, expected) in [
        ([[100, 1_000], [400, 1_000]], Verdict::Better),
        ([[500, 2_000]; 2], Verdict::NotKnownYet),
        ([[1_300, 4_000], [700, 4_000]], Verdict::Worse),
        ([[0, 0]; 2], Verdict::NotKnownYet),
    ] {
        judge.set_sums(counts(&arms).0);
        judge.look(10 * MINUTE);
        assert_eq!(judge.report().verdict(), expected);
    }
}

#[test]
fn all_arms_without_a_difference_are_named() {
    let mut record = shop(&[1; 3]);
    record.experiment.decide.least = PartsPerMillion(10_000);
    let (text, _) = shown(record, &[[4_100, 100_000]; 3], 40);
    assert!(
        text.contains("either will do. new and third change purchase by"),
        "{text}"
    );
}

#[test]
fn a_range_has_no_impossible_differences() {
    let (text, _) = shown(shop(&[1, 1]), &[[5, 10]; 2], 7);
    assert!(text.contains("−100 to +100 points"), "{text}");
}

#[test]
fn lost_rows_are_reported_until_they_return() {
    let record = shop(&[1, 1]);
    let mut judge = Judge::new(&record);
    judge.add(1, &counts(&[[0, 1_000]; 2]).1);
    // At the first look, the rows of new users may still be on their way.
    for (rows, is_reported) in [(400, false), (1_000, false), (400, true), (1_000, false)] {
        judge.set_sums(counts(&[[0, rows]; 2]).0);
        judge.look(MINUTE);
        let text = text(&record, &judge.report());
        assert_eq!(
            text.contains("About 1,200 exposed users are missing"),
            is_reported,
            "{text}"
        );
        assert_eq!(text.contains("missing"), is_reported, "{text}");
    }
}

#[test]
fn nothing_is_claimed_about_users_whose_rows_are_all_lost() {
    let record = shop(&[1, 1]);
    let mut judge = Judge::new(&record);
    feed(&mut judge, &[[100, 1_000]; 2]);
    judge.add(1, &even(&[2, 2]));
    judge.look(10 * MINUTE);
    let mut stored = judge.report();
    judge.set_sums(Sums::new(2));
    judge.look(MINUTE);
    assert_eq!(judge.report().arms[0].rows[0].effect, None);
    // Older releases stored the effect of the last look that had rows.
    assert!(stored.arms[0].rows[0].effect.is_some());
    stored.arms[0].rows[0].values = None;
    stored = serde_json::from_value(serde_json::json!(stored)).unwrap();
    assert_eq!(stored.arms[0].rows[0].effect, None);
    let text = text(&record, &judge.report());
    assert!(
        text.contains("are missing")
            && !text.contains("No user")
            && !text.contains("not known yet"),
        "{text}"
    );
}
