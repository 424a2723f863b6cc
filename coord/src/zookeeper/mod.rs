//! The ZooKeeper shell of one node: session, terms, membership, policy and locks.
//!
//! [`spawn`] starts a task that always keeps a session and reports changes as [`Event`]s. Commands
//! go in through a [`ZooKeeperHandle`]. Each is answered by one event, or by the future that sent it. The
//! shell does not decide who *should* lead: the lowest candidacy is a hint for the protocol, and
//! only a successful write of `term` makes a leader.
//!
//! # Missing guarantees of ZooKeeper, and their replacements
//!
//! - Requests made while disconnected are applied after the reconnection, even if nobody waits for
//!   them any more. So every write of a leader is a transaction that checks `term` and the version
//!   of its target, and nothing is sent on a lost connection.
//! - An error does not prove that a write was not applied; only the server's own refusal does. All
//!   other errors are [`StoreOutcome::Unknown`](weir_coord_core::record::StoreOutcome::Unknown),
//!   and the data is read again before the next write.
//! - Ephemerals sometimes outlive their session, and the server notices the end of a session before
//!   the client. No decision depends on either.
//! - ACLs are not inherited, so every znode is created with one, and the leader corrects those of older znodes.

mod acls;
mod active_policy;
pub mod backup;
mod bans;
mod confirmation;
mod context;
mod document_cache;
mod election;
mod event;
pub(crate) mod fences;
mod handshake;
mod identity;
mod layout;
pub(crate) mod leader_term;
mod leadership;
mod link;
mod lock;
pub(crate) mod lock_znodes;
pub(crate) mod login;
mod mailbox;
mod mirror;
mod notes;
mod oldest_release;
mod origin;
mod outcome;
mod overrides;
mod partitions;
mod path;
mod plain;
mod plain_session;
mod policy;
pub(crate) mod queue;
mod recursive_watch;
mod registration;
mod relay;
mod restore;
mod retries;
mod revisions;
mod roster;
mod safeguards;
mod saved_trial;
mod session;
mod settings;
mod stamping;
mod store;
mod sweep;
pub mod table;

use std::{sync::Arc, time::Duration};

use tokio::sync::{Notify, mpsc, oneshot, watch};
use weir_coord_core::{
    identity::Home,
    member::TakeOver,
    record::{LiveRecord, MemberRecord},
    revision::DocumentState,
    trial::Trial,
};
use weir_model::{NodeId, PolicyVersion, Term, partition::Table};
use zookeeper_client::Acls;

pub use acls::{Audit, Findings};
pub use active_policy::ActivePolicy;
pub use bans::Ban;
pub use event::{Busy, Event, Refusal, TakeOverFailure};
pub use fences::{MAX_SAVED_FENCE, keep_fences_growing};
pub use lock::{Guard, LockError, LockName};
pub use login::{Credentials, Scheme};
pub use mailbox::{ANSWERS_MAX, Events};
pub use notes::Notes;
pub use oldest_release::{old_members, problem_of_old_hosts};
pub use origin::{AUTHOR_BYTES_MAX, Author, AuthorError, Origin};
pub use path::IDENTITY as IDENTITY_PATH;
pub use plain_session::PlainSession;
pub use policy::{HISTORY_MAX, NO_LIMITS, PolicyEntry, PolicyError, Publication, RECORD_BYTES_MAX};
pub use revisions::Revisions;
pub use roster::RosterError;
pub use safeguards::Safeguards;
pub use saved_trial::SavedTrial;
pub use settings::{FLEET_NAME_MAX, SESSION_TIMEOUT_DEFAULT, Settings, SettingsError};
pub use store::{
    DocumentKind, Documents, Edition, Experiments, InForce, KeySet, Keys, Mark, Registration,
    Registrations, RequestsRevisions, RequestsState, Store, StoredExperiments, StoredRequests,
    StoredWorld, WorldStore, ZnodeState,
};

pub(crate) use acls::have_same_entries;
pub(crate) use link::{RETRY_PAUSE, SharedSession, read_all};
pub(crate) use outcome::{FailureLog, explain, is_definite_no};
pub(crate) use path::{live as live_path, member as member_path};
pub(crate) use plain_session::keep_session;
pub(crate) use recursive_watch::watch_below;

