//! Measurement of one row: a fleet of one size for some ticks.

use std::{fmt, time::Duration};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::{fleet::Fleet, processor::resident_mib};

/// Ticks until every node has a share.
const WARM_UP: usize = 15;
/// Further ticks until all partitions have their owners and backups.
const WARM_UP_OF_GATES: usize = 30;
/// Ticks between two moves of hot demand.
const SHIFT_EVERY: usize = 20;
/// Maximum distance of a settled share from its optimum, as a part of the rate.
const TOLERANCE: f64 = 0.05;
/// Number of limits whose shares are checked.
const WATCHED: usize = 5;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    pub(crate) limits: usize,
    pub(crate) changing: u32,
    pub(crate) ticks: usize,
    pub(crate) has_gates: bool,
    pub(crate) has_tls: bool,
}

/// Results of a row.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Row {
    /// `grpc` for real streams on loopback in real time, `simulated` for messages without a network.
    pub(crate) transport: String,
    pub(crate) nodes: usize,
    pub(crate) limits: usize,
    /// Percentage of pairs of node and limit whose demand changes in each tick.
    pub(crate) changing: u32,
    /// Period of reports and plans at the end, which a busy leader lengthens.
    pub(crate) period_ms: f64,
    pub(crate) tick_ms_p50: f64,
    /// CPU time of one core. Simulated: from encoded reports to encoded proposals. Over gRPC: from decoded
    /// reports to proposals in their streams; the rest is in `leader_cores`.
    pub(crate) tick_ms_p99: f64,
    /// CPU time for the rest of a tick: acknowledgements, commits and further proposals.
    pub(crate) answers_ms_p99: f64,
    /// Messages of a non-voter in both directions, in bytes a second; `None` if there is none.
    pub(crate) bytes_per_node_s: Option<f64>,
    /// Messages of a voter other than the leader, in bytes a second.
    pub(crate) bytes_per_voter_s: Option<f64>,
    /// Largest value over the few changes of demand; `None` over gRPC.
    pub(crate) convergence_ticks_p99: Option<usize>,
    pub(crate) shifts: usize,
    /// Memory of the whole process, including all nodes.
    pub(crate) resident_mib: f64,
    /// Over gRPC: part of the ticks whose proposals were all committed at every node before the next tick was
    /// due. Ticks that the leader skipped count as missed.
    pub(crate) committed_share: Option<f64>,
    /// Over gRPC: time from a proposal until the last node has received its commit.
    pub(crate) commit_ms_p50: Option<f64>,
    pub(crate) commit_ms_p99: Option<f64>,
    /// Over gRPC: CPU seconds a second of the leader's thread, including all streams.
    pub(crate) leader_cores: Option<f64>,
    /// Over gRPC: CPU seconds a second of the process, including all nodes.
    pub(crate) processor_cores: Option<f64>,
    /// Over gRPC: seconds a second in which threads were ready but had no processor. If this is high, other
    /// work on the machine has affected all times.
    pub(crate) waited_cores: Option<f64>,
    /// Over gRPC: reason why two cores cannot carry this setting; `None` if they can.
    pub(crate) shortfall: Option<String>,
}

impl Row {
    pub(crate) const HEADING: &str = "over      nodes limits changing  period ms  tick p50   p99 ms  answers p99  B/s a node  B/s a voter  ticks to converge   MiB  committed  commit p99 ms  cores: leader  all  waiting";
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |number: Option<f64>, digits: usize| {
            number.map_or("-".into(), |number| format!("{number:.digits$}"))
        };
        write!(
            f,
            "{:<9} {:>5} {:>6} {:>7}%  {:>9}  {:>8.2} {:>8.2}  {:>11.2}  {:>10}  {:>11}  {:>17}  {:>4.0}  {:>8}%  {:>13}  {:>13}  {:>3}  {:>7}",
            self.transport,
            self.nodes,
            self.limits,
            self.changing,
            self.period_ms,
            self.tick_ms_p50,
            self.tick_ms_p99,
            self.answers_ms_p99,
            shown(self.bytes_per_node_s, 0),
            shown(self.bytes_per_voter_s, 0),
            self.convergence_ticks_p99
                .map_or("-".into(), |ticks| ticks.to_string()),
            self.resident_mib,
            shown(self.committed_share.map(|share| 100.0 * share), 1),
            shown(self.commit_ms_p99, 1),
            shown(self.leader_cores, 2),
            shown(self.processor_cores, 2),
            shown(self.waited_cores, 2),
        )
    }
}

