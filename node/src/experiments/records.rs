//! Look-ups in the stored experiments that several commands share.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tonic::Status;
use weir_coord::zookeeper::{PolicyError, Store};
use weir_experiment_host::commands;
use weir_language::{experiment::with_arms, portion::unstamped};
use weir_model::experiment::Record;
use weir_system::in_background;

use crate::rpc::versions::policy_status;

/// Time that a reply waits until the limits in force have the arms of its change.
const ARMS_TIMEOUT: Duration = Duration::from_secs(8);
/// Pause between two checks of that.
const ARMS_POLL_PERIOD: Duration = Duration::from_millis(100);

pub(super) fn status(error: PolicyError) -> Status {
    policy_status(&error)
}

/// Returns the experiment with this name.
pub(super) async fn find(store: &Store, name: &str) -> Result<Record, Status> {
    let records = store.experiments().latest().await.map_err(status)?.records;
    commands::find(&records, name)
}

/// Waits until the leader has put the packet limits of a changed experiment in force, or taken them away.
/// Returns a warning if it has not done so in time.
pub(super) async fn wait_for_arms(store: &Store, changed: &Record) -> Option<String> {
    let is_settled = async || {
        let records = store.experiments().latest().await.ok()?.records;
        let limits = unstamped(&store.documents().in_force().await.ok()?.limits).to_owned();
        Some(in_background(move || with_arms(&limits, &records) == Ok(limits)).await)
    };
    let settled = timeout(ARMS_TIMEOUT, async {
        while changed.experiment.changes_packets() && is_settled().await != Some(true) {
            sleep(ARMS_POLL_PERIOD).await;
        }
    });
    let warning = "the change is stored, and the packet limits follow as soon as a leader can activate \
                   them; `weir status` shows what is missing";
    settled.await.err().map(|_| warning.to_owned())
}
