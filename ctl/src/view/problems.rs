//! The reasons why a fleet does not work, each in one line with its remedy.

use std::collections::BTreeSet;

use weir_model::names::join_names;
use weir_proto::admin::{is_from_leader, v1};
use weir_traffic::figures::{Count, Figures, Gate, Limit, NO_DOCUMENT, UNREADABLE_DOCUMENT};

use crate::number::short;

/// The problem of a fleet that has begun anew while its gates ran.
pub(crate) const LOST_REQUESTS_FILE: &str = "the fleet has no requests file, so gates go on with their last one, and refuse \
     all API keys; run `weir restore FILE`, or `weir apply FILE` and `weir key add`";

/// Returns the problems of leader, roster, limits and hosts, the worst first: a cost to clients comes before its cause.
pub(super) fn of_fleet(
    status: &v1::StatusReply,
    of_gates: Option<String>,
    now_s: u64,
) -> Vec<String> {
    let broken = status.limits.iter().filter(|limit| !limit.promise_kept);
    let problems = [
        status.lacks_leader.then(|| missing_leader(status)),
        status
            .has_unreadable_requests
            .then(|| unreadable_requests(status)),
        broken.map(|limit| broken_promise(limit, status)).next(),
        (status.limits.iter().filter(|limit| limit.takes_turns)).find_map(short_burst),
        is_outside(status).then(|| "this host is no member of the fleet: it is still joining, or was removed and joins again when weir-node restarts".to_owned()),
        (!status.waiting.is_empty()).then(|| full_roster(status)),
        of_gates,
        (!status.old_programs.is_empty()).then(|| status.old_programs.clone()),
    ];
    // These explain a missing leader or a broken promise, and have the remedy.
    let of_revisions = status.revision_problems.iter().cloned();
    of_revisions
        .chain(problems.into_iter().flatten())
        .chain(super::health::problems(status, now_s))
        .chain(open_interfaces(status))
        .chain(super::rejected::of_node(status))
        .collect()
}

/// Returns the warnings about limits that will drop traffic within their rates.
pub(super) fn of_limits(status: &v1::StatusReply) -> Vec<String> {
    let lacking = status.limits.iter().filter(|one| one.lacks_default_keep);
    let old = join_names(lacking.map(|limit| limit.name.as_str())).map(|names| {
        format!(
            "the stored revision gives {names} the default of an earlier release, under which a host without a \
             grant can drop packets within the rate; run `weir apply FILE` again to let it keep its share"
        )
    });
    let calm = status.limits.iter().filter(|limit| !limit.takes_turns);
    old.into_iter()
        .chain(calm.filter_map(short_burst).next())
        .collect()
}

fn short_burst(limit: &v1::LimitStatus) -> Option<String> {
    let effect = match limit.takes_turns {
        true => "the hosts with traffic, so they take turns and drop packets within the rate",
        false => "all members, so an idle host may drop its first packets",
    };
    let unit = limit.unit().name().unwrap_or("tokens");
    Some(format!(
        "the burst of {} is too small for {effect}; write `burst = \"{} {unit}\"`, or leave it out",
        limit.name, limit.burst_to_write?
    ))
}

/// Returns true if a leader works without the answering host, although its roster has room.
fn is_outside(status: &v1::StatusReply) -> bool {
    let mut known = status
        .members
        .iter()
        .filter_map(|member| member.node.as_ref())
        .chain(&status.waiting);
    is_from_leader(&status.members)
        && status.zookeeper.is_some()
        && status
            .node
            .as_ref()
            .is_some_and(|own| known.all(|node| node.id != own.id))
}

fn unreadable_requests(status: &v1::StatusReply) -> String {
    format!(
        "this host cannot read revision {} of the requests file; upgrade it, or apply a file that its version reads",
        status.requests_version.unwrap_or_default()
    )
}

