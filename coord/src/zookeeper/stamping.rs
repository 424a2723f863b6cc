//! The stamp with the region's portion, which each policy document gets as it is stored (rule 25).
//!
//! The portion is read under the lock "policy". So no document has an older portion than the one before it.

use std::sync::{Arc, OnceLock};

use weir_model::PolicyVersion;
use weir_system::in_background;

use super::{
    ZooKeeperHandle,
    leader_term::LeaderTerm,
    link::Access,
    lock::Guard,
    origin::{Author, Origin},
    policy::{Policies, PolicyCommand, PolicyError, Publication, current},
    store::WorldStore,
};

/// The author of versions that change only the portion.
const AUTHOR: &str = "weir regions";

/// Returns a document with this per cent, or with none. Only the language knows the form of documents.
type Stamp = fn(&str, Option<u32>) -> String;

/// The source of stamps. Until it is set, documents are stored as they are.
#[derive(Clone, Debug, Default)]
pub(super) struct Stamping(Arc<OnceLock<(WorldStore, Stamp)>>);

impl Stamping {
    /// Returns a document with the latest portion in ZooKeeper.
    pub(super) async fn stamped(&self, document: &str) -> Result<String, PolicyError> {
        let document = document.to_owned();
        let Some((world, stamp)) = self.0.get().cloned() else {
            return Ok(document);
        };
        let stored = world.latest().await?;
        let percent = stored.portion().map(|portion| portion.places.percent());
        Ok(in_background(move || stamp(&document, percent)).await)
    }

    /// Returns the size of a document without its stamp, for which even the largest one has to have room.
    pub(super) fn size(&self, document: &str) -> usize {
        self.0
            .get()
            .map_or(document.len(), |(_, stamp)| stamp(document, None).len())
    }
}

impl ZooKeeperHandle {
    /// Gives every policy document the portion in `world` from now on. Call it once, before this node can lead.
    pub fn stamp_with(&self, world: WorldStore, stamp: Stamp) {
        self.stamping.0.get_or_init(|| (world, stamp));
    }

    /// Publishes the active document again unless it has the latest portion. Returns the version that has it. All later
    /// versions have that portion or a later one.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe. [`PolicyError::OnTrial`] makes the same promise about later versions.
    pub async fn restamp(&self, active: PolicyVersion) -> Result<PolicyVersion, PolicyError> {
        self.ask(|answer| PolicyCommand::Restamp { active, answer })
            .await
    }
}

impl Policies {
    pub(super) async fn restamp(
        &self,
        active: PolicyVersion,
    ) -> Result<PolicyVersion, PolicyError> {
        let leader_term = (*self.leader_term.borrow()).ok_or(PolicyError::NotLeader)?;
        let guard = self.lock().await?;
        let stamped = self.restamp_under(&guard, leader_term, active).await;
        guard.release().await;
        stamped
    }

    async fn restamp_under(
        &self,
        guard: &Guard,
        leader_term: LeaderTerm,
        active: PolicyVersion,
    ) -> Result<PolicyVersion, PolicyError> {
        let (in_force, _) = current(&mut Access::new(&self.link, self.patience)).await?;
        // ZooKeeper is behind the leader until it has recorded an activation, and after a loss of its data.
        if in_force.version != active || in_force.next.is_some() {
            let newest = in_force.next.map_or(in_force.version, |next| next.version);
            return Err(PolicyError::Pending(newest.max(active)));
        }
        if active == PolicyVersion(0) {
            return Ok(active);
        }
        let document = self.document(active).await?;
        if self.stamping.stamped(&document).await? == document {
            return Ok(active);
        }
        let publication = Publication {
            is_for_arms: true,
            origin: Origin {
                author: Author::claimed(AUTHOR).ok(),
                ..Origin::default()
            },
            ..Publication::new(document, active)
        };
        self.publish_under(guard, leader_term, &publication).await
    }
}