use acls::Auditor;
use document_cache::DocumentCache;
use leader_term::LeaderTerm;
use leadership::{LeaderCommand, Leadership};
use link::Link;
use partitions::PartitionWriter;
use policy::{Policies, PolicyCommand};
use roster::{Admission, Admissions, RosterCommand};
use session::Sessions;
use stamping::Stamping;

/// Maximum number of waiting commands of one kind. Further ones fail with [`Busy`].
pub const COMMANDS_MAX: usize = 16;

/// Starts the shell for the node that `live` describes. Call it within a tokio runtime.
///
/// The shell runs until every [`ZooKeeperHandle`] is dropped. Then it closes the session, and
/// [`Events::next`] returns `None`.
#[must_use]
pub fn spawn(settings: Settings, live: LiveRecord) -> (ZooKeeperHandle, Events) {
    spawn_at_home(settings, live, watch::channel(Some(Home::default())).1)
}

/// Starts the shell like [`spawn`], for a host with saved state. It reads and writes nothing until `home` has a value,
/// nor while ZooKeeper has another fleet.
#[must_use]
pub fn spawn_at_home(
    settings: Settings,
    live: LiveRecord,
    home: watch::Receiver<Option<Home>>,
) -> (ZooKeeperHandle, Events) {
    let (outbox, events) = mailbox::mailbox();
    let (link, link_seen) = watch::channel(Link::default());
    let (candidacy, candidacy_seen) = watch::channel(None);
    let (leader_term, leader_term_seen) = watch::channel(None);
    let (active_policy, active_policy_seen) = watch::channel(ActivePolicy::default());
    let (leader, leader_commands) = mpsc::channel(COMMANDS_MAX);
    let (roster, roster_commands) = mpsc::channel(COMMANDS_MAX);
    let (policy, policy_commands) = mpsc::channel(COMMANDS_MAX);
    let (partitions, tables) = watch::channel(None);
    let resign = Arc::new(Notify::new());
    let document_cache = DocumentCache::default();
    let (node, acls, patience) = (live.node, settings.acls(), settings.session_timeout());

    let zookeeper = ZooKeeperHandle {
        leader,
        roster,
        policy,
        partitions,
        resign: Arc::clone(&resign),
        leader_term: leader_term_seen.clone(),
        active_policy: active_policy_seen,
        link: link_seen.clone(),
        document_cache: document_cache.clone(),
        stamping: Stamping::default(),
        copies: store::Copies::default(),
        auditor: Auditor::start(settings.safeguards(), SharedSession(link_seen.clone())),
        node,
        acls,
    };
    let leadership = Leadership {
        node,
        root: settings.root(),
        acls,
        link: link_seen.clone(),
        patience,
        candidacy: candidacy_seen,
        leader_term: leader_term.clone(),
        outbox: outbox.clone(),
    };
    let admissions = Admissions {
        node,
        acls,
        link: link_seen.clone(),
        patience,
        outbox: outbox.clone(),
        leader_term: leader_term_seen.clone(),
        reported: FailureLog::default(),
    };
    let partition_writer = PartitionWriter {
        acls,
        link: link_seen.clone(),
        patience,
        leader_term: leader_term_seen.clone(),
    };
    let policies = Policies {
        node,
        acls,
        link: link_seen,
        patience,
        leader_term: leader_term_seen,
        document_cache,
        stamping: zookeeper.stamping.clone(),
    };
    let link = Arc::new(link);
    let sessions = Sessions {
        settings,
        live,
        home,
        is_admitted: watch::Sender::new(false),
        has_checked_members: false.into(),
        was_refused: false.into(),
        outbox: outbox.clone(),
        link: Arc::clone(&link),
        candidacy,
        resign,
        leader_term,
        active_policy,
        last_trial: watch::Sender::new(None),
    };
    tokio::spawn(async move {
        let commands = async {
            tokio::join!(
                leadership.run(leader_commands),
                admissions.run(roster_commands),
                policies.run(policy_commands),
                partition_writer.run(tables),
            )
        };
        tokio::select! {
            never = sessions.run() => match never {},
            _ = commands => {}
        }
        session::close(&link).await;
        outbox.close();
    });
    (zookeeper, events)
}

