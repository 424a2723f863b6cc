//! The request limits and routes on the screen.

use weir_proto::admin::v1;
use weir_traffic::{
    figures::{Figures, Limit, Route},
    heavy_keys,
};

use crate::view::{LimitState, RouteRow};

/// The unit that marks a request limit among the packet limits.
const UNIT: &str = "requests";
/// The end of the name of a request limit, if a packet limit has the same name.
const SUFFIX: &str = " (requests)";

/// The latest figures of the gates.
#[derive(Debug, Default)]
pub(super) struct Requests {
    pub(super) figures: Figures,
    /// Failing routes first, and then busy ones.
    pub(super) routes: Vec<(String, Route)>,
    /// The reason why the figures are missing.
    pub(super) error: Option<String>,
}

impl Requests {
    pub(super) fn new(figures: Figures, error: Option<String>) -> Self {
        let routes = RouteRow::ranked(&figures)
            .map(|(name, route)| (name.clone(), route.clone()))
            .collect();
        Self {
            figures,
            routes,
            error,
        }
    }

    /// Returns the request limits as further rows of the table of limits.
    pub(super) fn rows_beside(&self, packet_limits: &[LimitState]) -> Vec<LimitState> {
        let row = |(name, own): (&String, &Limit)| {
            let is_taken = packet_limits.iter().any(|state| state.limit.name == *name);
            let mut state = LimitState::from(v1::OverviewLimit {
                row: Some(v1::LimitRow {
                    name: format!("{name}{}", if is_taken { SUFFIX } else { "" }),
                    block: Some(false),
                    offered: own.offered().rate,
                    admitted: own.admitted.rate + own.would_refuse.rate,
                    dropped: own.refused.rate + own.undecided.rate,
                    ..v1::LimitRow::default()
                }),
                promise_kept: true,
                ..v1::OverviewLimit::default()
            });
            state.limit.unit = UNIT;
            state.limit.mode = if own.is_shadow { "shadow" } else { "enforce" };
            state
        };
        self.figures.limits.iter().map(row).collect()
    }

    /// Returns the request limit of a row; `None` for a packet limit.
    pub(super) fn limit_of(&self, LimitState { limit, .. }: &LimitState) -> Option<&Limit> {
        self.figures
            .limits
            .get(limit.name.trim_end_matches(SUFFIX))
            .filter(|_| limit.unit == UNIT)
    }

    /// Returns the approximate rate of the refusals that the list of a row's keys still shows.
    pub(super) fn recent_refusal_rate(&self, state: &LimitState) -> f64 {
        let enforced = self.limit_of(state).filter(|limit| !limit.is_shadow);
        let refusals = enforced
            .and_then(|limit| limit.top.as_ref())
            .map_or(0, |top| top.refusals);
        refusals as f64 / heavy_keys::PERIOD.as_secs_f64()
    }

    /// Returns the latest revision of the requests file that a gate has; 0 without one.
    pub(super) fn revision(&self) -> u64 {
        self.figures
            .gates
            .iter()
            .map(|gate| gate.version)
            .max()
            .unwrap_or(0)
    }

    /// Returns true if the figures are those of a gate without a node.
    pub(super) fn is_alone(&self) -> bool {
        matches!(&self.figures.gates[..], [gate] if gate.node.is_empty())
    }
}
