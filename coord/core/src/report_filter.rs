//! Omission of predictable rows from a node's reports.
//!
//! Most limits see the same traffic from one tick to the next. The receiver of a node's reports can
//! [predict](Meter::predicts) the counters from the latest rates, so a row is left out while the
//! prediction is right. A change is sent once, because it is measured from the previous report even
//! if that report left the row out. Sender and receiver do the same arithmetic on the same rows,
//! each in its own units. Their rounding differs by far less than the tolerance of the prediction.
//!
//! A lost row makes the receiver's prediction wrong until the next row. So the filter belongs to
//! one stream, comes after the last point where the sender may drop a report, and starts again with
//! each stream. A sent row can still be lost: a receiver with a full inbox drops the report, and a
//! leader ignores rows of other policies. So each row is repeated at an interval, and a lost row
//! leaves a demand outdated for at most 1.6 s. All streams start together after a take-over. The
//! first interval therefore differs between rows, so that they are not all repeated in the same
//! tick.

use alloc::collections::BTreeMap;
use core::time::Duration;

use weir_model::{
    LimitId, Nanos, NodeId, PolicyVersion, Scale, Term,
    message::{LimitReport, Report, Timestamp},
};

use crate::{demand::Meter, timing::Timing};

/// The longest time for which a row is left out.
pub(crate) const MAX_OMISSION_TIME: Duration = Duration::from_millis(1_600);
/// The number of different lengths of the first interval, chosen by node and limit.
const PHASES: u64 = 8;
/// A grant or a usual rate is sent again if it changed by more than this part.
const CHANGE_DIVISOR: u64 = 16;
/// The units of the rates here, fine enough to count tokens.
const SCALE: Scale = Scale { fraction_bits: 10 };
/// Maximum number of limits to track. Beyond it no row is left out. A report has at most this many
/// rows.
const MAX_TRACKED_LIMITS: usize = 8_192;

/// Removes predictable rows from reports.
#[derive(Clone, Debug, Default)]
pub struct ReportFilter {
    policy: PolicyVersion,
    term: Term,
    rows: BTreeMap<LimitId, SentRow>,
    /// The timestamp of the previous report.
    last: Option<Timestamp>,
}

/// The last row that was sent for a limit.
#[derive(Clone, Debug)]
struct SentRow {
    meter: Meter,
    row: LimitReport,
    /// The counter in the previous report, sent or not.
    dropped: u64,
    /// The time for which the row may be left out.
    interval: Duration,
}

impl ReportFilter {
    /// Returns the report without the rows that the receiver can predict. In the remaining rows, a
    /// grant that changed but still suffices keeps the value that was last sent.
    #[must_use]
    pub fn drop_predicted_rows(&mut self, mut report: Report) -> Report {
        let at = report.timestamp.at;
        // A leader of another term has no earlier rows, even on the same stream.
        let is_restarted = report.policy != self.policy || report.promised != self.term;
        if is_restarted || self.rows.len() > MAX_TRACKED_LIMITS {
            self.policy = report.policy;
            self.term = report.promised;
            self.rows.clear();
        }
        let before = self.last.replace(report.timestamp);
        // After a gap in the reports, and for a new incarnation, the leader starts to count again.
        let continues = |last: &Timestamp| {
            last.incarnation == report.timestamp.incarnation
                && at - last.at <= Timing::DEFAULT.max_report_gap(report.period)
        };
        let before = before.filter(continues).map(|last| last.at);
        if before.is_none() {
            self.rows.clear();
        }
        let node = report.node;
        report.limits.retain_mut(|row| {
            let first_interval = first_interval(node, row.limit);
            self.must_send(row, first_interval, before, at)
        });
        report
    }

    fn must_send(
        &mut self,
        row: &mut LimitReport,
        first_interval: Duration,
        before: Option<Nanos>,
        at: Nanos,
    ) -> bool {
        // A limit without a grant is not reported in each tick, so its counters cannot be
        // predicted.
        if row.expires == Nanos::ZERO {
            self.rows.remove(&row.limit);
            return true;
        }
        let Some(before) = before.filter(|before| *before < at) else {
            self.rows.remove(&row.limit);
            self.record_sent(*row, first_interval, None, at);
            return true;
        };
        let Some(sent) = self.rows.get_mut(&row.limit) else {
            self.record_sent(*row, first_interval, None, at);
            return true;
        };
        let is_dropping = row.dropped > sent.dropped;
        sent.dropped = row.dropped;
        let sent_at = sent.meter.last_at().unwrap_or(Nanos::ZERO);
        let is_due = at - sent_at >= sent.interval;
        let was_on_floor = sent.row.expires <= sent_at;
        let is_on_floor = row.expires <= at;
        let has_changes = is_due
            || is_on_floor != was_on_floor
            || has_changed(row.usual, sent.row.usual)
            || (is_dropping && has_changed(row.held.rate.0, sent.row.held.rate.0));
        // Drops raise the demand, so the first and the last drop must be sent.
        let was_dropping = sent.meter.rates().dropped.0 > 0;
        // So must the first packet of an idle host, whose small share may not last for a fourth.
        let has_woken = sent.meter.rates().offered.0 == 0 && row.offered > sent.row.offered;
        let is_expected = is_dropping == was_dropping
            && !has_woken
            && sent.meter.predicts(at, at - before, row, SCALE);
        if is_expected && !has_changes {
            return false;
        }
        if !has_changes {
            row.held = sent.row.held;
        }
        self.record_sent(*row, first_interval, Some(before), at);
        if is_due && let Some(sent) = self.rows.get_mut(&row.limit) {
            sent.interval = MAX_OMISSION_TIME;
        }
        true
    }

