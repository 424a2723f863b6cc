//! Simulated experiments, judged by the real judge. Run `i` has the seed `i`; `--nocapture` shows the figures.

use std::{ops::RangeInclusive, time::Duration};

use fastrand::Rng;
use weir_experiment::{
    Forecast, GROUPS, Judge, Outcome, Tally, Verdict,
    report::{ArmReport, Measure},
    statistics::sequential::Boundary,
};
use weir_model::experiment::{End, Metric, Phase, Record};

use crate::{
    support::{MINUTE, count, guarded, record, warming_up},
    users::{self, User, normal, population, population_of, true_effect},
};

const LOOKS: usize = 60;
/// The time between two looks of a leader.
const LOOK: Duration = Duration::from_secs(5);

/// An experiment of 60 looks. All requests of a user fall at one look.
#[derive(Clone)]
struct Setting<'a> {
    record: Record,
    population: &'a [User],
    users: usize,
    /// The part of the users that is also seen in the warm-up.
    returning: f64,
    /// The number of other users in the warm-up.
    strangers: usize,
    /// False breaks a rule: each request then has a group of its own choice.
    has_groups: bool,
}

impl<'a> Setting<'a> {
    fn new(population: &'a [User]) -> Self {
        Self {
            record: record(&[1, 1]),
            population,
            users: 20_000,
            returning: 0.0,
            strangers: 2_000,
            has_groups: true,
        }
    }

    /// Draws a user with its arm and group.
    fn draw(&self, random: &mut Rng) -> (User, usize, usize) {
        let bits = random.u64(..) as usize;
        let slot = (((bits >> 40) * 10_000) >> 24) as u16;
        let arms = &self.record.assignment.arms;
        let arm = arms.iter().filter(|slots| slots.end <= slot).count();
        (
            self.population[(bits >> 7) % users::POPULATION],
            arm,
            bits % GROUPS,
        )
    }

    fn count(&self, random: &mut Rng, users: usize, is_warm_up: bool) -> Tally {
        let mut tally = Tally::new(self.record.experiment.arms.len());
        for _ in 0..users {
            let (user, arm, group) = self.draw(random);
            let errors = user.errors[if is_warm_up { 0 } else { 1 + arm.min(1) }];
            if self.has_groups {
                count(&mut tally, arm, group, user.requests.into(), errors.into());
                continue;
            }
            for request in 0..user.requests {
                let group = (group + usize::from(request) * 37) % GROUPS;
                count(&mut tally, arm, group, 1, (request < errors).into());
            }
        }
        tally
    }

    fn run(&self, seed: u64) -> Judge {
        let mut random = Rng::with_seed(seed);
        let mut judge = Judge::new(&warming_up(&self.record));
        let mut strangers = random.fork();
        judge.add(0, &self.count(&mut strangers, self.strangers, true));
        let returning = (self.users as f64 * self.returning) as usize;
        judge.add(0, &self.count(&mut random.clone(), returning, true));
        judge.look(self.record.experiment.warm_up);
        judge.follow(&self.record);
        for look in 0..LOOKS {
            let users = self.users * (look + 1) / LOOKS - self.users * look / LOOKS;
            judge.add(1, &self.count(&mut random, users, false));
            judge.look(MINUTE);
        }
        judge
    }

    /// Returns the percentage of runs in which any look finds an arm to be better or worse.
    fn decided(&self, runs: u64) -> f64 {
        percentage(runs, |seed| {
            let mut arms = self.run(seed).report().arms.into_iter();
            arms.any(|arm| arm.rows[0].is_clear)
        })
    }
}

pub(crate) fn percentage(runs: u64, holds: impl Fn(u64) -> bool) -> f64 {
    (0..runs).filter(|&seed| holds(seed)).count() as f64 * 100.0 / runs as f64
}

#[track_caller]
pub(crate) fn expect(what: &str, found: f64, bar: RangeInclusive<f64>) {
    println!("{what}: {found:.2}");
    assert!(bar.contains(&found), "{what}: {found}, expected {bar:?}");
}

