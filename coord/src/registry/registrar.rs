//! Keeps ephemeral znodes in Curator's format for services without a ZooKeeper client.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use thiserror::Error;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use weir_model::requests::Scheme;
use weir_system::unix_time;
use zookeeper_client::{Acls, Client, CreateMode, Error, SessionId};

use super::{addresses::is_local, curator, instance::instance, ownership};
use crate::zookeeper::{PlainSession, Settings, explain, is_definite_no};

/// Maximum number of registrations of one host. Further ones are refused.
const MAX_REGISTRATIONS: usize = 1_024;
/// Time for which a request waits for ZooKeeper.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The pause between two checks for ended lifetimes and for another session.
const CHECK_PERIOD: Duration = Duration::from_millis(250);
/// The pause between two comparisons of the directories' ACLs with that of the fleet.
const ACL_PERIOD: Duration = Duration::from_secs(5);

/// One server of a service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Registration {
    /// The service's directory.
    pub directory: String,
    /// The name or address at which other hosts reach the server.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Registration {
    /// Returns the path of the znode. It is the same after a restart, which therefore leaves no duplicate.
    #[must_use]
    pub fn path(&self) -> String {
        format!("{}/{}", self.directory, self.id())
    }

    fn id(&self) -> String {
        format!("weir-{}:{}", self.host, self.port)
    }

    fn data(&self) -> Vec<u8> {
        let name = self.directory.rsplit('/').next().unwrap_or_default();
        let since = unix_time();
        curator::write(
            name,
            &self.id(),
            &self.host,
            self.port,
            since.as_secs() * 1_000,
        )
    }
}

/// The reason why a registration was not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RegisterError {
    /// Host or port are not valid, or other hosts cannot reach them. Nothing was changed.
    #[error(
        "other hosts cannot reach a service at {host:?}, port {port}; name another address of this host"
    )]
    Unreachable {
        /// The host.
        host: String,
        /// The port.
        port: u16,
    },
    /// The host has too many registrations. Nothing was changed.
    #[error("this host has {MAX_REGISTRATIONS} registrations, which is the maximum")]
    TooMany,
    /// ZooKeeper refused the znode. The next renewal tries again.
    #[error("ZooKeeper refused the registration: {0}")]
    Refused(String),
    /// ZooKeeper did not answer. The change is made as soon as it does.
    #[error("ZooKeeper does not answer; the change is made as soon as it does")]
    Pending,
}

#[derive(Clone, Debug)]
struct Entry {
    until: Instant,
    /// The session and the result of the latest write; `None` after a renewal.
    written: Option<(SessionId, Result<(), RegisterError>)>,
}

/// The registrations of this host. All clones share them.
#[derive(Clone, Debug)]
pub struct Registrar(watch::Sender<BTreeMap<Registration, Entry>>);

impl Registrar {
    /// Starts the task that writes the znodes.
    #[must_use]
    pub fn start(session: PlainSession, settings: &Settings) -> Self {
        let registrar = Self(watch::Sender::default());
        tokio::spawn(
            registrar
                .clone()
                .run(session, settings.readable_acls(), settings.root()),
        );
        registrar
    }

    /// Creates or renews a registration, or removes it if `lifetime` is zero. Waits for ZooKeeper.
    ///
    /// # Errors
    ///
    /// [`RegisterError`].
    pub async fn register(
        &self,
        registration: &mut Registration,
        lifetime: Duration,
    ) -> Result<(), RegisterError> {
        let Registration { host, port, .. } = registration.clone();
        let server = instance(Scheme::Http, &host, port).ok();
        let server = server.filter(|server| {
            server.host != "localhost" && !server.host.parse().is_ok_and(is_local)
        });
        registration.host = server
            .ok_or(RegisterError::Unreachable { host, port })?
            .host;
        let has_room = self.0.send_if_modified(|entries| {
            let has_room = entries.len() < MAX_REGISTRATIONS || entries.contains_key(registration);
            if has_room {
                let until = Instant::now() + lifetime;
                entries.insert(
                    registration.clone(),
                    Entry {
                        until,
                        written: None,
                    },
                );
            }
            has_room
        });
        if !has_room {
            return Err(RegisterError::TooMany);
        }
        let mut outcome = Err(RegisterError::Pending);
        let mut entries = self.0.subscribe();
        let settled = entries.wait_for(|entries| {
            outcome = match entries.get(registration) {
                Some(Entry {
                    written: Some((_, written)),
                    ..
                }) => written.clone(),
                None if lifetime.is_zero() => Ok(()),
                _ => return false,
            };
            true
        });
        let _ = timeout(ANSWER_WITHIN, settled).await;
        outcome
    }

    async fn run(self, session: PlainSession, acls: Acls<'static>, root: String) {
        let mut changes = self.0.subscribe();
        let mut acls_due = Instant::now();
        while changes
            .wait_for(|entries| !entries.is_empty())
            .await
            .is_ok()
        {
            let client = session.client().await;
            let entries = changes.borrow_and_update().clone();
            if Instant::now() >= acls_due {
                acls_due = Instant::now() + ACL_PERIOD;
                for directory in BTreeSet::from_iter(entries.keys().map(|one| &one.directory)) {
                    // The next period tries again.
                    let _ = ownership::follow_root(&client, &root, directory).await;
                }
            }
            for (registration, entry) in entries {
                // Without an answer the next round tries again.
                if self
                    .settle(&client, acls, &registration, &entry)
                    .await
                    .is_err()
                {
                    break;
                }
            }
            let _ = timeout(CHECK_PERIOD, changes.changed()).await;
        }
    }

    /// Writes or deletes one znode, if that is due.
    async fn settle(
        &self,
        client: &Client,
        acls: Acls<'static>,
        registration: &Registration,
        entry: &Entry,
    ) -> Result<(), Error> {
        let has_ended = entry.until <= Instant::now();
        let session = client.session_id();
        let done = match &entry.written {
            _ if has_ended => client.delete(&registration.path(), None).await,
            Some((written_in, _)) if *written_in == session => return Ok(()),
            _ => write(client, acls, registration).await,
        };
        let outcome = match done {
            Err(error) if !is_definite_no(&error) => return Err(error),
            // Another client or the server has changed the znode or its directory meanwhile.
            Err(error @ (Error::NoNode | Error::NodeExists)) if !has_ended => return Err(error),
            done => done.map_err(|error| RegisterError::Refused(explain(&error))),
        };
        self.0
            .send_modify(|entries| match entries.get_mut(registration) {
                // A request has changed the entry meanwhile.
                Some(latest) if latest.until != entry.until => {}
                Some(latest) if !has_ended => latest.written = Some((session, outcome)),
                _ => drop(entries.remove(registration)),
            });
        Ok(())
    }
}

/// Makes sure that this session owns the znode. That of an earlier one is replaced in one transaction.
async fn write(
    client: &Client,
    acls: Acls<'static>,
    registration: &Registration,
) -> Result<(), Error> {
    let path = registration.path();
    let mut writer = client.new_multi_writer();
    match client.check_stat(&path).await? {
        Some(stat) if stat.ephemeral_owner == client.session_id().0 => return Ok(()),
        Some(_) => writer.add_delete(&path, None)?,
        None if client.check_stat(&registration.directory).await?.is_some() => {}
        None => {
            client
                .mkdir(
                    &registration.directory,
                    &CreateMode::Container.with_acls(acls),
                )
                .await?
        }
    }
    writer.add_create(
        &path,
        &registration.data(),
        &CreateMode::Ephemeral.with_acls(acls),
    )?;
    writer.commit().await.map(drop).map_err(Error::from)
}
