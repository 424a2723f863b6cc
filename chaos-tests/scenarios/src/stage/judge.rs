//! Evaluation of a recording, without I/O.

use std::ops::Range;

use super::{
    fault::Fault,
    recording::{LimitUnderTest, Recording, TimelineEvent},
    settle::{self, SettleInterval, Settling},
};
use crate::{
    fleet::Timing,
    oracle::{
        Shift, Utilised, convergence_ticks, jain_index, max_min, over_admission, possible_by_host,
        possible_without_burst, recovery_bins, shift_seen, utilisation,
    },
    series::{BINS_PER_SECOND, Bin, Series},
};

/// Minimum calm time of a run whose utilisation is judged.
const MIN_CALM: u64 = 1_000;
/// Part of the optimum from which the budget counts as fully in use.
pub(crate) const FULLY_IN_USE: f64 = 0.97;
/// Minimum length of a run after a late recovery, in which a relapse would show.
const MIN_AFTER_LATE_RECOVERY: u64 = 3_000;
/// Offered packets in a tick below which a host counts as idle.
const IDLE_RATE: f64 = 1.0;

/// Figures of one run.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Judgement {
    /// Largest excess over the whole run, in seconds of budget.
    pub over_admission: f64,
    /// Utilisation outside the settle intervals; `None` if less than a second is left.
    pub utilisation: Option<f64>,
    /// Duration outside the settle intervals.
    pub calm_ms: u64,
    /// Mean rate before the limiters, in packets per second.
    pub offered: f64,
    /// Mean rate behind the limiters, in packets per second.
    pub admitted: f64,
    pub phases: Vec<PhaseJudgement>,
    pub shifts: Vec<ShiftJudgement>,
    /// Intervals without judged utilisation, with reasons.
    pub settle: Vec<SettleInterval>,
    /// Time from the leader's death until the budget was fully in use. The outer option is `None` if no
    /// leader was killed, the inner one if the budget was not fully in use again.
    pub recovery_ms: Option<Option<u64>>,
    /// Number of changes of leader, without the first election.
    pub leader_changes: usize,
    /// Result of [`Recording::pace`].
    pub pace: f64,
}

/// Figures of an interval with constant traffic.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PhaseJudgement {
    pub label: String,
    pub bins: Range<Bin>,
    /// Admitted over possible packets, outside the settle intervals.
    pub utilisation: Option<f64>,
    /// Weighted max-min optimum of each host, in packets per second.
    pub optimum: Vec<f64>,
    /// Admitted rate of each host outside the settle intervals, in packets per second.
    pub admitted: Vec<f64>,
    /// Jain's index of the admitted rates relative to the optimum.
    pub jain: f64,
}

/// Figures of one change of traffic.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ShiftJudgement {
    pub label: String,
    /// Bin in which the receiver saw the change.
    pub seen: Bin,
    /// Ticks until all shares stayed near the optimum; `None` if they did not.
    pub ticks: Option<f64>,
}

/// Evaluates a run.
pub(crate) fn judge(
    recording: &Recording,
    limit: &LimitUnderTest,
    timing: &Timing,
    settling: Settling,
) -> Judgement {
    Judge::new(recording, limit, timing).judge(settling)
}

/// Returns whether the budget was in use again after the last settle interval of a run, and enough time has
/// followed to judge it.
pub(crate) fn has_settled(recording: &Recording, limit: &LimitUnderTest, timing: &Timing) -> bool {
    let judge = Judge::new(recording, limit, timing);
    let phases = judge.phases();
    let intervals = judge.settle_intervals(&phases, Settling::InTime);
    let last = intervals.iter().map(|settle| settle.bins.end).max();
    last.is_none_or(|end| {
        let recovered = judge.first_use(&phases, end);
        recovered.is_some_and(|bin| bin == end || bin + MIN_AFTER_LATE_RECOVERY <= recording.end)
    })
}

/// Returns the limit's rate at a time, less the floors of the hosts that are idle under the `offered` rates.
pub(crate) fn usable_rate(
    recording: &Recording,
    limit: &LimitUnderTest,
    offered: &[f64],
    at: Bin,
) -> f64 {
    let idle = offered.iter().filter(|&&rate| rate < IDLE_RATE).count();
    // Floors are a part of the rate.
    let initial = limit.budget.rate;
    let rate = recording.rate_at(at, initial);
    rate - limit.floor * rate / initial * idle as f64
}

