//! The results of experiments, which the leader writes and every node can read.

use weir_model::experiment::{ExperimentId, ResultPart};
use zookeeper_client::Client;

use super::Experiments;
use crate::zookeeper::path::EXPERIMENT_RESULTS;
use crate::zookeeper::policy::{PolicyError, RECORD_BYTES_MAX, unread};
use crate::zookeeper::store::{contended, if_present};

impl Experiments<'_> {
    /// Returns a result, after all earlier writes; `None` before the first.
    ///
    /// # Errors
    ///
    /// If it cannot be read.
    pub async fn result(
        self,
        id: ExperimentId,
        part: ResultPart,
    ) -> Result<Option<Vec<u8>>, PolicyError> {
        let path = &path_of(&part.name(id));
        let read = |client: Client| async move { if_present(client.get_data(path).await) };
        let found = self
            .store
            .access()
            .read_latest(read)
            .await
            .map_err(unread)?;
        Ok(found.map(|(data, _)| data))
    }

    /// Replaces a result, while this node leads its term.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn store_result(
        self,
        id: ExperimentId,
        part: ResultPart,
        data: &[u8],
    ) -> Result<(), PolicyError> {
        if data.len() > RECORD_BYTES_MAX {
            return Err(PolicyError::TooLarge { bytes: data.len() });
        }
        let own = (*self.store.leader_term.borrow()).ok_or(PolicyError::NotLeader)?;
        let path = &path_of(&part.name(id));
        let read = |client: Client| async move {
            Ok((
                client.check_stat(EXPERIMENT_RESULTS).await?,
                client.check_stat(path).await?,
            ))
        };
        let (directory, stored) = self.store.access().read(read).await.map_err(unread)?;
        let written = self.store.write_in(own, |writer| {
            if directory.is_none() {
                writer.add_create(EXPERIMENT_RESULTS, &[], &self.store.persistent())?;
            }
            // The condition keeps a late write from replacing a newer one.
            self.store
                .add_put(writer, path, data, stored.map(|stored| stored.version))
        });
        written.await?.then_some(()).ok_or_else(contended)
    }

    /// Deletes the counts of finished experiments, and the reports of those without a record.
    ///
    /// # Errors
    ///
    /// [`PolicyError`]. A retry is safe.
    pub async fn delete_old_results(self) -> Result<(), PolicyError> {
        // The records are read last, so they include that of every result in the list.
        let Some(mut names) = self.store.children(EXPERIMENT_RESULTS).await? else {
            return Ok(());
        };
        let records = self.latest().await?.records;
        names.retain(|name| !records.iter().any(|record| record.needs_result(name)));
        for name in names {
            self.store
                .write(|writer| writer.add_delete(&path_of(&name), None))
                .await?;
        }
        Ok(())
    }
}

fn path_of(name: &str) -> String {
    format!("{EXPERIMENT_RESULTS}/{name}")
}