#[test]
fn equal_arms_raise_three_to_five_false_alarms_in_a_hundred() {
    let users = population(|odds| odds);
    expect(
        "false alarms, %",
        Setting::new(&users).decided(10_000),
        3.0..=5.0,
    );
}

#[test]
fn false_alarms_stay_rare_in_other_designs() {
    let users = population(|odds| odds);
    let usual = Setting::new(&users);
    let with = |weights: &[u32], users, returning| Setting {
        record: record(weights),
        users,
        returning,
        strangers: 0,
        ..usual.clone()
    };
    for (what, setting) in [
        ("no warm-up", with(&[1, 1], 6_000, 0.0)),
        ("returning users", with(&[1, 1], 6_000, 0.9)),
        ("a tenth of the users", with(&[9, 1], 6_000, 0.0)),
        ("a hundredth of the users", with(&[99, 1], 6_000, 0.0)),
        ("four arms", with(&[1; 4], 6_000, 0.0)),
        ("40 users", with(&[1, 1], 40, 0.0)),
    ] {
        expect(
            &format!("false alarms, {what}, %"),
            setting.decided(1_000),
            0.0..=5.0,
        );
    }
}

#[test]
fn an_effect_of_the_planned_size_is_found() {
    let usual = population(|odds| odds);
    let everyone = Setting {
        record: record(&[1]),
        ..Setting::new(&usual)
    };
    let experiment = record(&[1, 1]).experiment;
    let forecasts = (0..500).map(|seed| {
        let recorded = everyone.count(&mut Rng::with_seed(seed), everyone.users, false);
        Forecast::new(&experiment, &recorded, experiment.length).expect("enough requests")
    });
    let planned = (forecasts
        .map(|forecast| forecast.detectable.powi(2))
        .sum::<f64>()
        / 500.0)
        .sqrt();
    let users = population(|odds| odds + planned);
    expect(
        "true effect / planned",
        true_effect(&users) / planned,
        0.98..=1.02,
    );
    expect(
        "planned effect found, %",
        Setting::new(&users).decided(1_000),
        80.0..=88.0,
    );
}

