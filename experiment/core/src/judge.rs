//! The judge of one experiment: it adds up counts, counts the time, and says when the phase must change.

use alloc::{vec, vec::Vec};
use core::{mem, time::Duration};

use libm::log;
use serde::{Deserialize, Serialize};
use weir_model::experiment::{End, Experiment, Phase, Record};

use crate::{
    comparison::{Comparison, Fraction},
    forecast::detectable,
    recent::Recent,
    report::{ArmReport, Measure, Report, Role, Row, Verdict},
    shown,
    statistics::{distribution::normal, mismatch::log_evidence},
    tally::Tally,
    track::{Question, Track, harm},
};

/// The p-value below which the sizes of the arms contradict the plan.
const MISMATCH_LEVEL: f64 = 0.001;
/// The weight of the plan in that test, in units.
const MISMATCH_PRIOR: f64 = 10_000.0;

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
        }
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

    /// Ends the warm-up if the record has left it. Its counts tune the intervals.
    pub fn follow(&mut self, record: &Record) {
        if record.stage() <= self.progress.stage {
            return;
        }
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

    /// Looks at the counts, `passed` after the last look.
    pub fn look(&mut self, passed: Duration) {
        if self.next_phase().is_some() {
            return;
        }
        self.progress.elapsed += passed;
        let prior: Vec<_> = self
            .shares
            .iter()
            .map(|share| share * MISMATCH_PRIOR)
            .collect();
        if log_evidence(&self.tally.sampled_units(), &self.shares, &prior) > -log(MISMATCH_LEVEL) {
            self.progress.is_split_as_planned = false;
        }
        if self.progress.is_warm_up {
            return;
        }
        for (index, question) in self.questions.iter().enumerate() {
            if let Some(estimate) = self.compare(question).and_then(|found| found.estimate) {
                self.progress.tracks[index].look(question, estimate, self.progress.elapsed);
            }
        }
        if !self.experiment.guards.is_empty() && self.next_phase().is_none() {
            self.look_at_recent(passed);
        }
    }

    /// Lets the guards judge the counts of the last seconds.
    fn look_at_recent(&mut self, passed: Duration) {
        let Some(recent) = self.recent.look(&self.tally, self.progress.elapsed) else {
            return;
        };
        let part = passed.div_duration_f64(self.experiment.length);
        for (question, track) in self.questions.iter().zip(&mut self.progress.tracks) {
            // Within seconds one user often sends most requests of an arm.
            let fraction =
                Fraction::of(question.metric, &self.experiment, &self.tally).jackknifed();
            if question.is_guard()
                && let Some(found) = fraction.compare(&recent, None, question.arm, &self.shares)
            {
                track.look_at_recent(question, found, part, self.progress.elapsed);
            }
        }
    }

    /// Returns the phase that the record must enter, if this stage is over.
    #[must_use]
    pub fn next_phase(&self) -> Option<Phase> {
        let mut tracks = self.tracks();
        let fired = tracks.find(|(question, track)| question.is_guard() && track.proved.is_some());
        match fired {
            Some((&Question { metric, arm, .. }, _)) => {
                Some(Phase::Ended(End::Guard { metric, arm }))
            }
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
        }
    }

    fn report_arm(&self, arm: usize) -> ArmReport {
        let tracks = || self.tracks().filter(|(question, _)| question.arm == arm);
        let judged = tracks().map(|(question, track)| Row {
            metric: Measure::Share(question.metric),
            role: question.role,
            values: (track.recent).or_else(|| Some(self.compare(question)?.values)),
            effect: track.effect(),
            is_clear: track.proved.is_some(),
            is_recent: track.recent.is_some(),
            history: track.history.clone(),
        });
        let mut rows: Vec<_> = judged.collect();
        let verdict = self.verdict(&rows, tracks().next().and_then(|(_, track)| track.proved));
        let decision = tracks()
            .next()
            .and_then(|(question, _)| self.compare(question)?.estimate);
        if !self.progress.is_warm_up {
            rows.extend(shown::rows(
                &self.experiment,
                &self.tally,
                arm,
                &self.shares,
            ));
        }
        let (elapsed, length) = (self.progress.elapsed, self.experiment.length);
        ArmReport {
            name: self.experiment.arms[arm].name.clone(),
            verdict,
            likely_better: (decision.filter(|_| !self.progress.is_warm_up))
                .map(|estimate| normal(-harm(self.experiment.decide.metric, estimate.score()))),
            detectable: decision.map(|estimate| detectable(estimate.variance, elapsed, length)),
            rows,
        }
    }

    /// Returns the verdict of an arm with these rows, given what the deciding metric has proved.
    fn verdict(&self, rows: &[Row], proved: Option<Verdict>) -> Verdict {
        if !self.progress.is_split_as_planned {
            return Verdict::NotValid;
        }
        // The guards are the last rows, and outrank the decision.
        let overruling = rows
            .iter()
            .rev()
            .find_map(|row| match (row.role, row.effect?) {
                (Role::Guard { .. }, _) if row.is_clear => Some(Verdict::Worse),
                (Role::Decides { least }, effect) if -least < effect.low && effect.high < least => {
                    Some(Verdict::NoDifference)
                }
                _ => None,
            });
        overruling.or(proved).unwrap_or(Verdict::NotKnownYet)
    }

    fn tracks(&self) -> impl Iterator<Item = (&Question, &Track)> {
        self.questions.iter().zip(&self.progress.tracks)
    }

    /// Guards do without the warm-up: a few seconds of counts give no reliable slope.
    fn compare(&self, question: &Question) -> Option<Comparison> {
        let warm_up = (!question.is_guard()).then_some(&self.warm_up);
        let fraction = Fraction::of(question.metric, &self.experiment, &self.tally);
        fraction.compare(&self.tally, warm_up, question.arm, &self.shares)
    }

    const fn planned(&self) -> Duration {
        if self.progress.is_warm_up {
            self.experiment.warm_up
        } else {
            self.experiment.length
        }
    }
}
