//! The operators' changes of overrides, and their list.

use std::{collections::BTreeSet, sync::Arc};

use tonic::Status;
use tracing::info;
use weir_clock::corrected_ms;
use weir_console::{Filter, Listing};
use weir_coord::zookeeper::{
    KeySet,
    table::{Change, ChangeError, Freshness, Outcome, Snapshot},
};
use weir_language::{
    Diagnostic,
    requests::{Catalog, Edit},
};
use weir_model::{
    customer_report::OverrideReport,
    requests::{Override, Requests},
};
use weir_proto::admin::v1;

use super::{
    copy::{LocalCopy, RequestsDocument},
    versions::status,
};
use crate::{regions::editions::Subject, rpc::unknown_result};

/// Maximum number of overrides in one part of a list.
const OVERRIDES_PER_PART: usize = 512;

impl LocalCopy {
    pub(super) async fn set_overrides(
        &self,
        request: v1::SetOverridesRequest,
    ) -> Result<v1::OverridesReply, Status> {
        let shards = request
            .overrides
            .iter()
            .map(|one| Override::shard_of(one.customer.as_bytes()))
            .collect();
        let (new, mut reply, document) = self
            .check_edit(shards, |edit| edit.add(request.requested()))
            .await?;
        self.change_overrides(new.iter().cloned().map(Change::Put).collect())
            .await?;
        log(&new, request.author, "override set");
        let too_small = self.warn_of_small_overrides(&new, document.clone());
        reply.warnings.extend(too_small.await);
        reply
            .warnings
            .extend(self.warn_of_missing_keys(new, document).await);
        Ok(reply)
    }

    pub(super) async fn unset_overrides(
        &self,
        request: v1::UnsetOverridesRequest,
    ) -> Result<v1::OverridesReply, Status> {
        let shards = BTreeSet::from([Override::shard_of(request.customer.as_bytes())]);
        let (old, reply, _) = self
            .check_edit(shards, |edit| edit.remove(request.requested()))
            .await?;
        let removal = |one: &Override| Change::Remove {
            key: one.customer.clone(),
            origin: Some(one.setting.subject().to_owned()),
        };
        self.change_overrides(old.iter().map(removal).collect())
            .await?;
        log(&old, request.author, "override removed");
        Ok(reply)
    }

    /// Returns all overrides by customer, in parts.
    pub(super) fn list_overrides(&self) -> Result<Vec<v1::OverridesReply>, Status> {
        let copy = self.overrides.borrow().clone();
        if copy.freshness == Freshness::Incomplete {
            return Err(Status::unavailable(
                "this node has not read the overrides from ZooKeeper yet",
            ));
        }
        let document = self.document.borrow().clone();
        let none = Requests::default();
        let catalog = Catalog::new(
            document
                .as_ref()
                .map_or(&none, |document| &document.requests),
        );
        let mut all = Vec::from_iter(copy.rows(corrected_ms()));
        all.sort_by_key(|one| one.identity());
        let part = |some: &[&Override]| {
            v1::OverridesReply::new(some.iter().copied(), |one| catalog.fit(one), Vec::new())
        };
        let mut parts = Vec::from_iter(all.chunks(OVERRIDES_PER_PART).map(part));
        if copy.freshness == Freshness::Stale || copy.unreadable > 0 {
            let warning =
                "the node cannot read all overrides from ZooKeeper, so the list may be outdated";
            parts.push(v1::OverridesReply::new(
                [],
                |one| catalog.fit(one),
                vec![warning.to_owned()],
            ));
        }
        Ok(parts)
    }

    /// Returns the overrides for the console.
    pub(crate) async fn listing_of_overrides(&self, filter: Filter) -> Listing<OverrideReport> {
        let copy = self.overrides.borrow().clone();
        let document = self.document.borrow().clone();
        weir_system::in_background(move || {
            let requests = document.as_ref().map(|document| &document.requests);
            let mut listing = Listing::of_overrides(copy.rows(corrected_ms()), requests, &filter);
            listing.is_stale = copy.freshness != Freshness::Current || copy.unreadable > 0;
            listing
        })
        .await
    }

    /// Returns a warning if members do not run.
    pub(super) async fn warn_of_absent_members(&self) -> Result<Option<String>, Status> {
        let absent = self.absent_members(None).await?;
        Ok(absent.map(|names| {
            format!("not running, and without this change until they return: {names}")
        }))
    }

