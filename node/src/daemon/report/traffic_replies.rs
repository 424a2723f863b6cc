//! Replies about the traffic of the last minutes.

use weir_model::{Limit, LimitId, Nanos, Policy};
use weir_proto::admin::v1;

use super::view::View;
use crate::{
    daemon::traffic_history::MAX_LIMITS,
    rpc::{PacketStep, TimeLine},
};

impl View<'_> {
    /// Returns the last minutes of a limit on this host, latest first.
    pub(super) fn last_minutes(&self, limit: &Limit, now: Nanos) -> Vec<v1::PastMinute> {
        let past = self.traffic_history.limits.get(&limit.id);
        past.map(|past| past.to_reply(now)).unwrap_or_default()
    }

    /// Returns the last minutes of a limit with each rate change; `None` if the limit does not exist or has no
    /// history.
    pub(in crate::daemon) fn time_line(&self, limit: &str) -> Option<TimeLine> {
        let mut limits = self.policy().limits.iter();
        let past = self
            .traffic_history
            .limits
            .get(&limits.find(|known| known.name == limit)?.id)?;
        let spans = past.spans.iter();
        Some(TimeLine {
            spans: spans.map(|span| (span.seconds, span.offered)).collect(),
            minutes: past.to_reply(weir_loader::now()),
        })
    }

    /// Returns all limits with this host's rates over the last second. Those without a history keep the rates of a tick.
    pub(in crate::daemon) fn last_second(&self) -> v1::LimitsReply {
        let mut reply = self.limits(0);
        for row in &mut reply.limits {
            if let Some(past) = self.traffic_history.limits.get(&LimitId::of(&row.name)) {
                [row.offered, row.admitted, row.dropped] = past.latest.rates();
            }
        }
        reply
    }

    /// Returns the traffic of the current step, and the things whose changes the history marks.
    pub(in crate::daemon) fn packet_step(&self) -> PacketStep {
        let tallies = self.traffic_history.limits.iter().filter_map(|(id, past)| {
            Some((
                format!("packets/{}", self.policy().limit(*id)?.name),
                past.step.tally(),
            ))
        });
        PacketStep {
            tallies: tallies.collect(),
            version: self.enforcement.policy_version().0,
            leader: self.leader_node().map(|leader| leader.name),
        }
    }

    /// Returns the traffic that was offered to each limit on this host.
    pub(in crate::daemon) fn demand(&self) -> v1::DemandReply {
        let policy: &Policy = self.policy();
        let limits = policy.limits.iter().filter_map(|limit| {
            let past = self.traffic_history.limits.get(&limit.id)?;
            Some(v1::LimitDemand {
                limit: limit.name.clone(),
                unit: v1::Unit::from(limit.cost).into(),
                seconds: past.spans.iter().map(|span| span.seconds).collect(),
                offered: past.spans.iter().map(|span| span.offered).collect(),
            })
        });
        let left_out = policy.limits.len().saturating_sub(MAX_LIMITS);
        v1::DemandReply {
            node: Some(self.this_node()),
            policy_version: self.enforcement.policy_version().0,
            limits: limits.collect(),
            left_out: left_out.try_into().unwrap_or(u32::MAX),
        }
    }
}
