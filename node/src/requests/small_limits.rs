//! The checks of an operator's document and overrides against the portions of a world.

use std::sync::Arc;

use tonic::Status;
use weir_language::regions::{self, Fit};
use weir_model::{requests::Override, world::Places};

use super::copy::{LocalCopy, RequestsDocument};

impl LocalCopy {
    /// Returns an error if no region could admit some request of a document, and warnings if some regions could not.
    pub(super) async fn check_small_limits(&self, text: String) -> Result<Vec<String>, Status> {
        let Fit { errors, warnings } = self
            .with_parts(move |parts| regions::fit(parts, "", &text))
            .await;
        match errors.is_empty() {
            true => Ok(warnings),
            false => Err(Status::failed_precondition(errors.join("\n"))),
        }
    }

    /// Returns both as warnings. A rollback may be urgent, so the portions do not prevent it.
    pub(super) async fn warn_of_small_limits(&self, text: String) -> Vec<String> {
        let Fit { errors, warnings } = self
            .with_parts(move |parts| regions::fit(parts, "", &text))
            .await;
        [errors, warnings].concat()
    }

    /// Returns such warnings for new overrides.
    pub(super) async fn warn_of_small_overrides(
        &self,
        new: Vec<Override>,
        document: Arc<RequestsDocument>,
    ) -> Vec<String> {
        self.with_parts(move |parts| {
            regions::warn_of_small_overrides(parts, &document.requests, &new)
        })
        .await
    }

    /// Runs a check of the regions' places in another thread, if this fleet is a member of a world.
    async fn with_parts<T: Default + Send + 'static>(
        &self,
        check: impl FnOnce(&[(&str, Places)]) -> T + Send + 'static,
    ) -> T {
        let stored = self.world().stored();
        let Some(state) = stored.state.as_ref().filter(|state| state.own().is_some()) else {
            return T::default();
        };
        let regions = state.record().regions.clone();
        weir_system::in_background(move || {
            let parts = regions.iter().map(|region| (&*region.name, region.places));
            check(&Vec::from_iter(parts))
        })
        .await
    }
}
