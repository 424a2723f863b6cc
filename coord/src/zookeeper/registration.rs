//! This daemon's `live` znode, whose creation number is the incarnation.
//!
//! An identity belongs to one host. A restarted daemon replaces its earlier registration at once,
//! but another host's registration stays: two hosts with one identity would each spend the same
//! grants and reservations.

use std::time::Duration;

use tokio::time::sleep;
use weir_coord_core::record::LiveRecord;
use weir_model::Incarnation;
use zookeeper_client::{CreateMode, Error, Stat};

use super::{
    context::Session,
    event::{Event, Refusal},
    notes::Note,
    outcome::Failure,
    path,
    retries::Retries,
    safeguards::Registered,
};

/// The longest time for which a copy leaves an identity free, so that the original keeps it through a restart.
const MAX_COPY_DELAY: Duration = Duration::from_secs(5);

/// The result of one attempt.
enum Attempt {
    Registered(Stat),
    /// Another host is registered.
    Taken(Refusal),
}

/// Deletes the `live` znode of an earlier incarnation and creates this one's, in one transaction,
/// and returns its czxid. The `Stat` in a transaction's answer is invalid on server 3.8.0, so the
/// znode is read back. While another host is registered under this identity, reports that and
/// waits.
pub(super) async fn register(session: &mut Session) -> Incarnation {
    let mut retries = Retries::default();
    let (node, address) = (session.live.node, session.live.address.clone());
    let (path, note) = (path::live(node), Note::Copy { address: &address });
    let mut has_note = false;
    loop {
        match attempt(session).await {
            Ok(Attempt::Registered(stat)) => {
                if has_note {
                    let _ = note.remove(node, &session.client).await;
                }
                retries.succeeded(session);
                return incarnation(&stat);
            }
            Ok(Attempt::Taken(refusal)) => {
                // A host that has rebooted waits for its own earlier registration.
                let is_copy = !matches!(&refusal, Refusal::DuplicateIdentity { address, .. } if *address == session.live.address);
                retries.report(session, refusal);
                if is_copy {
                    has_note |= note
                        .leave(node, &session.client, session.acls)
                        .await
                        .is_ok();
                }
                match session.client.check_and_watch_stat(&path).await {
                    Ok((found, watcher)) => {
                        if found.is_some() {
                            session.changed(watcher).await;
                        }
                        if is_copy {
                            sleep(session.client.session_timeout().min(MAX_COPY_DELAY)).await;
                        }
                    }
                    Err(error) => retries.failed(session, &path, &error).await,
                }
            }
            Err(error) => retries.failed(session, &path, &error).await,
        }
    }
}

async fn attempt(session: &Session) -> Result<Attempt, Error> {
    let client = &session.client;
    let path = path::live(session.live.node);
    let registered = Registered {
        live: session.live.clone(),
        safeguards: Some(session.safeguards.clone()),
    };
    let data = serde_json::to_vec(&registered).expect("a record of numbers and text is JSON");
    let old = match client.get_data(&path).await {
        Ok(old) => Some(old),
        Err(Error::NoNode) => None,
        Err(error) => return Err(error),
    };
    let mut writer = client.new_multi_writer();
    if let Some((found, stat)) = old {
        if is_own(session, &stat) {
            // An earlier attempt with an unknown outcome had succeeded.
            return Ok(Attempt::Registered(stat));
        }
        if let Some(duplicate_identity) = duplicate_identity(session, &found) {
            return Ok(Attempt::Taken(duplicate_identity));
        }
        writer.add_delete(&path, Some(stat.version))?;
    }
    writer.add_create(&path, &data, &CreateMode::Ephemeral.with_acls(session.acls))?;
    match writer.commit().await.map_err(Failure::from) {
        Ok(_) => {
            let stat = client.check_stat(&path).await?.ok_or(Error::NoNode)?;
            Ok(Attempt::Registered(stat))
        }
        Err(Failure::Refused { reason: error, .. } | Failure::Unknown(error)) => Err(error),
    }
}

/// Returns a refusal if the registration belongs to another host. The boot id alone does not
/// identify a host, since containers share it. An unreadable record does not belong to a running
/// daemon.
fn duplicate_identity(session: &Session, found: &[u8]) -> Option<Refusal> {
    let found: LiveRecord = serde_json::from_slice(found).ok()?;
    let own = &session.live;
    let is_this_host = found.boot_id == own.boot_id && found.address == own.address;
    (!is_this_host).then_some(Refusal::DuplicateIdentity {
        node: own.node,
        name: found.name,
        address: found.address,
    })
}

/// Recreates the registration when it is deleted. Returns when another host had it for a while and
/// it is free again; then all data that was read meanwhile has to be read again. A registration by
/// another process stays, or the two would delete each other's for ever.
pub(super) async fn keep(mut session: Session, mut current: Incarnation) {
    let path = path::live(session.live.node);
    let mut is_displaced = false;
    let mut retries = Retries::default();
    loop {
        match session.client.clone().get_and_watch_data(&path).await {
            Ok((_, stat, watcher)) if is_own(&session, &stat) => {
                if incarnation(&stat) != current {
                    current = incarnation(&stat);
                    session.outbox.publish(Event::Registered {
                        incarnation: current,
                    });
                }
                session.changed(watcher).await;
            }
            Ok((found, _, watcher)) => {
                let node = session.live.node;
                let refusal =
                    duplicate_identity(&session, &found).unwrap_or(Refusal::Displaced { node });
                session.outbox.refuse(refusal);
                is_displaced = true;
                session.changed(watcher).await;
            }
            Err(Error::NoNode) if is_displaced => return,
            Err(Error::NoNode) => {
                tracing::warn!(
                    path,
                    "this node's registration was deleted; creating it again"
                );
                register(&mut session).await;
            }
            Err(error) => retries.failed(&mut session, &path, &error).await,
        }
    }
}

/// Returns true if this session's registration is the one under the node's identity.
pub(super) async fn is_registered(session: &Session) -> Result<bool, Error> {
    let stat = session
        .client
        .check_stat(&path::live(session.live.node))
        .await?;
    Ok(stat.is_some_and(|stat| is_own(session, &stat)))
}

fn is_own(session: &Session, stat: &Stat) -> bool {
    stat.ephemeral_owner == session.client.session_id().0
}

fn incarnation(stat: &Stat) -> Incarnation {
    Incarnation(u64::try_from(stat.czxid).expect("a znode that was read has a transaction id"))
}
