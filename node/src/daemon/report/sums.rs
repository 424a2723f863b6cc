//! The sums of a limit over the members, as rows for operators.

use std::time::Duration;

use weir_coord_core::leader::{MemberView, ShareView};
use weir_model::{
    Amount, Limit, UnitsPerSecond,
    policy::{Mode, OnExpiry},
    regions::Places,
};
use weir_proto::admin::v1;

/// Returns true if the lease has no end: the node never had a grant, or the limit is local.
pub(super) fn is_endless(lease_left: Duration) -> bool {
    lease_left > Duration::from_secs(86_400)
}

/// Maximum number of members on kept shares that a limit names.
const MAX_NAMED_KEEPERS: usize = 8;

/// Returns true if a member has no grant of a limit, by its latest report and the age of that.
fn lacks_grant(member: &MemberView, share: &ShareView) -> bool {
    let left = share.held.lease_left;
    member.report_age.map_or(member.health.is_silent, |heard| {
        left <= heard || is_endless(left)
    })
}

/// Returns false if only the roster knows a member, and shows that it has no interfaces or has never had the limit.
fn may_enforce(limit: &Limit, member: &MemberView) -> bool {
    member.report_age.is_some()
        || !limit.is_leased()
        || limit.floor == Amount::ZERO
        || member.record.floor(limit) != Amount::ZERO
}

/// Returns true if a member has fallen to its floor of a limit.
pub(super) fn is_on_floor(limit: &Limit, member: &MemberView, share: &ShareView) -> bool {
    limit.is_leased()
        && !limit.is_kept()
        && lacks_grant(member, share)
        && may_enforce(limit, member)
}

/// Returns the largest rate that a member may have kept of a limit; `None` if it follows a leader.
pub(super) fn kept_rate(
    limit: &Limit,
    member: &MemberView,
    share: &ShareView,
    members: u32,
) -> Option<UnitsPerSecond> {
    let is_apart = (member.health.is_silent && may_enforce(limit, member)) || member.health.is_deaf;
    let has_had_grant =
        member.report_age.is_some() && limit.is_leased() && !is_endless(share.held.lease_left);
    match (limit.is_kept(), has_had_grant) {
        (true, true) if lacks_grant(member, share) => {
            let equal = limit.equal_part(members);
            // A host whose grant had ended before its report has reported its floor.
            Some(if share.held.lease_left.is_zero() {
                limit.budget.rate
            } else {
                equal.rate.max(share.held.amount.rate)
            })
        }
        (true, false) if is_apart => Some(limit.budget.rate),
        _ => None,
    }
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
    on_kept_share: u32,
    keepers: Vec<String>,
    /// The sum of the kept shares.
    kept: f64,
}

impl Sums {
    /// Adds the values of a member, with the rate that it may have kept.
    pub(super) fn add(
        &mut self,
        limit: &Limit,
        member: &MemberView,
        share: &ShareView,
        kept: Option<UnitsPerSecond>,
    ) {
        let per_second = |rate| limit.scale.tokens_per_second(rate);
        self.on_floor += u32::from(is_on_floor(limit, member, share));
        if let Some(rate) = kept {
            self.on_kept_share += 1;
            self.kept += per_second(rate);
            if self.keepers.len() < MAX_NAMED_KEEPERS {
                self.keepers.push(member.record.name.clone());
            }
        }
        let Some(heard) = member.report_age else {
            return;
        };
        self.offered += per_second(share.rates.arrived);
        self.admitted += per_second(share.rates.admitted);
        self.dropped += per_second(share.rates.dropped);
        self.nodes += 1;
        self.failing_open += u32::from(fails_open(
            limit,
            share.held.lease_left.saturating_sub(heard),
        ));
    }

    /// Returns true if no member admits more than the leader has accounted for.
    pub(super) const fn are_within_grants(&self) -> bool {
        self.failing_open == 0 && self.on_kept_share == 0
    }
}

/// Returns true if a node with this much of its lease left lets all packets of the limit pass.
fn fails_open(limit: &Limit, lease_left: Duration) -> bool {
    limit.is_leased()
        && limit.on_expiry == OnExpiry::Open
        && limit.mode == Mode::Enforce
        && lease_left.is_zero()
}

pub(super) fn world_budget(limit: &Limit) -> Option<v1::WorldBudget> {
    limit.portion.map(|portion| v1::WorldBudget {
        rate: limit.scale.tokens_per_second(portion.whole.rate),
        burst: limit.scale.tokens(portion.whole.burst),
        percent: portion.percent,
    })
}

/// Returns the burst that the file needs for enough packets on each member, in tokens.
pub(super) fn burst_to_write(limit: &Limit, members: u32) -> u64 {
    let tokens = limit.sufficient_burst(members).0 >> limit.scale.fraction_bits;
    let percent = limit
        .portion
        .map_or(Places::COUNT, |portion| portion.percent);
    (tokens * u64::from(Places::COUNT)).div_ceil(percent.max(1).into())
}

pub(super) fn limit_row(limit: &Limit, sums: &Sums, members: u32) -> v1::LimitRow {
    v1::LimitRow {
        name: limit.name.clone(),
        promise: v1::Promise::from(limit.promise).into(),
        mode: v1::Mode::from(limit.mode).into(),
        unit: v1::Unit::from(limit.cost).into(),
        rate: limit.scale.tokens_per_second(limit.budget.rate),
        burst: limit.scale.tokens(limit.budget_for(members).burst),
        offered: sums.offered,
        admitted: sums.admitted,
        dropped: sums.dropped,
        nodes: sums.nodes,
        per: limit.per.map(Into::into),
        block: Some(limit.is_block()),
        world: world_budget(limit),
        ..v1::LimitRow::default()
    }
}

pub(super) fn limit_status(limit: &Limit, sums: &Sums, is_over_budget: bool) -> v1::LimitStatus {
    v1::LimitStatus {
        name: limit.name.clone(),
        promise: v1::Promise::from(limit.promise).into(),
        unit: v1::Unit::from(limit.cost).into(),
        budget: limit.scale.tokens_per_second(limit.budget.rate),
        promise_kept: !is_over_budget && sums.are_within_grants(),
        pending: Vec::new(),
        nodes_on_floor: sums.on_floor,
        offered_rate: sums.offered,
        admitted_rate: sums.admitted,
        per: limit.per.map(Into::into),
        block: Some(limit.is_block()),
        nodes_failing_open: sums.failing_open,
        nodes_on_kept_share: sums.on_kept_share,
        keepers: sums.keepers.clone(),
        largest_excess: sums.kept,
        lacks_default_keep: limit.lacks_default_keep,
        world: world_budget(limit),
        ..v1::LimitStatus::default()
    }
}