    fn record_sent(
        &mut self,
        row: LimitReport,
        first_interval: Duration,
        previous_report: Option<Nanos>,
        at: Nanos,
    ) {
        let sent = self.rows.entry(row.limit).or_insert_with(|| SentRow {
            meter: Meter::default(),
            row,
            dropped: row.dropped,
            interval: first_interval,
        });
        sent.meter.observe_after(previous_report, at, &row, SCALE);
        sent.row = row;
    }
}

/// Returns one of [`PHASES`] lengths for the first interval, by multiplicative hashing (Knuth, The
/// Art of Computer Programming 3, 6.4).
fn first_interval(node: NodeId, limit: LimitId) -> Duration {
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
    let node = node.0.as_u128();
    let about = limit.0 ^ (node as u64) ^ ((node >> 64) as u64);
    let phase = (about.wrapping_mul(GOLDEN_RATIO) >> 32) % PHASES;
    let part = MAX_OMISSION_TIME.as_nanos() as u64 / PHASES;
    Duration::from_nanos(part * (phase + 1))
}

fn has_changed(rate: u64, sent: u64) -> bool {
    rate.abs_diff(sent) > rate.max(sent) / CHANGE_DIVISOR
}

#[cfg(test)]
mod tests {
    use alloc::{vec, vec::Vec};

    use weir_model::{Incarnation, UnitsPerSecond, message::ProposalId};

    use super::*;

    const TICK: u64 = 100_000_000;

    /// A node that reports one limit each tick, and the leader that receives the reports.
    struct Stream {
        filter: ReportFilter,
        /// The leader's meter.
        meter: Meter,
        last_report_at: Option<Nanos>,
        term: Term,
        incarnation: Incarnation,
        at: Nanos,
        row: LimitReport,
    }

    impl Stream {
        fn new() -> Self {
            Self {
                filter: ReportFilter::default(),
                meter: Meter::default(),
                last_report_at: None,
                term: Term(1),
                incarnation: Incarnation(1),
                at: Nanos(TICK),
                row: LimitReport {
                    limit: LimitId(1),
                    expires: Nanos::NEVER,
                    ..LimitReport::default()
                },
            }
        }

        /// Advances by one tick with these counts, and returns true if a row was sent.
        fn tick(&mut self, offered: u64, dropped: u64) -> bool {
            self.at = Nanos(self.at.0 + TICK);
            self.row.offered += offered;
            self.row.admitted += offered - dropped;
            self.row.dropped += dropped;
            let report = Report {
                node: NodeId::from_u128(1),
                timestamp: Timestamp {
                    incarnation: self.incarnation,
                    at: self.at,
                },
                promised: self.term,
                seen: ProposalId::default(),
                policy: PolicyVersion(1),
                prepared: PolicyVersion(1),
                abstains: false,
                is_stopping: false,
                period: None,
                limits: vec![self.row],
                heavy: Vec::new(),
                lists: Vec::new(),
                has_open_interface: false,
                health: Default::default(),
                gates: Default::default(),
            };
            let rows = self.filter.drop_predicted_rows(report).limits;
            for row in &rows {
                self.meter
                    .observe_after(self.last_report_at, self.at, row, SCALE);
            }
            self.last_report_at = Some(self.at);
            !rows.is_empty()
        }

        fn ticks(&mut self, ticks: usize, offered: u64, dropped: u64) -> usize {
            let sent: Vec<bool> = (0..ticks).map(|_| self.tick(offered, dropped)).collect();
            sent.into_iter().filter(|sent| *sent).count()
        }

        /// Starts another term, in which the leader has no earlier rows.
        fn take_term(&mut self, term: Term) {
            self.term = term;
            self.meter = Meter::default();
            self.last_report_at = None;
        }

