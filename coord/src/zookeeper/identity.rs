//! The comparison of this host's fleet with the one in ZooKeeper, before anything else is read or written.
//!
//! [`judge`] decides. This module reads what it needs, and carries out its verdict.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::{Instant, sleep};
use uuid::Uuid;
use weir_coord_core::{
    identity::{Found, Home, IdentityRecord, Verdict, judge},
    record::TermRecord,
    voters::has_majority_in_each,
};
use weir_model::{FleetId, NodeId};
use weir_proto::admin::v1::Znode;
use zookeeper_client::{Client, CreateMode, Error, MultiWriter};

use super::{
    active_policy::ActivePolicy,
    backup::Backups,
    context::Session,
    event::{Event, Refusal},
    link::{RETRY_PAUSE, parse},
    notes::{Note, Notes},
    outcome::is_definite_no,
    path,
    policy::{PolicyError, json, unread},
    retries::Retries,
    store::{Store, if_present},
    sweep::delete_tree,
};

/// The pause between two comparisons while this host waits outside.
const WAIT_PAUSE: Duration = Duration::from_millis(500);
/// The time in which the hosts of a displaced fleet notice that, and stop to store their copies again.
const DISPLACEMENT_NOTICE: Duration = Duration::from_secs(1);
/// The time after which another host continues a displacement.
const DISPLACEMENT_TIMEOUT: Duration = Duration::from_secs(30);
/// The directories that exist only in a fleet with documents.
const DOCUMENTS: [&str; 5] = [
    path::REQUESTS,
    path::API_KEYS,
    path::BANS,
    path::CUSTOMERS,
    path::WORLD,
];

/// The `identity` znode with its version. The record is `None` if it is malformed.
type Stored = Option<(Option<IdentityRecord>, i32)>;

/// The result of one comparison.
enum Step {
    /// This host takes part in the fleet, whose identity is unknown only if ZooKeeper refuses to store one.
    Admitted(Option<FleetId>),
    Again,
    Waiting,
    ForeignState,
}

/// Returns once ZooKeeper has the fleet of `home`, and gives `home` its identity. Never returns for a host whose state
/// has to be set aside.
pub(super) async fn admit(session: &mut Session, home: &mut Home) {
    let (since, mut retries) = (Instant::now(), Retries::default());
    let admitted = loop {
        match compare(session, home, since.elapsed()).await {
            Ok(Step::Admitted(id)) => break id,
            Ok(Step::Again) => sleep(RETRY_PAUSE).await,
            Ok(Step::Waiting) => {
                let root = session.root.clone();
                retries.report(session, Refusal::OtherFleet { root });
                sleep(WAIT_PAUSE).await;
            }
            Ok(Step::ForeignState) => {
                session.outbox.publish(Event::ForeignState);
                return std::future::pending().await;
            }
            Err(error) => retries.failed(session, path::IDENTITY, &error).await,
        }
    };
    retries.succeeded(session);
    if let Some(id) = admitted {
        home.id = Some(id);
        session.outbox.publish(Event::Identity(id));
    }
}