/// Returns a problem for each way in which packets reach the answering host without limits, and one for all other hosts.
fn open_interfaces(status: &v1::StatusReply) -> Vec<String> {
    let own = status.node.clone().unwrap_or_default();
    let open = status.interfaces.iter().filter(|one| !one.is_enforced);
    let open = open.map(|one| format!("{} has no limits: {}", one.name, one.reason));
    let here = open.chain(status.interface_problems.iter().cloned());
    let host = if status.zookeeper.is_some() {
        format!("on {}, ", own.name)
    } else {
        String::new()
    };
    let mut problems = Vec::from_iter(here.map(|problem| format!("{host}{problem}")));
    let others = status
        .members
        .iter()
        .filter(|member| member.live && member.has_open_interface);
    let others = others.filter_map(|member| member.node.as_ref().filter(|node| node.id != own.id));
    let others = Vec::from_iter(others.map(|node| node.name.as_str()));
    problems.extend((!others.is_empty()).then(|| {
        format!(
            "an interface has no limits on {}; `weir --node NAME status` says why",
            others.join(", ")
        )
    }));
    problems
}

/// Returns the reason why request limits refuse requests that are within their numbers.
pub(crate) fn of_gates(members: &[v1::Member], figures: &Figures) -> Option<String> {
    let blocking = members.iter().find_map(|member| {
        let gate = member
            .gate
            .as_ref()
            .filter(|gate| gate.blocks_strict_limits)?;
        Some((&member.node.as_ref()?.name, gate.problem()?))
    });
    if let Some((host, cause)) = blocking {
        return Some(format!(
            "strict request limits refuse requests because of the gate of {host}: {cause}"
        ));
    }
    let outdated = figures
        .gates
        .iter()
        .filter(|gate| gate.problem.as_deref() == Some(UNREADABLE_DOCUMENT));
    if let Some(hosts) = join_names(outdated.map(|gate| gate.node.as_str())) {
        return Some(format!(
            "the gates of {hosts} cannot read the requests file; upgrade them, or apply a file that their version reads"
        ));
    }
    let lacks_document = |gate: &&Gate| gate.problem.as_deref() == Some(NO_DOCUMENT);
    let empty = figures.gates.iter().filter(lacks_document);
    if let Some(hosts) = join_names(empty.map(|gate| gate.node.as_str())) {
        return Some(format!(
            "the gates of {hosts} have no requests file, and refuse all requests; run `weir apply FILE` or \
             `weir restore FILE`"
        ));
    }
    let limits_with = |count: fn(&Limit) -> Count| {
        let limits = figures
            .limits
            .iter()
            .filter(|(_, limit)| count(limit).rate > 0.0);
        join_names(limits.map(|(name, _)| name.as_str()))
    };
    if let Some(full) = limits_with(|limit| limit.too_many_keys) {
        return Some(format!(
            "the gates have no room for further keys of {full}, and refuse their requests; raise WEIR_MAX_KEYS"
        ));
    }
    if let Some(quotas) = limits_with(|limit| Count::sum(limit.missed_regions.values().copied())) {
        let missed = (figures.limits.values()).flat_map(|limit| &limit.missed_regions);
        let recent = missed.filter_map(|(region, count)| (count.rate > 0.0).then_some(region));
        return Some(format!(
            "requests under {quotas} get 503, since their tokens may be in {}, which the gates cannot reach; check \
             the link, and the gates and clocks there",
            join_names(BTreeSet::from_iter(recent))?
        ));
    }
    let undecided = limits_with(|limit| limit.undecided)?;
    Some(format!(
        "the gates could not decide requests under {undecided} in the last seconds; unless a host has just \
         failed, check their states below, and that they reach each other on port 7947"
    ))
}

