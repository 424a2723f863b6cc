//! Candidacies: ephemeral sequential znodes. The node with the lowest one stands for election.
//!
//! Each candidate watches only its predecessor, so the end of one session wakes one node instead of
//! the whole fleet. The lowest position is only a hint, since ephemerals sometimes outlive their
//! sessions (ZOOKEEPER-4837). Only `term` decides who leads.

use std::{convert::Infallible, time::Duration};

use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};
use weir_model::NodeId;
use zookeeper_client::{Client, CreateMode, Error, OneshotWatcher};

use super::{
    context::Session, event::Event, mailbox::Outbox, path, registration, retries::Retries,
};

/// The round trip to ZooKeeper's leader from which a probe is slow.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(100);
/// The number of slow probes in a row that make a candidate distant.
const SLOW_PROBES: u32 = 4;
/// The time between two probes.
const PROBE_PAUSE: Duration = Duration::from_secs(1);

/// A candidate's position in the queue.
enum CandidacyPosition {
    /// The lowest. The watch is on its own znode.
    First(OneshotWatcher),
    /// Behind others. The watch is on the predecessor. The node is the owner of all lower
    /// candidacies, if they have a single one.
    Behind(OneshotWatcher, Option<NodeId>),
    /// The queue changed during the read.
    Moved,
    /// Its znode is gone.
    Lost,
}

/// Keeps a candidacy, publishes its path, and reports when it becomes the lowest and when it ceases
/// to be.
pub(super) async fn run_candidacy(
    mut session: Session,
    candidacy: &watch::Sender<Option<String>>,
    resign: &Notify,
) -> Infallible {
    let mut has_term = session.has_term.subscribe();
    let mut standing = None;
    let mut retries = Retries::default();
    loop {
        if !*has_term.borrow_and_update() {
            report_not_standing(&session, &mut standing);
            if has_term.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
            continue;
        }
        let (watcher, is_in_front) = match step(&session, candidacy).await {
            Ok(CandidacyPosition::First(watcher)) => {
                publish(&session, &mut standing, Event::Standing);
                (watcher, true)
            }
            Ok(CandidacyPosition::Behind(watcher, after)) => {
                publish(&session, &mut standing, Event::NotStanding { after });
                (watcher, after.is_some())
            }
            Ok(CandidacyPosition::Moved) => continue,
            Ok(CandidacyPosition::Lost) => {
                candidacy.send_replace(None);
                report_not_standing(&session, &mut standing);
                continue;
            }
            Err(error) => {
                retries.failed(&mut session, path::ELECTION, &error).await;
                continue;
            }
        };
        retries.succeeded(&session);
        let probes = report_distance(session.client.clone(), session.outbox.clone());
        tokio::select! {
            () = session.changed(watcher) => {}
            never = probes, if is_in_front => match never {},
            _ = has_term.changed() => {}
            () = resign.notified() => {
                leave(&session, candidacy).await;
                report_not_standing(&session, &mut standing);
            }
        }
    }
}

/// Reports [`Event::Distant`] after each probe while ZooKeeper responds slowly.
async fn report_distance(client: Client, outbox: Outbox) -> Infallible {
    let mut slow = 0;
    loop {
        sleep(PROBE_PAUSE).await;
        let sent = Instant::now();
        // A near observer would answer a read by itself.
        let is_answered = client.sync(path::ELECTION).await.is_ok();
        slow = match is_answered && sent.elapsed() >= SLOW_ROUND_TRIP {
            true => SLOW_PROBES.min(slow + 1),
            false => 0,
        };
        if slow == SLOW_PROBES {
            outbox.publish(Event::Distant);
        }
    }
}

/// Reports the end of a candidacy, if there was one.
fn report_not_standing(session: &Session, standing: &mut Option<Event>) {
    if standing.is_some() {
        publish(session, standing, Event::NotStanding { after: None });
    }
}

fn publish(session: &Session, standing: &mut Option<Event>, now: Event) {
    if standing.replace(now.clone()) != Some(now.clone()) {
        session.outbox.publish(now);
    }
}

/// Deletes the candidacy, so that the next one is at the end of the queue.
async fn leave(session: &Session, candidacy: &watch::Sender<Option<String>>) {
    let Some(own) = candidacy.send_replace(None) else {
        return;
    };
    // If the outcome is unknown, `enter` finds the remaining znode and reuses it.
    if let Err(error) = session.client.delete(&own, None).await {
        tracing::warn!(%error, own, "could not resign");
    }
}

async fn step(
    session: &Session,
    candidacy: &watch::Sender<Option<String>>,
) -> Result<CandidacyPosition, Error> {
    if candidacy.borrow().is_none() {
        let own = enter(session).await?;
        tracing::debug!(own, "candidate");
        candidacy.send_replace(Some(own));
    }
    let Some(own) = candidacy.borrow().clone() else {
        return Ok(CandidacyPosition::Lost);
    };
    queue_position(session, &own).await
}

/// Finds or creates this session's candidacy, and deletes those of this node's earlier
/// incarnations.
async fn enter(session: &Session) -> Result<String, Error> {
    if !registration::is_registered(session).await? {
        // Another process uses this node's identity, so its candidacies must stay.
        return Err(Error::NodeExists);
    }
    let client = &session.client;
    let own = path::queue_entry_prefix(session.live.node.0);
    client.sync(path::ELECTION).await?;
    let mut found = None;
    for name in path::in_order(client.list_children(path::ELECTION).await?) {
        if !name.starts_with(&own) {
            continue;
        }
        let candidate = format!("{}/{name}", path::ELECTION);
        let Some(stat) = client.check_stat(&candidate).await? else {
            continue;
        };
        if stat.ephemeral_owner == client.session_id().0 && found.is_none() {
            found = Some(candidate);
        } else {
            match client.delete(&candidate, None).await {
                Ok(()) | Err(Error::NoNode) => {}
                Err(error) => return Err(error),
            }
        }
    }
    if let Some(found) = found {
        return Ok(found);
    }
    let prefix = format!("{}/{own}", path::ELECTION);
    let options = CreateMode::EphemeralSequential.with_acls(session.acls);
    let (_, sequence) = client.create(&prefix, b"", &options).await?;
    Ok(format!("{prefix}{sequence}"))
}

async fn queue_position(session: &Session, own: &str) -> Result<CandidacyPosition, Error> {
    let client = &session.client;
    let queue = path::in_order(client.list_children(path::ELECTION).await?);
    let index = queue.iter().position(|name| {
        own.strip_prefix(path::ELECTION)
            .and_then(|own| own.strip_prefix('/'))
            == Some(name)
    });
    let watched = match index {
        None => return Ok(CandidacyPosition::Lost),
        Some(0) => own.to_owned(),
        Some(index) => format!("{}/{}", path::ELECTION, queue[index - 1]),
    };
    let (stat, watcher) = client.check_and_watch_stat(&watched).await?;
    Ok(match (stat, index) {
        (None, _) => CandidacyPosition::Moved,
        (Some(_), Some(0)) => CandidacyPosition::First(watcher),
        (Some(_), _) => {
            let before = queue.iter().take(index.unwrap_or(0));
            let mut owners = before.map(|name| path::owner(name));
            let first = owners.next().flatten();
            let is_one = first.is_some() && owners.all(|owner| owner == first);
            CandidacyPosition::Behind(watcher, first.filter(|_| is_one))
        }
    })
}
