//! The orderly stop of a daemon: a voter runs on until the leader can do without its vote.

use weir_model::{Nanos, Term, message::FromNode};

use super::state::Member;

/// The progress of an orderly stop.
#[derive(Debug, Default)]
pub(super) struct Stop {
    began: Option<Nanos>,
    /// The latest term whose leader has let this node stop.
    pub(super) dismissed_in: Option<Term>,
}

impl Member {
    /// Begins an orderly stop. Reports state it from now on.
    pub fn begin_stop(&mut self, now: Nanos) {
        self.stop.began.get_or_insert(now);
    }

    /// Returns true once a daemon that stops may end: the fleet does not need its vote, or cannot take it over.
    ///
    /// The wait ends after the time for a campaign, which covers a successor that has just started and abstains.
    #[must_use]
    pub fn may_stop(&self, now: Nanos) -> bool {
        let Some(began) = self.stop.began else {
            return false;
        };
        let Some(record) = &self.term else {
            return true;
        };
        let node = self.config.node;
        // Until the former voters are dropped, the next leader needs their promises too.
        let is_former = record.former.iter().any(|set| set.contains(&node));
        let is_voter = record.voters.contains(&node) && self.stop.dismissed_in != Some(record.term);
        let is_needed = is_former || is_voter || self.election.is_taking_over;
        let has_company = self.hosts.live.iter().any(|live| live.record.node != node);
        let is_possible = self.connection.is_up && has_company && !self.is_removed();
        let is_late = now - began >= self.config.timing.campaign_timeout(record.lease_or_loan());
        !is_needed || !is_possible || is_late
    }

    /// Returns a message for the leader, completed by the state of this member; `None` if it must not be sent.
    /// Reports of a removed member would admit it again.
    #[must_use]
    pub fn prepare_message(&self, mut message: FromNode) -> Option<FromNode> {
        if let FromNode::Report(report) = &mut message {
            if self.is_removed() {
                return None;
            }
            report.is_stopping = self.stop.began.is_some();
            report.health.has_doubted_its_link = self.election.doubts_link_until.is_some();
        }
        Some(message)
    }
}
