//! Imports of API keys and overrides. Everything is checked before the first write.

use std::fmt::Display;

use tokio::sync::Mutex;
use tonic::{Status, Streaming};
use tracing::info;
use weir_coord::zookeeper::table::Change;
use weir_language::requests::Catalog;
use weir_model::requests::{ImportReport, RevokedKeys};
use weir_proto::{admin::v1, import::Assembly};
use weir_system::in_background;

use super::{copy::LocalCopy, versions::status};
use crate::regions::editions::Subject;

/// An import goes on if its client stops waiting. Its repetition waits here, so that their writes do not conflict.
static TURN: Mutex<()> = Mutex::const_new(());

/// Joins the parts of an import.
pub(super) async fn receive(
    mut parts: Streaming<v1::ImportRequest>,
) -> Result<v1::ImportRequest, Status> {
    let mut assembly = Assembly::default();
    while let Some(part) = parts.message().await? {
        assembly.add(part).map_err(invalid)?;
    }
    assembly.finish().map_err(invalid)
}

impl LocalCopy {
    pub(super) async fn import(
        &self,
        request: v1::ImportRequest,
    ) -> Result<v1::ImportReply, Status> {
        let _turn = TURN.lock().await;
        let report = match request.keys.is_empty() {
            true => self.import_overrides(request).await?,
            false => self.import_keys(request).await?,
        };
        Ok(report.into())
    }

    async fn import_keys(&self, request: v1::ImportRequest) -> Result<ImportReport, Status> {
        let is_dry_run = request.dry_run;
        let author = request.author.clone().map(|author| author.name);
        let (document, stored) = tokio::try_join!(self.in_force(), self.stored_keys())?;
        // The list is read after the keys, so it has each key that was deleted before.
        let revoked = self.store.keys().revoked().await.map_err(status)?;
        let known = self.revoked_keys.borrow().clone();
        let before = stored.clone();
        let (new, report) = in_background(move || {
            let revoked = match request.revive {
                true => RevokedKeys::default(),
                // ZooKeeper may have lost ids that this host has yet to store again.
                false => known.followed_by(&revoked),
            };
            let entries = request.into_keys().map_err(invalid)?;
            let (new, report) = Catalog::new(&document.requests)
                .import_keys(entries, before.all(), &revoked)
                .map_err(invalid)?;
            before.check_room(&new).map_err(invalid)?;
            Ok::<_, Status>((new, report))
        })
        .await?;
        if !is_dry_run && !new.is_empty() {
            info!(count = new.len(), author, "importing API keys");
            self.editions().prepare_change(Subject::Keys).await?;
            self.store
                .keys()
                .add_all(stored, &new)
                .await
                .map_err(status)
                .map_err(interrupted)?;
            info!(count = new.len(), author, "API keys imported");
        }
        Ok(report)
    }

    async fn import_overrides(
        &self,
        mut request: v1::ImportRequest,
    ) -> Result<ImportReport, Status> {
        let is_dry_run = request.dry_run;
        let author = request.author.clone().map(|author| author.name);
        let latest = async {
            self.overrides()
                .latest((0..=u8::MAX).collect())
                .await
                .map_err(status)
        };
        let (document, keys, absent, copy) = tokio::try_join!(
            self.in_force(),
            self.stored_keys(),
            self.warn_of_absent_members(),
            latest
        )?;
        let in_force = document.clone();
        let (new, mut report) = in_background(move || {
            let now_ms = weir_clock::corrected_ms();
            let stored = |customer: &str| copy.rows_of(&customer.into(), now_ms).cloned().collect();
            let count = copy.rows(now_ms).count();
            let (new, report) = Catalog::new(&in_force.requests)
                .import_overrides(request.requested_overrides(), &stored, count, &Vec::from_iter(keys.all()), weir_clock::start_ms())
                .map_err(invalid)?;
            match copy.has_room_for(new.iter().cloned().map(Change::Put).collect(), now_ms) {
                true => Ok((new, report)),
                false => Err(invalid("a znode has no room for its part of these overrides; unset some, or import fewer")),
            }
        })
        .await?;
        report.warnings.extend(absent);
        let too_small = self.warn_of_small_overrides(&new, document);
        report.warnings.extend(too_small.await);
        let count = new.len();
        if !is_dry_run && count > 0 {
            info!(count, author, "importing overrides");
            self.change_overrides(new.into_iter().map(Change::Put).collect())
                .await
                .map_err(interrupted)?;
            info!(count, author, "overrides imported");
        }
        Ok(report)
    }
}

fn invalid(error: impl Display) -> Status {
    Status::invalid_argument(error.to_string())
}

/// Gives a failed write a code that does not promise an unchanged fleet.
fn interrupted(cause: Status) -> Status {
    Status::unavailable(cause.message())
}