fn bins(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("timings are short")
}

struct Judge<'a> {
    recording: &'a Recording,
    limit: &'a LimitUnderTest,
    timing: &'a Timing,
    tick: u64,
}

/// An interval with constant traffic, as requested.
struct Phase<'a> {
    label: &'a str,
    rates: &'a [f64],
    bins: Range<Bin>,
}

impl<'a> Judge<'a> {
    fn new(recording: &'a Recording, limit: &'a LimitUnderTest, timing: &'a Timing) -> Self {
        Self {
            recording,
            limit,
            timing,
            tick: bins(timing.tick),
        }
    }

    fn judge(&self, settling: Settling) -> Judgement {
        let (offered, admitted) = (self.recording.offered(), self.recording.admitted());
        let phases = self.phases();
        let settle = self.settle_intervals(&phases, settling);
        let intervals: Vec<Range<Bin>> = settle.iter().map(|settle| settle.bins.clone()).collect();
        let whole = phases.first().map_or(0, |phase| phase.bins.start)..self.recording.end;
        let mut sum = Utilised::default();
        let mut judged = Vec::new();
        for phase in &phases {
            let (utilised, judgement) = self.phase(phase, &intervals, &offered, &admitted);
            sum += utilised;
            judged.push(judgement);
        }
        let parts = outside(&whole, &intervals);
        let calm = parts.iter().map(|part| part.end - part.start).sum();
        let recovery_ms = self.recording.kill().map(|(killed, _)| {
            let phase = judged.iter().find(|phase| phase.bins.contains(&killed))?;
            let rate = phase.optimum.iter().sum();
            let possible = possible_without_burst(&offered, phase.bins.clone(), rate);
            let end = phase.bins.end;
            recovery_bins(&admitted, &possible, FULLY_IN_USE, self.tick, killed, end)
        });
        Judgement {
            over_admission: over_admission(&admitted, &self.limit.budget),
            utilisation: sum.ratio().filter(|_| calm >= MIN_CALM),
            calm_ms: calm,
            offered: offered.rate(whole.clone()),
            admitted: admitted.rate(whole),
            shifts: self.shifts(&phases, &judged),
            phases: judged,
            settle,
            recovery_ms,
            pace: self.recording.pace(),
            leader_changes: self.recording.leader_changes(),
        }
    }

