//! The records in ZooKeeper, as domain types. The shell stores each as a JSON document.

use alloc::{string::String, vec::Vec};
use core::time::Duration;

use serde::{Deserialize, Serialize};
pub use weir_model::register::{LimitEnvelope, NodeEnvelope, Register, RegisterUpdate};
use weir_model::{Amount, Incarnation, Limit, LimitId, NodeId, PolicyVersion, Scale, Term};

/// The result of a conditional write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreOutcome {
    /// The write was applied, in the leader's own term.
    Committed,
    /// The write was rejected: another leader has taken over the term.
    Fenced,
    /// The result is unknown.
    Unknown,
}

/// The `term` znode: the fence. It changes by conditional writes only, and its number only grows.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TermRecord {
    /// The current term; 0 before the first leader.
    pub term: Term,
    /// The leader of the term; `None` before the first leader.
    pub leader: Option<NodeId>,
    /// The address of the leader's gRPC service, `host:port`.
    pub address: String,
    /// The voters.
    pub voters: Vec<NodeId>,
    /// Every other voter set since the last term that committed anything. Each may have a majority
    /// that stores leases of which no other set has a record.
    #[serde(default)]
    pub former: Vec<Vec<NodeId>>,
    /// The term that began with these voters. Take-overs that keep them keep it too, so it shows that a record is
    /// outdated however many terms have followed it. `None` if the writer of the record left it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voters_since: Option<Term>,
    /// The [version of the roster](Roster::version) at the start of this term.
    pub roster_version: i32,
    /// The policy with which the leader began; 0 if the writer of the record left it out.
    #[serde(default)]
    pub policy: PolicyVersion,
    /// The longest lease that any leader so far may have granted. A voter abstains for at least W
    /// of it after its start, since a lost register may cover leases longer than the current ones.
    #[serde(default)]
    pub lease: Duration,
    /// The longest loan between this region and another that any leader so far may have made or used. It counts for
    /// the abstention of voters like `lease`, but not for hosts and gates.
    #[serde(default, skip_serializing_if = "Duration::is_zero")]
    pub loan: Duration,
    /// True if any leader since the last term that committed anything may have committed by votes.
    /// False after terms of old nodes with `commit = "zookeeper"`, which stored their grants in
    /// `envelope` and asked no voters.
    #[serde(default = "default_is_voted")]
    pub is_voted: bool,
}

/// Returns the safe default for records without the field.
const fn default_is_voted() -> bool {
    true
}

/// A node that is about to take over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The identity of the node.
    pub node: NodeId,
    /// The address of its gRPC service, `host:port`.
    pub address: String,
    /// The length of its leases.
    pub lease: Duration,
}

/// The `roster/<uuid>` znode: a member, whose floors are reserved until it is removed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MemberRecord {
    /// The identity of the member.
    pub node: NodeId,
    /// Its readable name.
    pub name: String,
    /// Its weight in a max-min division, at least 1.
    pub weight: u32,
    /// The floors that are reserved for it, at most one for each limit. A floor may be spent
    /// without a lease, so its record has to outlast the memory of voters. It is written here
    /// before it may be spent.
    #[serde(default)]
    pub floors: Vec<ReservedFloor>,
    /// True if the member is drained: it keeps its floors but gets no share.
    #[serde(default)]
    pub is_drained: bool,
    /// True if an operator declared that the host is powered off and stays off until it is removed.
    /// The leader removes it without its acknowledgement and does without its vote. Only operators
    /// set this field; all other writers preserve it.
    #[serde(default)]
    pub is_powered_off: bool,
    /// The most that is left of the member's membership lease, now and at any later time; `None` if its floors
    /// and its unleased share may never end. It shrinks while the member is away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership_lease: Option<Duration>,
}

/// A floor in a [`MemberRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReservedFloor {
    /// The limit.
    pub limit: LimitId,
    /// The units of `amount`.
    pub scale: Scale,
    /// The reserved floor.
    pub amount: Amount,
}

impl MemberRecord {
    /// Returns the reserved floor of a limit, in the limit's units, rounded down; zero if there is
    /// none.
    #[must_use]
    pub fn floor(&self, limit: &Limit) -> Amount {
        self.floors
            .iter()
            .find(|floor| floor.limit == limit.id)
            .map_or(Amount::ZERO, |floor| {
                floor.amount.rescaled_down(floor.scale, limit.scale)
            })
    }
}

/// The members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The child version of the `roster` znode, which grows with every change.
    pub version: i32,
    /// In the order of node identities.
    pub members: Vec<MemberRecord>,
}

/// The `policy/current` znode, reduced to the fields that leaders use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PolicyRecord {
    /// The active version; 0 if there is none.
    pub version: PolicyVersion,
    /// The smallest `max_members` of all policies with strict keys that a member may still use;
    /// `u32::MAX` if there is no such policy. `None` if the writer of the record left it out.
    pub places: Option<u32>,
}

impl PolicyRecord {
    /// The record to assume if the real one cannot be read: no members may be admitted.
    pub const UNKNOWN: Self = Self {
        version: PolicyVersion(0),
        places: Some(0),
    };

    /// Returns the record of a version that is the only one in use.
    #[must_use]
    pub const fn settled(version: PolicyVersion) -> Self {
        Self {
            version,
            places: Some(u32::MAX),
        }
    }
}

