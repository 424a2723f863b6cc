//! The parts of requests and replies about versions that both policy documents share.

use std::{ops::RangeInclusive, time::Duration};

use tonic::Status;
use weir_coord::zookeeper::{PolicyEntry, PolicyError};
use weir_coord_core::record::LiveRecord;
use weir_language::Need;
use weir_model::{Limit, LimitId, Policy, change::Change, experiment::Record, names::join_names};
use weir_proto::admin::v1;

use super::{Reply, author, unknown_result};

/// Shortest and longest time for a trial.
const TRIAL_TIMES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(86_400);

/// Returns the time for a trial, if one is requested.
pub(crate) fn trial_time(confirm_within_ms: Option<u64>) -> Result<Option<Duration>, Status> {
    match confirm_within_ms.map(Duration::from_millis) {
        Some(within) if !TRIAL_TIMES.contains(&within) => Err(Status::out_of_range(format!(
            "a trial of {within:?} is not possible; choose {:?} to {:?}",
            TRIAL_TIMES.start(),
            TRIAL_TIMES.end()
        ))),
        trial => Ok(trial),
    }
}

/// Refuses a document that a running daemon cannot read. Each comes with the lowest level of its gates, if these must
/// read the document too.
pub(crate) fn check_need<'a>(
    need: Option<&Need>,
    hosts: impl IntoIterator<Item = (&'a LiveRecord, Option<u32>)>,
) -> Result<(), Status> {
    let Some(Need { level, what }) = need else {
        return Ok(());
    };
    let unable = hosts.into_iter().filter_map(|(daemon, gates_read)| {
        if daemon.reads < *level {
            return Some(format!("{} (version {})", daemon.name, daemon.version));
        }
        (gates_read? < *level).then(|| format!("the gate on {}", daemon.name))
    });
    match join_names(unable) {
        Some(names) => Err(Status::failed_precondition(format!(
            "{names} cannot read {what}; upgrade Weir there first, or write the file without it"
        ))),
        None => Ok(()),
    }
}

/// Converts an error of the store.
pub(crate) fn policy_status(error: &PolicyError) -> Status {
    let message = error.to_string();
    match error {
        PolicyError::Conflict { .. } => Status::aborted(message),
        PolicyError::TooLarge { .. } => Status::invalid_argument(message),
        PolicyError::NoSuchVersion(_) => Status::not_found(message),
        PolicyError::OnTrial(_)
        | PolicyError::Pending(_)
        | PolicyError::NoTrial
        | PolicyError::InForce(_)
        | PolicyError::NothingBefore => Status::failed_precondition(message),
        PolicyError::NotLeader
        | PolicyError::Lock(_)
        | PolicyError::Busy(_)
        | PolicyError::Refused(_) => Status::unavailable(message),
        PolicyError::Unknown(_) => unknown_result(message),
    }
}

/// Returns the reply to a change that the store has not made. If only its term has ended, it waits for the next leader.
pub(crate) fn failed_change<T>(error: &PolicyError) -> Reply<T> {
    match error {
        PolicyError::NotLeader => Reply::NoLeader,
        error => Reply::Refused(policy_status(error)),
    }
}

/// Converts the change of an entry in a table of a requests file, or without a table that of a limit.
pub(crate) fn change_to_proto(table: &str, name: String, change: Change) -> v1::LimitChange {
    let (kind, fields) = match change {
        Change::Added => (v1::ChangeKind::Added, Vec::new()),
        Change::Removed => (v1::ChangeKind::Removed, Vec::new()),
        Change::Changed(fields) => (v1::ChangeKind::Changed, fields),
    };
    let fields = fields.into_iter().map(|field| v1::FieldChange {
        field: field.field.to_owned(),
        before: field.before,
        after: field.after,
    });
    v1::LimitChange {
        name,
        kind: kind.into(),
        fields: fields.collect(),
        table: table.to_owned(),
        loss: None,
    }
}

/// Returns the state that a packet limit loses by a change.
pub(crate) fn lost_state(before: &Policy, after: &Policy, name: &str) -> Option<v1::StateLoss> {
    let id = LimitId::of(name);
    let (old, new) = (before.limit(id)?, after.limit(id));
    Some(v1::StateLoss {
        message: lost_buckets(old, new)
            .or_else(|| lost_history(old, new))
            .or_else(|| replaced_budget(old, new?))?,
        limits: vec![name.to_owned()],
        api_keys: 0,
        needs_force: false,
    })
}

/// Describes the loss if the sources of a keyed limit get new buckets.
fn lost_buckets(old: &Limit, new: Option<&Limit>) -> Option<String> {
    let (name, key) = (&old.name, old.per?.address.name());
    let Some(new) = new else {
        return Some(format!(
            "the buckets of the limit {name} are dropped; under another name, each {key} gets a full burst again"
        ));
    };
    let is_new = (new.per, new.cost, new.promise) != (old.per, old.cost, old.promise);
    (new.per.is_some() && is_new)
        .then(|| format!("the limit {name} starts new buckets: each {key} gets a full burst again"))
}

