//! The data of live views, cheap enough for a request every second.

use std::cmp::Reverse;

use weir_coord_core::leader::MemberView;
use weir_model::{Limit, Nanos};
use weir_proto::admin::v1;

use super::{
    leader::LeaderView,
    sums::{Sums, limit_row},
    view::{MAX_TOP_SOURCES, View},
};
use crate::daemon::observation::rates;

impl View<'_> {
    /// Returns the state of the fleet, the sums of all limits, and the details of one limit or one member. The
    /// caller adds the trial.
    pub(in crate::daemon) fn overview(
        &self,
        request: &v1::OverviewRequest,
        trial: Option<v1::Version>,
    ) -> v1::OverviewReply {
        let leads = self.leader();
        let fleet = v1::StatusReply {
            trial,
            ..self.fleet(leads.as_ref())
        };
        let pending = self.pending(leads.as_ref()).len();
        let pending = u32::try_from(pending).unwrap_or(u32::MAX);
        let is_leader = leads.is_some();
        let known = leads.unwrap_or_else(|| self.local_view());
        let now = weir_loader::now();
        v1::OverviewReply {
            fleet: Some(fleet),
            limits: self.overview_limits(&known, pending),
            nodes: self.node_rows(&known, is_leader, |member| self.asked_for(member, request)),
            sources: self.ranked(request, |limit, most| self.heaviest(limit, most, now)),
            networks: self.ranked(request, |limit, most| self.heavy_networks(limit, most, now)),
            alone: false,
        }
    }

    fn overview_limits(&self, known: &LeaderView, pending: u32) -> Vec<v1::OverviewLimit> {
        let mut sums = self.sums(Some(known));
        let limits = self.policy().limits.iter().map(|limit| {
            let sums = sums.remove(&limit.id).unwrap_or_default();
            let is_over_budget = known.over_budget.contains(&limit.id);
            let row = limit_row(limit, &sums, self.member_count());
            overview_limit(row, &sums, is_over_budget, pending)
        });
        limits.collect()
    }

    fn asked_for(&self, member: &MemberView, request: &v1::OverviewRequest) -> Vec<v1::NodeLimit> {
        if !request.node.is_empty() && member.record.name == request.node {
            return self.node_limits(member);
        }
        let shares = member.limits.iter();
        let named = shares.filter_map(|share| Some((self.policy().limit(share.limit)?, share)));
        named
            .filter(|(limit, _)| limit.name == request.limit)
            .map(|(limit, share)| self.node_limit(limit, member, share))
            .collect()
    }

    /// Returns up to `most` networks of each length that send much of a limit's traffic to this node.
    fn heavy_networks(&self, limit: &Limit, most: usize, now: Nanos) -> Vec<v1::HeavySource> {
        let seen = self.enforcement.observation();
        let span = seen.span(limit.id, now);
        let networks = seen.breakdown(limit.id, most).networks.into_iter();
        networks.map(|one| rates(one, span).into()).collect()
    }

    /// Returns the heaviest of the prefixes that `heaviest` finds for the requested limits.
    fn ranked(
        &self,
        request: &v1::OverviewRequest,
        heaviest: impl Fn(&Limit, usize) -> Vec<v1::HeavySource>,
    ) -> Vec<v1::OverviewSource> {
        let most = MAX_TOP_SOURCES.min(request.top.try_into().unwrap_or(MAX_TOP_SOURCES));
        if most == 0 {
            return Vec::new();
        }
        let is_asked_for = |limit: &&Limit| request.limit.is_empty() || limit.name == request.limit;
        let limits = self.policy().limits.iter().filter(is_asked_for);
        let mut sources: Vec<(u64, v1::OverviewSource)> = limits
            .flat_map(|limit| {
                heaviest(limit, most).into_iter().map(|source| {
                    let part = part_of(limit, source.offered);
                    let source = v1::OverviewSource {
                        limit: limit.name.clone(),
                        unit: v1::Unit::from(limit.cost).into(),
                        source: Some(source),
                    };
                    (part, source)
                })
            })
            .collect();
        sources.sort_by_key(|(part, _)| Reverse(*part));
        sources.truncate(most);
        sources.into_iter().map(|(_, source)| source).collect()
    }
}

/// Returns the offered rate as millionths of the limit's rate. Rates of limits with different units can only be
/// compared this way.
fn part_of(limit: &Limit, offered: f64) -> u64 {
    (offered / limit.scale.tokens_per_second(limit.budget.rate) * 1e6) as u64
}

fn overview_limit(
    row: v1::LimitRow,
    sums: &Sums,
    is_over_budget: bool,
    pending: u32,
) -> v1::OverviewLimit {
    v1::OverviewLimit {
        row: Some(row),
        promise_kept: !is_over_budget && sums.are_within_grants(),
        nodes_on_floor: sums.on_floor,
        nodes_failing_open: sums.failing_open,
        pending,
    }
}
