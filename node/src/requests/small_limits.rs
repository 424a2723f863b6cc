//! The checks of documents and overrides against the portions of a world.

use std::sync::Arc;

use tonic::Status;
use weir_clock::corrected_ms;
use weir_language::{
    regions::{self, Fit},
    requests,
};
use weir_model::{
    regions::{Places, WorldRecord},
    requests::Override,
};
use weir_system::in_background;

use super::{
    copy::{LocalCopy, RequestsDocument},
    versions::status,
};
use crate::rpc::versions::lines;

impl LocalCopy {
    /// Returns an error if no region could admit some request of a document, and warnings if some regions could not.
    pub(super) async fn check_small_limits(&self, text: String) -> Result<Vec<String>, Status> {
        into_result(self.fit_of_requests(text).await)
    }

    /// Does the same for the documents in force, with the portions of a next record.
    pub(crate) async fn check_portions(&self, record: &WorldRecord) -> Result<Vec<String>, Status> {
        let documents = self.store().documents().in_force().await.map_err(status)?;
        into_result(
            self.fit(record, documents.limits, documents.requests.text)
                .await,
        )
    }

    /// Returns both as warnings. A rollback may be urgent, so the portions do not prevent it.
    pub(super) async fn warn_of_small_limits(&self, text: String) -> Vec<String> {
        let Fit { errors, warnings } = self.fit_of_requests(text).await;
        [errors, warnings].concat()
    }

    /// Returns such warnings for new overrides.
    pub(super) async fn warn_of_small_overrides(
        &self,
        new: &[Override],
        document: Arc<RequestsDocument>,
    ) -> Vec<String> {
        let stored = self.world().stored();
        let Some(state) = stored.as_member() else {
            return Vec::new();
        };
        let new = new.to_vec();
        with_parts(state.record(), move |parts| {
            regions::warn_of_small_overrides(parts, &document.requests, &new)
        })
        .await
    }

    async fn fit_of_requests(&self, text: String) -> Fit {
        match self.world().stored().as_member() {
            Some(state) => self.fit(state.record(), String::new(), text).await,
            None => Fit::default(),
        }
    }

    /// Checks both documents, and the stored overrides under them.
    async fn fit(&self, record: &WorldRecord, limits_text: String, requests_text: String) -> Fit {
        let overrides = self.overrides.borrow().clone();
        with_parts(record, move |parts| {
            let mut fit = regions::fit(parts, &limits_text, &requests_text);
            let overrides = Vec::from_iter(overrides.rows(corrected_ms()).cloned());
            if !overrides.is_empty()
                && let Ok(requests) = requests::parse(&requests_text, requests::Scope::Fleet)
            {
                fit.warnings.extend(regions::warn_of_small_overrides(
                    parts, &requests, &overrides,
                ));
            }
            fit
        })
        .await
    }
}

/// Runs a check of the regions' places in another thread.
async fn with_parts<T: Send + 'static>(
    record: &WorldRecord,
    check: impl FnOnce(&[(&str, Places)]) -> T + Send + 'static,
) -> T {
    let regions = record.regions.clone();
    in_background(move || {
        let parts = regions.iter().map(|region| (&*region.name, region.places));
        check(&Vec::from_iter(parts))
    })
    .await
}

fn into_result(Fit { errors, warnings }: Fit) -> Result<Vec<String>, Status> {
    match errors.is_empty() {
        true => Ok(warnings),
        false => Err(Status::failed_precondition(lines(&errors))),
    }
}
