//! Names of znodes, relative to the fleet's root.

use uuid::Uuid;
use weir_model::{NodeId, PolicyVersion};

/// One child for each API key, named by its id, or the table of all keys.
pub(super) const API_KEYS: &str = "/api-keys";
/// The table of bans. Created with the first one.
pub(super) const BANS: &str = "/bans";
/// The table of overrides. Created with the first one.
pub(super) const CUSTOMERS: &str = "/customers";
pub(super) const ELECTION: &str = "/election";
pub(super) const ENVELOPE: &str = "/envelope";
/// The records of all experiments, as its own data. Created with the first one.
pub(super) const EXPERIMENTS: &str = "/experiments";
/// The reports and counts of experiments. Created with the first one.
pub(super) const EXPERIMENT_RESULTS: &str = "/experiment-results";
/// The identity of the fleet. Created by the first node of a release that knows it.
pub const IDENTITY: &str = "/identity";
pub(crate) const LIVE: &str = "/live";
pub(crate) const LOCKS: &str = "/locks";
/// Facts about hosts that are not registered, each in the name of a child. Created with the first one.
pub(super) const NOTES: &str = "/notes";
/// Created with the first gate of a fleet.
pub(super) const PARTITIONS: &str = "/partitions";
pub(super) const POLICY: &str = "/policy";
pub(super) const POLICY_CURRENT: &str = "/policy/current";
/// Exists during a trial. Not a child of `policy`, since the number of changes of its children
/// determines the versions of documents.
pub(super) const POLICY_TRIAL: &str = "/policy/current/trial";
/// Exists only within a transaction, to use up a number that no document may get.
pub(super) const POLICY_SKIPPED: &str = "/policy/skipped";
/// The versions of the `requests` document. The directory's own data names the one in force.
pub(super) const REQUESTS: &str = "/requests";
/// The ids of the API keys that were revoked last, as its own data. Created with the first one.
pub(super) const REVOKED_KEYS: &str = "/revoked-keys";
pub(super) const ROSTER: &str = "/roster";
pub(super) const TERM: &str = "/term";
/// The state of the fleet in a world. Created by the first regions file.
pub(super) const WORLD: &str = "/world";

/// Start of a policy document's name. The sequence number follows.
pub(super) const DOCUMENT: &str = "v_";
/// Separates the owner from the sequence number of a candidacy or of a position in a lock's queue.
const SEQUENCE: &str = "-n-";

/// `live/<uuid>`.
pub(crate) fn live(node: NodeId) -> String {
    format!("{LIVE}/{node}")
}

/// `roster/<uuid>`.
pub(crate) fn member(node: NodeId) -> String {
    format!("{ROSTER}/{node}")
}

/// `policy/v_##########`.
pub(super) fn document(version: PolicyVersion) -> String {
    document_in(POLICY, version)
}

/// `v_##########` in [`POLICY`] or [`REQUESTS`].
pub(super) fn document_in(directory: &str, version: PolicyVersion) -> String {
    format!("{directory}/{DOCUMENT}{:010}", version.0)
}

/// `policy/v_##########/origin`. Not a child of `policy`, since the number of changes of its
/// children determines the versions of documents.
pub(super) fn origin(version: PolicyVersion) -> String {
    origin_in(POLICY, version)
}

/// `v_##########/origin` in [`POLICY`] or [`REQUESTS`].
pub(super) fn origin_in(directory: &str, version: PolicyVersion) -> String {
    format!("{}/origin", document_in(directory, version))
}

/// Returns the version of a child of `policy`; `None` for `current`.
pub(super) fn document_version(name: &str) -> Option<PolicyVersion> {
    name.strip_prefix(DOCUMENT)?.parse().ok().map(PolicyVersion)
}

/// Returns the name of an owner's position in a queue, without the sequence number.
pub(super) fn queue_entry_prefix(owner: Uuid) -> String {
    format!("{owner}{SEQUENCE}")
}

/// Returns the sequence number of a position in a queue. Compare it as a number: names sort
/// correctly only within one owner.
pub(super) fn sequence(name: &str) -> Option<i64> {
    let (_, digits) = name.rsplit_once(SEQUENCE)?;
    digits.parse().ok()
}

/// Returns the owner of a position in a queue.
pub(super) fn owner(name: &str) -> Option<NodeId> {
    let (owner, _) = name.rsplit_once(SEQUENCE)?;
    owner.parse().ok().map(NodeId)
}

/// Returns the children that are positions in a queue, by sequence number. Others are left out.
pub(super) fn in_order(children: Vec<String>) -> Vec<String> {
    in_order_after(children, &[SEQUENCE])
}

/// Returns the children by the number after one of `markers`. Others are left out.
///
/// ZooKeeper's numbers have 32 bits. After the largest one follows the smallest, so small numbers come after
/// large ones while there are any.
pub(super) fn in_order_after(children: Vec<String>, markers: &[&str]) -> Vec<String> {
    let number = |name: &str| {
        let ends = markers.iter().filter_map(|marker| name.rsplit_once(marker));
        ends.filter_map(|(_, digits)| digits.parse::<i64>().ok())
            .next()
    };
    let mut places: Vec<(i64, String)> = children
        .into_iter()
        .filter_map(|name| Some((number(&name)?, name)))
        .collect();
    let half = i64::from(i32::MAX / 2);
    if places.iter().any(|(number, _)| *number > half) {
        for (number, _) in &mut places {
            if *number < -half {
                *number += 1 << 32;
            }
        }
    }
    places.sort();
    places.into_iter().map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_positions_are_ordered_by_number() {
        let a = queue_entry_prefix(Uuid::from_u128(0xa));
        let z = queue_entry_prefix(Uuid::from_u128(u128::MAX));
        let names = vec![
            format!("{a}0000000010"),
            "stranger".to_owned(),
            format!("{z}0000000009"),
            format!("{a}not-a-number"),
            format!("{z}-2147483648"),
        ];
        let expected = [
            format!("{z}-2147483648"),
            format!("{z}0000000009"),
            format!("{a}0000000010"),
        ];
        assert_eq!(in_order(names), expected);
        let wrapped = [
            format!("{a}2147483646"),
            format!("{z}2147483647"),
            format!("{a}-2147483648"),
            format!("{z}-2147483647"),
        ];
        let mut names = wrapped.to_vec();
        names.reverse();
        assert_eq!(in_order(names), wrapped);
    }

    #[test]
    fn document_names_and_versions_convert_both_ways() {
        let version = PolicyVersion(7);
        assert_eq!(document(version), "/policy/v_0000000007");
        assert_eq!(document_version("v_0000000007"), Some(version));
        assert_eq!(document_version("current"), None);
    }
}
