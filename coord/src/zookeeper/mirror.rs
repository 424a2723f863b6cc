//! The content of the fleet's znodes, reported at every change and after every reconnection.
//!
//! All watches are one-shot. Each read sets its watch, and after a reconnection the server reports
//! changes that happened meanwhile. Persistent watches lose such events (ZOOKEEPER-4698).

use std::{collections::BTreeMap, convert::Infallible};

use serde::de::DeserializeOwned;
use tokio::sync::watch;
use weir_coord_core::{
    record::{LiveNode, LiveRecord, MemberRecord, PolicyRecord, Roster, TermRecord},
    revision::Next,
    trial::Trial,
};
use weir_model::{Incarnation, NodeId, PolicyVersion};
use zookeeper_client::{Error, OneshotWatcher, Stat};

use super::{
    active_policy::ActivePolicy,
    context::Session,
    event::{Event, Refusal},
    leader_term::note_version,
    link::{parse, read_all},
    path,
    retries::Retries,
    saved_trial::SavedTrial,
    store::if_present,
};

/// Reports the content of `term`, without which this host cannot lead, and that of `roster`.
///
/// Each roster follows a `term` that was read after it. The roster of an old copy of ZooKeeper may have a higher
/// version than the present one, and then only its `term` shows that it is old (rule 20).
pub(super) async fn term_and_roster(session: Session) -> Infallible {
    let (sender, rosters) = watch::channel(None);
    tokio::select! {
        never = report_term(session.clone(), rosters) => never,
        never = read_roster(session, &sender) => never,
    }
}

async fn report_term(
    mut session: Session,
    mut rosters: watch::Receiver<Option<Roster>>,
) -> Infallible {
    let mut last = None;
    let mut last_roster = None;
    let mut refused = false;
    let mut retries = Retries::default();
    loop {
        let roster = rosters.borrow_and_update().clone();
        let roster = roster.filter(|roster| last_roster.as_ref() != Some(roster));
        let read = async {
            let (found, watcher) = term_once(&session).await?;
            Ok((found, watcher, unless_lost(&session, roster).await?))
        };
        let (found, watcher, roster) = match read.await {
            Ok(read) => read,
            Err(error) => {
                retries.failed(&mut session, path::TERM, &error).await;
                continue;
            }
        };
        retries.succeeded(&session);
        match found {
            Ok((record, version)) => {
                session.has_term.send_replace(true);
                if std::mem::take(&mut refused) {
                    session.outbox.publish(Event::Accepted);
                }
                note_version(&session.leader_term, &record, version);
                if last.as_ref() != Some(&(record.clone(), version)) {
                    last = Some((record.clone(), version));
                    session.outbox.publish(Event::Term { record, version });
                }
            }
            Err(refusal) => {
                session.has_term.send_replace(false);
                if !std::mem::replace(&mut refused, true) {
                    session.outbox.refuse(refusal);
                }
            }
        }
        if let Some(roster) = roster {
            last_roster = Some(roster.clone());
            session.outbox.publish(Event::Members(roster));
        }
        tokio::select! {
            () = session.changed(watcher) => {}
            _ = rosters.changed() => {}
        }
    }
}

/// Returns a roster, unless ZooKeeper has gone back to an earlier version since it was read.
async fn unless_lost(session: &Session, roster: Option<Roster>) -> Result<Option<Roster>, Error> {
    let Some(roster) = roster else {
        return Ok(None);
    };
    let stored = session.client.check_stat(path::ROSTER).await?;
    let is_current = stored.is_some_and(|stored| stored.cversion >= roster.version);
    Ok(is_current.then_some(roster))
}

type Found = Result<(TermRecord, i32), Refusal>;

async fn term_once(session: &Session) -> Result<(Found, OneshotWatcher), Error> {
    let client = &session.client;
    match client.get_and_watch_data(path::TERM).await {
        Ok((data, stat, watcher)) => {
            let found = match parse(&data) {
                Ok(record) => Ok((record, stat.version)),
                Err(reason) => Err(Refusal::Malformed {
                    znode: path::TERM.to_owned(),
                    reason,
                }),
            };
            Ok((found, watcher))
        }
        Err(Error::NoNode) => match client.check_and_watch_stat(path::TERM).await? {
            (Some(_), _) => Err(Error::NoNode),
            (None, watcher) => Ok((
                Err(Refusal::TermMissing {
                    root: session.root.clone(),
                }),
                watcher,
            )),
        },
        Err(error) => Err(error),
    }
}

