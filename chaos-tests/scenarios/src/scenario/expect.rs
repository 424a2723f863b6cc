//! Expected results of scenarios, and their evaluation from a recording. No I/O.

use std::{ops::Range, time::Duration};

use super::{hot, testbed};
use crate::{
    finding::{Finding, MORE, figure},
    fleet::Timing,
    oracle::{
        convergence_ticks, max_min, over_admission, possible_by_host, possible_without_burst,
        recovery_bins,
    },
    series::{Bin, Series},
    stage::{
        self, Episode, FULLY_IN_USE, Fault, Judgement, LimitUnderTest, MIN_PACE, Recording,
        Settling, TimelineEvent,
    },
};

/// Tolerance for a host's rate on its floor, which covers the last burst and the edges of bins.
const FLOOR_TOLERANCE: f64 = 0.15;
/// Minimum number of lost events that proves a full ring.
const MIN_EVENTS_LOST: f64 = 1_000.0;
/// Window in which a fall to the floor is detected.
const FALL_WINDOW: Bin = 100;
/// Minimum length of an interval for a rate.
const MIN_INTERVAL: u64 = 300;

/// An expected result. Every scenario also expects that the budget is never exceeded.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Expect {
    /// Minimum part of the possible packets that is admitted, outside the settle intervals.
    Utilisation(f64),
    /// Maximum time from this edge of each fault until the budget is fully in use.
    Recovery(Edge, Duration),
    /// The hosts that this fault affects are on their floors within this time, until its end.
    OnFloor(usize, Duration),
    /// The hosts that this fault affects admit nothing from this time after it until the end of the run.
    GivenBack(usize, Duration),
    /// All hosts are on their floors within this time of the fault, until all faults have ended.
    AllOnFloor(usize, Duration),
    /// Maximum number of ticks from the end of this fault until all shares are near their optimum.
    Back(usize, f64),
    /// Maximum number of ticks until the budget is fully in use and all shares are near their optimum,
    /// counted from when the ZooKeeper servers report a quorum after the last fault.
    FullOnceQuorum(f64),
    /// Maximum number of ticks until all shares are near their optimum, after each change of traffic.
    Convergence(f64),
    /// No host has a gap of more than 300 ms between commits. Hosts without samples at both ends of the run
    /// are not measured.
    NoMissedTick,
    /// No unaffected host falls to its floor. If all hosts were affected, this is not measured.
    NobodyElseFalls,
    /// No host falls to its floor, affected or not.
    NobodyFalls,
    /// Minimum admitted part of the possible packets in every window of this many milliseconds, from the
    /// first fault on.
    NeverUnder(f64, u64),
    /// Minimum and maximum number of changes of leader.
    LeaderChanges(usize, usize),
    /// This rate is the budget from one lease after the fault until the next fault.
    BudgetAfter(usize, f64),
    /// TCP flows stay within their limit.
    Flows,
    /// TCP flows use at least this part of their limit.
    FlowsUse(f64),
    /// Minimum of Jain's index of the shares, outside the settle intervals.
    Fair(f64),
    /// The data plane of the host that this fault affects counts events lost to a full ring.
    RingFull(usize),
    /// The source of the strict keyed limit never exceeds its rate and burst over all hosts.
    StrictKey,
    /// The source of the elastic keyed limit never exceeds rate, burst and excess after it was merged.
    ElasticKey,
    /// Both sources get at least this part of their rates in every second outside the settle intervals.
    KeysUse(f64),
    /// No running gate refuses a request. The recording has packets only, so the scenario judges this.
    NoRefusal,
}

/// One end of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edge {
    Begin,
    End,
}

/// Evaluates a recording.
pub(super) fn judge(
    recording: &Recording,
    limit: &LimitUnderTest,
    timing: &Timing,
    settling: Settling,
    expected: &[Expect],
) -> (Judgement, Vec<Finding>) {
    let judgement = stage::judge(recording, limit, timing, settling);
    let examiner = Evaluation {
        recording,
        limit,
        timing,
        episodes: recording.episodes(),
        offered: recording.offered(),
        admitted: recording.admitted(),
        judgement: &judgement,
    };
    let over = Finding::excess(figure::OVER_ADMISSION, judgement.over_admission);
    let mut findings = vec![over];
    for expect in expected {
        findings.extend(examiner.examine(*expect));
    }
    (judgement, findings)
}