/// The `live/<uuid>` znode: a hint, not a proof, that a daemon is running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveRecord {
    /// The identity of the node.
    pub node: NodeId,
    /// Its readable name.
    pub name: String,
    /// The address of its gRPC service, `host:port`.
    pub address: String,
    /// The daemon's version.
    pub version: String,
    /// Its weight in a max-min division; 0 for a node without interfaces.
    pub weight: u32,
    /// The kernel's boot id. Pinned maps survive a restart of the daemon but not a reboot.
    pub boot_id: String,
    /// The newest level of the limits language that the daemon can read.
    #[serde(default)]
    pub reads: u32,
    /// The group of hosts that may fail together, if the node file names one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The slots for limits in its kernel. `None` without interfaces, and from versions that leave it out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit_slots: Option<u32>,
}

impl LiveRecord {
    /// Returns false for a node without interfaces, which gets neither shares nor floors.
    #[must_use]
    pub const fn limits_packets(&self) -> bool {
        self.weight > 0
    }
}

/// A registered daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveNode {
    /// Its registration.
    pub record: LiveRecord,
    /// Its incarnation.
    pub incarnation: Incarnation,
}

/// Maximum number of voter sets in [`TermRecord::former`]. At the bound, a new leader keeps the
/// voters of the last one, which adds no set.
pub const MAX_FORMER_VOTER_SETS: usize = 15;

impl TermRecord {
    /// The content of `term` before the first leader.
    pub const NO_LEADER: Self = Self {
        term: Term(0),
        leader: None,
        address: String::new(),
        voters: Vec::new(),
        former: Vec::new(),
        voters_since: None,
        roster_version: 0,
        policy: PolicyVersion(0),
        lease: Duration::ZERO,
        loan: Duration::ZERO,
        is_voted: false,
    };

    /// Returns the record that `candidate` writes to take over from this one. Its number is above
    /// this one's and above `at_least`, the highest term that any node is known to have promised
    /// (rule 1, *fence*).
    ///
    /// Rule 6, *take-over*: the voter sets of terms that may never have committed anything stay in
    /// the record. Without them, an interrupted take-over hides the voters before it, and the next
    /// leader asks only voters without a register. If no leader [asked voters](Self::is_voted), none
    /// has a register, and some may be gone for good.
    #[must_use]
    pub fn successor(
        &self,
        candidate: Candidate,
        at_least: Term,
        mut voters: Vec<NodeId>,
        roster_version: i32,
    ) -> Self {
        voters.sort_unstable();
        voters.dedup();
        let mut former = if self.is_voted {
            self.voter_sets()
        } else {
            Vec::new()
        };
        if former.len() > MAX_FORMER_VOTER_SETS {
            voters = self.voters.clone();
        }
        former.retain(|set| !set.is_empty() && *set != voters);
        let term = self.term.max(at_least).next();
        let voters_since = match voters == self.voters {
            true => self.voters_since,
            false => Some(term),
        };
        Self {
            term,
            voters_since,
            leader: Some(candidate.node),
            address: candidate.address,
            voters,
            former,
            roster_version,
            policy: self.policy,
            lease: self.lease.max(candidate.lease),
            loan: self.loan,
            is_voted: true,
        }
    }

    /// Returns true if this record cannot have followed `known`, so ZooKeeper has lost data.
    #[must_use]
    pub fn is_behind(&self, known: &Self) -> bool {
        match self.voters_since.zip(known.voters_since) {
            Some((own, known)) if own != known => own < known,
            // Two fleets have each begun with a voter of their own.
            Some(_) if self.voters != known.voters => true,
            _ => self.term < known.term || (self.term == known.term && self.leader != known.leader),
        }
    }

    /// Returns the longest time for which an entry of a register may hold.
    #[must_use]
    pub fn lease_or_loan(&self) -> Duration {
        self.lease.max(self.loan)
    }

    /// Returns every voter set from which a leader of this term needs promises.
    #[must_use]
    pub fn voter_sets(&self) -> Vec<Vec<NodeId>> {
        let mut sets = self.former.clone();
        sets.push(self.voters.clone());
        sets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(lease_s: u64) -> Candidate {
        Candidate {
            node: NodeId::from_u128(1),
            address: String::new(),
            lease: Duration::from_secs(lease_s),
        }
    }

    #[test]
    fn the_longest_lease_and_the_voters_outlive_a_leader() {
        let [one, other] = [1, 2].map(|number| Vec::from([NodeId::from_u128(number)]));
        let first = TermRecord::NO_LEADER.successor(candidate(60), Term(0), one.clone(), 0);
        let second = first.successor(candidate(2), Term(0), other.clone(), 0);
        assert_eq!(second.lease, Duration::from_secs(60));
        assert_eq!(second.voter_sets(), [one, other]);
    }

    /// The first host that ever led may be gone for good.
    #[test]
    fn voters_that_were_never_asked_are_dropped() {
        let [gone, other] = [1, 2].map(|number| Vec::from([NodeId::from_u128(number)]));
        let unvoted = TermRecord {
            is_voted: false,
            ..TermRecord::NO_LEADER.successor(candidate(2), Term(0), gone, 0)
        };
        let next = unvoted.successor(candidate(2), Term(0), other.clone(), 0);
        assert_eq!(next.voter_sets(), [other]);
    }
}
