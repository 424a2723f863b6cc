//! The znode `partitions`: a copy of the partition table, for a leader whose voters have all restarted.

use std::{sync::Arc, time::Duration};

use tokio::{sync::watch, time::sleep};
use tracing::{debug, error};
use weir_model::partition::Table;
use weir_proto::partitions::{decode_table, encode_table};
use zookeeper_client::{Acls, CreateMode, Error};

use super::{
    leader_term::LeaderTerm,
    link::{Access, Link, RETRY_PAUSE, ReadFailure},
    path,
};

/// Writes the latest table of this node's leader.
pub(super) struct PartitionWriter {
    pub(super) acls: Acls<'static>,
    pub(super) link: watch::Receiver<Link>,
    pub(super) patience: Duration,
    pub(super) leader_term: watch::Receiver<Option<LeaderTerm>>,
}

impl PartitionWriter {
    /// Runs until the sender is gone.
    pub(super) async fn run(self, mut tables: watch::Receiver<Option<Arc<Table>>>) {
        while tables.changed().await.is_ok() {
            while let Some(table) = { tables.borrow_and_update().clone() }
                && tables.has_changed().is_ok()
                && !self.write(&table).await
            {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Returns false if the write has to be repeated.
    async fn write(&self, table: &Table) -> bool {
        let leader_term = *self.leader_term.borrow();
        let Some(own) = leader_term.filter(|own| own.term == table.version.term) else {
            return true;
        };
        let mut access = Access::new(&self.link, self.patience);
        let stats = access.read(|client| async move {
            let term = client.check_stat(path::TERM).await?;
            Ok((term, client.check_stat(path::PARTITIONS).await?))
        });
        let Ok((term, stored)) = stats.await else {
            return false;
        };
        // This leader changes `term` once, to drop former voters. More changes are those of a successor.
        if term.is_none_or(|term| term.version.wrapping_sub(own.term_version) > 1) {
            return true;
        }
        let data = encode_table(table);
        let options = CreateMode::Persistent.with_acls(self.acls);
        let written = access.write(|writer| {
            writer.add_check_version(path::TERM, own.term_version)?;
            // The condition keeps a late write from replacing a newer one.
            match stored {
                Some(stored) => writer.add_set_data(path::PARTITIONS, &data, Some(stored.version)),
                None => writer.add_create(path::PARTITIONS, &data, &options),
            }
        });
        let failure = written.await.err();
        let log = |failure| debug!(?failure, "could not store the partition table; will retry");
        failure.map(log).is_none()
    }
}

/// Returns the stored table. An unreadable one counts as missing, since packet limits need a leader anyway.
pub(super) async fn read(access: &mut Access) -> Result<Option<Table>, ReadFailure> {
    let read = access.read_latest(|client| async move { client.get_data(path::PARTITIONS).await });
    match read.await {
        Ok((data, _)) => {
            let log = |error: &_| error!(%error, "the znode `partitions` is malformed");
            Ok(decode_table(&data).inspect_err(log).ok())
        }
        Err(ReadFailure::Refused(Error::NoNode)) => Ok(None),
        Err(failure) => Err(failure),
    }
}
