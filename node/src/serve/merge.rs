//! Merges the leader's reply with this node's own data.

use std::collections::{HashMap, HashSet};

use weir_proto::admin::v1;

/// Merges the data that only this node has into the leader's reply.
pub(super) trait MergeLocal: Sized {
    fn merge_local(self, own: Self) -> Self;

    /// Marks a reply with this node's data only, when the leader cannot be reached.
    fn mark_local_only(self) -> Self {
        self
    }
}

impl MergeLocal for v1::StatusReply {
    /// Limits that fail open on this node may be missing in the leader's reply, if it has no contact.
    fn merge_local(mut self, own: Self) -> Self {
        let failing = own
            .limits
            .iter()
            .filter(|limit| limit.nodes_failing_open > 0);
        let failing: HashSet<&str> = failing.map(|limit| limit.name.as_str()).collect();
        for limit in &mut self.limits {
            if failing.contains(limit.name.as_str()) {
                limit.promise_kept = false;
                limit.nodes_failing_open = limit.nodes_failing_open.max(1);
            }
        }
        Self {
            node: own.node,
            zookeeper: own.zookeeper,
            policy_version: own.policy_version,
            daemon_version: own.daemon_version,
            interfaces: own.interfaces,
            interface_problems: own.interface_problems,
            limits_sparing_management: own.limits_sparing_management,
            requests_version: own.requests_version,
            has_unreadable_requests: own.has_unreadable_requests,
            connection_failure: own.connection_failure,
            fleet_id: own.fleet_id,
            is_cut_off: own.is_cut_off,
            rejected_files: own.rejected_files,
            old_programs: own.old_programs,
            revision_problems: own.revision_problems,
            ..self
        }
    }
}

impl MergeLocal for v1::LimitsReply {
    /// The leader has the sums of all limits. The sources are those of this node.
    fn merge_local(mut self, own: Self) -> Self {
        let rows = own.limits.into_iter().map(|row| (row.name.clone(), row));
        let mut rows: HashMap<String, v1::LimitRow> = rows.collect();
        for row in &mut self.limits {
            if let Some(own) = rows.remove(&row.name) {
                row.never_matched = own.never_matched;
                row.top = own.top;
                row.top_seconds = own.top_seconds;
                row.top_left_out = own.top_left_out;
                row.top_networks = own.top_networks;
                row.top_unlisted = own.top_unlisted;
                row.top_offered = own.top_offered;
            }
        }
        Self {
            node: own.node,
            ..self
        }
    }
}

impl MergeLocal for v1::OverviewReply {
    /// The leader has the sums of all limits. Sources, and limits that fail open here, come from this node.
    fn merge_local(mut self, own: Self) -> Self {
        let failing = own.limits.iter().filter(|one| one.nodes_failing_open > 0);
        let failing = failing.filter_map(|one| Some(one.row.as_ref()?.name.as_str()));
        let failing: HashSet<&str> = failing.collect();
        for limit in &mut self.limits {
            if limit
                .row
                .as_ref()
                .is_some_and(|row| failing.contains(row.name.as_str()))
            {
                limit.promise_kept = false;
                limit.nodes_failing_open = limit.nodes_failing_open.max(1);
            }
        }
        Self {
            fleet: match (self.fleet, own.fleet) {
                (Some(leaders), Some(own)) => Some(leaders.merge_local(own)),
                (leaders, own) => leaders.or(own),
            },
            sources: own.sources,
            networks: own.networks,
            ..self
        }
    }

    fn mark_local_only(self) -> Self {
        Self {
            alone: true,
            ..self
        }
    }
}

macro_rules! leader_only {
    ($($reply:ty),*) => {
        $(impl MergeLocal for $reply {
            fn merge_local(self, _: Self) -> Self {
                self
            }
        })*
    };
}
leader_only!(
    v1::ApplyReply,
    v1::ConfirmReply,
    v1::DrainReply,
    v1::HistoryReply,
    v1::NodesReply,
    v1::RemoveReply
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_come_from_the_leader_and_sources_from_this_node() {
        let source = |text: &str| v1::HeavySource {
            source: text.to_owned(),
            ..v1::HeavySource::default()
        };
        let reply = |name: &str, offered, top| v1::LimitsReply {
            limits: vec![v1::LimitRow {
                name: name.to_owned(),
                offered,
                top: vec![source(top)],
                top_seconds: offered,
                top_networks: vec![source(top)],
                top_unlisted: Some(source(top)),
                top_offered: offered,
                ..v1::LimitRow::default()
            }],
            node: None,
        };
        let seen = reply("a", 300.0, "192.0.2.1/32").merge_local(reply("a", 20.0, "192.0.2.9/32"));
        assert_eq!(seen.limits[0].offered, 300.0);
        assert_eq!(seen.limits[0].top, [source("192.0.2.9/32")]);
        assert_eq!(seen.limits[0].top_seconds, 20.0);
        assert_eq!(seen.limits[0].top_networks, [source("192.0.2.9/32")]);
        assert_eq!(seen.limits[0].top_unlisted, Some(source("192.0.2.9/32")));
        assert_eq!(seen.limits[0].top_offered, 20.0);
    }

    #[test]
    fn an_overview_merges_both_replies() {
        let reply = |name: &str, open, source: &str| v1::OverviewReply {
            fleet: Some(v1::StatusReply {
                node: Some(v1::Node {
                    name: name.to_owned(),
                    ..v1::Node::default()
                }),
                term: 4,
                ..v1::StatusReply::default()
            }),
            limits: vec![v1::OverviewLimit {
                row: Some(v1::LimitRow {
                    name: "a".to_owned(),
                    nodes: 3,
                    ..v1::LimitRow::default()
                }),
                promise_kept: true,
                nodes_failing_open: open,
                ..v1::OverviewLimit::default()
            }],
            nodes: vec![v1::NodeRow::default(); 3 * (1 - open as usize)],
            sources: vec![v1::OverviewSource {
                limit: source.to_owned(),
                ..v1::OverviewSource::default()
            }],
            networks: vec![v1::OverviewSource {
                limit: source.to_owned(),
                ..v1::OverviewSource::default()
            }],
            alone: false,
        };
        let seen = reply("leader", 0, "theirs").merge_local(reply("asked", 1, "ours"));
        assert_eq!(seen.fleet.unwrap().node.unwrap().name, "asked");
        assert_eq!(seen.nodes.len(), 3, "only the leader has all members");
        assert_eq!(seen.sources[0].limit, "ours");
        assert_eq!(seen.networks[0].limit, "ours");
        assert!(!seen.alone && reply("asked", 0, "ours").mark_local_only().alone);
        let limit = &seen.limits[0];
        assert_eq!((limit.promise_kept, limit.nodes_failing_open), (false, 1));
    }

    #[test]
    fn a_limit_that_fails_open_here_is_a_broken_promise() {
        let reply = |nodes_failing_open| v1::StatusReply {
            limits: vec![v1::LimitStatus {
                name: "a".to_owned(),
                promise_kept: nodes_failing_open == 0,
                nodes_failing_open,
                ..v1::LimitStatus::default()
            }],
            ..v1::StatusReply::default()
        };
        let seen = reply(0).merge_local(reply(1)).limits.remove(0);
        assert_eq!((seen.promise_kept, seen.nodes_failing_open), (false, 1));
        assert!(reply(0).merge_local(reply(0)).limits[0].promise_kept);
        assert!(!reply(2).merge_local(reply(0)).limits[0].promise_kept);
    }
}
