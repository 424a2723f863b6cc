//! Difference encoding of reports.

use std::collections::BTreeMap;

use weir_model::{
    LimitId, Nanos,
    message::{FromNode, LimitReport, Report},
    partition::HostGates,
    prefetch::{BATCH_SIZE, fetch},
};

use super::{
    super::{keys::heavy_keys, v1},
    column::{at as at_row, check_lengths, gaps, pack_amount, rows, trim_zeros, unpack_amount},
};
use crate::{
    MAX_ROWS,
    error::WireError,
    partitions::{decode_gates, encode_gates},
};

const FIELD: &str = "from_node.report_change";

/// The common state of both ends: the last report without its rows, and the last row of every
/// limit.
#[derive(Clone, Debug)]
struct StreamState {
    report: Report,
    rows: Vec<LimitReport>,
    number_of: BTreeMap<LimitId, usize>,
    /// The most common end of grants in the last report that had rows.
    ends: Nanos,
}

/// A node's end.
#[derive(Clone, Debug, Default)]
pub struct ReportEncoder {
    known: Option<StreamState>,
}

/// The leader's end.
#[derive(Clone, Debug, Default)]
pub struct ReportDecoder {
    known: Option<StreamState>,
}

impl ReportEncoder {
    /// Encodes a message.
    pub fn encode(&mut self, message: FromNode) -> v1::FromNode {
        let FromNode::Report(report) = message else {
            return message.into();
        };
        let change = self.known.as_mut().and_then(|known| known.change(&report));
        if let Some(change) = change {
            return v1::FromNode {
                message: Some(v1::from_node::Message::ReportChange(change)),
            };
        }
        store_report(&mut self.known, &report);
        FromNode::Report(report).into()
    }
}

impl ReportDecoder {
    /// Decodes a message.
    ///
    /// # Errors
    ///
    /// If a correct node's encoder cannot have sent it. The stream must end then.
    pub fn decode(&mut self, wire: v1::FromNode) -> Result<FromNode, WireError> {
        match wire.message {
            Some(v1::from_node::Message::ReportChange(change)) => {
                let known = self.known.as_mut();
                let known = known.ok_or(WireError::UnknownBase { field: FIELD })?;
                known.apply(&change).map(FromNode::Report)
            }
            message => {
                let message = FromNode::try_from(v1::FromNode { message })?;
                if let FromNode::Report(report) = &message {
                    store_report(&mut self.known, report);
                }
                Ok(message)
            }
        }
    }
}

/// Makes a whole report the last one of the stream. Both ends do the same.
fn store_report(known: &mut Option<StreamState>, report: &Report) {
    let head = Report {
        limits: Vec::new(),
        heavy: Vec::new(),
        gates: HostGates::default(),
        ..report.clone()
    };
    // A report can contain all limits of a policy. If a node keeps adding new ones, the state
    // restarts.
    let has_room = |known: &StreamState| known.rows.len() + report.limits.len() <= 2 * MAX_ROWS;
    let known = match known {
        Some(known) if known.report.policy == report.policy && has_room(known) => known,
        known => known.insert(StreamState {
            report: head.clone(),
            rows: Vec::new(),
            number_of: BTreeMap::new(),
            ends: Nanos::ZERO,
        }),
    };
    known.report = head;
    known.ends = common_end(&report.limits).unwrap_or(known.ends);
    for row in &report.limits {
        let next = known.rows.len();
        match *known.number_of.entry(row.limit).or_insert(next) {
            number if number < next => known.rows[number] = *row,
            _ => known.rows.push(*row),
        }
    }
}

impl StreamState {
    /// Returns the difference and updates the state. Returns `None`, without a change of the state,
    /// if the report has to be sent whole.
    fn change(&mut self, report: &Report) -> Option<v1::ReportChange> {
        let before = &self.report;
        let is_alike = report.node == before.node
            && report.timestamp.incarnation == before.timestamp.incarnation
            && report.promised == before.promised
            && report.seen.term == before.seen.term
            && report.policy == before.policy
            && report.prepared == before.prepared
            && report.abstains == before.abstains
            && report.is_stopping == before.is_stopping
            && report.period == before.period
            && report.has_open_interface == before.has_open_interface
            && report.health == before.health
            && report.lists == before.lists;
        if !is_alike {
            return None;
        }
        let ends = common_end(&report.limits).unwrap_or(self.ends);
        let mut change = v1::ReportChange {
            elapsed_ns: report.timestamp.at.0.checked_sub(before.timestamp.at.0)?,
            seen_generation: report.seen.generation.0,
            renewed_ns: distance(self.ends.0, ends.0)?,
            heavy: report.heavy.iter().copied().map(Into::into).collect(),
            gates: encode_gates(&report.gates),
            ..v1::ReportChange::default()
        };
        let mut numbers = Vec::with_capacity(report.limits.len());
        let (mut held, mut others) = (Vec::new(), Vec::new());
        let mut usual = Vec::new();
        for (index, row) in report.limits.iter().enumerate() {
            let number = *self.number_of.get(&row.limit)?;
            // Gaps require ascending numbers.
            if numbers.last().is_some_and(|last| *last >= number) {
                return None;
            }
            numbers.push(number);
            let before = self.rows[number];
            let offered = row.offered.checked_sub(before.offered)?;
            let admitted = row.admitted.checked_sub(before.admitted)?;
            let dropped = row.dropped.checked_sub(before.dropped)?;
            let withheld = distance(admitted, offered)?;
            change.offered.push(offered);
            change.withheld.push(withheld);
            change
                .dropped
                .push(i64::try_from(dropped).ok()?.checked_sub(withheld)?);
            if row.expires != ends {
                others.push(index);
                change.other_ends_ns.push(distance(ends.0, row.expires.0)?);
            }
            if row.held != before.held {
                held.push(index);
                let (rate, burst) = pack_amount(row.held)?;
                change.held_rates.push(rate);
                change.held_bursts.push(burst);
            }
            if row.usual != before.usual {
                usual.push(index);
                change.usual_rates.push(row.usual);
            }
        }
        for (number, row) in numbers.iter().zip(&report.limits) {
            self.rows[*number] = *row;
        }
        self.report.timestamp = report.timestamp;
        self.report.seen = report.seen;
        self.ends = ends;
        change.rows = gaps(numbers);
        change.held = gaps(held);
        change.usual = gaps(usual);
        change.other_ends = gaps(others);
        change.withheld = trim_zeros(change.withheld);
        change.dropped = trim_zeros(change.dropped);
        Some(change)
    }

