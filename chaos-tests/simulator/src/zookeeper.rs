//! ZooKeeper with the weakest behaviour that the protocol tolerates. Conditional writes are linearizable. But
//! answers are lost, abandoned requests are applied later, sessions expire early or outlive their owners, and
//! watches fire late.

use std::{collections::BTreeMap, time::Duration};

use weir_coord_core::{
    candidacy::QueuePosition,
    member::{Inherited, TakeOverWrites},
    record::{MemberRecord, PolicyRecord, Roster, TermRecord},
};
use weir_model::{
    Incarnation, Nanos, NodeId, PolicyVersion, Term, message::Shared, partition::Table,
};

/// A request of a host: one atomic operation of the server.
#[derive(Clone, Debug)]
pub enum Request {
    /// Opens a session with a live znode for a new incarnation, and a candidacy. Earlier candidacies of the
    /// host are deleted.
    Register,
    /// Reads `term` for a new incarnation.
    ReadTermForLife,
    /// Reads `term` and the roster for a take-over.
    ReadTerm,
    /// `multi{check own candidacy, set term at version, delete the suspect's candidacy}`.
    WriteTerm {
        /// New content of `term`, and the changes of a repair.
        writes: TakeOverWrites,
        /// Required version of `term`.
        version: u64,
        /// Suspect whose candidacy is deleted.
        instead_of: Option<NodeId>,
    },
    /// Reads the state for a new leader, after `term` was written.
    Inherit {
        /// The written record.
        record: TermRecord,
    },
    /// Deletes the former voters of a committed term.
    DropFormer(Term),
    /// Writes a member to the roster if the term still matches and the member's znode has this version (0 if
    /// there is none).
    Admit(Term, MemberRecord, u64),
    /// Deletes a member from the roster if the term still matches and its znode has this version.
    Remove(Term, NodeId, u64),
    /// Stores the active policy and its member capacity if the term still matches. Neither ever goes down.
    Activate(Term, PolicyVersion, u32),
    /// Stores the partition table if the term still matches. Its version never goes down.
    StorePartitions(Shared<Table>),
    /// Deletes the session's candidacy.
    Resign,
    /// Adds a candidacy to the end of the queue, unless the session has one.
    Stand,
}

/// An answer of the server.
#[derive(Clone, Debug)]
pub enum Answer {
    /// Answers [`Request::Register`].
    Registered(u64, Incarnation),
    /// Answers [`Request::ReadTermForLife`].
    TermForLife(TermRecord),
    /// Answers [`Request::ReadTerm`].
    Term(TermRecord, u64, Roster),
    /// Answers [`Request::WriteTerm`]: whether the record was written.
    Written(bool, TermRecord),
    /// Answers [`Request::Inherit`].
    Inherited(TermRecord, Inherited),
    /// Answers [`Request::Remove`]: whether the member is gone; `None` after a concurrent write.
    Removed(Term, NodeId, Option<bool>),
    /// Answers [`Request::Admit`]: whether the member was written; `None` after a concurrent write.
    Admitted(Term, NodeId, Option<bool>),
    /// Answers all other requests.
    Done,
}

/// A session of one host.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    /// Host.
    pub host: usize,
    /// Identity of its node.
    pub node: NodeId,
    /// Incarnation of its node.
    pub incarnation: Incarnation,
    /// Time of the latest contact.
    pub heard: Nanos,
}

/// The ensemble of servers.
#[derive(Clone, Debug)]
pub struct ZooKeeper {
    /// Content of the `term` znode.
    pub term: TermRecord,
    version: u64,
    /// Content of the `roster` znodes.
    pub roster: Roster,
    member_versions: BTreeMap<NodeId, u64>,
    /// Candidacies in the order of their sequence numbers: sequence number, owner, session.
    queue: Vec<(u64, NodeId, u64)>,
    /// Open sessions.
    pub sessions: BTreeMap<u64, Session>,
    /// Number of the latest session. A loss of data does not reset it.
    last_session: u64,
    /// Number of the latest transaction, which goes back with a loss of data.
    transaction: u64,
    /// Number of such losses.
    losses: u64,
    /// Active policy.
    pub in_force: PolicyRecord,
    /// Newest written policy.
    pub document: PolicyVersion,
    /// Content of the `partitions` znode.
    partitions: Option<Shared<Table>>,
    /// End of the current outage without a quorum.
    pub down_until: Nanos,
    /// Further delay of every answer.
    pub latency: Duration,
}