/// Returns once `identity` is not that of `home` any more. The result is true if another fleet has displaced it.
pub(super) async fn changed(mut session: Session, home: &Home) -> bool {
    loop {
        let client = session.client.clone();
        match client.get_and_watch_data(path::IDENTITY).await {
            Ok((data, _, watcher)) => match parse::<IdentityRecord>(&data) {
                Ok(record) if Some(record.id) != home.id => {
                    return home.id.is_some() && record.displaced == home.id;
                }
                _ => session.changed(watcher).await,
            },
            Err(Error::NoNode) if home.id.is_some() => return false,
            Err(error) if error == Error::NoNode || is_definite_no(&error) => {
                sleep(DISPLACEMENT_TIMEOUT).await
            }
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

async fn compare(session: &Session, home: &Home, waited: Duration) -> Result<Step, Error> {
    let (client, node) = (&session.client, session.live.node);
    client.sync(path::IDENTITY).await?;
    let stored = read(client).await?;
    let record = stored.and_then(|(record, _)| record);
    let version = stored.map(|(_, version)| version);
    // The end of this host's session also takes its candidacy out of the way of the other fleet.
    if home.id.is_some() && record.is_some_and(|record| record.displaced == home.id) {
        return Ok(Step::ForeignState);
    }
    if let Some(record) = record.filter(|record| record.is_displacing) {
        if Some(record.id) == home.id && waited >= DISPLACEMENT_TIMEOUT {
            displace(session, record, version).await?;
        }
        return Ok(Step::Again);
    }
    let id = record.map(|record| record.id);
    let is_own = record.is_some_and(|record| {
        home.id.is_some() && [Some(record.id), record.before_restore].contains(&home.id)
    });
    let verdict = match (home.has_documents || home.id.is_some()) && !is_own {
        true => judge(home, &survey(session, home, id).await?, waited),
        false => Verdict::Join,
    };
    let own = IdentityRecord {
        id: home.id.unwrap_or_else(|| FleetId(Uuid::new_v4())),
        displaced: None,
        before_restore: None,
        is_displacing: false,
    };
    let note = Note::ForeignHost(own.id);
    match verdict {
        Verdict::Join if id.is_some() => {
            if waited >= WAIT_PAUSE {
                note.remove(node, client).await?;
            }
            Ok(Step::Admitted(id))
        }
        Verdict::Join | Verdict::Claim => match write(client, session.acls, own, version).await {
            Ok(()) | Err(Error::NodeExists | Error::BadVersion) => {
                note.remove(node, client).await?;
                Box::pin(compare(session, home, waited)).await
            }
            // A quota or an ACL must not keep a working fleet from its upgrade.
            Err(error)
                if verdict == Verdict::Join && error != Error::NoNode && is_definite_no(&error) =>
            {
                Ok(Step::Admitted(None))
            }
            Err(error) => Err(error),
        },
        Verdict::Displace => {
            let record = IdentityRecord {
                displaced: id,
                is_displacing: true,
                ..own
            };
            displace(session, record, version).await?;
            note.remove(node, client).await?;
            Ok(Step::Again)
        }
        Verdict::Wait if home.id.is_none() => Ok(Step::Waiting),
        Verdict::Wait => note
            .leave(node, client, session.acls)
            .await
            .map(|()| Step::Waiting),
        Verdict::SetAside => Ok(Step::ForeignState),
    }
}

async fn read(client: &Client) -> Result<Stored, Error> {
    let found = if_present(client.get_data(path::IDENTITY).await)?;
    Ok(found.map(|(data, stat)| (parse(&data).ok(), stat.version)))
}

/// Writes the record, if the znode has this version or is missing.
async fn write(
    client: &Client,
    acls: zookeeper_client::Acls<'static>,
    record: IdentityRecord,
    version: Option<i32>,
) -> Result<(), Error> {
    let mut writer = client.new_multi_writer();
    // A root with children is never initialised, so the fleet has to exist first.
    writer.add_check_version(path::LIVE, -1)?;
    match version {
        Some(_) => writer.add_set_data(path::IDENTITY, &json(&record), version)?,
        None => writer.add_create(
            path::IDENTITY,
            &json(&record),
            &CreateMode::Persistent.with_acls(acls),
        )?,
    }
    writer.commit().await.map(drop).map_err(Error::from)
}

/// Reads the facts about the fleet in ZooKeeper, whose identity is `id`.
async fn survey(session: &Session, home: &Home, id: Option<FleetId>) -> Result<Found, Error> {
    let client = &session.client;
    let hosts_in = async |directory| {
        let names = if_present(client.list_children(directory).await)?.unwrap_or_default();
        Ok::<BTreeSet<_>, Error>(
            names
                .iter()
                .filter_map(|name| name.parse().ok().map(NodeId))
                .collect(),
        )
    };
    let term = async { if_present(client.get_data(path::TERM).await) };
    let (live, members, term, notes, has_documents) = tokio::try_join!(
        hosts_in(path::LIVE),
        hosts_in(path::ROSTER),
        term,
        Notes::read(client),
        has_documents(client, &DOCUMENTS)
    )?;
    let is_led = |record: TermRecord| {
        record.leader.is_some_and(|leader| live.contains(&leader))
            && has_majority_in_each(&[record.voters], &live)
    };
    let fellows = notes
        .foreign_hosts
        .iter()
        .filter(|(fleet, _)| Some(*fleet) == home.id);
    Ok(Found {
        id,
        created_at_ms: term
            .as_ref()
            .map_or(0, |(_, stat)| stat.ctime.max(0) as u64),
        has_documents,
        is_led: term.is_some_and(|(data, _)| parse(&data).is_ok_and(is_led)),
        is_running: !live.is_empty(),
        hosts: &live | &members,
        fellows: fellows
            .map(|(_, node)| *node)
            .chain([session.live.node])
            .collect(),
    })
}

/// Returns true if the fleet has limits, or one of these directories.
async fn has_documents(client: &Client, directories: &[&str]) -> Result<bool, Error> {
    for directory in directories {
        if client.check_stat(directory).await?.is_some() {
            return Ok(true);
        }
    }
    let current = if_present(client.get_data(path::POLICY_CURRENT).await)?;
    Ok(current.is_some_and(|(data, _)| {
        ActivePolicy::parse(&data).is_ok_and(|active| active.version.0 > 0)
    }))
}

/// Deletes the records of another fleet, so that ZooKeeper looks as after a loss of its data. Every deletion checks
/// that no other host has taken the work over. The hosts of that fleet keep their files.
async fn displace(
    session: &Session,
    record: IdentityRecord,
    version: Option<i32>,
) -> Result<(), Error> {
    let client = &session.client;
    tracing::warn!(
        fleet = %record.id,
        "a smaller fleet has begun since ZooKeeper lost its data; deleting its records, so that this one can store its own again"
    );
    let work = async {
        write(client, session.acls, record, version).await?;
        let version = version.map_or(0, |version| version.wrapping_add(1));
        let guard =
            |writer: &mut MultiWriter<'_>| writer.add_check_version(path::IDENTITY, version);
        sleep(DISPLACEMENT_NOTICE).await;
        let mut writer = client.new_multi_writer();
        guard(&mut writer)?;
        writer.add_set_data(path::TERM, &json(&TermRecord::NO_LEADER), None)?;
        writer.add_set_data(path::POLICY_CURRENT, b"0", None)?;
        writer.commit().await?;
        let mut trees = Vec::from(DOCUMENTS.map(str::to_owned));
        trees.extend(
            [
                path::EXPERIMENTS,
                path::EXPERIMENT_RESULTS,
                path::PARTITIONS,
                path::POLICY_TRIAL,
            ]
            .map(str::to_owned),
        );
        for directory in [path::ROSTER, path::POLICY] {
            trees.extend(
                client
                    .list_children(directory)
                    .await?
                    .iter()
                    .map(|name| format!("{directory}/{name}")),
            );
        }
        for tree in trees.iter().filter(|tree| *tree != path::POLICY_CURRENT) {
            delete_tree(client, tree, &guard).await?;
        }
        write(
            client,
            session.acls,
            IdentityRecord {
                is_displacing: false,
                ..record
            },
            Some(version),
        )
        .await
    };
    match work.await {
        Err(Error::BadVersion | Error::NodeExists) => Ok(()),
        done => done,
    }
}

impl Store {
    /// Returns the identity of the fleet in ZooKeeper, if it has one.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub async fn identity(&self) -> Result<Option<FleetId>, PolicyError> {
        let read = |client: Client| async move { read(&client).await };
        let stored = self.access().read_latest(read).await.map_err(unread)?;
        Ok(stored.and_then(|(record, _)| Some(record?.id)))
    }
}

impl Backups<'_> {
    /// Gives a fleet without files and keys the identity in a backup, so that the hosts of the earlier fleet can return.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn restore_identity(self, backup: &[Znode]) -> Result<(), PolicyError> {
        let saved = backup.iter().find(|znode| znode.path == path::IDENTITY);
        let Some(IdentityRecord { id, .. }) = saved.and_then(|znode| parse(&znode.data).ok())
        else {
            return Ok(());
        };
        let adopt = |client: Client| async move {
            let stored = read(&client).await?;
            let before_restore = stored
                .and_then(|(record, _)| record)
                .map(|record| record.id);
            // Bans do not count, since hosts that begin anew store those of their kernels.
            if before_restore == Some(id)
                || has_documents(&client, &[path::REQUESTS, path::API_KEYS]).await?
            {
                return Ok(false);
            }
            let record = IdentityRecord {
                id,
                displaced: None,
                before_restore,
                is_displacing: false,
            };
            write(
                &client,
                self.store.acls(),
                record,
                stored.map(|(_, version)| version),
            )
            .await
            .map(|()| true)
        };
        if self
            .store
            .access()
            .read_latest(adopt)
            .await
            .map_err(unread)?
        {
            // All nodes register again.
            sleep(DISPLACEMENT_NOTICE).await;
        }
        Ok(())
    }
}