async fn read_roster(mut session: Session, rosters: &watch::Sender<Option<Roster>>) -> Infallible {
    let mut retries = Retries::default();
    loop {
        match children::<MemberRecord>(&session, path::ROSTER).await {
            Ok((version, found, watcher)) => {
                retries.succeeded(&session);
                let roster = roster_of(version, found.into_iter().map(|(record, _)| record));
                rosters.send_replace(Some(roster));
                session.changed(watcher).await;
            }
            Err(error) => retries.failed(&mut session, path::ROSTER, &error).await,
        }
    }
}

/// Returns the members in the order of their identities.
pub(super) fn roster_of(version: i32, records: impl Iterator<Item = MemberRecord>) -> Roster {
    let members: BTreeMap<NodeId, MemberRecord> =
        records.map(|record| (record.node, record)).collect();
    Roster {
        version,
        members: members.into_values().collect(),
    }
}

/// Reports the content of `live`.
pub(super) async fn live(mut session: Session) -> Infallible {
    let mut last = None;
    let mut retries = Retries::default();
    loop {
        match children::<LiveRecord>(&session, path::LIVE).await {
            Ok((_, found, watcher)) => {
                retries.succeeded(&session);
                let live = found.into_iter().map(|(record, stat)| {
                    let incarnation = Incarnation(u64::try_from(stat.czxid).unwrap_or_default());
                    (
                        record.node,
                        LiveNode {
                            record,
                            incarnation,
                        },
                    )
                });
                let live: BTreeMap<NodeId, LiveNode> = live.collect();
                let live: Vec<LiveNode> = live.into_values().collect();
                if last.as_ref() != Some(&live) {
                    last = Some(live.clone());
                    session.outbox.publish(Event::Live(live));
                }
                session.changed(watcher).await;
            }
            Err(error) => retries.failed(&mut session, path::LIVE, &error).await,
        }
    }
}

/// Returns the records below a directory, its child version, and a watch on its children. Malformed
/// records are left out with a warning.
pub(super) async fn children<T: DeserializeOwned>(
    session: &Session,
    directory: &str,
) -> Result<(i32, Vec<(T, Stat)>, OneshotWatcher), Error> {
    let client = &session.client;
    let (names, directory_stat, watcher) = client.get_and_watch_children(directory).await?;
    let paths: Vec<String> = names
        .iter()
        .map(|name| format!("{directory}/{name}"))
        .collect();
    let mut records = Vec::with_capacity(paths.len());
    for (data, stat) in read_all(client, &paths).await? {
        match parse(&data) {
            Ok(record) => records.push((record, stat)),
            Err(reason) => tracing::warn!(directory, reason, "ignoring a malformed record"),
        }
    }
    Ok((directory_stat.cversion, records, watcher))
}

/// Reports the active document and the next one. Versions only grow, so a document older than the
/// last is ignored.
pub(super) async fn policy(mut session: Session, last: &mut PolicyVersion) -> Infallible {
    let mut last_next = PolicyVersion(0);
    let mut last_record = None;
    let mut retries = Retries::default();
    loop {
        let (found, watcher) = match policy_once(&session, *last, last_next).await {
            Ok(read) => read,
            Err(error) => {
                retries.failed(&mut session, path::POLICY, &error).await;
                continue;
            }
        };
        retries.succeeded(&session);
        if let Some(trial) = found.trial {
            session.outbox.publish(Event::TrialAhead(trial));
        }
        if let Some((version, document)) = found.in_force {
            *last = version;
            session.outbox.publish(Event::Policy { version, document });
        }
        if let Some((version, document)) = found.next {
            last_next = version;
            session
                .outbox
                .publish(Event::NextPolicy { version, document });
        }
        if let Some(record) = found.record.filter(|found| last_record != Some(*found)) {
            last_record = Some(record);
            session.outbox.publish(Event::PolicyRecord(record));
        }
        session.changed(watcher).await;
    }
}

/// The documents that are newer than the reported ones.
#[derive(Default)]
struct NewDocuments {
    record: Option<PolicyRecord>,
    in_force: Option<(PolicyVersion, String)>,
    next: Option<(PolicyVersion, String)>,
    /// The trial of one of them.
    trial: Option<SavedTrial>,
}

