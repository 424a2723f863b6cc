//! The reasons why a fleet does not work, each in one line with its remedy.

use weir_model::{figures::Figures, names::join_names};
use weir_proto::admin::v1;

/// Returns the problems of leader, roster and packet limits, the worst first.
pub(super) fn of_fleet(status: &v1::StatusReply) -> Vec<String> {
    let broken = status.limits.iter().filter(|limit| !limit.promise_kept);
    let problems = [
        status.lacks_leader.then(|| missing_leader(status)),
        broken.map(broken_promise).next(),
        (!status.waiting.is_empty()).then(|| full_roster(status)),
    ];
    problems.into_iter().flatten().collect()
}

/// Returns the reason why request limits refuse requests that are within their numbers.
pub(crate) fn of_gates(members: &[v1::Member], figures: &Figures) -> Option<String> {
    let is_blocking = |gate: &v1::GateState| {
        gate.awaited > 0 || (gate.partitions > 0 && (!gate.live || gate.lacks_disk))
    };
    let blocking = members
        .iter()
        .filter(|one| one.gate.as_ref().is_some_and(is_blocking));
    let cause = blocking
        .filter_map(|member| member.node.as_ref())
        .find_map(|node| {
            let gate = figures.gates.iter().find(|gate| gate.node == node.name)?;
            Some(format!(
                "the gate of {}: {}",
                node.name,
                gate.problem.as_ref()?
            ))
        });
    // A gate that does not run sends no figures, so the limits may be unknown.
    let mut limits = figures.limits.values();
    if let Some(cause) = cause
        && (figures.limits.is_empty() || limits.any(|limit| limit.promise == "strict"))
    {
        return Some(format!(
            "strict request limits refuse requests because of {cause}"
        ));
    }
    let undecided = figures
        .limits
        .iter()
        .filter(|(_, limit)| limit.undecided.rate > 0.0);
    let undecided = join_names(undecided.map(|(name, _)| name.as_str()))?;
    Some(format!(
        "the gates could not decide requests under {undecided} in the last seconds; check their states below, \
         and that they reach each other on port 7947"
    ))
}

fn missing_leader(status: &v1::StatusReply) -> String {
    let runs = |voter: &&v1::Node| {
        let is_voter =
            |member: &&v1::Member| member.node.as_ref().is_some_and(|one| one.id == voter.id);
        status
            .members
            .iter()
            .find(is_voter)
            .is_some_and(|one| one.live)
    };
    let gone: Vec<_> = status.voters.iter().filter(|one| !runs(one)).collect();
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
    format!("no leader: {cause}")
}

fn broken_promise(limit: &v1::LimitStatus) -> String {
    let pending = join_names(limit.pending.iter().map(|node| node.name.as_str()));
    let cause = match (limit.nodes_failing_open, pending) {
        (1.., _) => "hosts without a grant admit everything, as `on_expiry` says; reconnect them to a leader".to_owned(),
        (0, Some(pending)) => format!("{pending} may still spend more; start them, or remove them"),
        (0, None) => "members may still spend a larger budget; if this lasts, remove those that are gone".to_owned(),
    };
    format!("the promise of {} is broken: {cause}", limit.name)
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
    use weir_model::{
        NodeId,
        figures::{Gate, Limit},
    };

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
            of_fleet(&v1::StatusReply {
                lacks_leader,
                ..status
            })
            .remove(0)
        };
        assert!(of_fleet(&fleet(2)).is_empty());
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
    fn a_full_roster_names_both_remedies() {
        let waiting = (4..=10).map(node).collect();
        let line = of_fleet(&v1::StatusReply {
            waiting,
            ..fleet(2)
        })
        .remove(0);
        for part in [
            "edge-8 and 2 more cannot join",
            "if edge-3 will",
            "weir remove",
            "max_members",
        ] {
            assert!(line.contains(part), "{line}");
        }
    }

    #[test]
    fn missing_counters_matter_only_for_strict_limits() {
        let mut members = fleet(2).members;
        members[2].gate = Some(v1::GateState {
            awaited: 7,
            ..v1::GateState::default()
        });
        let problem = |promise: &str| {
            let limit = Limit {
                promise: promise.to_owned(),
                ..Limit::default()
            };
            let gate = Gate {
                node: "edge-3".to_owned(),
                problem: Some("start it".to_owned()),
                ..Gate::default()
            };
            let figures = Figures {
                gates: vec![gate],
                limits: [("monthly".to_owned(), limit)].into(),
                ..Figures::default()
            };
            of_gates(&members, &figures)
        };
        assert!(problem("strict").is_some_and(|line| line.ends_with("edge-3: start it")));
        assert_eq!(problem("elastic"), None);
    }
}
