//! The correction of ACLs. It keeps no progress, so the next leader completes one that was cut off.

use std::{
    collections::BTreeSet,
    convert::Infallible,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use futures::future::try_join_all;
use tokio::time::{Instant, sleep};
use zookeeper_client::{Acl, Client, Error};

use super::{
    members::{Member, Members},
    tree::{ROOT, Znode, walk},
};
use crate::zookeeper::{context::Session, path};

/// The pause between two corrections while nothing changes. ZooKeeper announces no change of an ACL.
const PERIOD: Duration = Duration::from_secs(60);
/// The same for each znode, if that is longer: a large fleet costs its servers about 100 requests a second.
const PERIOD_PER_ZNODE: Duration = Duration::from_millis(10);
/// The pause after a failure or a change of the members, which bounds the work while many hosts restart.
const PAUSE: Duration = Duration::from_millis(500);

/// Keeps the ACL of this node's registration current, and those of all znodes while this node leads.
pub(in crate::zookeeper) async fn keep_closed(session: Session) -> Infallible {
    if session.safeguards.is_insecure {
        std::future::pending::<()>().await;
    }
    tokio::select! {
        never = show_credentials(session.clone()) => never,
        never = correct_in_each_term(session) => never,
    }
}

/// Adds a changed password to the ACL of this node's registration, and lets the leader know.
async fn show_credentials(mut session: Session) -> Infallible {
    loop {
        if session.passwords.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        while let Err(error) = announce_password(&session).await {
            tracing::debug!(%error, "could not add the new password to the registration yet");
            sleep(PAUSE).await;
        }
    }
}

async fn announce_password(session: &Session) -> Result<(), Error> {
    close_registration(session).await?;
    // A changed ACL causes no event, but the leader watches the data of this directory.
    session.client.set_data(path::LIVE, b"", None).await?;
    Ok(())
}

async fn close_registration(session: &Session) -> Result<(), Error> {
    let own = path::live(session.live.node);
    session.client.set_acl(&own, &session.acls, None).await?;
    Ok(())
}

async fn correct_in_each_term(session: Session) -> Infallible {
    let mut terms = session.leader_term.subscribe();
    loop {
        let term = terms.borrow_and_update().map(|own| own.term);
        tokio::select! {
            _ = terms.wait_for(|own| own.map(|own| own.term) != term) => {}
            never = correct_after_changes(session.clone()), if term.is_some() => return never,
        }
    }
}

/// Corrects all znodes at once, after each change of the members' credentials, and periodically.
async fn correct_after_changes(mut session: Session) -> Infallible {
    let mut last = Corrected::never();
    loop {
        if let Err(error) = correct_if_due(&mut session, &mut last).await {
            tracing::debug!(%error, "could not correct the ACLs; will retry");
        }
        sleep(PAUSE).await;
    }
}

/// The latest complete correction.
struct Corrected {
    /// The members' different sets of credentials.
    credentials: BTreeSet<BTreeSet<String>>,
    /// The number of reconnections. After one, the servers may have the data of a snapshot.
    reconnections: u64,
    next: Instant,
}

impl Corrected {
    fn never() -> Self {
        Self {
            credentials: BTreeSet::new(),
            reconnections: 0,
            next: Instant::now(),
        }
    }
}

/// Corrects the znodes if there is a reason, and then waits for the next possible one.
async fn correct_if_due(session: &mut Session, last: &mut Corrected) -> Result<(), Error> {
    let client = session.client.clone();
    let reconnections = *session.reconnections.borrow_and_update();
    let (names, _, watcher) = client.get_and_watch_children(path::LIVE).await?;
    let (_, announcement) = client.check_and_watch_stat(path::LIVE).await?;
    let mut members = Members::read(&client, names.clone()).await?;
    let is_opened = |member: &Member| {
        member.registered.live.node == session.live.node && member.entries.is_empty()
    };
    if members.0.iter().any(is_opened) {
        close_registration(session).await?;
        members = Members::read(&client, names).await?;
    }
    let ids = |entries: &[Acl]| entries.iter().map(|entry| entry.id().to_owned()).collect();
    let credentials = BTreeSet::from_iter(members.0.iter().map(|member| ids(&member.entries)));
    let is_due = credentials != last.credentials
        || reconnections != last.reconnections
        || Instant::now() >= last.next;
    match members.common_entries() {
        None => *last = Corrected::never(),
        Some(common) if is_due => {
            let znodes = correct_all(&client, &common).await?;
            let period = PERIOD_PER_ZNODE.saturating_mul(znodes.try_into().unwrap_or(u32::MAX));
            *last = Corrected {
                credentials,
                reconnections,
                next: Instant::now() + period.max(PERIOD),
            };
        }
        Some(_) => {}
    }
    tokio::select! {
        () = session.changed(watcher) => {}
        _ = announcement.changed() => {}
        () = sleep(PERIOD) => {}
    }
    Ok(())
}

/// Corrects each znode, and returns their number.
///
/// An open root comes first, so that no stranger adds to it during the walk. A closed one comes last: a host that it
/// admits takes that to hold for all znodes.
async fn correct_all(client: &Client, common: &[Acl]) -> Result<usize, Error> {
    let changed = &AtomicUsize::new(0);
    let mut root = None;
    let count = walk(client, |mut znodes| {
        if znodes
            .iter()
            .any(|znode| znode.path == ROOT && !znode.is_open())
        {
            root = znodes.pop();
        }
        async move {
            let each = znodes
                .iter()
                .map(|znode| correct(client, znode, common, changed));
            try_join_all(each).await.map(drop)
        }
    })
    .await?;
    if let Some(root) = root {
        correct(client, &root, common, changed).await?;
    }
    let znodes = changed.load(Relaxed);
    if znodes > 0 {
        tracing::info!(znodes, "corrected the ACLs of znodes");
    }
    Ok(count)
}

async fn correct(
    client: &Client,
    znode: &Znode,
    common: &[Acl],
    changed: &AtomicUsize,
) -> Result<(), Error> {
    let Some(acl) = znode.correction(common) else {
        return Ok(());
    };
    match client.set_acl(&znode.path, &acl, None).await {
        Ok(_) => drop(changed.fetch_add(1, Relaxed)),
        // The status names a znode that stays open.
        Err(Error::NoNode | Error::NoAuth) => {}
        Err(error) => return Err(error),
    }
    Ok(())
}
