//! Figures of the demonstration, their bars and their JSON form.

use std::{path::PathBuf, time::Duration};

use serde_json::{Value, json};

use super::{flood, limit::RATE};
use crate::{
    finding::{Finding, MORE},
    fleet::Timing,
    series::Bin,
    stage::{Judgement, MIN_PACE, PhaseJudgement},
};

/// Minimum utilisation of every split, in percent.
const UTILISATION: f64 = 97.0;
/// Maximum median of the ticks until shares follow the traffic.
const MEDIAN_TICKS: f64 = 3.0;
/// Maximum number of ticks until shares follow the traffic.
const WORST_TICKS: f64 = 5.0;
/// Minimum part of the clients' packets that pass in the flood, in percent.
const CLIENTS_PASSED: f64 = 99.0;
/// Part of them, in percent, below which even a slow machine is no excuse. Without `prefer` a third would pass.
/// It shrinks with the utilisation, since hosts without a processor fall to their floors.
const CLIENTS_PASSED_IF_SLOW: f64 = 50.0;
/// Part of the budget that the hosts admit at least, even on their floors.
const LEAST_UTILISATION: f64 = 0.01;
/// Minimum sent part of the requested traffic in every second, for time-dependent figures to be judged. One
/// stall can spoil a move or a split. Senders catch up 20 ms, so a lower pace means that one stalled for longer.
const MIN_PACE_OF_A_SECOND: f64 = 0.98;
/// A daemon's wait for a processor within one second from which these figures are not judged. On two idle
/// processors, the demonstration's own programs cause up to 260 ms.
const MAX_CPU_WAIT: Duration = Duration::from_millis(400);

/// Results of the demonstration.
#[derive(Clone, Debug)]
pub(crate) struct Figures {
    /// Evaluation of the receivers' counts.
    pub judgement: Judgement,
    /// True if times are judged, not only printed.
    pub judges_times: bool,
    /// Lowest pace of any second.
    pub lowest_pace: f64,
    /// Pace of the last second.
    pub final_pace: f64,
    /// Longest time in any second for which one daemon waited for a processor.
    pub longest_cpu_wait: Duration,
    pub(super) flood: flood::Judgement,
    /// The same as `longest_cpu_wait`, for the part with the flood.
    pub longest_cpu_wait_in_flood: Duration,
    pub timing: Timing,
    pub plot: PathBuf,
    /// Duration of the run in seconds, without the build.
    pub wall_seconds: f64,
}

impl Figures {
    /// Returns whether every figure meets its bar.
    pub(crate) fn passed(&self) -> bool {
        let findings = [self.findings(), self.flood_findings()];
        findings.iter().flatten().all(Finding::holds)
    }

    /// Returns the judged figures of the flood.
    pub(super) fn flood_findings(&self) -> Vec<Finding> {
        let timed = |what, percent: f64, least| {
            let finding = Finding::new(what, percent, (least, MORE), "%");
            Finding {
                judged: self.flood_kept_pace() || finding.is_met(),
                ..finding
            }
        };
        let passed = self.flood.passed().clients * 100.0;
        let mut clients = timed(
            "the clients go on: their packets that passed",
            passed,
            CLIENTS_PASSED,
        );
        let utilisation = self.flood.utilisation.max(LEAST_UTILISATION);
        clients.judged |= passed < CLIENTS_PASSED_IF_SLOW * utilisation;
        vec![
            Finding::excess(
                "the budget holds: largest excess of any window",
                self.flood.over_admission,
            ),
            timed(
                "nothing wasted: utilisation in the flood",
                self.flood.utilisation * 100.0,
                UTILISATION,
            ),
            clients,
        ]
    }

    /// Returns whether the time-dependent figures of the flood can be judged.
    pub(super) fn flood_kept_pace(&self) -> bool {
        self.flood.pace >= MIN_PACE && self.longest_cpu_wait_in_flood < MAX_CPU_WAIT
    }