/// Describes the loss if a limit forgets its known sources.
fn lost_history(old: &Limit, new: Option<&Limit>) -> Option<String> {
    let is_kept = new.is_some_and(|new| new.prefers_known && new.cost == old.cost);
    (old.prefers_known && !is_kept).then(|| {
        format!(
            "the limit {} forgets its known sources, and can learn them again only while it is calm",
            old.name
        )
    })
}

/// Describes a change of `scope`, which changes the budget although the numbers stay.
fn replaced_budget(old: &Limit, new: &Limit) -> Option<String> {
    let budget = match (old.is_worldwide, new.is_worldwide) {
        (false, true) => "only its portion of the",
        (true, false) => "the whole",
        _ => return None,
    };
    Some(format!(
        "the limit {} counts against a new budget, because its `scope` changes: each region of a world gets {budget} rate and burst",
        old.name
    ))
}

/// Converts an entry of a history. `confirm_within_ms` is the rest of its trial.
pub(super) fn entry_to_proto(entry: &PolicyEntry, confirm_within_ms: Option<u64>) -> v1::Version {
    v1::Version {
        version: entry.version.0,
        stored_at_ms: entry.stored_at_ms,
        in_force: entry.is_in_force,
        confirm_within_ms,
        author: entry.origin.author.as_ref().map(author::to_proto),
        restores: entry.origin.restores.map(|version| version.0),
        confirmed_by: entry.origin.confirmed_by.as_ref().map(author::to_proto),
    }
}

/// Refuses a rollback to "the previous version" during `weir apply --to`. Its author would expect it to undo
/// that command, but it would take away the version before.
pub(super) fn check_rollback(records: &[Record], is_for_packets: bool) -> Result<(), Status> {
    match rollout(records, is_for_packets) {
        Some(Record { experiment, .. }) => Err(Status::failed_precondition(format!(
            "the last change is in force for some users only: `weir experiment stop {}` takes it back. To \
             restore an earlier version, give its number",
            experiment.name
        ))),
        None => Ok(()),
    }
}

/// Returns a warning for a file without changes during `weir apply --to`, for the same reason.
pub(crate) fn rollout_warning(records: &[Record], is_for_packets: bool) -> Option<String> {
    let name = &rollout(records, is_for_packets)?.experiment.name;
    Some(format!(
        "the experiment {name} goes on, and some users keep its changes; `weir experiment stop {name}` takes them \
         back"
    ))
}

fn rollout(records: &[Record], is_for_packets: bool) -> Option<&Record> {
    let mut rollouts = records
        .iter()
        .filter(|one| one.is_rollout && one.phase.is_live());
    rollouts.find(|one| one.experiment.changes_packets() == is_for_packets)
}

/// Returns the problems of a file, one on each line, for the message of a [`Status`].
pub(crate) fn lines(problems: &[impl ToString]) -> String {
    /// Maximum length of the lines in their header. Clients drop a response that has 16 KiB of headers.
    const MAX_ENCODED_BYTES: usize = 12 * 1_024;
    let mut lines = Vec::new();
    let mut encoded_bytes = 0;
    for line in problems.iter().map(ToString::to_string) {
        let escaped = line.bytes().filter(|byte| !byte.is_ascii_alphanumeric());
        encoded_bytes += line.len() + 2 * escaped.count() + "%0A".len();
        if encoded_bytes > MAX_ENCODED_BYTES {
            lines.push("further errors are left out".to_owned());
            break;
        }
        lines.push(line);
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use weir_language::{Document, LANGUAGE_LEVEL};
    use weir_model::NodeId;

    use super::*;

    #[test]
    fn a_key_above_the_level_of_a_host_is_refused() {
        let document = Document::parse("new = 1");
        let key = document.root().optional("new").unwrap();
        key.needs(LANGUAGE_LEVEL + 1, "`new`");
        let need = document.finish(Some(())).need;
        let daemon = |name: &str, reads| LiveRecord {
            node: NodeId::from_u128(1),
            name: name.to_owned(),
            address: String::new(),
            version: "0.8.0".to_owned(),
            weight: 1,
            boot_id: String::new(),
            reads,
            zone: None,
            limit_slots: None,
        };
        let old = daemon("edge-1", LANGUAGE_LEVEL);
        let new = daemon("edge-2", LANGUAGE_LEVEL + 1);

        assert!(check_need(None, [(&old, None)]).is_ok());
        assert!(check_need(need.as_ref(), [(&new, None)]).is_ok());
        let refused = check_need(need.as_ref(), [(&old, None), (&new, Some(LANGUAGE_LEVEL))]);
        let message = refused.unwrap_err().message().to_owned();
        for part in [
            "edge-1 (version 0.8.0)",
            "the gate on edge-2",
            "cannot read `new`;",
        ] {
            assert!(message.contains(part), "{message}");
        }
    }
}
