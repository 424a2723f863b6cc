//! The join of two copies of the records of experiments, after a loss of data or for a restore.

use weir_model::experiment::{ExperimentId, Phase, Record, Start};

use crate::zookeeper::table::{
    History,
    history::{Mark, mark_of_id},
};

/// Returns the mark of an experiment. A write has those of the records that it adds or drops.
pub(super) fn mark_of(id: ExperimentId) -> Mark {
    mark_of_id(&id.to_string())
}

/// Returns the records of a `lost` state of this time, with the changes that the `stored` ones have had since. No phase
/// goes back. An experiment that has started since is left out if it cannot run beside the lost ones.
pub(super) fn merge(
    stored: &[Record],
    history: &History,
    lost: &[Record],
    time_ms: i64,
) -> Vec<Record> {
    let marks = history.marks_after(time_ms);
    let is_changed = |record: &Record| marks.contains(&mark_of(record.id));
    let mut records = Vec::new();
    for record in lost {
        match stored.iter().find(|one| one.id == record.id) {
            Some(one) => {
                let mut joined = one.clone();
                catch_up(&mut joined, record);
                records.push(joined);
            }
            None if is_changed(record) => {}
            None => records.push(record.clone()),
        }
    }
    let is_new = |one: &&Record| is_changed(one) && lost.iter().all(|other| other.id != one.id);
    for late in stored.iter().filter(is_new) {
        match followed_by(records.clone(), late) {
            Ok(all) => records = all,
            Err(reason) => tracing::warn!(
                experiment = late.experiment.name,
                reason,
                "dropping an experiment that conflicts with one that ZooKeeper had lost; start it again"
            ),
        }
    }
    records
}

/// Adds a record as it is, if its start would have been admitted with the same slots.
fn followed_by(mut records: Vec<Record>, late: &Record) -> Result<Vec<Record>, String> {
    let start = Start {
        experiment: late.experiment.clone(),
        // A rollout would get another name, or replace a lost one.
        is_rollout: false,
        id: late.id,
        seeds: late.assignment.seeds,
        at_ms: late.started_at_ms,
        author: None,
    };
    let index = start.admit(&mut records)?;
    let admitted = std::mem::replace(&mut records[index], late.clone()).assignment;
    (admitted.layer == late.assignment.layer && admitted.seeds == late.assignment.seeds)
        .then_some(records)
        .ok_or_else(|| "its layer has changed".to_owned())
}

/// Gives a record the phase and the stopped arms of another copy of it, unless its own are further on.
pub(in crate::zookeeper) fn catch_up(record: &mut Record, other: &Record) {
    if progress(other.phase) >= progress(record.phase) {
        record.phase = other.phase;
    }
    if other.stopped.len() > record.stopped.len() {
        record.stopped.clone_from(&other.stopped);
    }
}

/// Returns a number that grows with the phases of an experiment.
const fn progress(phase: Phase) -> u8 {
    match phase {
        Phase::WarmingUp => 0,
        Phase::Running => 1,
        Phase::Ended(_) => 2,
        Phase::Adopted { .. } => 3,
    }
}
