//! The leader's task that keeps experiments and documents in step.
//!
//! The records decide which arms exist, and the limits in force follow them. The task looks at what is stored,
//! not at what has happened, so a new leader completes whatever its predecessor left undone.

use std::{sync::Arc, time::Duration};

use tokio::{task::JoinHandle, time::sleep};
use tracing::{debug, warn};
use weir_coord::zookeeper::{
    Author, InForce, Origin, PolicyError, Publication, RECORD_BYTES_MAX, Revisions as _, Store,
    ZooKeeperHandle,
};
use weir_language::{
    experiment::{Comparability, Documents, with_arms},
    portion::unstamped,
    splits,
};
use weir_model::{
    PolicyDocument, PolicyVersion,
    experiment::{End, Phase, Record},
};
use weir_system::in_background;

use crate::{
    requests::{DocumentWatch, LocalCopy, RecordsWatch},
    slots::HostSlots,
};

/// Pause after a failed attempt. Attempts go on for as long as this node leads.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Maximum number of such pauses for which a command waits for the leader.
const MAX_PAUSES: usize = 10;
/// The author of versions that change only arms.
const AUTHOR: &str = "weir experiment";

/// Starts the task anew whenever a record or a document has changed.
pub(crate) struct ArmsFollower {
    records: RecordsWatch,
    requests: DocumentWatch,
    /// The version of the limits for which the task was started, and the task; `None` unless this node leads.
    task: Option<(PolicyVersion, JoinHandle<()>)>,
}

impl ArmsFollower {
    pub(crate) fn new(copy: &LocalCopy) -> Self {
        Self {
            records: copy.experiments(),
            requests: copy.document(),
            task: None,
        }
    }

    /// Returns the experiments as this host knows them.
    pub(crate) fn records(&self) -> Arc<Vec<Record>> {
        self.records.borrow().clone().unwrap_or_default()
    }

    /// Checks for changes. `leader` is ZooKeeper's handle while this node leads.
    pub(crate) fn tick(
        &mut self,
        leader: Option<&ZooKeeperHandle>,
        limits: Option<&PolicyDocument>,
    ) {
        let Some(zookeeper) = leader else {
            return self.stop();
        };
        let version = limits.map_or(PolicyVersion(0), |limits| limits.version);
        let has_changed = self.records.borrow_and_update().has_changed()
            | self.requests.borrow_and_update().has_changed();
        if !has_changed
            && self
                .task
                .as_ref()
                .is_some_and(|(known, _)| *known == version)
        {
            return;
        }
        self.stop();
        let has_arms = limits
            .is_some_and(|limits| splits::base(&limits.text).len() < unstamped(&limits.text).len());
        let is_needed = has_arms || self.records().iter().any(|one| one.phase.is_live());
        let zookeeper = zookeeper.clone();
        let task = tokio::spawn(async move {
            while is_needed && let Err(error) = follow(&zookeeper, version).await {
                debug!(%error, "could not bring the arms of experiments up to date");
                sleep(RETRY_PAUSE).await;
            }
        });
        self.task = Some((version, task));
    }

    fn stop(&mut self) {
        if let Some((_, task)) = self.task.take() {
            task.abort();
        }
    }
}

/// The task has a handle, which would keep the node's session open.
impl Drop for ArmsFollower {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Ends the experiments that no longer fit the documents, and publishes the arms of the others. `enforced` is
/// the version of the limits on this host.
async fn follow(zookeeper: &ZooKeeperHandle, enforced: PolicyVersion) -> Result<(), PolicyError> {
    let store = zookeeper.store();
    // In this order the documents are at least as new as those against which each experiment was checked.
    let records = store.experiments().latest().await?.records;
    let in_force = store.documents().in_force().await?;
    let version = in_force.limits_version;
    // Hosts activate a version before ZooKeeper records that.
    if version < enforced {
        return Err(PolicyError::Pending(enforced));
    }
    let slots = HostSlots::read(&store).await?;
    let (ends, limits) = in_background(move || plan(records, &in_force, &slots)).await;
    for (record, phase) in ends {
        store
            .experiments()
            .advance(record.id, record.phase, phase)
            .await?;
    }
    if let Some(limits) = limits {
        let publication = Publication {
            is_for_arms: true,
            origin: Origin {
                author: Author::claimed(AUTHOR).ok(),
                ..Origin::default()
            },
            ..Publication::new(limits, version)
        };
        zookeeper.publish(publication).await?;
    }
    Ok(())
}

/// Returns the documents in force, once the leader has had time to follow the last change. Until then a replaced
/// experiment blocks its limits, and the version of the limits is about to change.
pub(super) async fn settled(store: &Store) -> Result<InForce, PolicyError> {
    for _ in 0..MAX_PAUSES {
        let records = store.experiments().latest().await?.records;
        let in_force = store.documents().in_force().await?;
        // Arms without room differ from the limits in force too, until the leader has ended their experiment.
        let slots = HostSlots::default();
        let ((ends, limits), in_force) =
            in_background(move || (plan(records, &in_force, &slots), in_force)).await;
        if ends.is_empty() && limits.is_none() && !in_force.has_next_limits {
            return Ok(in_force);
        }
        sleep(RETRY_PAUSE).await;
    }
    store.documents().in_force().await
}

/// Returns the experiments to end, and the limits document to publish unless it is in force.
fn plan(
    records: Vec<Record>,
    in_force: &InForce,
    slots: &HostSlots,
) -> (Vec<(Record, Phase)>, Option<String>) {
    let documents = Documents::new(&in_force.limits, &in_force.requests.text);
    let superseded = Phase::Ended(End::Policy);
    let (mut ends, mut kept) = (Vec::new(), Vec::new());
    let mut limits = splits::base(&in_force.limits).to_owned();
    for record in records.into_iter().filter(|one| one.phase.is_live()) {
        match documents.standing(&record.experiment) {
            Comparability::Adopted(arm) => ends.push((record, Phase::Adopted { arm })),
            Comparability::Superseded => ends.push((record, superseded)),
            Comparability::Comparable if !record.experiment.changes_packets() => {}
            Comparability::Comparable => {
                kept.push(record);
                let fitted = with_arms(&limits, &kept)
                    .and_then(|text| check_growth(&in_force.limits, &text, slots).map(|()| text));
                match fitted {
                    Ok(text) if text.len() <= RECORD_BYTES_MAX => limits = text,
                    refused => {
                        let reason = refused.err();
                        warn!(
                            reason,
                            "the new limits have no room for the arms of an experiment"
                        );
                        ends.extend(kept.pop().map(|record| (record, superseded)));
                    }
                }
            }
        }
    }
    (
        ends,
        (limits != unstamped(&in_force.limits)).then_some(limits),
    )
}

/// Refuses a document with more limits than the one in force, unless all members have room for it. So a host that
/// joins with too few slots ends no experiment whose arms are in force.
fn check_growth(in_force: &str, text: &str, slots: &HostSlots) -> Result<(), String> {
    let count = |text| weir_language::parse(text).map_or(0, |policy| policy.limits.len());
    let limits = count(text);
    match slots.check("the file and all arms", limits) {
        Err(refusal) if limits > count(in_force) => Err(refusal),
        _ => Ok(()),
    }
}
