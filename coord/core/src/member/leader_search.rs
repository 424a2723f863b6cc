//! Search for the leader without ZooKeeper.
//!
//! A node that lost contact, or a leader that was replaced meanwhile, has an old term, and its
//! ZooKeeper session may be gone. It asks the voters for the newest leader and follows the one that
//! a majority names. Following means to attach to that leader; each message is still checked
//! against the promised term. One voter's answer is not enough, because a leader can make this node
//! promise any term.

use alloc::vec::Vec;

use weir_model::{Nanos, NodeId, Term};

use super::{
    interface::{Event, LeaderAddress, Output, VoterAnswer},
    leader_answers::is_named_by_majority,
    state::{Member, Membership},
};

/// Voters asked in each tick, in rotation. When leader and ZooKeeper are both lost, every node
/// asks.
const VOTERS_ASKED_PER_TICK: usize = 3;

impl Member {
    /// Asks voters for the leader while neither the leader nor ZooKeeper can be reached.
    pub(super) fn search(&mut self, now: Nanos) {
        let lease = self.config.timing.lease;
        let is_old = |(_, since): &mut (LeaderAddress, Nanos)| now - *since > lease;
        let is_alone = self.election.candidacy.has_no_leader_contact(now);
        // That leader is silent, or ZooKeeper is reachable and names no newer one.
        let is_doubtful = is_alone || self.connection.is_up;
        if is_doubtful {
            self.leader_search.found.take_if(is_old);
        }
        let is_member = self.hosts.membership == Membership::Member;
        let leads = self.leader.is_some() || self.election.is_taking_over;
        let is_told = self.connection.is_up || !is_alone;
        if leads || !is_member || is_told {
            return;
        }
        let Some(record) = &self.term else {
            return;
        };
        let (term, voters) = (self.known_term(), &record.voters);
        let is_asked = |node: NodeId| node != self.config.node && voters.contains(&node);
        let asked = self.hosts.live.iter().map(|live| &live.record);
        let asked: Vec<_> = asked.filter(|record| is_asked(record.node)).collect();
        for _ in 0..VOTERS_ASKED_PER_TICK.min(asked.len()) {
            let voter = asked[self.leader_search.asked % asked.len()];
            self.leader_search.asked = self.leader_search.asked.wrapping_add(1);
            self.outputs.push_back(Output::Ask {
                voter: voter.node,
                address: voter.address.clone(),
                term,
            });
        }
    }

    /// Handles a voter's answer, which may name the newest leader.
    pub fn record_answer(&mut self, answer: VoterAnswer, now: Nanos) {
        self.election
            .candidacy
            .record_answer(answer.voter, answer.term, answer.suspects, now);
        self.data_loss.record_answer(&answer, now);
        let Some(newest) = answer.newest else {
            return;
        };
        let Some(record) = &self.term else {
            return;
        };
        if self.leader.is_some() || newest.term <= self.known_term() {
            return;
        }
        self.leader_search
            .named
            .insert(answer.voter, newest.clone());
        if is_named_by_majority(&self.leader_search.named, &newest, &record.voters) {
            self.log(Event::LeaderFound(newest.clone()));
            self.leader_search.found = Some((newest, now));
            self.leader_search.named.clear();
            self.follow();
        }
    }

    /// Ends the search, unless voters have named a newer leader than that of `term`.
    pub(super) fn end_search(&mut self, term: Term) {
        self.leader_search.named.clear();
        self.leader_search
            .found
            .take_if(|(found, _)| found.term <= term);
    }

    /// Follows the newest leader. If that is this node, it leads, or has restarted or resigned, and follows
    /// nobody. Every tick calls this, so no order of events leaves a member without its leader.
    pub(super) fn follow(&mut self) {
        // After a restart this node has no register that would keep a leader from an older policy.
        let is_ahead = self.has_lost_policy() && self.followed.last_commit.is_none();
        let is_follower =
            self.connection.registration.is_some() && self.leader.is_none() && !is_ahead;
        let newest = self.newest_leader();
        let newest = newest.filter(|newest| is_follower && newest.leader != self.config.node);
        let leader = newest.map(|newest| (newest.leader, newest.address));
        if leader != self.followed.target {
            self.followed.target.clone_from(&leader);
            self.outputs.push_back(Output::Follow(leader));
        }
    }

    /// Returns the leader of the newest known term.
    #[must_use]
    pub fn newest_leader(&self) -> Option<LeaderAddress> {
        let found = self
            .leader_search
            .found
            .as_ref()
            .map(|(found, _)| found.clone());
        found.or_else(|| {
            let record = self.term.as_ref()?;
            Some(LeaderAddress {
                term: record.term,
                leader: record.leader?,
                address: record.address.clone(),
            })
        })
    }

    fn known_term(&self) -> Term {
        self.newest_leader().map_or(Term(0), |newest| newest.term)
    }
}