/// Another simulation of these settings found 77.8 % by the decision in the first, and 78.8, 54 and 90 % by an
/// ordinary test. A few users send most requests, so one population has a power of its own; the runs draw from 20.
#[test]
fn more_errors_are_found_as_often_as_elsewhere() {
    const RUNS: u64 = 2_000;
    const RUNS_PER_POPULATION: u64 = 100;
    type Test = (&'static str, fn(&ArmReport) -> bool);
    let decision: Test = ("the decision", |arm| arm.verdict == Verdict::Worse);
    let ordinary: Test = ("an ordinary test at the end", |arm| {
        arm.likely_better.is_some_and(|likely| likely < 0.025)
    });
    for (factor, returning, tests) in [
        (1.3, 0.0, [(decision, 74.4..=81.2), (ordinary, 75.4..=82.2)]),
        (1.2, 0.0, [(decision, 35.0..=60.0), (ordinary, 49.0..=59.0)]),
        (
            1.2,
            0.9,
            [(decision, 75.0..=100.0), (ordinary, 87.0..=93.0)],
        ),
    ] {
        let mut arms = Vec::new();
        for first in (0..RUNS).step_by(RUNS_PER_POPULATION as usize) {
            let users = population_of(first, |odds| odds * factor);
            let setting = Setting {
                returning,
                strangers: 0,
                ..Setting::new(&users)
            };
            let seeds = first..first + RUNS_PER_POPULATION;
            arms.extend(seeds.map(|seed| setting.run(seed).report().arms.remove(0)));
        }
        for ((test, is_found), bar) in tests {
            expect(
                &format!("errors × {factor}, {returning} returning, found by {test}, %"),
                percentage(RUNS, |run| is_found(&arms[run as usize])),
                bar,
            );
        }
    }
}

#[test]
fn intervals_hold() {
    let users = population(|odds| odds * 1.3);
    let (setting, truth) = (Setting::new(&users), true_effect(&users));
    let runs: Vec<_> = (0..1_000)
        .map(|seed| setting.run(seed).report().arms.remove(0))
        .collect();
    let of_runs = |holds: &dyn Fn(usize) -> bool| percentage(1_000, |seed| holds(seed as usize));
    let holds = |run: usize| {
        let points = runs[run].rows[0].history.iter();
        points.map(|point| (point.effect.low..point.effect.high).contains(&truth))
    };
    let early = of_runs(&|run| holds(run).rev().skip(1).all(|holds| holds));
    expect("early intervals all hold, %", early, 99.0..=100.0);
    expect(
        "last interval holds, %",
        of_runs(&|run| holds(run).next_back() == Some(true)),
        95.0..=97.5,
    );
}

#[test]
fn guards_rarely_end_an_experiment_without_harm() {
    let users = population(|odds| odds);
    for (weights, count) in [([1, 1], 6_000), ([9, 1], 6_000), ([9, 1], 200)] {
        let setting = Setting {
            record: guarded(
                guarded(record(&weights), Metric::Errors, 0),
                Metric::Good,
                0,
            ),
            users: count,
            ..Setting::new(&users)
        };
        let is_ended = |seed| setting.run(seed).next_phase() != Some(Phase::Ended(End::Time));
        let what = format!("ended without harm, {weights:?}, {count} users, %");
        expect(&what, percentage(400, is_ended), 0.0..=5.0);
    }
}

/// Returns a rollout to a tenth of the users for a day, with the guards of `weir apply --to`.
fn rollout() -> Record {
    let record = guarded(record(&[9, 1]), Metric::Errors, 2_000);
    let mut record = guarded(record, Metric::Good, 50_000);
    record.experiment.length = 24 * 60 * MINUTE;
    record
}

/// A tenth of 1,000 requests/s fails two points more often, from the start or after six hours without harm. The
/// leader looks every 5 s.
#[test]
fn a_guard_finds_two_points_of_errors_within_a_minute() {
    let record = rollout();
    for (usual, quiet_s, most) in [
        (0.0, 0, [20.0, 45.0]),
        (0.005, 0, [20.0, 45.0]),
        (0.0, 21_600, [35.0, 50.0]),
        (0.005, 21_600, [35.0, 50.0]),
    ] {
        let seconds = |seed| {
            let (mut random, mut judge) = (Rng::with_seed(seed), Judge::new(&record));
            // The earlier hours at once, and the last minute of them look by look.
            if quiet_s > 0 {
                let mut tally = Tally::new(2);
                for (arm, rate) in [(0, 900), (1, 100)] {
                    let requests = rate * (quiet_s - 60) / GROUPS as u64;
                    let errors = (requests as f64 * usual) as u64;
                    (0..GROUPS).for_each(|group| count(&mut tally, arm, group, requests, errors));
                }
                judge.add(1, &tally);
                judge.look(Duration::from_secs(quiet_s - 60));
            }
            let mut elapsed_s = quiet_s.saturating_sub(60);
            while judge.next_phase().is_none() {
                let harm = if elapsed_s < quiet_s { 0.0 } else { 0.02 };
                let mut tally = Tally::new(2);
                for _ in 0..5_000 {
                    let arm = usize::from(random.u8(..10) == 0);
                    let is_error = random.f64() < usual + harm * arm as f64;
                    count(&mut tally, arm, random.usize(..GROUPS), 1, is_error.into());
                }
                judge.add(1, &tally);
                judge.look(LOOK);
                elapsed_s += LOOK.as_secs();
            }
            elapsed_s as f64 - quiet_s as f64
        };
        let mut all: Vec<_> = (0..300).map(seconds).collect();
        all.sort_by(f64::total_cmp);
        let what = format!("seconds from {usual} errors after {quiet_s} s");
        expect(&format!("{what}, least"), all[0], 5.0..=most[0]);
        expect(&format!("{what}, median"), all[150], 5.0..=most[0]);
        expect(&format!("{what}, 99 in 100"), all[296], 5.0..=most[1]);
    }
}

/// Each of 720 looks in an hour has other users, so each window of recent counts is another chance for an alarm.
#[test]
fn recent_counts_rarely_end_an_experiment_without_harm() {
    let users = population(|odds| odds);
    for users_per_look in [20, 100, 500] {
        let setting = Setting {
            record: guarded(guarded(record(&[9, 1]), Metric::Errors, 0), Metric::Good, 0),
            ..Setting::new(&users)
        };
        let is_ended = |seed| {
            let (mut random, mut judge) = (Rng::with_seed(seed), Judge::new(&setting.record));
            while judge.next_phase().is_none() {
                judge.add(1, &setting.count(&mut random, users_per_look, false));
                judge.look(LOOK);
            }
            let rows = judge.report().arms.remove(0).rows;
            rows.iter().any(|row| row.is_recent)
        };
        let what = format!("ended by recent counts, {users_per_look} users a look, %");
        expect(&what, percentage(200, is_ended), 0.0..=1.0);
    }
}

#[test]
fn the_interval_of_p99_latency_holds() {
    let record = record(&[1, 1]);
    let holds = |seed| {
        let (mut random, mut tally) = (Rng::with_seed(seed), Tally::new(2));
        for _ in 0..6_000 {
            let (arm, group) = (random.usize(..2), random.usize(..GROUPS));
            let usual = 0.06 * (0.7 * normal(&mut random)).exp() * [1.0, 1.1][arm];
            for _ in 0..users::requests(&mut random, 300) {
                let latency = Some(Duration::from_secs_f64(
                    usual * (0.6 * normal(&mut random)).exp(),
                ));
                tally.count(
                    arm,
                    group,
                    Outcome {
                        latency,
                        ..Outcome::default()
                    },
                );
            }
        }
        let mut judge = Judge::new(&record);
        judge.add(1, &tally);
        let mut rows = judge.report().arms.remove(0).rows.into_iter();
        let effect = rows
            .find(|row| row.metric == Measure::LatencyP99)
            .and_then(|row| row.effect);
        effect.is_some_and(|effect| (effect.low..effect.high).contains(&0.1))
    };
    expect(
        "interval of p99 holds, %",
        percentage(500, holds),
        92.5..=98.0,
    );
}

#[test]
fn broken_rule_requests_without_groups() {
    let users = population(|odds| odds);
    let setting = Setting {
        has_groups: false,
        ..Setting::new(&users)
    };
    expect(
        "false alarms without groups, %",
        setting.decided(60),
        25.0..=100.0,
    );
}

/// The sum of a week's noise, looked at from the first 5 s on, each time 2 % later.
#[test]
fn broken_rule_a_tuning_that_changes() {
    let boundary = Boundary::TwoSided(0.05);
    let alarms = |tuning: &dyn Fn(f64) -> f64| {
        percentage(2_000, |seed| {
            let (mut random, mut sum, mut time) = (Rng::with_seed(seed), 0.0, 0.0_f64);
            (0..590).any(|_| {
                let step = if time == 0.0 { 1.0 } else { time * 0.02 };
                (sum, time) = (sum + step.sqrt() * normal(&mut random), time + step);
                (sum / time).abs() > boundary.margin(1.0 / time, tuning(1.0 / time))
            })
        })
    };
    expect(
        "false alarms, fixed tuning, %",
        alarms(&|_| boundary.tuning(0.001)),
        0.0..=5.0,
    );
    expect(
        "false alarms, changing tuning, %",
        alarms(&|now| boundary.tuning(now)),
        7.0..=100.0,
    );
}