    /// Returns the judged figures of the moving traffic. Only the budget is judged on a slow machine too.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let timed = |what, measured, bar, unit| {
            let finding = Finding::new(what, measured, bar, unit);
            // A time that is missing means that the event never came.
            let is_excused = !self.judges_times && finding.is_time() && finding.measured.is_some();
            Finding {
                judged: self.kept_pace() && !is_excused || finding.is_met(),
                ..finding
            }
        };
        let percent = self.worst_utilisation().map(|part| part * 100.0);
        let recovery = self.judgement.recovery_ms.flatten().map(|ms| ms as f64);
        let bound = self.timing.recovery().as_millis() as f64;
        let mut recovered = timed(
            "outlives its leader: budget fully in use again",
            recovery,
            (0.0, bound),
            "ms",
        );
        // A short stall can delay the recovery, but only a stall at the very end can hide it.
        recovered.judged |= recovery.is_none()
            && self.judgement.pace >= MIN_PACE
            && self.final_pace >= MIN_PACE_OF_A_SECOND;
        vec![
            Finding::excess(
                "never above budget: largest excess of any window",
                self.judgement.over_admission,
            ),
            timed(
                "nothing wasted: worst utilisation of any split",
                percent,
                (UTILISATION, MORE),
                "%",
            ),
            timed(
                "follows the traffic: median of all moves",
                self.median_ticks(),
                (0.0, MEDIAN_TICKS),
                "ticks",
            ),
            timed(
                "follows the traffic: slowest move",
                self.worst_ticks(),
                (0.0, WORST_TICKS),
                "ticks",
            ),
            recovered,
        ]
    }

    /// Returns whether time-dependent figures can be judged.
    pub(super) fn kept_pace(&self) -> bool {
        self.judgement.pace >= MIN_PACE
            && self.lowest_pace >= MIN_PACE_OF_A_SECOND
            && self.longest_cpu_wait < MAX_CPU_WAIT
    }

    /// Returns the lowest utilisation of any split, or `None` if one could not be judged.
    fn worst_utilisation(&self) -> Option<f64> {
        let splits = self.judgement.phases.iter().map(|phase| phase.utilisation);
        splits
            .reduce(|worst, part| Some(worst?.min(part?)))
            .flatten()
    }

    /// Returns the median over all moves. A move without convergence counts as slowest.
    fn median_ticks(&self) -> Option<f64> {
        self.ticks_at(|moves| moves / 2)
    }

    fn worst_ticks(&self) -> Option<f64> {
        self.ticks_at(|moves| moves.saturating_sub(1))
    }

    /// Returns the 99th percentile of at least 100 moves; of fewer, the largest value.
    fn p99_ticks(&self) -> Option<f64> {
        self.ticks_at(|moves| moves.saturating_sub(1 + moves / 100))
    }

    /// Returns the value at an index of all moves, the quickest first.
    fn ticks_at(&self, index: impl Fn(usize) -> usize) -> Option<f64> {
        let shifts = self.judgement.shifts.iter();
        let ticks = shifts.map(|shift| shift.ticks.unwrap_or(f64::INFINITY));
        let mut ticks: Vec<f64> = ticks.collect();
        ticks.sort_by(f64::total_cmp);
        let found = ticks.get(index(ticks.len())).copied();
        found.filter(|ticks| ticks.is_finite())
    }

    /// Returns the figures as JSON.
    pub(crate) fn json(&self) -> Value {
        let judged = &self.judgement;
        let begin = judged.phases.first().map_or(0, |phase| phase.bins.start);
        let second = |bin: Bin| bin.saturating_sub(begin) as f64 / 1_000.0;
        let phase = |phase: &PhaseJudgement| {
            json!({
                "split": phase.label,
                "from_s": second(phase.bins.start),
                "to_s": second(phase.bins.end),
                "utilisation": phase.utilisation,
                "optimum": phase.optimum,
                "admitted": phase.admitted,
                "jain": phase.jain,
            })
        };
        let moves = judged.shifts.iter().map(
            |shift| json!({ "to": shift.label, "at_s": second(shift.seen), "ticks": shift.ticks }),
        );
        let settle = judged.settle.iter().map(|settle| {
            let (from, to) = (second(settle.bins.start), second(settle.bins.end));
            json!({ "from_s": from, "to_s": to, "why": settle.why })
        });
        let flood = json!({
            "clients_offered": self.flood.offered.clients,
            "clients_admitted": self.flood.admitted.clients,
            "flood_offered": self.flood.offered.flood,
            "flood_admitted": self.flood.admitted.flood,
            "over_admission": self.flood.over_admission,
            "utilisation": self.flood.utilisation,
            "pace": self.flood.pace,
            "cpu_wait_ms_longest": self.longest_cpu_wait_in_flood.as_millis(),
            "judged": self.flood_kept_pace(),
        });
        json!({
            "limit_rate": RATE,
            "offered": judged.offered,
            "admitted": judged.admitted,
            "over_admission": judged.over_admission,
            "utilisation": judged.utilisation,
            "utilisation_worst": self.worst_utilisation(),
            "convergence_ticks_p99": self.p99_ticks(),
            "convergence_ticks_median": self.median_ticks(),
            "convergence_ticks_worst": self.worst_ticks(),
            "shifts": judged.shifts.len(),
            "leader_changes": judged.leader_changes,
            "leader_recovery_ms": judged.recovery_ms.flatten(),
            "session_timeout_ms": self.timing.session.as_millis(),
            "lease_ms": self.timing.lease.as_millis(),
            "tick_ms": self.timing.tick.as_millis(),
            "phases": judged.phases.iter().map(phase).collect::<Vec<_>>(),
            "moves": moves.collect::<Vec<_>>(),
            "settle": settle.collect::<Vec<_>>(),
            "flood": flood,
            "wall_seconds": self.wall_seconds,
            "plot": self.plot,
            "pace": judged.pace,
            "pace_lowest": self.lowest_pace,
            "cpu_wait_ms_longest": self.longest_cpu_wait.as_millis(),
            "judged": self.kept_pace(),
            "passed": self.passed(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stage::judge::ShiftJudgement;

    fn figures(change: impl FnOnce(&mut Judgement)) -> Figures {
        let phase = |label: &str| PhaseJudgement {
            label: label.to_owned(),
            bins: 1_000..2_000,
            utilisation: Some(0.99),
            optimum: vec![RATE],
            admitted: vec![RATE],
            jain: 1.0,
        };
        let shift = |ticks| ShiftJudgement {
            label: String::new(),
            seen: 1_500,
            ticks: Some(ticks),
        };
        let mut judgement = Judgement {
            over_admission: 0.001,
            calm_ms: 0,
            utilisation: Some(0.99),
            offered: 3.0 * RATE,
            admitted: RATE,
            phases: vec![phase("a"), phase("b")],
            shifts: vec![shift(1.0), shift(2.0), shift(4.0)],
            settle: Vec::new(),
            recovery_ms: Some(Some(900)),
            leader_changes: 1,
            pace: 1.0,
        };
        change(&mut judgement);
        Figures {
            judgement,
            judges_times: true,
            lowest_pace: 1.0,
            final_pace: 1.0,
            longest_cpu_wait: Duration::ZERO,
            flood: flood::Judgement {
                offered: flood::ByClass {
                    clients: 9_000.0,
                    flood: 81_000.0,
                },
                admitted: flood::ByClass {
                    clients: 9_000.0,
                    flood: 21_000.0,
                },
                over_admission: 0.0,
                utilisation: 1.0,
                pace: 1.0,
            },
            longest_cpu_wait_in_flood: Duration::ZERO,
            timing: Timing::default(),
            plot: PathBuf::new(),
            wall_seconds: 40.0,
        }
    }

    #[test]
    fn good_figures_pass_with_one_line_each() {
        let figures = figures(|_| ());
        assert!(figures.passed());
        let text = figures.json().to_string();
        assert_eq!(text.lines().count(), 1);
        let json = figures.json();
        for key in [
            "limit_rate",
            "offered",
            "admitted",
            "over_admission",
            "utilisation",
            "convergence_ticks_p99",
            "shifts",
            "leader_changes",
        ] {
            assert!(json[key].is_number(), "{key}: {}", json[key]);
        }
        assert_eq!(json["convergence_ticks_p99"], 4.0);
        assert_eq!(json["convergence_ticks_median"], 2.0);
    }

    #[test]
    fn a_slow_machine_does_not_excuse_a_broken_promise() {
        let late = figures(|judged| {
            judged.pace = 0.9;
            judged.shifts[0].ticks = None;
            judged.recovery_ms = Some(None);
        });
        assert!(late.passed() && !late.kept_pace());
        let broken = figures(|judged| {
            judged.pace = 0.9;
            judged.over_admission = 0.006;
        });
        assert!(!broken.passed());
    }

    #[test]
    fn one_stall_excuses_times_but_no_excess() {
        let stalled = |change: fn(&mut Judgement)| Figures {
            lowest_pace: 0.9,
            ..figures(change)
        };
        assert!(stalled(|judged| judged.shifts[0].ticks = Some(9.0)).passed());
        assert!(!stalled(|judged| judged.over_admission = 0.006).passed());
    }

    #[test]
    fn a_daemon_without_a_processor_excuses_times_only() {
        let passes = |wait_ms, change: fn(&mut Judgement)| {
            let longest_cpu_wait = Duration::from_millis(wait_ms);
            Figures {
                longest_cpu_wait,
                ..figures(change)
            }
            .passed()
        };
        let late = |judged: &mut Judgement| judged.phases[0].utilisation = Some(0.945);
        assert!(!passes(399, late));
        assert!(passes(400, late));
        assert!(!passes(400, |judged| judged.over_admission = 0.006));
        assert!(!passes(400, |judged| judged.recovery_ms = Some(None)));
    }

    #[test]
    fn only_a_stall_at_the_end_excuses_a_missing_recovery() {
        let stalled = |final_pace| Figures {
            lowest_pace: 0.9,
            final_pace,
            ..figures(|judged| judged.recovery_ms = Some(None))
        };
        assert!(!stalled(1.0).passed());
        assert!(stalled(0.9).passed());
    }

    #[test]
    fn a_slow_machine_excuses_only_small_losses_in_the_flood() {
        // The results on a fast and on a slow machine.
        let passes = |change: fn(&mut flood::Judgement)| {
            [1.0, 0.9].map(|pace| {
                let mut figures = figures(|_| ());
                figures.flood.pace = pace;
                change(&mut figures.flood);
                figures.passed()
            })
        };
        assert_eq!(passes(|flood| flood.over_admission = 0.006), [false, false]);
        assert_eq!(passes(|flood| flood.utilisation = 0.96), [false, true]);
        assert_eq!(
            passes(|flood| flood.admitted.clients = 8_900.0),
            [false, true]
        );
        assert_eq!(
            passes(|flood| flood.admitted.clients = 3_000.0),
            [false, false]
        );
        let on_floors = |flood: &mut flood::Judgement| {
            flood.utilisation = 0.015;
            flood.admitted.clients = 450.0;
        };
        assert_eq!(passes(on_floors), [false, true]);
        let on_floors_without_preference = |flood: &mut flood::Judgement| {
            flood.utilisation = 0.015;
            flood.admitted.clients = 45.0;
        };
        assert_eq!(passes(on_floors_without_preference), [false, false]);
        let all_dropped = |flood: &mut flood::Judgement| {
            flood.utilisation = 0.0;
            flood.admitted.clients = 0.0;
        };
        assert_eq!(passes(all_dropped), [false, false]);
    }

    #[test]
    fn without_times_only_times_are_excused() {
        let passes = |change: fn(&mut Judgement)| {
            Figures {
                judges_times: false,
                ..figures(change)
            }
            .passed()
        };
        assert!(passes(|judged| judged.shifts[0].ticks = Some(9.0)));
        assert!(passes(|judged| judged.recovery_ms = Some(Some(4_000))));
        assert!(!passes(|judged| judged.recovery_ms = Some(None)));
        assert!(!passes(|judged| judged.shifts[0].ticks = None));
        assert!(!passes(|judged| judged.phases[0].utilisation = Some(0.9)));
        assert!(!passes(|judged| judged.over_admission = 0.006));
    }

    #[test]
    fn each_figure_can_fail() {
        let changes: [fn(&mut Judgement); 8] = [
            |judged| judged.over_admission = 0.006,
            |judged| judged.phases[1].utilisation = Some(0.96),
            |judged| judged.phases[1].utilisation = None,
            |judged| judged.shifts[1].ticks = Some(3.5),
            |judged| judged.shifts[0].ticks = Some(5.1),
            |judged| judged.shifts[0].ticks = None,
            |judged| judged.recovery_ms = Some(Some(3_600)),
            |judged| judged.recovery_ms = Some(None),
        ];
        for (number, change) in changes.into_iter().enumerate() {
            assert!(!figures(change).passed(), "change {number} went unnoticed");
        }
    }
}