        fn offered(&self) -> u64 {
            self.meter.rates().offered.0 >> SCALE.fraction_bits
        }
    }

    #[test]
    fn constant_traffic_is_repeated_at_intervals() {
        let mut stream = Stream::new();
        stream.ticks(3, 1_000, 0);
        assert_eq!(stream.ticks(160, 1_000, 0), 10, "once in sixteen ticks");
        assert_eq!(stream.offered(), 10_000);
    }

    #[test]
    fn a_new_term_gets_all_rows_again_on_the_same_stream() {
        let mut stream = Stream::new();
        stream.ticks(10, 1_000, 500);
        stream.take_term(Term(2));
        assert_eq!(stream.ticks(2, 1_000, 500), 2);
        assert_eq!(stream.offered(), 10_000);
    }

    #[test]
    fn first_intervals_are_spread_evenly() {
        let intervals: Vec<Duration> = (0..1_000)
            .map(|limit| first_interval(NodeId::from_u128(7), LimitId(limit)))
            .collect();
        for part in 1..=8 {
            let interval = Duration::from_millis(200 * part);
            let rows = intervals.iter().filter(|one| **one == interval).count();
            assert!((60..=190).contains(&rows), "{rows} rows after {interval:?}");
        }
    }

    #[test]
    fn a_jump_is_sent_once_and_applied_at_once() {
        let mut stream = Stream::new();
        stream.ticks(10, 1_000, 0);
        assert!(stream.tick(5_000, 0));
        assert_eq!(
            stream.offered(),
            50_000,
            "not the average since the last row"
        );
        assert_eq!(stream.ticks(5, 5_000, 0), 0, "sent once");
        assert_eq!(stream.offered(), 50_000);
        assert!(stream.tick(0, 0));
        assert_eq!(stream.offered(), 0);
    }

    /// The receiver starts to count again, and needs two rows for a rate.
    #[test]
    fn after_a_gap_or_a_restart_each_row_is_sent_twice() {
        let mut stream = Stream::new();
        stream.ticks(10, 1_000, 0);
        // The same traffic continues during the gap.
        stream.at = Nanos(stream.at.0 + 5 * TICK);
        stream.row.offered += 5_000;
        stream.row.admitted += 5_000;
        assert_eq!(stream.ticks(2, 1_000, 0), 2);
        stream.ticks(10, 1_000, 0);
        stream.incarnation = Incarnation(2);
        assert_eq!(stream.ticks(2, 1_000, 0), 2);
    }

    #[test]
    fn slow_changes_are_sent_once_they_add_up() {
        let mut stream = Stream::new();
        stream.ticks(10, 1_000, 0);
        let sent = stream.ticks(12, 1_004, 0);
        assert!((1..=6).contains(&sent), "{sent}");
        assert!(
            stream.offered().abs_diff(10_040) <= 40,
            "{}",
            stream.offered()
        );
    }

    #[test]
    fn the_first_and_the_last_drop_are_sent() {
        let mut stream = Stream::new();
        stream.ticks(10, 1_000, 0);
        assert!(stream.tick(1_000, 1));
        assert_eq!(stream.ticks(3, 1_000, 1), 0);
        assert!(stream.tick(1_000, 0));
    }

    #[test]
    fn a_changed_grant_is_sent_if_it_does_not_suffice() {
        let mut stream = Stream::new();
        stream.ticks(10, 1_000, 0);
        stream.row.held.rate = UnitsPerSecond(5);
        assert!(!stream.tick(1_000, 0));
        stream.ticks(2, 1_000, 100);
        stream.row.held.rate = UnitsPerSecond(10);
        assert!(stream.tick(1_000, 100));
        stream.row.expires = Nanos(1);
        assert!(stream.tick(1_000, 100), "its end is sent too");
    }

    #[test]
    fn a_changed_usual_rate_is_sent_although_the_counters_are_predictable() {
        let mut stream = Stream::new();
        stream.ticks(10, 1_000, 0);
        stream.row.usual = 10_000;
        assert!(stream.tick(1_000, 0));
        stream.row.usual = 10_500;
        assert!(!stream.tick(1_000, 0));
        stream.row.usual = 11_000;
        assert!(stream.tick(1_000, 0), "small changes add up");
    }

    #[test]
    fn limits_without_a_grant_and_new_policies_are_sent() {
        let mut stream = Stream::new();
        stream.row.expires = Nanos::ZERO;
        assert_eq!(stream.ticks(5, 1_000, 0), 5);
        stream.row.expires = Nanos::NEVER;
        stream.ticks(5, 1_000, 0);
        stream.filter.policy = PolicyVersion(0);
        assert!(stream.tick(1_000, 0));
    }
}