/// Sends commands to the shell. All clones command the same one.
#[derive(Clone, Debug)]
pub struct ZooKeeperHandle {
    leader: mpsc::Sender<LeaderCommand>,
    roster: mpsc::Sender<RosterCommand>,
    policy: mpsc::Sender<PolicyCommand>,
    partitions: watch::Sender<Option<Arc<Table>>>,
    resign: Arc<Notify>,
    leader_term: watch::Receiver<Option<LeaderTerm>>,
    active_policy: watch::Receiver<ActivePolicy>,
    link: watch::Receiver<Link>,
    document_cache: DocumentCache,
    stamping: Stamping,
    copies: store::Copies,
    auditor: Auditor,
    node: NodeId,
    acls: Acls<'static>,
}

/// The packet limits. Writes run under the lock "policy", and only while this node leads its term. The history has
/// revisions that never came into force, if their publication was interrupted.
impl Revisions for ZooKeeperHandle {
    const KIND: DocumentKind = DocumentKind::Limits;

    async fn state(&self) -> Result<DocumentState, PolicyError> {
        self.store().documents().state_of(Self::KIND).await
    }

    async fn text(&self, version: PolicyVersion) -> Result<String, PolicyError> {
        self.ask(|answer| PolicyCommand::Document { version, answer })
            .await
    }

    async fn publish(&self, publication: Publication) -> Result<PolicyVersion, PolicyError> {
        self.ask(|answer| PolicyCommand::Publish {
            publication,
            answer,
        })
        .await
    }

    async fn confirm(
        &self,
        version: Option<PolicyVersion>,
        by: Option<Author>,
    ) -> Result<PolicyVersion, PolicyError> {
        self.ask(|answer| PolicyCommand::Confirm {
            version,
            by,
            answer,
        })
        .await
    }

    async fn history(&self) -> Result<Vec<PolicyEntry>, PolicyError> {
        self.ask(|answer| PolicyCommand::History { answer }).await
    }
}

impl ZooKeeperHandle {
    /// Writes a new term with this node as leader, if its candidacy exists. Answered by
    /// [`Event::TakenOver`] or [`Event::TakeOverFailed`].
    ///
    /// # Errors
    ///
    /// [`Busy`]; there is no answer then.
    pub fn take_over(&self, how: TakeOver) -> Result<(), Busy> {
        self.leader
            .try_send(LeaderCommand::TakeOver(Box::new(how)))
            .map_err(|_| Busy)
    }

    /// Removes the former voters from `term`, once this node's term has committed. There is no
    /// answer. If it fails, the next leader asks more voters than necessary.
    ///
    /// # Errors
    ///
    /// [`Busy`]; nothing is done then.
    pub fn drop_former(&self, term: Term) -> Result<(), Busy> {
        self.leader
            .try_send(LeaderCommand::DropFormer(term))
            .map_err(|_| Busy)
    }

    /// Writes a member to the roster, under the lock "roster" and only while this node leads its
    /// term. Answered by [`Event::Admitted`]. Idempotent.
    ///
    /// # Errors
    ///
    /// [`Busy`]; there is no answer then.
    pub fn admit(&self, member: MemberRecord) -> Result<(), Busy> {
        let leader_term = *self.leader_term.borrow();
        self.roster
            .try_send(RosterCommand::Admit(Admission {
                member,
                leader_term,
            }))
            .map_err(|_| Busy)
    }

    /// Writes the partition table while this node leads its term. A newer table replaces one that waits.
    pub fn store_partitions(&self, table: Arc<Table>) {
        self.partitions.send_replace(Some(table));
    }

    /// Moves this node to the end of the queue of candidates. [`Event::Standing`] follows if it is
    /// the only one.
    pub fn resign(&self) {
        self.resign.notify_one();
    }

    /// Remembers a document that this node has received. If ZooKeeper loses it, an active document
    /// is stored again, and no other document gets its version.
    pub fn remember(&self, version: PolicyVersion, document: &str) {
        self.document_cache.note(version, document);
    }

    /// Remembers the trial whose result this host lacks. If ZooKeeper loses its version, both are stored again.
    pub fn remember_trial(&self, trial: Option<Arc<SavedTrial>>) {
        self.document_cache.note_trial(trial);
    }

