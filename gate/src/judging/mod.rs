//! The judge and the commands of experiments, on a gate without a node.
//!
//! During a reload all its processes follow the records and accept commands, and the one with the lock judges, as the
//! leader of a fleet does.

mod service;
mod task;

use tonic::Status;
use weir_model::experiment::Record;

pub(crate) use self::{service::Service, task::Judging};
use crate::parts::RunningGate;

/// Puts the stored records in force, and returns them. After an error the latest ones stay, without the arms that guards
/// have stopped since.
async fn refresh(parts: &RunningGate) -> Result<Vec<Record>, Status> {
    let _refreshing = parts.alone.refreshing.lock().await;
    let stored = parts.alone.records().await;
    let records = stored
        .clone()
        .unwrap_or_else(|_| parts.alone.latest().records.clone());
    let enforced = Vec::from_iter(parts.alone.latest().with_stopped_arms(&records));
    parts.follow_records(&enforced).await;
    parts.alone.latest().records = records;
    stored
}
