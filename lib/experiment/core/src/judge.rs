//! The judge of one experiment: it adds up counts, counts the time, and says when the phase must change.

use alloc::{vec, vec::Vec};
use core::{mem, time::Duration};

use libm::log;
use serde::{Deserialize, Serialize};
use weir_model::experiment::{End, Experiment, Metric, Phase, Record};

use crate::{
    comparison::{self, Comparison, Fraction},
    forecast::detectable,
    recent::Recent,
    report::{ArmReport, Measure, Report, Role, Row, Verdict},
    rows::{Sums, Users},
    shown,
    statistics::{distribution::normal, mismatch::log_evidence},
    tally::Tally,
    track::{Question, Track},
};

/// The p-value below which the sizes of the arms contradict the plan.
const MISMATCH_LEVEL: f64 = 0.001;
/// The weight of the plan in that test, in units.
const MISMATCH_PRIOR: f64 = 10_000.0;
/// The part of all exposed users that may lack a row without a report. It is five standard errors of their estimate.
const TOLERATED_MISSING: f64 = 0.02;

/// Everything but the counts that another judge needs to continue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    /// The stage of the record that is being counted.
    stage: u32,
    is_warm_up: bool,
    elapsed: Duration,
    /// One for each question.
    tracks: Vec<Track>,
    is_split_as_planned: bool,
    were_alike: Option<bool>,
    /// The positions of the arms that guards have stopped, in that order, each with its last results.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    stopped: Vec<(usize, ArmReport)>,
}

impl Progress {
    fn new(record: &Record) -> Self {
        Self {
            stage: record.stage(),
            is_warm_up: record.phase == Phase::WarmingUp,
            elapsed: Duration::ZERO,
            tracks: vec![Track::default(); Question::all(&record.experiment).len()],
            is_split_as_planned: true,
            were_alike: None,
            stopped: Vec::new(),
        }
    }

    fn last_results(&self, arm: usize) -> Option<&ArmReport> {
        self.stopped
            .iter()
            .find_map(|(stopped, report)| (*stopped == arm).then_some(report))
    }

    fn is_stopped(&self, arm: usize) -> bool {
        self.last_results(arm).is_some()
    }
}

/// The judge of one experiment.
///
/// Once a stage is over, its counts and results never change, so its last test is made exactly once.
#[derive(Clone, Debug)]
pub struct Judge {
    experiment: Experiment,
    questions: Vec<Question>,
    /// Each arm's planned part of the units; they add up to 1.
    shares: Vec<f64>,
    progress: Progress,
    tally: Tally,
    /// The counters of the warm-up, once that is over; empty without one.
    warm_up: Tally,
    recent: Recent,
    /// The rows at the latest look. Another judge gets them from its own copy.
    sums: Sums,
    /// The number of units in the tally at the previous look and at the latest one.
    units_at_looks: [f64; 2],
}

impl Judge {
    /// Creates a judge without counts.
    #[must_use]
    pub fn new(record: &Record) -> Self {
        let slots = record
            .assignment
            .arms
            .iter()
            .map(|slots| slots.len() as f64);
        let all: f64 = slots.clone().sum();
        let tally = Tally::new(record.experiment.arms.len());
        Self {
            experiment: record.experiment.clone(),
            questions: Question::all(&record.experiment),
            shares: slots.map(|slots| slots / all).collect(),
            progress: Progress::new(record),
            warm_up: tally.clone(),
            tally,
            recent: Recent::default(),
            sums: Sums::new(record.experiment.arms.len()),
            units_at_looks: [0.0; 2],
        }
    }

    /// Returns what [`Self::resume`] takes: the progress, the counts, and those of the warm-up.
    #[must_use]
    pub const fn state(&self) -> (&Progress, [&Tally; 2]) {
        (&self.progress, [&self.tally, &self.warm_up])
    }