struct Evaluation<'a> {
    recording: &'a Recording,
    limit: &'a LimitUnderTest,
    timing: &'a Timing,
    episodes: Vec<Episode>,
    offered: Series,
    admitted: Series,
    judgement: &'a Judgement,
}

impl Evaluation<'_> {
    /// Returns a finding that is not judged if the machine was too slow.
    fn finding(
        &self,
        what: impl Into<String>,
        measured: Option<f64>,
        bar: (f64, f64),
        unit: &'static str,
    ) -> Finding {
        Finding {
            judged: self.recording.pace() >= MIN_PACE,
            ..Finding::new(what, measured, bar, unit)
        }
    }

    fn examine(&self, expect: Expect) -> Vec<Finding> {
        match expect {
            Expect::OnFloor(episode, within) => self.on_floor(episode, within, false),
            Expect::AllOnFloor(episode, within) => self.on_floor(episode, within, true),
            Expect::FullOnceQuorum(ticks) => self.full_once_quorum(ticks),
            Expect::KeysUse(least) => [0, 1].map(|key| self.key_use(key, least)).to_vec(),
            Expect::NoRefusal => Vec::new(),
            other => vec![self.examine_one(other)],
        }
    }

    fn examine_one(&self, expect: Expect) -> Finding {
        match expect {
            Expect::Utilisation(least) => self.finding(
                figure::UTILISATION,
                self.judgement.utilisation,
                (least, MORE),
                "of 1",
            ),
            Expect::Recovery(edge, within) => self.finding(
                figure::RECOVERY,
                self.recovery(edge).map(|bins| bins as f64),
                (0.0, within.as_millis() as f64),
                "ms",
            ),
            Expect::Back(episode, ticks) => self.finding(
                "shares are back after the fault",
                self.episodes
                    .get(episode)
                    .and_then(|episode| self.settled(episode.in_force.end, episode.bins.end)),
                (0.0, ticks),
                "ticks",
            ),
            Expect::Convergence(ticks) => {
                let shifts = &self.judgement.shifts;
                let worst = shifts.iter().map(|shift| shift.ticks);
                let worst = worst.collect::<Option<Vec<f64>>>();
                self.finding(
                    "shares follow the traffic",
                    worst.map(|ticks| ticks.into_iter().fold(0.0, f64::max)),
                    (0.0, ticks),
                    "ticks",
                )
            }
            Expect::NoMissedTick => {
                let missed = self.count(|_| true, |samples| samples.gaps);
                self.finding("missed ticks", missed, (0.0, 0.0), "ticks")
            }
            Expect::NobodyElseFalls => {
                let is_hit = |host: usize| self.episodes.iter().any(|e| e.hosts.contains(&host));
                let falls = self.count(|host| !is_hit(host), |samples| samples.falls);
                let what = "other hosts that fell to their floors";
                self.finding(what, falls, (0.0, 0.0), "falls")
            }
            Expect::NobodyFalls => {
                let falls = self.count(|_| true, |samples| samples.falls);
                self.finding(
                    "hosts that fell to their floors",
                    falls,
                    (0.0, 0.0),
                    "falls",
                )
            }
            Expect::NeverUnder(part, window) => self.finding(
                "lowest admitted part of any window",
                self.lowest(window),
                (part, MORE),
                "of 1",
            ),
            Expect::LeaderChanges(least, most) => self.finding(
                "changes of leader",
                Some(self.judgement.leader_changes as f64),
                (least as f64, most as f64),
                "changes",
            ),
            Expect::BudgetAfter(episode, rate) => self.budget_after(episode, rate),
            Expect::FlowsUse(least) => {
                let begin = self.recording.events.first().map_or(0, |event| event.bin);
                let rate = self.flows().rate(begin..self.recording.end);
                let part = rate / testbed::flow_budget().rate;
                self.finding(
                    "utilisation of the flows' budget",
                    Some(part),
                    (least, MORE),
                    "of 1",
                )
            }
            Expect::Flows => {
                let flows = self.flows();
                let any = flows.sum(flows.span()) > 0;
                let over = any.then(|| over_admission(&flows, &testbed::flow_budget()));
                Finding::excess("flows never above their budget", over)
            }
            Expect::Fair(least) => {
                let judged = self.judgement.phases.iter();
                let calm = judged.filter(|phase| phase.utilisation.is_some());
                self.finding(
                    "fairness (Jain)",
                    calm.map(|phase| phase.jain).reduce(f64::min),
                    (least, MORE),
                    "of 1",
                )
            }
            Expect::RingFull(episode) => self.ring_full(episode),
            Expect::GivenBack(episode, within) => {
                let admitted = self.episodes.get(episode).map(|episode| {
                    let rest = episode.in_force.start + bins(within)..self.recording.end;
                    let hit = episode.hosts.iter();
                    hit.map(|host| self.recording.hosts[*host].admitted.sum(rest.clone()))
                        .sum::<u64>()
                });
                let what = "packets admitted after the budget was given back";
                Finding::new(what, admitted.map(|sum| sum as f64), (0.0, 0.0), "packets")
            }
            Expect::StrictKey => Finding::excess(
                "strict source never above its rate",
                hot::strict_excess(&self.key(0), &testbed::key_budget()),
            ),
            Expect::ElasticKey => {
                let (members, run) = (self.recording.hosts.len(), self.run());
                let budget = testbed::key_budget();
                let excess = hot::elastic_excess(&self.key(1), &budget, members, &run);
                Finding::excess("merged elastic source never above its excess", excess)
            }
            Expect::OnFloor(..)
            | Expect::AllOnFloor(..)
            | Expect::FullOnceQuorum(_)
            | Expect::NoRefusal
            | Expect::KeysUse(_) => unreachable!("these have several findings"),
        }
    }

    fn run(&self) -> Range<Bin> {
        let begin = self.recording.events.first().map_or(0, |event| event.bin);
        begin..self.recording.end
    }

    /// Returns the packets of a hot source over all hosts.
    fn key(&self, key: usize) -> Series {
        let hosts = self.recording.hosts.iter();
        Series::total(
            hosts
                .filter_map(|host| host.keys.get(key))
                .collect::<Vec<_>>(),
        )
    }

    fn key_use(&self, key: usize, least: f64) -> Finding {
        let settle = self
            .judgement
            .settle
            .iter()
            .map(|settle| settle.bins.clone());
        let settle: Vec<Range<Bin>> = settle.collect();
        let rate = testbed::key_budget().rate;
        let measured = hot::least_use(&self.key(key), rate, &self.run(), &settle);
        let name = ["strict", "elastic"][key];
        let what = format!("{name} source: lowest part of its rate in any second");
        self.finding(what, measured, (least, MORE), "of 1")
    }

    /// Checks the kernel's own counter, which outlives daemons.
    fn ring_full(&self, episode: usize) -> Finding {
        let hit = self
            .episodes
            .get(episode)
            .and_then(|episode| episode.hosts.first());
        let heard = hit.filter(|host| self.recording.was_heard(**host));
        let lost = heard.map(|host| {
            self.recording
                .grew(*host, &self.run(), |samples| samples.events_lost)
        });
        Finding::new(
            "events lost to a full ring",
            lost.map(|lost| lost as f64),
            (MIN_EVENTS_LOST, MORE),
            "events",
        )
    }

    /// Returns the increase of a counter over the chosen hosts; `None` if a host was not sampled or none is
    /// chosen.
    fn count(
        &self,
        hosts: impl Fn(usize) -> bool,
        what: fn(&stage::DaemonSample) -> u64,
    ) -> Option<f64> {
        let hosts = (0..self.recording.hosts.len()).filter(|host| hosts(*host));
        let hosts: Vec<usize> = hosts.collect();
        let is_known = |host: &usize| self.recording.was_heard(*host);
        let grown = hosts
            .iter()
            .map(|host| self.recording.grew(*host, &self.run(), what));
        let sum = grown.sum::<u64>() as f64;
        (!hosts.is_empty() && hosts.iter().all(is_known)).then_some(sum)
    }

    fn flows(&self) -> Series {
        let flows = self.recording.hosts.iter().map(|host| &host.flows);
        Series::total(flows.collect::<Vec<_>>())
    }

    /// Measures from the moment at which the ZooKeeper servers report a quorum. The time that Weir's clients
    /// need to reconnect counts as Weir's own delay.
    fn full_once_quorum(&self, ticks: f64) -> Vec<Finding> {
        let last = self.episodes.iter().map(|episode| episode.bins.end).max();
        let quorum = self.recording.quorum_since().filter(|_| last.is_some());
        let end = self.recording.end;
        let full = quorum.and_then(|from| self.recovered(from, from..end));
        let tick = bins(self.timing.tick) as f64;
        vec![
            self.finding(
                "budget fully in use once ZooKeeper has a quorum",
                full.map(|bins| bins as f64 / tick),
                (0.0, ticks),
                "ticks",
            ),
            self.finding(
                "shares are back once ZooKeeper has a quorum",
                // Without an election, the last sample without a quorum precedes the end of the fault.
                quorum.and_then(|from| self.settled(from, from.max(last?))),
                (0.0, ticks),
                "ticks",
            ),
        ]
    }

    /// Returns the longest recovery of all faults; `None` if the budget was not fully in use after one.
    fn recovery(&self, edge: Edge) -> Option<u64> {
        let measured = self.episodes.iter().map(|episode| {
            let from = match edge {
                Edge::Begin => episode.bins.start,
                Edge::End => episode.in_force.end,
            };
            self.recovered(from, from..self.boundary(from, episode))
        });
        measured.collect::<Option<Vec<u64>>>()?.into_iter().max()
    }

    /// Returns the bins from the start of an interval until the budget is fully in use for the rest of it.
    fn recovered(&self, from: Bin, stretch: Range<Bin>) -> Option<u64> {
        // Start earlier, so that the ideal bucket has the right level.
        let reckoned = from.saturating_sub(MIN_INTERVAL)..stretch.end;
        let possible = possible_without_burst(&self.offered, reckoned, self.usable(from));
        let tick = bins(self.timing.tick);
        recovery_bins(
            &self.admitted,
            &possible,
            FULLY_IN_USE,
            tick,
            stretch.start,
            stretch.end,
        )
    }

    /// Returns the time of the next action or the end of the run.
    fn boundary(&self, from: Bin, episode: &Episode) -> Bin {
        let shaped = self.recording.events.iter().filter_map(|event| {
            matches!(event.what, TimelineEvent::Shaped { .. }).then_some(event.bin)
        });
        let others = self.episodes.iter().filter(|other| *other != episode);
        let others = others.flat_map(|other| [other.bins.start, other.bins.end]);
        let next = shaped.chain(others).filter(|bin| *bin > from).min();
        next.unwrap_or(self.recording.end).min(self.recording.end)
    }

    /// Returns the offered rate of every host at a time.
    fn rates(&self, at: Bin) -> &[f64] {
        let shaped = self
            .recording
            .events
            .iter()
            .filter_map(|event| match &event.what {
                TimelineEvent::Shaped { rates, .. } if event.bin <= at => Some(rates.as_slice()),
                _ => None,
            });
        shaped.fold(&[], |_, rates| rates)
    }

    /// Returns the current budget less the floors of idle members.
    fn usable(&self, at: Bin) -> f64 {
        stage::usable_rate(self.recording, self.limit, self.rates(at), at)
    }

    /// Returns the ticks until all shares are at their optimum. The measurement ends at the first event after
    /// `last`.
    fn settled(&self, from: Bin, last: Bin) -> Option<f64> {
        let rates = self.rates(from);
        let optimum = max_min(self.usable(from), rates, &vec![1.0; rates.len()]);
        let end = self
            .recording
            .events
            .iter()
            .map(|event| event.bin)
            .filter(|bin| *bin > last)
            .min()
            .unwrap_or(self.recording.end);
        let hosts = &self.recording.hosts;
        let offered: Vec<Series> = hosts.iter().map(|host| host.offered.clone()).collect();
        let reckoned = from.saturating_sub(MIN_INTERVAL)..end;
        let possible = possible_by_host(&offered, reckoned, &optimum, &self.limit.budget);
        let admitted: Vec<Series> = hosts.iter().map(|host| host.admitted.clone()).collect();
        let (rate, tick) = (self.limit.budget.rate, bins(self.timing.tick));
        convergence_ticks(&admitted, &possible, &optimum, rate, tick, from, end)
    }

    /// Returns two findings: the time until the last affected host is on its floor, and the rate that differs
    /// most from the floor after `within`.
    fn on_floor(&self, episode: usize, within: Duration, all: bool) -> Vec<Finding> {
        let found = self.episodes.get(episode);
        let stretch = found.map(|episode| {
            let last = self.episodes.iter().map(|other| other.in_force.end).max();
            let end = last.filter(|_| all).unwrap_or(episode.in_force.end);
            episode.in_force.start..end
        });
        let hosts: Vec<usize> = match found {
            Some(episode) if !all => episode.hosts.clone(),
            _ => (0..self.recording.hosts.len()).collect(),
        };
        let floor = self.limit.floor;
        let fell = stretch.clone().and_then(|stretch| {
            let admitted = hosts
                .iter()
                .map(|host| &self.recording.hosts[*host].admitted);
            let fell = admitted.map(|host| fell_within(host, floor, &stretch));
            fell.collect::<Option<Vec<u64>>>()?.into_iter().max()
        });
        let rate = stretch.and_then(|stretch| {
            let stretch = stretch.start + bins(within)..stretch.end;
            let is_long = stretch.end.saturating_sub(stretch.start) >= MIN_INTERVAL;
            let furthest = |a: f64, b: f64| {
                if (a - floor).abs() > (b - floor).abs() {
                    a
                } else {
                    b
                }
            };
            let rates = hosts.iter().map(|host| self.rate_of(*host, &stretch));
            rates.reduce(furthest).filter(|_| is_long)
        });
        let whom = if all { "all hosts" } else { "affected hosts" };
        vec![
            self.finding(
                format!("{whom}: time until they are on their floors"),
                fell.map(|bins| bins as f64),
                (0.0, within.as_millis() as f64),
                "ms",
            ),
            self.finding(
                format!("{whom}: rate on their floors"),
                rate,
                (
                    floor * (1.0 - FLOOR_TOLERANCE),
                    floor * (1.0 + FLOOR_TOLERANCE),
                ),
                "packets/s",
            ),
        ]
    }

    fn rate_of(&self, host: usize, bins: &Range<Bin>) -> f64 {
        self.recording.hosts[host].admitted.rate(bins.clone())
    }

    fn lowest(&self, window: u64) -> Option<f64> {
        let first = self.episodes.first()?.bins.start;
        let possible = possible_without_burst(
            &self.offered,
            first.saturating_sub(MIN_INTERVAL)..self.recording.end,
            self.usable(first),
        );
        let windows = first..self.recording.end.saturating_sub(window);
        let part = |bin: Bin| {
            let window = bin..bin + window;
            self.admitted.sum(window.clone()) as f64 / possible.sum(window) as f64
        };
        windows
            .map(part)
            .filter(|part| part.is_finite())
            .reduce(f64::min)
    }

    fn budget_after(&self, episode: usize, rate: f64) -> Finding {
        let measured = self.episodes.get(episode).map(|found| {
            let begin = found.bins.start + bins(self.timing.lease);
            let next = self.episodes.iter().map(|other| other.bins.start);
            let next = next.filter(|bin| *bin > found.bins.start).min();
            let end = match found.fault {
                // A change on trial is undone at its end, not earlier.
                Fault::Trial { within, .. } => found.bins.start + bins(within),
                _ => next.unwrap_or(self.recording.end),
            };
            let stretch = begin..end;
            over_admission(&self.admitted.part(&stretch), &testbed::budget(rate))
        });
        Finding::excess("never above the new budget after one lease", measured)
    }
}

/// Returns the bins until a host stays on its floor for the rest of an interval: no later window of a tenth
/// of a second admits more than 1.5 times the floor. Returns `None` if the host is not on its floor at the
/// end.
fn fell_within(admitted: &Series, floor: f64, stretch: &Range<Bin>) -> Option<u64> {
    let most = 1.5 * floor * FALL_WINDOW as f64 / 1e3;
    let starts = stretch.start..stretch.end.saturating_sub(FALL_WINDOW);
    let is_above = |start: &Bin| admitted.sum(*start..start + FALL_WINDOW) as f64 > most;
    let above = starts.clone().rev().find(is_above);
    match above {
        None if starts.is_empty() => None,
        None => Some(0),
        Some(last) if last + 1 >= starts.end => None,
        Some(last) => Some(last + 1 - starts.start),
    }
}

fn bins(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("timings are short")
}

#[cfg(test)]
mod tests;
