//! Confirmation of a change on trial.

use weir_model::PolicyVersion;
use zookeeper_client::{CreateMode, Error};

use super::{
    link::{Access, ReadFailure},
    origin::{Author, Origin},
    outcome::Failure,
    path,
    policy::{Policies, PolicyError, current, json, refused, running_trial, trial, unread},
};

impl Policies {
    /// Ends a trial and keeps the active version. If a confirmation and the end of the time
    /// coincide, one of the two finds the trial gone. The same transaction records the author of
    /// the confirmation.
    pub(super) async fn confirm(
        &self,
        version: Option<PolicyVersion>,
        by: Option<Author>,
    ) -> Result<PolicyVersion, PolicyError> {
        let leader_term = (*self.leader_term.borrow()).ok_or(PolicyError::NotLeader)?;
        let mut access = Access::new(&self.link, self.patience);
        let (trial, trial_version) = running_trial(&mut access, version).await?;
        let path = &path::origin(trial.version);
        let record = match by {
            Some(by) => Some(origin(&mut access, path).await?.confirmed(by)),
            None => None,
        };
        let options = CreateMode::Persistent.with_acls(self.acls);
        let written = leader_term
            .write(&mut access, |writer| {
                match &record {
                    Some((data, Some(version))) => {
                        writer.add_set_data(path, data, Some(*version))?
                    }
                    Some((data, None)) => writer.add_create(path, data, &options)?,
                    None => {}
                }
                writer.add_delete(path::POLICY_TRIAL, Some(trial_version))
            })
            .await;
        match written {
            Ok(_) => {}
            Err(Failure::Refused { index, reason }) => return Err(refused(index, &reason)),
            Err(Failure::Unknown(_)) if self.is_confirmed(trial.version).await => {}
            Err(Failure::Unknown(error)) => return Err(PolicyError::Unknown(error.to_string())),
        }
        tracing::info!(version = %trial.version, "policy confirmed");
        Ok(trial.version)
    }

    /// Returns true if a version has outlived its trial. A rollback ends that together with naming the next version.
    async fn is_confirmed(&self, version: PolicyVersion) -> bool {
        let mut access = Access::new(&self.link, self.patience);
        trial(&mut access).await == Ok(None)
            && current(&mut access)
                .await
                .is_ok_and(|(active, _)| active.version == version && active.next.is_none())
    }
}

/// The stored origin of a version, and the version of its znode if it exists.
pub(super) struct StoredOrigin(Origin, Option<i32>);

impl StoredOrigin {
    pub(super) fn confirmed(self, by: Author) -> (Vec<u8>, Option<i32>) {
        let Self(origin, version) = self;
        let confirmed_by = Some(by);
        let origin = Origin {
            confirmed_by,
            ..origin
        };
        (json(&origin), version)
    }
}

pub(super) async fn origin(access: &mut Access, path: &str) -> Result<StoredOrigin, PolicyError> {
    let read = access
        .read_latest(|client| async move { client.get_data(path).await })
        .await;
    match read {
        Err(ReadFailure::Refused(Error::NoNode)) => Ok(StoredOrigin(Origin::default(), None)),
        read => {
            let (data, stat) = read.map_err(unread)?;
            Ok(StoredOrigin(Origin::read(&data), Some(stat.version)))
        }
    }
}
