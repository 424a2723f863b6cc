//! The access to ZooKeeper that all kinds of data share.

use std::{sync::Arc, time::Duration};

use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, watch};
use weir_coord_core::record::TermRecord;
use weir_model::{NodeId, Term};
use weir_system::in_background;
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions, Error, MultiWriter};

use super::copies::Copies;
use crate::zookeeper::{
    fences::FenceBase,
    leader_term::LeaderTerm,
    link::{Access, Link, Proof, SharedSession, parse, read_all},
    outcome::{Failure, explain},
    path,
    policy::{PolicyError, unread},
};

/// Time limit for one operation.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);
/// Number of attempts at a write while other nodes change the same record.
pub(super) const MAX_ATTEMPTS: usize = 8;

/// The handle of one fleet's data. Clones share the node's session.
#[derive(Clone, Debug)]
pub struct Store {
    pub(super) node: NodeId,
    pub(super) link: watch::Receiver<Link>,
    pub(super) leader_term: watch::Receiver<Option<LeaderTerm>>,
    pub(super) copies: Copies,
    /// See [`Keys::turn`](super::Keys::turn).
    pub(super) key_turn: Arc<Mutex<()>>,
    acls: Acls<'static>,
}

impl Store {
    pub(in crate::zookeeper) fn new(
        node: NodeId,
        link: watch::Receiver<Link>,
        acls: Acls<'static>,
        leader_term: watch::Receiver<Option<LeaderTerm>>,
        copies: Copies,
    ) -> Self {
        Self {
            node,
            link,
            leader_term,
            copies,
            key_turn: Arc::default(),
            acls,
        }
    }

    pub(super) async fn records<T: DeserializeOwned + Send + 'static>(
        &self,
        directory: &'static str,
    ) -> Result<Vec<T>, PolicyError> {
        let names = self.children(directory).await?.unwrap_or_default();
        self.named_records(directory, &names).await
    }

    /// Returns the names in a directory; `None` if it does not exist.
    pub(super) async fn children(
        &self,
        directory: &str,
    ) -> Result<Option<Vec<String>>, PolicyError> {
        let list = |client: zookeeper_client::Client| async move {
            if_present(client.list_children(directory).await)
        };
        self.access().read_latest(list).await.map_err(unread)
    }

    /// Returns these records of a directory, without missing and malformed ones.
    pub(super) async fn named_records<T: DeserializeOwned + Send + 'static>(
        &self,
        directory: &'static str,
        names: &[String],
    ) -> Result<Vec<T>, PolicyError> {
        let paths: Vec<String> = names
            .iter()
            .map(|name| format!("{directory}/{name}"))
            .collect();
        let paths = &paths;
        let read = |client| async move { read_all(&client, paths).await };
        let found = self.access().read(read).await.map_err(unread)?;
        let records = found.into_iter().filter_map(move |(data, _)| {
            let warn = |reason| tracing::warn!(directory, reason, "ignoring a malformed record");
            parse(&data).map_err(warn).ok()
        });
        Ok(in_background(|| records.collect()).await)
    }

    /// Sends a transaction. Returns false if another write came first, and nothing was changed.
    pub(in crate::zookeeper) async fn write(
        &self,
        operations: impl FnOnce(&mut MultiWriter<'_>) -> Result<(), Error>,
    ) -> Result<bool, PolicyError> {
        is_applied(self.access().write(operations).await)
    }

    /// Like [`Self::write`], but finds out the result after a lost reply: see [`Access::write_proven`].
    pub(in crate::zookeeper) async fn write_proven(
        &self,
        proofs: &[Proof<'_>],
        operations: impl Fn(&mut MultiWriter<'_>) -> Result<(), Error>,
    ) -> Result<bool, PolicyError> {
        is_applied(self.access().write_proven(proofs, operations).await)
    }

    /// Replaces this version of a znode, or creates it without one, as [`Self::write_proven`] does.
    pub(in crate::zookeeper) async fn put(
        &self,
        path: &str,
        data: &[u8],
        version: Option<i32>,
    ) -> Result<bool, PolicyError> {
        let put = |writer: &mut MultiWriter<'_>| self.add_put(writer, path, data, version);
        self.write_proven(&[(path, Some(data))], put).await
    }

    /// Adds the operation of [`Self::put`] to a transaction.
    pub(in crate::zookeeper) fn add_put(
        &self,
        writer: &mut MultiWriter<'_>,
        path: &str,
        data: &[u8],
        version: Option<i32>,
    ) -> Result<(), Error> {
        match version {
            Some(_) => writer.add_set_data(path, data, version),
            None => writer.add_create(path, data, &self.persistent()),
        }
    }

    /// Sends a transaction in a term of this node. Returns false also if that has ended.
    pub(super) async fn write_in(
        &self,
        term: LeaderTerm,
        operations: impl Fn(&mut MultiWriter<'_>) -> Result<(), Error>,
    ) -> Result<bool, PolicyError> {
        is_applied(term.write(&mut self.access(), operations).await)
    }

    pub(in crate::zookeeper) fn access(&self) -> Access {
        Access::new(&self.link, PATIENCE)
    }

    pub(in crate::zookeeper) fn session(&self) -> SharedSession {
        SharedSession(self.link.clone())
    }

    /// Returns a fence above all that were given out, and raises later ones above `earlier`.
    pub(in crate::zookeeper) async fn next_fence(&self, earlier: u64) -> Result<u64, PolicyError> {
        let next = |client: Client| async move {
            FenceBase::new(&client, "", self.acls)
                .next_above(earlier)
                .await
        };
        self.access().read(next).await.map_err(unread)
    }

    pub(in crate::zookeeper) const fn acls(&self) -> Acls<'static> {
        self.acls
    }

    pub(in crate::zookeeper) fn persistent(&self) -> CreateOptions<'static> {
        CreateMode::Persistent.with_acls(self.acls)
    }

    /// Returns true if this node leads, as far as it knows.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.leader_term.borrow().is_some()
    }

    /// Returns the term that this node leads, as far as it knows.
    #[must_use]
    pub fn own_term(&self) -> Option<Term> {
        self.leader_term.borrow().map(|own| own.term)
    }

    /// Returns the current term with its leader.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub async fn term(&self) -> Result<TermRecord, PolicyError> {
        let read = |client: Client| async move { client.get_data(path::TERM).await };
        let (data, _) = self.access().read(read).await.map_err(unread)?;
        parse(&data).map_err(PolicyError::Refused)
    }
}

fn is_applied<T>(written: Result<T, Failure>) -> Result<bool, PolicyError> {
    match written {
        Ok(_) => Ok(true),
        Err(Failure::Refused { reason, .. }) => match reason {
            Error::BadVersion | Error::NodeExists | Error::NoNode => Ok(false),
            reason => Err(PolicyError::Refused(explain(&reason))),
        },
        Err(Failure::Unknown(error)) => Err(PolicyError::Unknown(error.to_string())),
    }
}

/// Turns the error for a missing znode into `None`.
pub(in crate::zookeeper) fn if_present<T>(read: Result<T, Error>) -> Result<Option<T>, Error> {
    match read {
        Err(Error::NoNode) => Ok(None),
        read => read.map(Some),
    }
}

/// Returns the error after [`MAX_ATTEMPTS`].
pub(in crate::zookeeper) fn contended() -> PolicyError {
    PolicyError::Refused("other changes came first, again and again".to_owned())
}
