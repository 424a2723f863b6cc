//! Changes that would let a source pass.

use super::known;
use crate::{
    number::{about, short},
    view::{Explained, ExplainedLimit},
};

/// The advice for traffic that was dropped although its average is within the rate.
const WITHIN_RATE: &str =
    "the drops are over, or hit packets that came together, which a larger `burst` lets pass";

/// Returns a line for each limit that drops the source.
pub(super) fn of(explained: &Explained) -> Vec<String> {
    let dropping = explained.limits.iter().filter(|limit| {
        limit.mode == "enforce" && limit.dropped.is_some_and(|dropped| dropped > 0.0)
    });
    let by_destination = explained.drops_by_destination().map(|(limit, dropped)| {
        format!(
            "{} lets {} receive {} {}/s here from all sources together: they have to send less, or `rate` has to \
             be higher; `weir limits --top` shows the demand",
            limit.name, dropped.destination, short(limit.rate), limit.unit
        )
    });
    let lines = dropping.flat_map(|limit| {
        let standing = limit.known.as_ref().filter(|known| known.under_pressure);
        let standing = standing.map(|standing| known::advice(limit, standing));
        standing.into_iter().chain([line(limit)])
    });
    lines.chain(by_destination).collect()
}

fn line(limit: &ExplainedLimit) -> String {
    let ExplainedLimit {
        name,
        unit,
        rate,
        offered_by_all,
        ..
    } = limit;
    let [offered, error] = [limit.offered, limit.error].map(Option::unwrap_or_default);
    let sends = about(offered - error, offered);
    let portion = limit
        .portion
        .map_or(1.0, |percent| f64::from(percent) / 100.0);
    match (limit.expired, limit.per) {
        _ if limit.block => format!(
            "{name} blocks all that it matches: add the source to its `except`, or take it out of its `from` or its list"
        ),
        _ if limit.portion == Some(0) => format!(
            "{name} is worldwide, and this region has no portion of it: `weir status` shows why"
        ),
        (Some("closed"), _) => format!(
            "{name} admits nothing here since its lease expired: `weir status` shows the leader, \
             and this node's last report"
        ),
        (Some("keep"), None) => format!(
            "{name} is on its kept share here, {} {unit}/s, since its lease expired: `weir status` \
             shows the leader, and this node's last report",
            short(*rate)
        ),
        (Some(_), None) => format!(
            "{name} is on its floor here, {} {unit}/s, since its lease expired: `weir status` \
             shows the leader, and this node's last report",
            short(*rate)
        ),
        (_, Some(_)) if offered <= *rate => format!(
            "{name} lets {} send {} {unit}/s here, and has counted {sends} on average: {WITHIN_RATE}",
            limit.source,
            short(*rate)
        ),
        (None, None) if offered_by_all <= rate => format!(
            "{name} admits {} {unit}/s here, and all sources together send {}: {WITHIN_RATE}",
            short(*rate),
            short(*offered_by_all)
        ),
        (_, Some(_)) => format!(
            "{name} lets {} send {} {unit}/s here, and it sends {sends}: it has to send less, or \
             `rate` has to be more than {}",
            limit.source,
            short(*rate),
            short(offered)
        ),
        (None, None) => format!(
            "{name} admits {} {unit}/s here of {} in the fleet, and all sources together send {}: \
             they have to send less, or `rate` has to be about {}",
            short(*rate),
            short(limit.budget),
            short(*offered_by_all),
            short((limit.budget + (offered_by_all - rate).max(0.0)) / portion)
        ),
    }
}