    /// Continues the work of another judge. Returns `None` if its state does not fit the record.
    #[must_use]
    pub fn resume(record: &Record, progress: Progress, tallies: [Tally; 2]) -> Option<Self> {
        let fresh = Self::new(record);
        let fits = progress.tracks.len() == fresh.questions.len()
            && tallies
                .iter()
                .all(|tally| tally.arms() == fresh.tally.arms());
        let [tally, warm_up] = tallies;
        fits.then_some(Self {
            progress,
            tally,
            warm_up,
            ..fresh
        })
    }

    /// Takes over the stage and the stopped arms of the record.
    pub fn follow(&mut self, record: &Record) {
        if record.stage() > self.progress.stage {
            self.end_warm_up(record);
        }
        // The judge that stopped them may have been unable to store its state.
        for arm in (1..self.tally.arms()).filter(|arm| record.stopped.contains(arm)) {
            self.stop(arm);
        }
    }

    /// Begins the comparison. The counts of the warm-up tune the intervals.
    fn end_warm_up(&mut self, record: &Record) {
        let mut next = Progress::new(record);
        next.were_alike = shown::are_alike(&self.experiment, &self.tally, &self.shares);
        for (question, track) in self.questions.iter().zip(&mut next.tracks) {
            if let Some(estimate) = self.compare(question).and_then(|found| found.estimate) {
                track.tune(question, estimate.variance, self.progress.elapsed);
            }
        }
        self.progress = next;
        let empty = Tally::new(self.tally.arms());
        self.warm_up = mem::replace(&mut self.tally, empty).counters();
    }

    /// Adds counts. Those of another stage are ignored.
    pub fn add(&mut self, stage: u32, tally: &Tally) {
        if stage == self.progress.stage && self.next_phase().is_none() {
            self.tally.merge(tally);
        }
    }

    /// Replaces the sums of the users' rows.
    pub fn set_sums(&mut self, sums: Sums) {
        if self.next_phase().is_none() {
            self.sums = sums;
        }
    }

    /// Looks at the counts, `passed` after the last look.
    pub fn look(&mut self, passed: Duration) {
        if self.next_phase().is_some() {
            return;
        }
        self.progress.elapsed += passed;
        self.units_at_looks = [self.units_at_looks[1], self.tally.estimated_units()];
        self.progress.is_split_as_planned &= self.fits_plan();
        if self.progress.is_warm_up {
            return;
        }
        for (index, question) in self.questions.iter().enumerate() {
            if !self.progress.is_stopped(question.arm)
                && let Some(estimate) = self.compare(question).and_then(|found| found.estimate)
            {
                self.progress.tracks[index].look(question, estimate, self.progress.elapsed);
            }
        }
        if !self.experiment.guards.is_empty() && self.next_phase().is_none() {
            self.look_at_recent(passed);
        }
        for arm in 1..self.tally.arms() {
            if self.fired_guard(arm).is_some() {
                self.stop(arm);
            }
        }
    }

    /// Describes a last look, `passed` after the one before, at an experiment that was ended from outside. The judge stays
    /// as it is, so that this look can be repeated with counts that arrive late.
    #[must_use]
    pub fn last_report(&self, passed: Duration) -> Report {
        let mut last = self.clone();
        last.look(passed);
        // The look before may have been a moment ago, so its units need not have rows yet.
        last.units_at_looks = self.units_at_looks;
        last.report()
    }

    /// Returns false if the sizes of the remaining arms contradict the plan.
    fn fits_plan(&self) -> bool {
        let arms = self
            .tally
            .sampled_units()
            .into_iter()
            .zip(self.shares.iter().copied())
            .enumerate();
        let (units, sizes): (Vec<u64>, Vec<f64>) = arms
            .filter_map(|(arm, pair)| (!self.progress.is_stopped(arm)).then_some(pair))
            .unzip();
        let all: f64 = sizes.iter().sum();
        let shares: Vec<_> = sizes.iter().map(|size| size / all).collect();
        let prior: Vec<_> = sizes.iter().map(|size| size * MISMATCH_PRIOR).collect();
        log_evidence(&units, &shares, &prior) <= -log(MISMATCH_LEVEL)
    }

