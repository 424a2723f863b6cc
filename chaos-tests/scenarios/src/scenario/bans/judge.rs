//! Verdicts about bans from the receivers' counts, without I/O.

use std::ops::Range;

use crate::{
    finding::Finding,
    series::{Bin, Series},
};

/// Number of packets in a row that a host must drop to count as dropping. It is more than a probe has sources.
const DROPPED_IN_A_ROW: u64 = 300;
/// Maximum number of packets in a row that may be lost without a ban, as when a queue overflows.
const MAX_LOST_IN_A_ROW: f64 = 100.0;
/// Maximum time from the success of a command until every host follows.
const MAX_REACH_MS: f64 = 1_000.0;
/// Maximum distance between the end of a ban and its deadline.
pub(super) const MAX_END_ERROR_MS: Bin = 10;

/// The treatment of a probe's packets by a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Pass,
    Drop,
}

/// The packets of one probe at one host.
#[derive(Clone, Copy)]
pub(super) struct Counts<'s> {
    pub offered: &'s Series,
    pub admitted: &'s Series,
}

impl Counts<'_> {
    /// Returns the bin from which the host has treated packets this way, at the earliest `since`; `None` if it
    /// does not yet.
    pub(super) fn start_of(self, verdict: Verdict, since: Bin) -> Option<Bin> {
        let end = self.offered.span().end;
        let mut admitting = (since..end).filter(|bin| self.admitted.at(*bin) > 0);
        match verdict {
            Verdict::Pass => admitting.next(),
            Verdict::Drop => {
                let start = admitting.next_back().map_or(since, |last| last + 1);
                (self.offered.sum(start..end) >= DROPPED_IN_A_ROW).then_some(start)
            }
        }
    }

    /// Returns the distance from a ban's deadline to the first packet that passed. Time in which the sender
    /// stalled does not count.
    pub(super) fn end_error(self, deadline: Bin, first_passed: Bin) -> Bin {
        let sending = (deadline..first_passed).filter(|bin| self.offered.at(*bin) > 0);
        deadline.saturating_sub(first_passed) + sending.count() as Bin
    }

    /// Returns the most packets that were offered between two admitted ones.
    fn lost_in_a_row(self, bins: Range<Bin>) -> u64 {
        let (mut most, mut lost) = (0, 0);
        for bin in bins {
            lost = match self.admitted.at(bin) {
                0 => lost + u64::from(self.offered.at(bin)),
                _ => 0,
            };
            most = most.max(lost);
        }
        most
    }
}

/// The worst that the receivers have seen.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// Packets that passed a ban.
    passed_bans: u64,
    /// Packets in a row that were dropped without a ban.
    lost_in_a_row: u64,
    /// Time from the success of a command until the last host followed; `None` before the first.
    pub reach_ms: Option<Bin>,
    /// Distance of a ban's end from its deadline; `None` before the first.
    pub end_error_ms: Option<Bin>,
    /// Commands that succeeded although they had to fail.
    pub wrong_successes: u32,
}

impl Tally {
    /// Adds an interval in which a host had to treat a probe this way.
    pub(super) fn add(&mut self, verdict: Verdict, bins: Range<Bin>, counts: Counts<'_>) {
        match verdict {
            Verdict::Drop => self.passed_bans += counts.admitted.sum(bins),
            Verdict::Pass => {
                self.lost_in_a_row = self.lost_in_a_row.max(counts.lost_in_a_row(bins))
            }
        }
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        let at_most = |what, measured: Option<u64>, most, unit| {
            Finding::new(
                what,
                measured.map(|number| number as f64),
                (0.0, most),
                unit,
            )
        };
        vec![
            at_most(
                "reach: every host follows a command",
                self.reach_ms,
                MAX_REACH_MS,
                "ms",
            ),
            at_most(
                "reach, end: packets that passed a ban",
                Some(self.passed_bans),
                0.0,
                "packets",
            ),
            at_most(
                "end: distance from the deadline",
                self.end_error_ms,
                MAX_END_ERROR_MS as f64,
                "ms",
            ),
            at_most(
                "no lock-out: packets lost in a row",
                Some(self.lost_in_a_row),
                MAX_LOST_IN_A_ROW,
                "packets",
            ),
            at_most(
                "bans that had to be refused, but were not",
                Some(self.wrong_successes.into()),
                0.0,
                "bans",
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A command succeeds at 1,000, and its ban lasts until 4,000.
    const BAN: Range<Bin> = 1_000..4_000;

    /// Returns the bars that a host misses if it drops in these intervals.
    fn missed(dropping: &[(Bin, Bin)]) -> Vec<String> {
        let passes = |bin| {
            !dropping
                .iter()
                .any(|(from, to)| (*from..*to).contains(&bin))
        };
        let counts = Counts {
            offered: &Series::new(0, vec![1; 6_000]),
            admitted: &Series::new(0, (0..6_000).map(|bin| passes(bin).into()).collect()),
        };
        let until_seen = Counts {
            offered: &counts.offered.part(&(0..2_900)),
            ..counts
        };
        let start = until_seen.start_of(Verdict::Drop, BAN.start).unwrap();
        let last_dropped = BAN.end - MAX_END_ERROR_MS;
        let end = counts.start_of(Verdict::Pass, last_dropped).unwrap();
        let mut tally = Tally {
            reach_ms: Some(start - BAN.start),
            end_error_ms: Some(counts.end_error(BAN.end, end)),
            ..Tally::default()
        };
        tally.add(Verdict::Pass, 0..BAN.start, counts);
        tally.add(Verdict::Drop, start..last_dropped, counts);
        tally.add(Verdict::Pass, end..6_000, counts);
        let missed = tally.findings().into_iter().filter(|found| !found.holds());
        missed.map(|found| found.what).collect()
    }

    #[test]
    fn each_broken_guarantee_misses_its_bar() {
        assert_eq!(missed(&[(1_050, 4_001)]), [""; 0]);
        for (dropping, expected) in [
            (&[(2_100, 4_000)][..], "every host follows"),
            (&[(1_050, 3_000), (3_001, 4_000)], "passed a ban"),
            (&[(1_050, 3_900)], "passed a ban"),
            (&[(1_050, 4_020)], "distance from the deadline"),
            (&[(1_050, 4_000), (5_000, 5_200)], "lost in a row"),
        ] {
            let missed = missed(dropping);
            assert!(
                matches!(&missed[..], [one] if one.contains(expected)),
                "{missed:?}"
            );
        }
    }

    #[test]
    fn a_stalled_sender_is_neither_a_ban_nor_a_late_end() {
        let sent = Series::new(0, [vec![1; 100], vec![0; 900], vec![1]].concat());
        let counts = Counts {
            offered: &sent.part(&(0..1_000)),
            admitted: &sent,
        };
        assert_eq!(counts.start_of(Verdict::Drop, 0), None);
        assert_eq!(counts.end_error(500, 1_000), 0);
    }
}