impl ZooKeeper {
    /// Returns the state of a new fleet.
    #[must_use]
    pub fn new() -> Self {
        Self {
            term: TermRecord::NO_LEADER,
            version: 0,
            roster: Roster::default(),
            member_versions: BTreeMap::new(),
            queue: Vec::new(),
            sessions: BTreeMap::new(),
            last_session: 0,
            transaction: 1,
            losses: 0,
            in_force: PolicyRecord::settled(PolicyVersion(1)),
            document: PolicyVersion(1),
            partitions: None,
            down_until: Nanos::ZERO,
            latency: Duration::ZERO,
        }
    }

    /// Replaces all data by a copy, or by nothing. The servers answer again from `back_at`.
    pub fn restore(&mut self, copy: Option<Self>, back_at: Nanos) {
        let empty = || Self {
            in_force: PolicyRecord {
                version: PolicyVersion(0),
                places: None,
            },
            document: PolicyVersion(0),
            ..Self::new()
        };
        *self = Self {
            last_session: self.last_session,
            losses: self.losses + 1,
            down_until: self.down_until.max(back_at),
            ..copy.unwrap_or_else(empty)
        };
    }

    /// Returns the version of a member's znode, or 0 if there is none.
    #[must_use]
    pub fn member_version(&self, node: NodeId) -> u64 {
        self.member_versions.get(&node).copied().unwrap_or(0)
    }

    /// Marks a member as powered off, on the operator's request. Returns false if it is not a member.
    pub fn power_off(&mut self, node: NodeId) -> bool {
        let mut members = self.roster.members.iter_mut();
        let member = members.find(|member| member.node == node);
        let Some(member) = member else {
            return false;
        };
        member.is_powered_off = true;
        self.roster.version += 1;
        self.transaction += 1;
        self.member_versions.insert(node, self.transaction);
        true
    }

    /// Returns the queue position of a host's candidacy.
    #[must_use]
    pub fn queue_position(&self, node: NodeId) -> QueuePosition {
        let mut before = self.queue.iter().take_while(|(_, owner, _)| *owner != node);
        if !self.queue.iter().any(|(_, owner, _)| *owner == node) {
            return QueuePosition::Queued;
        }
        match before.next() {
            None => QueuePosition::Lowest,
            Some((_, first, _)) if before.all(|(_, owner, _)| owner == first) => {
                QueuePosition::After(*first)
            }
            Some(_) => QueuePosition::Queued,
        }
    }

    /// Returns whether a session has a candidacy.
    #[must_use]
    pub fn is_candidate(&self, session: u64) -> bool {
        self.queue.iter().any(|(_, _, owner)| *owner == session)
    }

    /// Expires a session and deletes its ephemeral znodes.
    pub fn expire(&mut self, session: u64) {
        self.sessions.remove(&session);
        self.queue.retain(|(_, _, owner)| *owner != session);
    }