    /// Freezes the results of an arm.
    fn stop(&mut self, arm: usize) {
        if !self.progress.is_stopped(arm) {
            let report = ArmReport {
                verdict: Verdict::Worse,
                stopped_after_s: Some(self.progress.elapsed.as_secs()),
                ..self.compare_arm(arm)
            };
            self.progress.stopped.push((arm, report));
        }
    }

    /// Returns the arms whose users must get the policy in force, although the experiment may go on.
    #[must_use]
    pub fn stopped_arms(&self) -> Vec<usize> {
        let arms = self.progress.stopped.iter().map(|(arm, _)| *arm);
        arms.filter(|_| self.experiment.stops_arms_alone).collect()
    }

    fn fired_guard(&self, arm: usize) -> Option<End> {
        let mut guards = self
            .tracks()
            .filter(|(question, _)| question.arm == arm && question.is_guard());
        guards.find_map(|(&Question { metric, .. }, track)| {
            track.proved.map(|_| End::Guard { metric, arm })
        })
    }

    /// Lets the guards judge the counts of the last seconds.
    fn look_at_recent(&mut self, passed: Duration) {
        let Some(recent) = self.recent.look(&self.tally, self.progress.elapsed) else {
            return;
        };
        let part = passed.div_duration_f64(self.experiment.length);
        for (index, question) in self.questions.iter().enumerate() {
            // Within seconds one user often sends most requests of an arm.
            let fraction = Fraction::of(question.metric, &self.experiment, &self.tally)
                .map(Fraction::jackknifed);
            if question.is_guard()
                && !self.progress.is_stopped(question.arm)
                && self.fired_guard(question.arm).is_none()
                && let Some(found) = fraction.and_then(|fraction| {
                    fraction.compare(&recent, None, question.arm, &self.shares)
                })
            {
                self.progress.tracks[index].look_at_recent(
                    question,
                    found,
                    part,
                    self.progress.elapsed,
                );
            }
        }
    }

    /// Returns the phase that the record must enter, if this stage is over.
    #[must_use]
    pub fn next_phase(&self) -> Option<Phase> {
        let mut new_arms = 1..self.tally.arms();
        let stopped = &self.progress.stopped;
        let end = match self.experiment.stops_arms_alone {
            true if stopped.len() < new_arms.len() => None,
            true => stopped
                .iter()
                .rev()
                .find_map(|(arm, _)| self.fired_guard(*arm)),
            false => new_arms.find_map(|arm| self.fired_guard(arm)),
        };
        match end {
            Some(end) => Some(Phase::Ended(end)),
            None if self.progress.elapsed < self.planned() => None,
            None if self.progress.is_warm_up => Some(Phase::Running),
            None => Some(Phase::Ended(End::Time)),
        }
    }

    /// Describes the latest look.
    #[must_use]
    pub fn report(&self) -> Report {
        Report {
            is_warm_up: self.progress.is_warm_up,
            elapsed_s: self.progress.elapsed.as_secs(),
            planned_s: self.planned().as_secs(),
            arms: (1..self.tally.arms())
                .map(|arm| self.report_arm(arm))
                .collect(),
            sampled_units: self.tally.sampled_units(),
            is_split_as_planned: self.progress.is_split_as_planned,
            were_alike: self.progress.were_alike,
            users: (!self.experiment.metrics.is_empty()).then(|| self.users()),
        }
    }

    /// Describes the rows. Each unit of the previous look must have one by now, and the tally is stored apart from them.
    fn users(&self) -> Users {
        let mut users = self.sums.users();
        let rows: u64 = users.compared.iter().chain(&users.in_window).sum();
        let [exposed, _] = self.units_at_looks;
        let missing = exposed - rows as f64 / users.sampled_share;
        if missing > exposed * TOLERATED_MISSING {
            users.missing = missing as u64;
        }
        users
    }