    /// Returns a warning if a customer of these overrides needs an API key, and has none.
    async fn warn_of_missing_keys(
        &self,
        new: Vec<Override>,
        document: Arc<RequestsDocument>,
    ) -> Option<String> {
        let warn = move |keys: &KeySet| {
            Catalog::new(&document.requests).warn_of_missing_keys(&new, keys.all())
        };
        let known = self.known_keys();
        let first_look = warn.clone();
        let warning = weir_system::in_background(move || first_look(&known)).await?;
        // This host's copy may lack a key that was added a moment ago.
        match self.stored_keys().await {
            Ok(stored) => weir_system::in_background(move || warn(&stored)).await,
            Err(_) => Some(warning),
        }
    }

    /// Checks an edit of these shards against the latest state. Returns its overrides, the reply for its success, and
    /// the document in force.
    async fn check_edit(
        &self,
        shards: BTreeSet<u8>,
        fill: impl FnOnce(&mut Edit<'_>) -> Result<Vec<Override>, Diagnostic>,
    ) -> Result<(Vec<Override>, v1::OverridesReply, Arc<RequestsDocument>), Status> {
        let latest = async { self.overrides().latest(shards).await.map_err(status) };
        let (document, absent, copy) =
            tokio::try_join!(self.in_force(), self.warn_of_absent_members(), latest)?;
        let invalid = |problem: Diagnostic| Status::invalid_argument(problem.to_string());
        let now_ms = corrected_ms();
        let catalog = Catalog::new(&document.requests);
        let stored = |customer: &str| copy.rows_of(&customer.into(), now_ms).cloned().collect();
        let mut edit = Edit::new(&catalog, &stored, weir_clock::start_ms());
        let changed = fill(&mut edit).map_err(invalid)?;
        let mut warnings = edit
            .finish(copy.rows(now_ms).count(), self.known_keys().all())
            .map_err(invalid)?;
        warnings.extend(absent);
        let reply = v1::OverridesReply::new(&changed, |one| catalog.fit(one), warnings);
        Ok((changed, reply, document.clone()))
    }

    pub(crate) async fn change_overrides(
        &self,
        changes: Vec<Change<Override>>,
    ) -> Result<(), Status> {
        self.editions().prepare_change(Subject::Overrides).await?;
        all_stored(&self.overrides().change(changes).await)
    }

    /// Makes changes that follow the source of the world, whatever this host's clock shows.
    pub(crate) async fn copy_overrides(
        &self,
        changes: Vec<Change<Override>>,
    ) -> Result<(), Status> {
        self.editions().prepare_change(Subject::Overrides).await?;
        all_stored(&self.overrides().copy_changes(changes).await)
    }
}

fn all_stored(results: &[Result<Outcome<Override>, ChangeError>]) -> Result<(), Status> {
    let is_unchanged = |result: &_| matches!(result, Err(ChangeError::Unchanged(_)));
    let failed = |error: &ChangeError| match results.iter().all(is_unchanged) {
        true => Status::unavailable(error.to_string()),
        false => unknown_result(error.to_string()),
    };
    for result in results {
        if *result.as_ref().map_err(failed)? == Outcome::Full {
            return Err(Status::resource_exhausted(
                "not all overrides are stored, since their znode is full; unset some first",
            ));
        }
    }
    Ok(())
}

fn log(overrides: &[Override], author: Option<v1::Author>, event: &str) {
    let author = author.map(|author| author.name);
    for one in overrides {
        info!(record = %serde_json::json!(one), author, "{event}");
    }
}

/// Returns warnings about the overrides and the plans of keys that apply under one document, and not under the next.
pub(super) fn warn_of_misfits(
    copy: &Snapshot<Override>,
    keys: &KeySet,
    before: &Requests,
    after: &Requests,
) -> Vec<String> {
    let old_plans = before.plans();
    let plans = keys.all().filter_map(|key| key.plan.as_deref());
    let [before, after] = [before, after].map(Catalog::new);
    let fitting = copy
        .rows(corrected_ms())
        .filter(|one| before.misfit(one).is_none());
    let mut warnings = Vec::from_iter(after.warn_of_misfits(fitting));
    warnings.extend(after.warn_of_unknown_plans(plans.filter(|plan| old_plans.contains(plan))));
    warnings
}