    /// Records that a version is active, and the number of members for which there is
    /// [room](weir_coord_core::record::PolicyRecord::places).
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn activate(
        &self,
        version: PolicyVersion,
        places: u32,
    ) -> Result<PolicyVersion, PolicyError> {
        self.ask(|answer| PolicyCommand::Activate {
            version,
            places,
            answer,
        })
        .await
    }

    /// Removes a member from the roster, under the lock "roster" and only while this node leads its
    /// term. Answered by [`Event::Removed`]. Idempotent.
    ///
    /// # Errors
    ///
    /// [`Busy`]; there is no answer then.
    pub fn remove(&self, node: NodeId) -> Result<(), Busy> {
        let leader_term = *self.leader_term.borrow();
        self.roster
            .try_send(RosterCommand::Remove { node, leader_term })
            .map_err(|_| Busy)
    }

    /// Records an operator's statement that a member is powered off. This works without a leader,
    /// since it serves fleets that cannot elect one.
    ///
    /// # Errors
    ///
    /// [`RosterError`] tells if anything was changed.
    pub async fn power_off(&self, node: NodeId) -> Result<(), RosterError> {
        let (answer, answered) = oneshot::channel();
        let command = RosterCommand::PowerOff { node, answer };
        self.roster.try_send(command).map_err(|_| Busy)?;
        let ended = || Err(RosterError::Unknown("shutting down".to_owned()));
        answered.await.unwrap_or_else(|_| ended())
    }

    /// Rolls an unconfirmed version back: activates the previous one again under a new number,
    /// which is returned.
    ///
    /// # Errors
    ///
    /// [`PolicyError`] tells if anything was changed. [`PolicyError::NoTrial`] means that the
    /// version was confirmed after all.
    pub async fn expire(&self, version: PolicyVersion) -> Result<PolicyVersion, PolicyError> {
        self.ask(|answer| PolicyCommand::Expire { version, answer })
            .await
    }

    /// Stores the remaining time of a trial.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. The caller tries again later.
    pub async fn note(&self, trial: Trial) -> Result<PolicyVersion, PolicyError> {
        self.ask(|answer| PolicyCommand::Note { trial, answer })
            .await
    }

    /// Waits until ZooKeeper names a stored version as active. Returns false if a later one replaced it first.
    pub async fn activated(&self, version: PolicyVersion) -> bool {
        let is_settled = |found: &ActivePolicy| {
            let replaced = found.next.is_some_and(|next| next.version > version);
            found.version >= version || replaced
        };
        let mut active = self.active_policy.clone();
        let settled = active.wait_for(is_settled).await;
        settled.is_ok_and(|found| found.version == version)
    }

    /// Takes a lock of the fleet. Waits at most `patience`.
    ///
    /// # Errors
    ///
    /// [`LockError`]. No znode remains then, nor if the future is dropped.
    pub async fn lock(&self, name: LockName, patience: Duration) -> Result<Guard, LockError> {
        lock::acquire(&self.link, self.acls, name, self.node, patience).await
    }

    /// Reads the protection of the live members, and the ACL of each znode. It takes at most a second.
    pub async fn audit(&self) -> Audit {
        let Link { client, is_up } = self.link.borrow().clone();
        self.auditor.audit(client.filter(|_| is_up)).await
    }

    /// Returns the access to the data that needs no leader. It does not keep the shell running.
    #[must_use]
    pub fn store(&self) -> Store {
        let leader_term = self.leader_term.clone();
        Store::new(
            self.node,
            self.link.clone(),
            self.acls,
            leader_term,
            self.copies.clone(),
        )
    }

    /// Returns access to the session for other tasks. It does not keep the shell running.
    pub(crate) fn session(&self) -> SharedSession {
        SharedSession(self.link.clone())
    }

    /// Returns the ACL for new znodes of the fleet.
    pub(crate) const fn acls(&self) -> Acls<'static> {
        self.acls
    }

    async fn ask<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<Result<T, PolicyError>>) -> PolicyCommand,
    ) -> Result<T, PolicyError> {
        let (answer, answered) = oneshot::channel();
        self.policy.try_send(command(answer)).map_err(|_| Busy)?;
        answered
            .await
            .unwrap_or_else(|_| Err(PolicyError::Unknown("shutting down".to_owned())))
    }
}
