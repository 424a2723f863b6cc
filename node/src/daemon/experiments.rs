//! The arms of experiments in changes of the limits.

use std::borrow::Cow;

use tonic::Status;
use weir_coord::zookeeper::RECORD_BYTES_MAX;
use weir_language::{
    experiment::{Comparability, Documents, with_arms},
    splits,
};
use weir_model::{Policy, PolicyDocument, experiment::Record};

/// Returns the limits in force as their author wrote them, without those of arms and with whole worldwide limits.
pub(super) fn authored_policy(in_force: Option<&PolicyDocument>) -> Cow<'_, Policy> {
    match in_force {
        Some(active) if splits::base(&active.text).len() == active.text.len() => {
            Cow::Borrowed(&active.policy)
        }
        Some(active) => {
            Cow::Owned(weir_language::parse(splits::base(&active.text)).unwrap_or_default())
        }
        None => Cow::Owned(Policy::default()),
    }
}

/// Returns a new limits document with the arms of the experiments that it leaves comparable, so that they go on
/// without a gap. The leader's task ends the others.
pub(super) fn with_running_arms(document: &str, records: &[Record]) -> String {
    let base = splits::base(document);
    let mut running: Vec<Record> = with_packet_arms(records).cloned().collect();
    if !running.is_empty() {
        let documents = Documents::new(base, "");
        for record in &mut running {
            for arm in &mut record.experiment.arms {
                arm.edits.retain(|edit| edit.section.is_for_packets());
            }
        }
        running
            .retain(|record| documents.standing(&record.experiment) == Comparability::Comparable);
    }
    let stored = with_arms(base, &running).ok();
    stored
        .filter(|text| text.len() <= RECORD_BYTES_MAX)
        .unwrap_or_else(|| base.to_owned())
}

/// Refuses a trial while arms are in force. No other version can follow during a trial, so a guard could not
/// take them away.
pub(super) fn check_trial(records: &[Record]) -> Result<(), Status> {
    match with_packet_arms(records).next() {
        Some(Record { experiment, .. }) => Err(Status::failed_precondition(format!(
            "during a trial the guards of the experiment {0} could not roll it back; apply the file without \
             --confirm-within, or after `weir experiment stop {0}`",
            experiment.name
        ))),
        None => Ok(()),
    }
}

fn with_packet_arms(records: &[Record]) -> impl Iterator<Item = &Record> {
    records
        .iter()
        .filter(|one| one.phase.is_live() && one.experiment.changes_packets())
}