fn missing_leader(status: &v1::StatusReply) -> String {
    let failure = match status.connection_failure.as_str() {
        "" => String::new(),
        reason => format!(" (the last connection failed: {reason})"),
    };
    if let Some(leader) = status.leader.as_ref().filter(|_| status.is_cut_off) {
        return format!(
            "this host is cut off from the leader, {} at {}; check the network and the certificates{failure}",
            leader.name, leader.address
        );
    }
    let gone = Vec::from_iter(status.voters.iter().filter(|one| !status.is_live(one)));
    let cause = match (&status.zookeeper, join_names(gone.iter().map(|one| one.name.as_str()))) {
        (Some(zookeeper), _) if !zookeeper.obstacle.is_empty() => zookeeper.obstacle.clone(),
        (Some(zookeeper), _) if !zookeeper.connected => format!(
            "ZooKeeper ({}) does not answer this host; bring it back",
            zookeeper.servers
        ),
        (_, Some(named)) if 2 * gone.len() >= status.voters.len() => format!(
            "{} of {} voters do not run; start {named}, or run `weir remove NODE --powered-off` for those that \
             are gone for good",
            gone.len(),
            status.voters.len()
        ),
        _ => "an election takes a few seconds; if this lasts, check that all hosts reach each other on port 7946"
            .to_owned(),
    };
    format!("no leader: {cause}{failure}")
}

fn broken_promise(limit: &v1::LimitStatus, status: &v1::StatusReply) -> String {
    let pending = join_names(limit.pending.iter().map(|node| node.name.as_str()));
    let cause = match (limit.nodes_failing_open, pending) {
        (1.., _) => "hosts without a grant admit everything, as `on_expiry` says; reconnect them to a leader".to_owned(),
        (0, _) if limit.nodes_on_kept_share > 0 => kept_shares(limit, status),
        (0, Some(pending)) => format!("{pending} may still spend more; start them, or remove them"),
        (0, None) => "members may still spend a larger budget; if this lasts, remove those that are gone".to_owned(),
    };
    format!("the promise of {} is broken: {cause}", limit.name)
}

fn kept_shares(limit: &v1::LimitStatus, status: &v1::StatusReply) -> String {
    let unit = limit.unit().name().unwrap_or("tokens");
    let rate = format!("{} {unit}/s", short(limit.largest_excess));
    if !is_from_leader(&status.members) {
        return format!(
            "this host keeps a share of {rate}, and each other host without a leader keeps its own; together they can exceed the budget"
        );
    }
    let others = match (limit.nodes_on_kept_share as usize).saturating_sub(limit.keepers.len()) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    // Such a host has other limits, or none.
    let behind = limit.pending.iter().filter(|node| status.is_live(node));
    let behind = behind.map(|node| &node.name);
    if let Some(hosts) = join_names(behind.filter(|name| limit.keepers.contains(name))) {
        return format!("the revision in force is missing on {hosts}, where any amount may pass");
    }
    format!(
        "kept shares on {}{others} can exceed the budget by up to {rate}; reconnect these hosts to a leader, or remove them",
        limit.keepers.join(", ")
    )
}