    /// Applies a request of a host. Returns the answer and whether any watched data changed.
    pub fn apply(
        &mut self,
        host: usize,
        node: NodeId,
        session: u64,
        request: Request,
        now: Nanos,
    ) -> (Answer, bool) {
        self.transaction += 1;
        match request {
            Request::Register => {
                self.last_session += 1;
                let session = self.last_session;
                // After a loss the numbers go back, but a node does not get one of its own again.
                let incarnation = Incarnation(self.transaction << 16 | self.losses);
                let heard = now;
                self.sessions.insert(
                    session,
                    Session {
                        host,
                        node,
                        incarnation,
                        heard,
                    },
                );
                self.queue.retain(|(_, owner, _)| *owner != node);
                self.queue.push((self.transaction, node, session));
                (Answer::Registered(session, incarnation), true)
            }
            Request::ReadTermForLife => (Answer::TermForLife(self.term.clone()), false),
            Request::ReadTerm => (
                Answer::Term(self.term.clone(), self.version, self.roster.clone()),
                false,
            ),
            Request::WriteTerm {
                writes,
                version,
                instead_of,
            } => {
                let TakeOverWrites {
                    deleted,
                    created,
                    record,
                } = writes;
                let own = self.queue.iter().position(|(_, owner, from)| {
                    *owner == node && (*from == session || !self.sessions.contains_key(&session))
                });
                let Some(own) = own.filter(|_| self.version == version) else {
                    return (Answer::Written(false, record), false);
                };
                let own = self.queue[own].0;
                self.version += 1;
                self.term = record.clone();
                self.roster.version += (deleted.len() + created.len()) as i32;
                for node in deleted
                    .into_iter()
                    .chain(created.iter().map(|one| one.node))
                {
                    self.roster.members.retain(|member| member.node != node);
                    self.member_versions.insert(node, self.transaction);
                }
                self.roster.members.extend(created);
                if let Some(suspect) = instead_of {
                    self.queue
                        .retain(|(sequence, owner, _)| *owner != suspect || *sequence > own);
                }
                (Answer::Written(true, record), true)
            }
            Request::Inherit { record } => {
                let inherited = Inherited {
                    roster: self.roster.clone(),
                    in_force: self.in_force,
                    partitions: self.partitions.as_deref().cloned(),
                };
                (Answer::Inherited(record, inherited), false)
            }
            Request::DropFormer(term) => {
                let applies = self.term.term == term && !self.term.former.is_empty();
                if applies {
                    self.version += 1;
                    self.term.former.clear();
                }
                (Answer::Done, applies)
            }
            Request::Admit(term, record, version) => {
                let node = record.node;
                let is_own = self.term.term == term;
                let is_current = self.member_version(node) == version;
                let outcome = match (is_own, is_current) {
                    (false, _) => Some(false),
                    (true, true) => Some(true),
                    (true, false) => None,
                };
                let writes = outcome == Some(true);
                if writes {
                    let mut record = record;
                    let mut members = self.roster.members.iter();
                    record.is_powered_off |=
                        members.any(|member| member.node == node && member.is_powered_off);
                    self.roster.members.retain(|member| member.node != node);
                    self.roster.members.push(record);
                    self.roster.version += 1;
                    self.member_versions.insert(node, self.transaction);
                }
                (Answer::Admitted(term, node, outcome), writes)
            }
            Request::Remove(term, node, version) => {
                let is_there = self.roster.members.iter().any(|member| member.node == node);
                let is_current = self.member_version(node) == version;
                let outcome = match (self.term.term == term, is_there && !is_current) {
                    (false, _) => Some(false),
                    (true, false) => Some(true),
                    (true, true) => None,
                };
                let removes = outcome == Some(true) && is_there;
                if removes {
                    self.roster.members.retain(|member| member.node != node);
                    self.roster.version += 1;
                    self.member_versions.insert(node, self.transaction);
                }
                (Answer::Removed(term, node, outcome), removes)
            }
            Request::Activate(term, version, places) => {
                let known = self.in_force;
                let is_news = known.version < version;
                let has_more = known.version == version && known.places < Some(places);
                let applies = self.term.term == term && (is_news || has_more);
                if applies {
                    let places = Some(places);
                    self.in_force = PolicyRecord { version, places };
                    self.document = self.document.max(version);
                }
                (Answer::Done, applies)
            }
            Request::StorePartitions(table) => {
                let stored = self.partitions.as_ref().map(|stored| stored.version);
                if self.term.term == table.version.term && stored < Some(table.version) {
                    self.partitions = Some(table);
                }
                (Answer::Done, false)
            }
            Request::Resign => {
                self.queue.retain(|(_, _, owner)| *owner != session);
                (Answer::Done, true)
            }
            Request::Stand => {
                let is_news = !self.is_candidate(session);
                if is_news {
                    self.queue.push((self.transaction, node, session));
                }
                (Answer::Done, is_news)
            }
        }
    }
}

impl Default for ZooKeeper {
    fn default() -> Self {
        Self::new()
    }
}
