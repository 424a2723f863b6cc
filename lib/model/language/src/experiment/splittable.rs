//! The differences that arms can have.

use weir_model::{
    change::Change,
    policy::Policy,
    requests::{EntryChange, FlagKind, Per, RequestLimit, Requests, Source},
};

use crate::splits::{check_flood_keys, shared_by_sources};

/// Maximum number of entries that one arm changes.
pub(super) const MAX_EDITS: usize = 64;

fn aggregate(name: &str) -> String {
    format!(
        "\"{name}\" is an aggregate limit: all users share its budget, so it cannot be split between \
         arms. It needs turns, in which the whole fleet alternates, and these are not supported yet; \
         apply the change with --confirm-within"
    )
}

fn worldwide(name: &str) -> String {
    format!(
        "experiments cannot change limit \"{name}\", since it is worldwide and an experiment runs in one region; apply the change with --confirm-within"
    )
}

pub(super) fn other_type(flag: &str, expected: FlagKind, found: FlagKind) -> String {
    format!(
        "the flag \"{flag}\" would change its type: the value is {}, expected {}",
        found.described(),
        expected.described()
    )
}

/// Checks that a packet limit has a bucket for each source, wherever it exists.
pub(super) fn check_packet_limit(name: &str, policies: [&Policy; 2]) -> Result<(), String> {
    let limits = policies.into_iter().flat_map(|policy| &policy.limits);
    for limit in limits.filter(|limit| limit.name == name) {
        if limit.is_worldwide {
            return Err(worldwide(name));
        }
        check_flood_keys(limit)?;
        if limit.per.is_none() {
            return Err(aggregate(name));
        }
        if limit.is_per_destination() {
            return Err(shared_by_sources(name));
        }
    }
    Ok(())
}

/// Returns a request limit as it is in each of two documents that has it.
pub(super) fn request_limits<'r>(name: &str, both: [&'r Requests; 2]) -> Vec<&'r RequestLimit> {
    let limits = both.into_iter().flat_map(|requests| &requests.limits);
    limits.filter(|limit| limit.name == name).collect()
}

/// Checks that gates can enforce a change for some users only. `both` are the documents before and after it.
pub(super) fn check_request_change(
    EntryChange {
        table,
        name,
        change,
    }: &EntryChange,
    both: [&Requests; 2],
) -> Result<(), String> {
    let is_possible = match (*table, change) {
        ("action", _) => {
            return Err(format!(
                "experiments cannot change action \"{name}\", since calls have no arms; apply the change with --confirm-within"
            ));
        }
        ("limit", _)
            if request_limits(name, both)
                .iter()
                .any(|limit| limit.is_worldwide) =>
        {
            return Err(worldwide(name));
        }
        ("limit", _)
            if request_limits(name, both)
                .iter()
                .any(|limit| limit.has_actions) =>
        {
            return Err(format!(
                "experiments cannot change limit \"{name}\", since it has `actions` and calls have no arms; apply the change with --confirm-within"
            ));
        }
        ("limit", _)
            if request_limits(name, both)
                .iter()
                .any(|limit| limit.minimum.is_some()) =>
        {
            return Err(format!(
                "experiments cannot change limit \"{name}\", since it has a `minimum` and its holders affect each other; apply the change with --confirm-within"
            ));
        }
        ("limit", _)
            if request_limits(name, both)
                .iter()
                .any(|limit| limit.per.iter().any(|part| matches!(part, Per::Body(_)))) =>
        {
            return Err(format!(
                "experiments cannot change limit \"{name}\", since it counts by the body, and a request has its arm before that is read; apply the change with --confirm-within"
            ));
        }
        ("limit", _) => {
            let is_shared = |one: &&RequestLimit| {
                one.per
                    .iter()
                    .all(|per| matches!(per, Per::Route | Per::Plan))
            };
            if request_limits(name, both).iter().any(is_shared) {
                return Err(aggregate(name));
            }
            let [before, after] = both.map(|requests| {
                let limit = requests.limits.iter().find(|limit| limit.name == *name);
                limit.and_then(|limit| limit.drop_for)
            });
            if after.is_some() && after != before {
                return Err(format!(
                    "`drop_for` of \"{name}\" applies to all users, so apply it first"
                ));
            }
            true
        }
        ("route", Change::Changed(fields)) => fields
            .iter()
            .all(|one| matches!(one.field, "service" | "timeout")),
        ("service", Change::Added) => {
            let mut added = both[1].services.iter().filter(|one| one.name == *name);
            added.all(|service| matches!(service.source, Source::Endpoints(_)))
        }
        ("service", Change::Removed) => true,
        ("flag", Change::Changed(_)) => {
            let kinds = both.map(|all| all.flag_position(name).map(|at| all.flags[at].value.kind));
            if let [Some(before), Some(after)] = kinds
                && before != after
            {
                return Err(other_type(name, before, after));
            }
            true
        }
        _ => false,
    };
    is_possible.then_some(()).ok_or_else(|| {
        format!(
            "the change of {table} \"{name}\" would apply to all users, so apply it first. Arms can differ \
             in limits, in the service and timeout of a route, and in new services with fixed endpoints"
        )
    })
}

/// Returns the key by which all these limits count; `None` if there is no limit, or they differ.
pub(super) fn common_key<'r>(limits: &[&'r RequestLimit]) -> Option<&'r [Per]> {
    let RequestLimit { per, prefix, .. } = limits.first()?;
    limits
        .iter()
        .all(|one| one.per == *per && one.prefix == *prefix)
        .then_some(per)
}
