//! The records that show that ZooKeeper has lost data, and the answers of voters about it.

use alloc::collections::{BTreeMap, BTreeSet};

use weir_model::{Nanos, NodeId, Term};

use super::{
    interface::{Leadership, RecordsAge, VoterAnswer},
    memory::Memory,
};
use crate::{
    record::{Roster, TermRecord},
    timing::Timing,
    voters::has_majority_in_each,
};

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct DataLoss {
    /// The records that the daemon before this one saved, until `term` was read.
    pub(super) saved: Option<Memory>,
    /// The lowest version of the roster that is not outdated.
    pub(super) min_roster_version: i32,
    /// True if the member has accepted a roster from ZooKeeper.
    pub(super) has_listing: bool,
    /// True if it has that or a saved one.
    pub(super) has_roster: bool,
    /// The content of `term`, if it is behind what this node has read before.
    pub(super) older_term: Option<TermRecord>,
    /// The content of `roster`, if it is outdated.
    pub(super) older_roster: Option<Roster>,
    /// True if `term` is below one that was promised.
    pub(super) is_term_low: bool,
    /// A term that an older release saved without its record, until ZooKeeper has reached it. Its voters are
    /// unknown, so this node can neither repair the loss nor confirm a repair.
    pub(super) bare_term: Option<Term>,
    since: Option<Nanos>,
    /// The latest answer of each voter, and the time of its arrival.
    answers: BTreeMap<NodeId, (VoterAnswer, Nanos)>,
}

impl DataLoss {
    /// Returns true if ZooKeeper has older records than this node. A read that lags looks the same, but only for
    /// a moment.
    pub(super) const fn is_seen(&self) -> bool {
        self.older_term.is_some() || self.older_roster.is_some() || self.is_term_low
    }

    /// Returns the time of the first tick at which the loss was seen; `None` if there is no loss.
    pub(super) fn observe(&mut self, now: Nanos) -> Option<Nanos> {
        if !self.is_seen() {
            self.since = None;
            self.answers.clear();
            return None;
        }
        Some(*self.since.get_or_insert(now))
    }

    pub(super) fn record_answer(&mut self, answer: &VoterAnswer, now: Nanos) {
        if self.is_seen() {
            self.answers.insert(answer.voter, (answer.clone(), now));
        }
    }

    /// Returns true if a majority of each voter set of `known` has no leader, and remembers nothing newer than
    /// `node`. Every later term would have needed the promises of such a majority.
    pub(super) fn is_newest(
        &self,
        node: NodeId,
        known: &TermRecord,
        own: RecordsAge,
        timing: Timing,
        now: Nanos,
    ) -> bool {
        let mut agreeing = self.voters_with(timing, now, |answer| {
            matches!(answer.leadership, Some(Leadership::Missing(other)) if !other.is_after(own))
        });
        agreeing.insert(node);
        has_majority_in_each(&known.voter_sets(), &agreeing)
    }

    /// Returns true if a node has answered that it has newer records than `own`, or follows a later term.
    pub(super) fn is_ahead(
        &self,
        node: NodeId,
        own: RecordsAge,
        timing: Timing,
        now: Nanos,
    ) -> bool {
        let ahead = self.voters_with(timing, now, |answer| match answer.leadership {
            Some(Leadership::Missing(other)) => other.is_after(own),
            Some(Leadership::Commits) => answer
                .newest
                .as_ref()
                .is_some_and(|newest| newest.term > own.term),
            None => false,
        });
        ahead.contains(&node)
    }

    /// Returns the nodes that have read later voters than `own`, or that receive the commits of a term which neither
    /// this node nor ZooKeeper has.
    pub(super) fn with_later_voters(
        &self,
        own: RecordsAge,
        timing: Timing,
        now: Nanos,
    ) -> BTreeSet<NodeId> {
        let stored = self.older_term.as_ref().map_or(own.term, |one| one.term);
        self.voters_with(timing, now, |answer| match answer.leadership {
            Some(Leadership::Missing(other)) => {
                own.voters_since.is_some() && other.voters_since > own.voters_since
            }
            Some(Leadership::Commits) => answer
                .newest
                .as_ref()
                .is_some_and(|newest| newest.term > own.term.max(stored)),
            None => false,
        })
    }

    /// Returns true if the leader that ZooKeeper names commits with a majority of its voters.
    pub(super) fn is_stored_term_led(
        &self,
        stored: &TermRecord,
        timing: Timing,
        now: Nanos,
    ) -> bool {
        let led = self.voters_with(timing, now, |answer| {
            let newest = answer.newest.as_ref();
            let newest = newest.map(|newest| (newest.term, Some(newest.leader)));
            answer.leadership == Some(Leadership::Commits)
                && newest == Some((stored.term, stored.leader))
        });
        has_majority_in_each(core::slice::from_ref(&stored.voters), &led)
    }

    /// Returns the voters whose recent answer meets a condition.
    fn voters_with(
        &self,
        timing: Timing,
        now: Nanos,
        is_so: impl Fn(&VoterAnswer) -> bool,
    ) -> BTreeSet<NodeId> {
        let answers = self.answers.values();
        answers
            .filter(|(answer, at)| now - *at <= timing.leader_timeout() && is_so(answer))
            .map(|(answer, _)| answer.voter)
            .collect()
    }
}
