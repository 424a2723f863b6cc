//! Carries out a plan. Every write can be repeated, so a second restore completes an interrupted one.

use std::{collections::BTreeMap, sync::Arc};

use weir_model::{PolicyVersion, requests::ApiKey};
use weir_proto::backup::groups;
use weir_system::in_background;
use zookeeper_client::Client;

use super::Backups;
use super::plan::{Activation, ExperimentsPlan, Plan};
use crate::zookeeper::{
    active_policy::ActivePolicy,
    leader_term::ANY_VERSION,
    link::parse,
    origin::{Author, Origin},
    path,
    policy::{self, PolicyError, json, unread},
    restore::{add_skips, next_number},
    store::{KeySet, contended},
};

impl Backups<'_> {
    /// Returns the version of the limits that ZooKeeper names as active.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub async fn limits_version(self) -> Result<PolicyVersion, PolicyError> {
        Ok(policy::current(&mut self.store.access()).await?.0.version)
    }

    /// Uses up the numbers below that of a limits document in its backup, so that its history finds room. The
    /// leader then has to publish the document, before [`Self::restore`] is called.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn reserve_history(self, limits: &Activation) -> Result<(), PolicyError> {
        let options = self.store.persistent();
        loop {
            let next = next_number(&mut self.store.access()).await?;
            let missing = limits.version.0.saturating_sub(next);
            if missing == 0 {
                return Ok(());
            }
            let written = self
                .store
                .write(|writer| add_skips(writer, missing, &options));
            match written.await {
                // The next read shows the result.
                Ok(true) | Err(PolicyError::Unknown(_)) => {}
                Ok(false) => return Err(contended()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Makes all changes of a plan, except for the activation of its limits.
    ///
    /// Keys come before the document that accepts them. Experiments come after the documents, since the leader
    /// ends those that do not fit.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. Some changes may have been made.
    pub async fn restore(
        self,
        plan: Plan,
        known: &KeySet,
        author: Option<Author>,
    ) -> Result<(), PolicyError> {
        self.store.next_fence(plan.highest_fence).await?;
        self.store
            .keys()
            .add_earlier_revocations(plan.revoked_keys)
            .await?;
        if !plan.keys.is_empty() {
            let latest = self.store.keys().latest(known).await?;
            let is_unchanged = latest.revision().changed_at_ms() == plan.keys_found_ms;
            let wanted = in_background(|| parse_keys(plan.keys)).await;
            let changed = self
                .store
                .keys()
                .restore(latest, wanted, plan.keys_recovered_from_ms);
            if !(is_unchanged && changed.await?) {
                return Err(changed_meanwhile("the API keys"));
            }
        }
        if let Some(activation) = plan.requests.activation {
            self.activate_requests(activation, author).await?;
        }
        self.create_all(plan.created).await?;
        for (path, data) in &plan.overwritten {
            if !self.store.put(path, data, Some(ANY_VERSION)).await? {
                return Err(changed_meanwhile("some znodes"));
            }
        }
        self.restore_predecessors(plan.limits.before, plan.requests.before)
            .await?;
        self.store.requests().forget_old_versions().await;
        if let Some(ExperimentsPlan { found, records }) = plan.experiments {
            let mut all = self.store.experiments().latest().await?;
            let is_unchanged = std::mem::replace(&mut all.records, records) == found;
            if !(is_unchanged
                && self
                    .store
                    .experiments()
                    .write_experiments(&all, None)
                    .await?)
            {
                return Err(changed_meanwhile("the experiments"));
            }
        }
        Ok(())
    }

    async fn activate_requests(
        self,
        wanted: Activation,
        author: Option<Author>,
    ) -> Result<(), PolicyError> {
        let state = self.store.requests().record().await?;
        let version = wanted.version.max(state.version.next());
        // With its first time, a document yields to a newer one on a host that returns later.
        let origin = match state.version {
            PolicyVersion(0) => wanted.origin,
            _ => Origin {
                author,
                ..Origin::default()
            },
        };
        let is_unchanged = state.version == wanted.replaces && state.trial.is_none();
        if !(is_unchanged
            && self
                .store
                .requests()
                .add_version(state, version, &wanted.text, &origin, None)
                .await?)
        {
            return Err(changed_meanwhile("the requests file"));
        }
        Ok(())
    }

    /// Creates znodes in their order. Those that exist stay as they are.
    async fn create_all(self, znodes: Vec<(String, Arc<[u8]>)>) -> Result<(), PolicyError> {
        for group in groups(znodes, |(path, data)| path.len() + data.len()) {
            let created = self.store.write(|writer| {
                group
                    .iter()
                    .try_for_each(|(path, data)| self.store.add_put(writer, path, data, None))
            });
            match created.await {
                Ok(true) => continue,
                Ok(false) | Err(PolicyError::Unknown(_)) => {}
                Err(error) => return Err(error),
            }
            for (path, data) in &group {
                let check = |client: Client| async move { client.check_stat(path).await };
                if !self.store.put(path, data, None).await?
                    && self
                        .store
                        .access()
                        .read_latest(check)
                        .await
                        .map_err(unread)?
                        .is_none()
                {
                    return Err(changed_meanwhile("some znodes"));
                }
            }
        }
        Ok(())
    }

    /// Lets `weir rollback` return to these versions, where the fleet knows no previous one. A conflict means that
    /// a later change has set one.
    async fn restore_predecessors(
        self,
        limits: Option<PolicyVersion>,
        requests: Option<PolicyVersion>,
    ) -> Result<(), PolicyError> {
        let (active, version) = policy::current(&mut self.store.access()).await?;
        if let Some(before) = limits.filter(|_| active.before == PolicyVersion(0)) {
            let data = json(&ActivePolicy { before, ..active });
            self.store
                .put(path::POLICY_CURRENT, &data, Some(version))
                .await?;
        }
        let mut state = self.store.requests().record().await?;
        if let Some(before) = requests.filter(|_| state.before == PolicyVersion(0)) {
            state.before = before;
            self.store.requests().replace(state).await?;
        }
        Ok(())
    }
}

/// Returns the last change of each key. A malformed record stands for no key.
fn parse_keys(changes: Vec<(String, Option<Vec<u8>>)>) -> BTreeMap<String, Option<ApiKey>> {
    let mut wanted = BTreeMap::new();
    for (id, record) in changes {
        let key = record
            .and_then(|record| parse::<ApiKey>(&record).ok())
            .filter(|key| key.id() == id);
        wanted.insert(id, key);
    }
    wanted
}

fn changed_meanwhile(subject: &str) -> PolicyError {
    PolicyError::Refused(format!("{subject} changed during the restore"))
}
