//! Candidacies: ephemeral sequential znodes. The node with the lowest one stands for election.
//!
//! Each candidate watches only its predecessor, so the end of one session wakes one node instead of
//! the whole fleet. The lowest position is only a hint, since ephemerals sometimes outlive their
//! sessions (ZOOKEEPER-4837). Only `term` decides who leads.
//!
//! A take-over needs five round trips to ZooKeeper while the last leases run out. So a distant candidate that is next
//! in line moves to the end of the queue. It does so once for each leader, since all others may be distant too.

use std::{convert::Infallible, time::Duration};

use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};
use weir_model::NodeId;
use zookeeper_client::{Client, CreateMode, Error, OneshotWatcher};

use super::{context::Session, event::Event, path, registration, retries::Retries};

/// The round trip to ZooKeeper from which a candidate is distant.
const DISTANT: Duration = Duration::from_millis(100);
/// The time between two measurements, and the number of them in a row that have to be that long.
const PROBE_PAUSE: Duration = Duration::from_secs(1);
const SLOW_PROBES: u32 = 4;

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
    let mut has_given_way_behind = None;
    loop {
        if !*has_term.borrow_and_update() {
            report_not_standing(&session, &mut standing);
            if has_term.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
            continue;
        }
        let (watcher, after) = match step(&session, candidacy).await {
            Ok(CandidacyPosition::First(watcher)) => {
                publish(&session, &mut standing, Event::Standing);
                (watcher, None)
            }
            Ok(CandidacyPosition::Behind(watcher, after)) => {
                publish(&session, &mut standing, Event::NotStanding { after });
                (watcher, after)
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
        let may_give_way = after.is_some() && after != has_given_way_behind;
        let client = session.client.clone();
        tokio::select! {
            () = session.changed(watcher) => continue,
            _ = has_term.changed() => continue,
            () = resign.notified() => {}
            () = until_distant(&client), if may_give_way => {
                tracing::info!("ZooKeeper is far away, so other nodes come first in the next election");
                has_given_way_behind = after;
            }
        }
        leave(&session, candidacy).await;
        report_not_standing(&session, &mut standing);
    }
}

/// Returns once the server has been responding slowly for some seconds.
async fn until_distant(client: &Client) {
    let mut slow = 0;
    while slow < SLOW_PROBES {
        sleep(PROBE_PAUSE).await;
        let sent = Instant::now();
        let is_slow = client.check_stat(path::ELECTION).await.is_ok() && sent.elapsed() >= DISTANT;
        slow = if is_slow { slow + 1 } else { 0 };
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