    fn apply(&mut self, change: &v1::ReportChange) -> Result<Report, WireError> {
        let inconsistent = || WireError::Inconsistent { field: FIELD };
        let count = change.offered.len();
        if count > MAX_ROWS {
            return Err(WireError::TooMany {
                field: FIELD,
                found: count,
                most: MAX_ROWS,
            });
        }
        if change.withheld.len() > count || change.dropped.len() > count {
            return Err(inconsistent());
        }
        let held = change.held_rates.len();
        check_lengths(held, &[change.held_bursts.len()], FIELD)?;
        let at = self.report.timestamp.at.0.checked_add(change.elapsed_ns);
        let ends = self.ends.0.checked_add_signed(change.renewed_ns);
        let ends = Nanos(ends.ok_or_else(inconsistent)?);
        let mut report = self.report.clone();
        report.timestamp.at = Nanos(at.ok_or_else(inconsistent)?);
        report.seen.generation.0 = change.seen_generation;
        report.heavy = heavy_keys(FIELD, change.heavy.clone())?;
        report.gates = decode_gates(change.gates.as_ref())?;
        report.limits.reserve_exact(count);
        let numbers = rows(&change.rows, count, self.rows.len(), FIELD)?;
        for (index, number) in numbers.iter().enumerate() {
            if index % BATCH_SIZE == 0 {
                let next = numbers[index..].iter().take(BATCH_SIZE);
                fetch(next.map(|number| self.rows[*number].offered));
            }
            let before = self.rows[*number];
            let (offered, withheld) = (change.offered[index], at_row(&change.withheld, index));
            let admitted =
                offered.checked_add_signed(withheld.checked_neg().ok_or_else(inconsistent)?);
            let dropped = at_row(&change.dropped, index).checked_add(withheld);
            let dropped = dropped.and_then(|dropped| u64::try_from(dropped).ok());
            let sum = |counted: u64, more: Option<u64>| {
                let more = more.ok_or_else(inconsistent)?;
                counted.checked_add(more).ok_or_else(inconsistent)
            };
            report.limits.push(LimitReport {
                offered: sum(before.offered, Some(offered))?,
                admitted: sum(before.admitted, admitted)?,
                dropped: sum(before.dropped, dropped)?,
                expires: ends,
                ..before
            });
        }
        let others = change.other_ends_ns.len();
        let others = rows(&change.other_ends, others, count, FIELD)?;
        for (index, later) in others.into_iter().zip(&change.other_ends_ns) {
            let expires = ends.0.checked_add_signed(*later);
            report.limits[index].expires = Nanos(expires.ok_or_else(inconsistent)?);
        }
        let amounts = change.held_rates.iter().zip(&change.held_bursts);
        for (index, (rate, burst)) in rows(&change.held, held, count, FIELD)?
            .into_iter()
            .zip(amounts)
        {
            report.limits[index].held = unpack_amount(*rate, *burst, FIELD)?;
        }
        let usual = rows(&change.usual, change.usual_rates.len(), count, FIELD)?;
        for (index, rate) in usual.into_iter().zip(&change.usual_rates) {
            report.limits[index].usual = *rate;
        }
        for (number, row) in numbers.iter().zip(&report.limits) {
            self.rows[*number] = *row;
        }
        self.report.timestamp = report.timestamp;
        self.report.seen = report.seen;
        self.ends = ends;
        Ok(report)
    }
}

/// Returns the difference; `None` if it does not fit a column.
fn distance(from: u64, to: u64) -> Option<i64> {
    let distance = i128::from(to) - i128::from(from);
    i64::try_from(distance).ok()
}

/// Returns the most common end of grants, the earliest of several equally common ones; `None`
/// without grants.
fn common_end(rows: &[LimitReport]) -> Option<Nanos> {
    let mut ends: Vec<Nanos> = rows.iter().map(|row| row.expires).collect();
    ends.sort_unstable();
    let alike = ends.chunk_by(|one, other| one == other);
    let most = alike.max_by_key(|alike| (alike.len(), core::cmp::Reverse(alike[0])))?;
    most.first().copied()
}
