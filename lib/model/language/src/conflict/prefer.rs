//! The checks of `prefer` that compare limits with each other.

use std::collections::BTreeSet;

use weir_model::policy::Limit;

use super::{Destinations, LimitPositions};
use crate::{
    intersection::can_match_one_packet,
    problem::{Diagnostic, Severity},
};

/// Maximum number of limits with `prefer`. The daemon reads the counters and the share of each in every tick.
const MAX_PREFERRING: usize = 1_024;

/// Checks that no packet meets two limits with `prefer`, or suggests the key if no limit has it.
pub(super) fn check(limits: &[Limit], positions: &[LimitPositions<'_>], index: &Destinations) {
    if !limits.iter().any(|limit| limit.prefers_known) {
        suggest_prefer(limits, positions, index);
        return;
    }
    let mut keys = positions.iter().filter_map(|limit| limit.prefer.as_ref());
    if let Some(prefer) = keys.nth(MAX_PREFERRING) {
        prefer.key_error(
            Diagnostic::new(format!(
                "too many limits have `prefer`, expected at most {MAX_PREFERRING}"
            ))
            .suggest("keep it on the services that have usual clients"),
        );
        return;
    }
    let pairs = meeting(limits, index, |one, other| {
        one.prefers_known && other.prefers_known
    });
    for (earlier, later) in pairs {
        let Some(prefer) = &positions[later].prefer else {
            continue;
        };
        prefer.key_error(
            Diagnostic::new(format!(
                "\"{}\" on line {} also has `prefer` and can match the same packets, expected one such limit \
                 for a packet",
                limits[earlier].name,
                positions[earlier].name.line()
            ))
            .suggest("remove it from one of them, or separate them by `to`, `proto` or `ports`"),
        );
    }
}

/// Adds one note for a document, at the first aggregate limit that shares packets with a limit by source.
fn suggest_prefer(limits: &[Limit], positions: &[LimitPositions<'_>], index: &Destinations) {
    let is_by_source = |limit: &Limit| limit.per.is_some_and(|key| key.address.is_source());
    let is_budget = |limit: &Limit| limit.per.is_none() && !limit.is_block();
    if !limits.iter().any(is_by_source) {
        return;
    }
    let mut pairs = meeting(limits, index, |one, other| {
        is_by_source(one) && is_budget(other) || is_budget(one) && is_by_source(other)
    });
    let Some((earlier, later)) = pairs.next() else {
        return;
    };
    let (budget, keyed) = match is_budget(&limits[earlier]) {
        true => (earlier, later),
        false => (later, earlier),
    };
    positions[budget].name.remark(
        Severity::Note,
        Diagnostic::new(format!(
            "a flood from many sources passes \"{}\" and takes this budget from the usual clients",
            limits[keyed].name
        ))
        .suggest("add `prefer = \"known\"` to serve them first"),
    );
}

/// Returns the pairs of limits that are of interest and can match one packet, each as its earlier and its later
/// index, in the order of the file.
fn meeting<'l>(
    limits: &'l [Limit],
    index: &Destinations,
    is_of_interest: impl Fn(&Limit, &Limit) -> bool,
) -> impl Iterator<Item = (usize, usize)> + 'l {
    let mut pairs = BTreeSet::new();
    for (one, limit) in limits.iter().enumerate() {
        // Of two prefixes that overlap, one covers the other. So each pair is found from its narrower side.
        let wider = index.covering_a_part_of(limit);
        let others = wider.into_iter().filter(|other| *other != one);
        let others = others.filter(|other| is_of_interest(limit, &limits[*other]));
        pairs.extend(others.map(|other| (one.min(other), one.max(other))));
    }
    let pairs = pairs.into_iter();
    pairs.filter(|(earlier, later)| {
        can_match_one_packet(&limits[*earlier].matches, &limits[*later].matches)
    })
}
