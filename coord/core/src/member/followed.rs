//! The leader that this node follows: its signs of life, and the median clock in its commits.

use alloc::string::String;
use core::time::Duration;

use weir_model::{
    Generation, Incarnation, Nanos, NodeId, PolicyVersion,
    clock::FleetClock,
    health::MIN_COMPARED_CLOCKS,
    message::{ProposalId, ToNode},
};

use super::{
    memory::Memory,
    state::{Member, Membership},
};

/// The leases for which a term lasts only if its leader works. The first candidate replaces a silent one after two.
const LEASES_OF_A_WORKING_TERM: u32 = 3;

/// The facts in the messages of leaders.
#[derive(Debug, Default)]
pub(super) struct FollowedLeader {
    /// The leader in the latest [`Output::Follow`](super::Output::Follow), with its address.
    pub(super) target: Option<(NodeId, String)>,
    /// The time of the latest commit that this node received.
    pub(super) last_commit: Option<Nanos>,
    /// True if the latest proposal left this node nothing, as it does before a removal.
    pub(super) is_being_removed: bool,
    /// The position and the leader of the newest message that names one. A campaign has generation 0.
    pub(super) newest_message: Option<(ProposalId, NodeId)>,
    /// The policy of the latest proposal.
    pub(super) proposed_policy: PolicyVersion,
    /// The period of reports and plans, if the latest leader has lengthened it.
    pub(super) period: Option<Duration>,
    /// The median clock of the latest commit that had one.
    median: Option<i64>,
    /// The leader's first proposal that runs from a timestamp of this incarnation. The medians of earlier commits may
    /// refer to the clock of an earlier boot.
    medians_since: Option<ProposalId>,
}

impl FollowedLeader {
    /// Notes a leader's message. Returns false if a newer one has arrived before it.
    fn note_message(&mut self, position: ProposalId, leader: NodeId) -> bool {
        let is_late = self.newest_message.is_some_and(|(newest, sender)| {
            position.term < newest.term || (position < newest && leader == sender)
        });
        if !is_late {
            self.newest_message = Some((position, leader));
        }
        !is_late
    }

    /// Stores the median clock of a commit, once the leader has a timestamp of the `reported` incarnation.
    fn record_median(&mut self, message: &ToNode, reported: Option<Incarnation>) {
        let since = self.medians_since;
        match message {
            ToNode::Propose(propose) if Some(propose.anchor.incarnation) == reported => {
                let of_same_term = since.filter(|since| since.term == propose.position.term);
                self.medians_since = of_same_term.or(Some(propose.position));
            }
            ToNode::Commit(commit) if since.is_some_and(|since| since <= commit.position) => {
                self.median = commit.boot_unix_ms.or(self.median);
            }
            _ => {}
        }
    }
}

impl Member {
    /// Records a message of the leader as a sign of life.
    pub fn record_leader_message(&mut self, message: &ToNode, now: Nanos) {
        let followed = &mut self.followed;
        followed.record_median(message, self.connection.reported);
        let term = match message {
            ToNode::Propose(propose) => {
                followed.period = propose.period;
                if followed.note_message(propose.position, propose.leader) {
                    followed.is_being_removed = propose.lease.is_zero();
                }
                followed.proposed_policy = propose.policy;
                propose.position.term
            }
            ToNode::Commit(commit) => {
                if commit.position.generation.0 > 0 {
                    followed.last_commit = Some(now);
                    self.election.candidacy.record_commit();
                }
                if commit.may_stop {
                    self.stop.dismissed_in = self.stop.dismissed_in.max(Some(commit.position.term));
                }
                commit.position.term
            }
            ToNode::CampaignRequest(request) => {
                let position = ProposalId {
                    term: request.term,
                    generation: Generation(0),
                };
                followed.note_message(position, request.leader);
                request.term
            }
            ToNode::Lease(_) => return,
        };
        self.election.candidacy.record_message(term, now);
    }

    /// Returns true if this node has received no commit for longer than a change of the leader takes.
    #[must_use]
    pub fn lacks_leader(&self, now: Nanos) -> bool {
        let timeout = self.config.timing.step_down_timeout();
        self.followed
            .last_commit
            .is_none_or(|at| now - at > timeout)
    }

    /// Returns the news for the host's clock, which also has the medians of earlier daemons.
    #[must_use]
    pub fn fleet_clock(&self) -> FleetClock {
        let members = match self.data_loss.has_roster {
            true => Some(self.hosts.roster.members.len()),
            false => self.data_loss.saved.as_ref().and_then(Memory::member_count),
        };
        if members.is_some_and(|members| members < MIN_COMPARED_CLOCKS) {
            return FleetClock::Own;
        }
        self.followed
            .median
            .map_or(FleetClock::Unknown, FleetClock::Median)
    }

    /// Returns true if this host receives nothing from a leader that seems to work: it is registered, and no other
    /// node has tried to replace it.
    #[must_use]
    pub fn is_cut_off(&self, now: Nanos) -> bool {
        let leader = self.term.as_ref().and_then(|record| record.leader);
        let works = |leader| {
            leader != self.config.node
                && self
                    .hosts
                    .live
                    .iter()
                    .any(|live| live.record.node == leader)
        };
        self.connection.is_up
            && self.hosts.membership != Membership::Removed
            && self.election.candidacy.silence(now)
                >= self.config.timing.lease * LEASES_OF_A_WORKING_TERM
            && (self.hosts.membership == Membership::Member || self.followed.last_commit.is_none())
            && leader.is_some_and(works)
    }
}