    fn report_arm(&self, arm: usize) -> ArmReport {
        let mut report = self
            .progress
            .last_results(arm)
            .cloned()
            .unwrap_or_else(|| self.compare_arm(arm));
        if !self.progress.is_split_as_planned {
            report.verdict = Verdict::NotValid;
        }
        report
    }

    fn compare_arm(&self, arm: usize) -> ArmReport {
        let tracks = || self.tracks().filter(|(question, _)| question.arm == arm);
        let judged = tracks().map(|(question, track)| Row {
            role: question.role,
            values: (track.recent).or_else(|| Some(self.compare(question)?.values)),
            effect: track.effect(),
            is_clear: track.proved.is_some(),
            is_recent: track.recent.is_some(),
            history: track.history.clone(),
            ..Row::of(question.metric, &self.experiment)
        });
        let mut rows: Vec<_> = judged.map(Row::without_lost_effect).collect();
        let decision = tracks()
            .next()
            .and_then(|(question, _)| Some((question, self.compare(question)?.estimate?)));
        let verdict = rows
            .first()
            .filter(|_| decision.is_some())
            .and_then(verdict);
        if !self.progress.is_warm_up {
            rows.extend(shown::rows(
                &self.experiment,
                &self.tally,
                &self.sums,
                arm,
                &self.shares,
            ));
        }

        ArmReport {
            name: self.experiment.arms[arm].name.clone(),
            verdict: verdict.unwrap_or(Verdict::NotKnownYet),
            likely_better: (decision.filter(|_| !self.progress.is_warm_up))
                .map(|(question, estimate)| normal(-question.harm(estimate.score()))),
            // This is too small where the same users return, since more time then adds few users.
            detectable: decision.map(|(question, estimate)| {
                let part = question.part_of_horizon(self.progress.elapsed).min(1.0);
                detectable(&self.experiment, estimate.variance * part)
            }),
            stopped_after_s: None,
            rows,
        }
    }

    fn tracks(&self) -> impl Iterator<Item = (&Question, &Track)> {
        self.questions.iter().zip(&self.progress.tracks)
    }

    /// Guards do without the warm-up: a few seconds of counts give no reliable slope.
    fn compare(&self, question: &Question) -> Option<Comparison> {
        if let Metric::Own(position) = question.metric {
            return comparison::own(
                &self.experiment,
                &self.sums,
                position,
                question.arm,
                &self.shares,
            );
        }
        let warm_up = (!question.is_guard()).then_some(&self.warm_up);
        let fraction = Fraction::of(question.metric, &self.experiment, &self.tally);
        fraction?.compare(&self.tally, warm_up, question.arm, &self.shares)
    }

    const fn planned(&self) -> Duration {
        if self.progress.is_warm_up {
            self.experiment.warm_up
        } else {
            self.experiment.length
        }
    }
}

/// Returns the verdict of the deciding row. It follows the latest interval, since an effect can wear off.
fn verdict(row: &Row) -> Option<Verdict> {
    let Role::Decides { least } = row.role else {
        return None;
    };
    let (effect, values) = row.effect.zip(row.values)?;
    // Arms do not pass for equal if no event arrives, or if the loss of all events would be within `least`.
    let is_too_rare = matches!(row.metric, Measure::Own(_))
        && (values == [0.0; 2] || row.is_higher_better == Some(true) && values[0] <= least);
    if -least < effect.low && effect.high < least && !is_too_rare {
        return Some(Verdict::NoDifference);
    }
    (effect.low > 0.0 || effect.high < 0.0).then(|| {
        if row.harm(effect.value) > 0.0 {
            Verdict::Worse
        } else {
            Verdict::Better
        }
    })
}
