//! The sums of a limit over the members, as rows for operators.

use std::time::Duration;

use weir_coord_core::leader::ShareView;
use weir_model::{
    Limit,
    policy::{Mode, OnExpiry},
};
use weir_proto::admin::v1;

/// Returns true if the lease has no end: the node never had a grant, or the limit is local.
pub(super) fn is_endless(lease_left: Duration) -> bool {
    lease_left > Duration::from_secs(86_400)
}

/// Rates over the fleet, in tokens per second.
#[derive(Default)]
pub(super) struct Sums {
    offered: f64,
    admitted: f64,
    dropped: f64,
    nodes: u32,
    pub(super) on_floor: u32,
    pub(super) failing_open: u32,
}

impl Sums {
    /// Adds a member's values, which are as old as `heard`.
    pub(super) fn add(&mut self, limit: &Limit, share: &ShareView, heard: Duration) {
        let per_second = |rate| limit.scale.tokens_per_second(rate);
        self.offered += per_second(share.rates.offered);
        self.admitted += per_second(share.rates.admitted);
        self.dropped += per_second(share.rates.dropped);
        self.nodes += 1;
        if limit.is_leased() {
            let left = share.held.lease_left;
            self.on_floor += u32::from(left.is_zero() || is_endless(left));
            self.failing_open += u32::from(fails_open(limit, left.saturating_sub(heard)));
        }
    }
}

/// Returns true if a node with this much of its lease left lets all packets of the limit pass.
fn fails_open(limit: &Limit, lease_left: Duration) -> bool {
    limit.is_leased()
        && limit.on_expiry == OnExpiry::Open
        && limit.mode == Mode::Enforce
        && lease_left.is_zero()
}

pub(super) fn limit_row(limit: &Limit, sums: &Sums) -> v1::LimitRow {
    v1::LimitRow {
        name: limit.name.clone(),
        promise: v1::Promise::from(limit.promise).into(),
        mode: v1::Mode::from(limit.mode).into(),
        unit: v1::Unit::from(limit.cost).into(),
        rate: limit.scale.tokens_per_second(limit.budget.rate),
        burst: limit.scale.tokens(limit.budget.burst),
        offered: sums.offered,
        admitted: sums.admitted,
        dropped: sums.dropped,
        nodes: sums.nodes,
        per: limit.per.map(Into::into),
        block: Some(limit.is_block()),
        ..v1::LimitRow::default()
    }
}

pub(super) fn limit_status(limit: &Limit, sums: &Sums, is_over_budget: bool) -> v1::LimitStatus {
    v1::LimitStatus {
        name: limit.name.clone(),
        promise: v1::Promise::from(limit.promise).into(),
        unit: v1::Unit::from(limit.cost).into(),
        budget: limit.scale.tokens_per_second(limit.budget.rate),
        promise_kept: !is_over_budget && sums.failing_open == 0,
        pending: Vec::new(),
        nodes_on_floor: sums.on_floor,
        offered_rate: sums.offered,
        admitted_rate: sums.admitted,
        per: limit.per.map(Into::into),
        block: Some(limit.is_block()),
        nodes_failing_open: sums.failing_open,
        ..v1::LimitStatus::default()
    }
}