    fn settle_intervals(&self, phases: &[Phase<'_>], settling: Settling) -> Vec<SettleInterval> {
        let starts: Vec<Bin> = phases.iter().map(|phase| phase.bins.start).collect();
        let mut intervals = settle::intervals(self.recording, self.timing, &starts);
        if settling == Settling::UntilInUse {
            for SettleInterval { bins, .. } in &mut intervals {
                bins.end = self.first_use(phases, bins.end).unwrap_or(bins.end);
            }
        }
        intervals
    }

    /// Returns the first time since `from` from which the budget is in use for [`MIN_CALM`], or `None` if there
    /// is none before the next action.
    fn first_use(&self, phases: &[Phase<'_>], from: Bin) -> Option<Bin> {
        let phase = phases.iter().find(|phase| phase.bins.contains(&from))?;
        let actions = self.recording.events.iter().map(|event| event.bin);
        let end = actions
            .filter(|bin| *bin > from)
            .fold(phase.bins.end, Bin::min);
        let (offered, admitted) = (self.recording.offered(), self.recording.admitted());
        let usable = self.usable(phase);
        let mut starts = (from..=end.checked_sub(MIN_CALM)?).step_by(self.tick as usize);
        starts.find(|&start| {
            let window = start..start + MIN_CALM;
            let used = utilisation(&offered, &admitted, usable, window, self.tick, &[]);
            used.ratio().is_some_and(|part| part >= FULLY_IN_USE)
        })
    }

    fn usable(&self, phase: &Phase<'_>) -> f64 {
        usable_rate(self.recording, self.limit, phase.rates, phase.bins.start)
    }

    /// Returns the intervals with constant traffic and a constant budget.
    fn phases(&self) -> Vec<Phase<'_>> {
        let mut starts: Vec<(Bin, &str, &[f64])> = Vec::new();
        for event in &self.recording.events {
            match &event.what {
                TimelineEvent::Shaped { label, rates } => starts.push((event.bin, label, rates)),
                TimelineEvent::Began {
                    fault: Fault::Rate(_),
                    ..
                } => starts.extend(
                    starts
                        .last()
                        .map(|&(_, label, rates)| (event.bin, label, rates)),
                ),
                _ => {}
            }
        }
        let ends = starts
            .iter()
            .skip(1)
            .map(|(bin, ..)| *bin)
            .chain([self.recording.end]);
        let pairs = starts.iter().zip(ends);
        pairs
            .map(|(&(start, label, rates), end)| Phase {
                label,
                rates,
                bins: start..end,
            })
            .collect()
    }

    fn phase(
        &self,
        phase: &Phase<'_>,
        settle: &[Range<Bin>],
        offered: &Series,
        admitted: &Series,
    ) -> (Utilised, PhaseJudgement) {
        let hosts = &self.recording.hosts;
        let usable = self.usable(phase);
        let utilised = utilisation(
            offered,
            admitted,
            usable,
            phase.bins.clone(),
            self.tick,
            settle,
        );
        // Use the rates that the receiver saw after the change.
        let moved = phase.bins.start + self.tick..phase.bins.end;
        let demands: Vec<f64> = hosts
            .iter()
            .map(|host| host.offered.rate(moved.clone()))
            .collect();
        let optimum = max_min(usable, &demands, &vec![1.0; hosts.len()]);
        let calm = outside(&phase.bins, settle);
        let rates = hosts.iter().map(|host| mean_rate(&host.admitted, &calm));
        let rates: Vec<f64> = rates.collect();
        let judgement = PhaseJudgement {
            label: phase.label.to_owned(),
            bins: phase.bins.clone(),
            utilisation: utilised.ratio(),
            jain: jain_index(&rates, &due(&optimum)),
            optimum,
            admitted: rates,
        };
        (utilised, judgement)
    }

    fn shifts(&self, phases: &[Phase<'_>], judged: &[PhaseJudgement]) -> Vec<ShiftJudgement> {
        let hosts = &self.recording.hosts;
        let offered: Vec<Series> = hosts.iter().map(|host| host.offered.clone()).collect();
        let admitted: Vec<Series> = hosts.iter().map(|host| host.admitted.clone()).collect();
        let moves = phases.windows(2).zip(judged.iter().skip(1));
        moves
            .filter(|(pair, _)| pair[0].rates != pair[1].rates)
            .map(|(pair, judged)| {
                let shift = Shift {
                    asked: pair[1].bins.start,
                    before: pair[0].rates.to_vec(),
                    after: pair[1].rates.to_vec(),
                };
                // The effect of a killed leader on the shares is judged as recovery.
                let killed = self.recording.kill().map(|(bin, _)| bin);
                let end = killed
                    .filter(|bin| judged.bins.contains(bin))
                    .unwrap_or(judged.bins.end);
                let seen = shift_seen(&shift, &offered, end);
                let ticks = seen.and_then(|seen| {
                    let (budget, optimum) = (&self.limit.budget, &judged.optimum);
                    let possible = possible_by_host(&offered, judged.bins.clone(), optimum, budget);
                    let rate = budget.rate;
                    convergence_ticks(&admitted, &possible, optimum, rate, self.tick, seen, end)
                });
                let seen = seen.unwrap_or(shift.asked);
                ShiftJudgement {
                    label: judged.label.clone(),
                    seen,
                    ticks,
                }
            })
            .collect()
    }
}

/// Ignores hosts with a tiny optimum, which would distort the index.
fn due(optimum: &[f64]) -> Vec<f64> {
    optimum
        .iter()
        .map(|&rate| if rate < IDLE_RATE { 0.0 } else { rate })
        .collect()
}

/// Returns the parts of a range outside all intervals.
fn outside(bins: &Range<Bin>, intervals: &[Range<Bin>]) -> Vec<Range<Bin>> {
    let mut parts = vec![bins.clone()];
    for interval in intervals {
        let cut = parts.into_iter().flat_map(|part| {
            [
                part.start..part.end.min(interval.start),
                part.start.max(interval.end)..part.end,
            ]
        });
        parts = cut.filter(|part| part.start < part.end).collect();
    }
    parts
}

fn mean_rate(series: &Series, parts: &[Range<Bin>]) -> f64 {
    let length: u64 = parts.iter().map(|part| part.end - part.start).sum();
    let packets: u64 = parts.iter().map(|part| series.sum(part.clone())).sum();
    packets as f64 * BINS_PER_SECOND / length.max(1) as f64
}