async fn policy_once(
    session: &Session,
    last: PolicyVersion,
    last_next: PolicyVersion,
) -> Result<(NewDocuments, OneshotWatcher), Error> {
    let client = &session.client;
    let (data, _, watcher) = client.get_and_watch_data(path::POLICY_CURRENT).await?;
    let mut found = NewDocuments::default();
    let in_force = match ActivePolicy::parse(&data) {
        Ok(in_force) => in_force,
        Err(reason) => {
            tracing::error!(
                reason,
                "policy/current is malformed; keeping the active policy"
            );
            return Ok((found, watcher));
        }
    };
    session.active_policy.send_replace(in_force);
    found.record = Some(in_force.record());
    let version = in_force.version;
    if version < last {
        tracing::error!(%version, last = last.0, "policy/current names an older version; keeping the newer one");
    }
    let mut trial = None;
    if version > last {
        found.in_force = document(session, version).await?;
        trial = match client.get_data(path::POLICY_TRIAL).await {
            // The mirror of that znode logs a malformed one.
            Ok((data, _)) => parse(&data).ok(),
            Err(Error::NoNode) => None,
            Err(error) => return Err(error),
        };
    }
    let is_new = |next: &Next| next.version > version.max(last).max(last_next);
    if let Some(next) = in_force.next.filter(is_new) {
        found.next = document(session, next.version).await?;
        let ahead = next.confirm_within_ms.map(|left_ms| Trial {
            version: next.version,
            fallback: version,
            left_ms,
        });
        trial = ahead.or(trial);
    }
    if let Some(trial) = trial {
        let fallback = if_present(document(session, trial.fallback).await)?.flatten();
        found.trial = Some(SavedTrial {
            trial,
            fallback_text: fallback.map(|(_, text)| text),
        });
    }
    Ok((found, watcher))
}

async fn document(
    session: &Session,
    version: PolicyVersion,
) -> Result<Option<(PolicyVersion, String)>, Error> {
    let (data, _) = session.client.get_data(&path::document(version)).await?;
    match String::from_utf8(data) {
        Ok(document) => Ok(Some((version, document))),
        Err(error) => {
            tracing::error!(%version, %error, "a policy document is not valid UTF-8; keeping the active policy");
            Ok(None)
        }
    }
}

/// Reports the change on trial and its remaining time.
///
/// A trial that ZooKeeper has lost together with its version has not ended: that would count as a confirmation.
pub(super) async fn trial(mut session: Session) -> Infallible {
    let mut last = None;
    let mut retries = Retries::default();
    loop {
        let (trial, active, watchers) = match trial_once(&session).await {
            Ok(read) => read,
            Err(error) => {
                let path = path::POLICY_TRIAL;
                retries.failed(&mut session, path, &error).await;
                continue;
            }
        };
        retries.succeeded(&session);
        let reported = *session.last_trial.borrow();
        let is_lost = trial.is_none() && active.is_some() && active < reported;
        if !is_lost && last != Some(trial) {
            last = Some(trial);
            let version = trial.map(|trial| trial.version);
            session.last_trial.send_replace(version);
            session.outbox.publish(Event::Trial(trial));
        }
        let [of_active, of_trial] = watchers;
        let mut other = session.clone();
        tokio::select! {
            () = other.changed(of_active) => {}
            () = session.changed(of_trial) => {}
        }
    }
}

/// Returns the trial, the version that was active before it was read, and watches on both. Either is `None` if its
/// record is malformed.
async fn trial_once(
    session: &Session,
) -> Result<(Option<Trial>, Option<PolicyVersion>, [OneshotWatcher; 2]), Error> {
    let client = &session.client;
    let (active, _, of_active) = client.get_and_watch_data(path::POLICY_CURRENT).await?;
    let active = ActivePolicy::parse(&active).ok().map(|one| one.version);
    let (_, of_trial) = client.check_and_watch_stat(path::POLICY_TRIAL).await?;
    let found = if_present(client.get_data(path::POLICY_TRIAL).await)?;
    let trial = found.and_then(|(data, _)| {
        let report = |reason| {
            tracing::error!(
                reason,
                "policy/current/trial is malformed: an unconfirmed change will not be rolled back"
            );
        };
        parse(&data).map_err(report).ok()
    });
    Ok((trial, active, [of_active, of_trial]))
}
