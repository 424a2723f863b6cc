//! Creation of the fleet's znodes, all in one transaction.

use tokio::time::sleep;
use weir_coord_core::record::TermRecord;
use zookeeper_client::{Client, CreateMode, Error};

use super::{
    context::Session, event::Refusal, link::RETRY_PAUSE, lock::LockName, outcome::Failure, path,
    settings::Settings,
};

/// Content of an initialised fleet's root znode: name and version of the layout.
const MARKER: &[u8] = b"weir 1";

/// The reason why a fleet's znodes cannot be used.
#[derive(Debug)]
pub(super) enum Unready {
    /// Somebody has to change a setting first.
    Refused(Refusal),
    /// A retry may succeed.
    Failed(Error),
}

/// Creates the fleet's znodes if the fleet is new, or ZooKeeper has lost all of them. `top` is a client of the whole ensemble.
///
/// If two nodes do this at once, one succeeds and the other finds the znodes. A fleet that lacks
/// only some of them is *not* initialised again: a new host could lead with its policy but without its voters.
///
/// # Errors
///
/// [`Unready`].
pub(super) async fn ensure(
    top: &Client,
    settings: &Settings,
    may_found: bool,
) -> Result<(), Unready> {
    let root = settings.root();
    let incomplete = || {
        let root = root.clone();
        Err(Unready::Refused(Refusal::TermMissing { root }))
    };
    match top.get_data(&root).await {
        Ok((data, _)) if data == MARKER => Ok(()),
        Ok((_, stat)) if stat.num_children > 0 => incomplete(),
        Ok(_) | Err(Error::NoNode) if !may_found => Err(Unready::Refused(Refusal::RefusedEarlier)),
        // An operator created the root, to set an ACL or a quota.
        Ok((_, stat)) => initialise(top, settings, Some(stat.version)).await,
        Err(Error::NoNode) => {
            make_parents(top, settings).await?;
            initialise(top, settings, None).await
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns once the fleet's root is gone although the session lasts: somebody has deleted all znodes.
pub(super) async fn vanished(mut session: Session) {
    loop {
        match session.client.clone().check_and_watch_stat("/").await {
            Ok((None, _)) => return,
            Ok((Some(_), watcher)) => session.changed(watcher).await,
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

/// Creates the path in `[zookeeper] servers`, and the parent of all fleets below it.
async fn make_parents(top: &Client, settings: &Settings) -> Result<(), Unready> {
    let parent = settings.parent();
    let ends = parent.match_indices('/').map(|(at, _)| at).skip(1);
    for end in ends.chain([parent.len()]) {
        let path = &parent[..end];
        let options = CreateMode::Persistent.with_acls(settings.shared_acls());
        match top.create(path, b"", &options).await {
            Ok(_) | Err(Error::NodeExists) => {}
            // An existing znode needs no permission to create it.
            Err(Error::NoAuth) if matches!(top.check_stat(path).await, Ok(Some(_))) => {}
            Err(Error::NoAuth) => {
                return Err(Unready::Refused(Refusal::Server {
                    path: path.to_owned(),
                    reason: "this host may not create it: create it, or correct the path after \
                             `[zookeeper] servers`"
                        .to_owned(),
                }));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

async fn initialise(
    top: &Client,
    settings: &Settings,
    root_version: Option<i32>,
) -> Result<(), Unready> {
    let root = settings.root();
    let options = CreateMode::Persistent.with_acls(settings.acls());
    let term =
        serde_json::to_vec(&TermRecord::NO_LEADER).expect("a record of numbers and text is JSON");
    let mut writer = top.new_multi_writer();
    match root_version {
        Some(version) => writer.add_set_data(&root, MARKER, Some(version))?,
        None => writer.add_create(&root, MARKER, &options)?,
    }
    for directory in [
        path::ELECTION,
        path::ROSTER,
        path::LIVE,
        path::POLICY,
        path::LOCKS,
    ] {
        writer.add_create(&format!("{root}{directory}"), b"", &options)?;
    }
    for lock in LockName::ALL {
        writer.add_create(&format!("{root}{}", lock.directory()), b"", &options)?;
    }
    // This takes sequence number 0, so documents start with 1 and 0 means none.
    writer.add_create(&format!("{root}{}", path::POLICY_CURRENT), b"0", &options)?;
    // Release 0.8.0 tests this: its leader cannot take over without the znode.
    writer.add_create(&format!("{root}{}", path::ENVELOPE), b"", &options)?;
    writer.add_create(&format!("{root}{}", path::TERM), &term, &options)?;
    match writer.commit().await.map_err(Failure::from) {
        Ok(_) => {
            tracing::info!(root, "initialised a new fleet");
            Ok(())
        }
        Err(Failure::Refused {
            reason: Error::NodeExists | Error::BadVersion,
            ..
        }) => {
            tracing::debug!(root, "another node initialised the fleet first");
            Err(Unready::Failed(Error::NodeExists))
        }
        Err(Failure::Refused {
            index: 0,
            reason: Error::NoAuth,
        }) if root_version.is_none() => Err(Unready::Refused(Refusal::ParentClosed {
            parent: settings.parent(),
        })),
        Err(Failure::Refused { reason: error, .. } | Failure::Unknown(error)) => Err(error.into()),
    }
}

impl From<Error> for Unready {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}