fn full_roster(status: &v1::StatusReply) -> String {
    let waiting = join_names(status.waiting.iter().map(|node| node.name.as_str()));
    let gone = status.members.iter().filter(|member| !member.live);
    let gone = gone.filter_map(|member| Some(member.node.as_ref()?.name.as_str()));
    let remedy = match join_names(gone) {
        Some(gone) => format!(
            "if {gone} will not return, run `weir remove NODE --powered-off`, or raise `max_members`; \
             `forget_after` removes such members by itself"
        ),
        None => "raise `max_members`, or remove a member".to_owned(),
    };
    format!(
        "the roster is full, so {} cannot join: {remedy}",
        waiting.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use weir_model::NodeId;

    use super::*;

    fn node(number: u128) -> v1::Node {
        v1::Node::new(
            NodeId::from_u128(number),
            format!("edge-{number}"),
            String::new(),
        )
    }

    /// Returns a fleet of three voters, of which the first `live` run.
    fn fleet(live: u128) -> v1::StatusReply {
        let member = |number| v1::Member {
            node: Some(node(number)),
            live: number <= live,
            ..v1::Member::default()
        };
        v1::StatusReply {
            zookeeper: Some(v1::ZooKeeper {
                connected: true,
                ..v1::ZooKeeper::default()
            }),
            members: (1..=3).map(member).collect(),
            voters: (1..=3).map(node).collect(),
            ..v1::StatusReply::default()
        }
    }

    #[test]
    fn a_missing_leader_is_explained_by_its_cause() {
        let first_line = |status: v1::StatusReply| {
            let lacks_leader = true;
            of_fleet(
                &v1::StatusReply {
                    lacks_leader,
                    ..status
                },
                None,
                0,
            )
            .remove(0)
        };
        assert!(of_fleet(&fleet(2), None, 0).is_empty());
        assert!(first_line(fleet(1)).contains("2 of 3 voters do not run; start edge-2, edge-3,"));
        assert!(first_line(fleet(2)).contains("port 7946"));
        let zookeeper = Some(v1::ZooKeeper::default());
        assert!(
            first_line(v1::StatusReply {
                zookeeper,
                ..fleet(1)
            })
            .contains("ZooKeeper")
        );
    }

    #[test]
    fn a_small_burst_is_a_problem_only_while_hosts_take_turns() {
        let with_turns = |takes_turns| v1::StatusReply {
            limits: vec![v1::LimitStatus {
                name: "dns".to_owned(),
                unit: v1::Unit::Packets.into(),
                promise_kept: true,
                burst_to_write: Some(9),
                takes_turns,
                ..v1::LimitStatus::default()
            }],
            ..fleet(2)
        };
        for (takes_turns, counts) in [(true, [1, 0]), (false, [0, 1])] {
            let status = with_turns(takes_turns);
            let lines = [of_fleet(&status, None, 0), of_limits(&status)];
            assert_eq!(lines.each_ref().map(Vec::len), counts);
            assert!(lines.concat()[0].contains("write `burst = \"9 packets\"`"));
        }
    }

    #[test]
    fn a_full_roster_names_both_remedies() {
        let waiting = (4..=13).map(node).collect();
        let line = of_fleet(
            &v1::StatusReply {
                waiting,
                ..fleet(2)
            },
            None,
            0,
        )
        .remove(0);
        for part in [
            "edge-11 and 2 more cannot join",
            "if edge-3 will",
            "weir remove",
            "max_members",
        ] {
            assert!(line.contains(part), "{line}");
        }
    }

    #[test]
    fn a_blocking_gate_is_named_also_without_figures() {
        let problem = |blocks_strict_limits| {
            let mut members = fleet(2).members;
            members[2].gate = Some(v1::GateState {
                awaited: 7,
                blocks_strict_limits,
                ..v1::GateState::default()
            });
            of_gates(&members, &Figures::default())
        };
        assert!(problem(true).is_some_and(|line| line.contains("edge-3: 7 partitions wait")));
        assert_eq!(problem(false), None);
    }

    #[test]
    fn gates_without_a_requests_file_are_a_problem() {
        let gates = vec![Gate {
            node: "edge-1".to_owned(),
            problem: Some(NO_DOCUMENT.to_owned()),
            ..Gate::default()
        }];
        let line = of_gates(
            &[],
            &Figures {
                gates,
                ..Figures::default()
            },
        );
        assert!(line.is_some_and(|line| line.contains("edge-1") && line.contains("weir apply")));
    }

    #[test]
    fn undecided_requests_are_explained_by_their_cause() {
        let problem = |rate| {
            let limit = Limit {
                undecided: Count {
                    total: 9,
                    rate: 1.0,
                },
                too_many_keys: Count { total: 5, rate },
                ..Limit::default()
            };
            let limits = [("monthly".to_owned(), limit)].into();
            of_gates(
                &[],
                &Figures {
                    limits,
                    ..Figures::default()
                },
            )
            .unwrap()
        };
        assert!(problem(1.0).contains("WEIR_MAX_KEYS"));
        assert!(problem(0.0).contains("port 7947"));
    }
}