pub(crate) fn measure(plan: &Plan) -> Result<Row> {
    let mut fleet = Fleet::new(plan.nodes, plan.limits, plan.changing);
    let mut warm_up = WARM_UP;
    if plan.has_gates {
        fleet.start_gates();
        warm_up += WARM_UP_OF_GATES;
    }
    for _ in 0..warm_up {
        fleet.tick()?;
    }
    ensure!(
        !plan.has_gates || fleet.has_spread_partitions(),
        "the partitions still move"
    );
    let (voters_before, others_before) = fleet.bytes();
    let (mut ticks, mut answers) = (Vec::new(), Vec::new());
    for _ in 0..plan.ticks {
        let taken = fleet.tick()?;
        ticks.extend(taken.tick);
        answers.push(taken.answers);
    }
    let (voters, others) = fleet.bytes();
    let seconds = plan.ticks as f64 / 10.0;
    let rate = |before: &[u64], after: &[u64]| {
        let bytes = after.iter().sum::<u64>() - before.iter().sum::<u64>();
        (!after.is_empty()).then(|| bytes as f64 / after.len() as f64 / seconds)
    };
    let converged = converge(&mut fleet, plan)?;
    Ok(Row {
        transport: "simulated".to_owned(),
        nodes: plan.nodes,
        limits: plan.limits,
        changing: plan.changing,
        period_ms: fleet.period().as_secs_f64() * 1e3,
        tick_ms_p50: percentile(&mut ticks, 50),
        tick_ms_p99: percentile(&mut ticks, 99),
        answers_ms_p99: percentile(&mut answers, 99),
        bytes_per_node_s: rate(&others_before, &others),
        bytes_per_voter_s: rate(&voters_before, &voters),
        convergence_ticks_p99: converged.iter().copied().max(),
        shifts: converged.len(),
        resident_mib: round(resident_mib()),
        committed_share: None,
        commit_ms_p50: None,
        commit_ms_p99: None,
        leader_cores: None,
        processor_cores: None,
        waited_cores: None,
        shortfall: None,
    })
}

/// Returns the ticks from each change of demand until shares have followed. A fleet of one has no shares.
fn converge(fleet: &mut Fleet, plan: &Plan) -> Result<Vec<usize>> {
    let watched = plan.limits.min(WATCHED);
    let mut converged = Vec::new();
    if plan.nodes < 2 {
        return Ok(converged);
    }
    for _ in 0..(plan.ticks / SHIFT_EVERY).clamp(1, 5) {
        fleet.load.shift();
        let mut ticks = 0;
        loop {
            fleet.tick()?;
            ticks += 1;
            if ticks >= SHIFT_EVERY || (0..watched).all(|limit| fleet.distance(limit) <= TOLERANCE)
            {
                break;
            }
        }
        converged.push(ticks);
    }
    Ok(converged)
}

/// Returns a percentile in milliseconds: with fewer than a hundred values the p99 is the largest, without
/// values it is NaN.
pub(crate) fn percentile(times: &mut [Duration], percent: usize) -> f64 {
    if times.is_empty() {
        return f64::NAN;
    }
    times.sort_unstable();
    let rank = (times.len() * percent).div_ceil(100).clamp(1, times.len());
    round(times[rank - 1].as_secs_f64() * 1e3)
}

/// Rounds to three decimals.
pub(crate) fn round(number: f64) -> f64 {
    (number * 1e3).round() / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_fleet_is_measured() {
        let row = measure(&Plan {
            nodes: 9,
            limits: 3,
            changing: 0,
            ticks: 20,
            has_gates: true,
            has_tls: false,
        })
        .unwrap();
        // The first row after a silence is a mean over the silence; the second has the current rate.
        assert_eq!(row.convergence_ticks_p99, Some(2));
        let (node, voter) = (
            row.bytes_per_node_s.unwrap(),
            row.bytes_per_voter_s.unwrap(),
        );
        assert!(100.0 < node && node < voter, "{node} {voter}");
        assert!(row.tick_ms_p99 > 0.0 && row.tick_ms_p99 >= row.tick_ms_p50);
    }

    #[test]
    fn a_percentile_of_few_values_is_the_largest() {
        let mut times: Vec<_> = (1..=99).map(Duration::from_millis).collect();
        assert!((percentile(&mut times, 99) - 99.0).abs() < 1e-9);
        assert!((percentile(&mut times, 50) - 50.0).abs() < 1e-9);
    }
}
