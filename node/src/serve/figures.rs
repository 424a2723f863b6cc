//! Collects the figures of the fleet's gates from the nodes beside them.

use tonic::{Code, Request, Status};
use weir_proto::{
    admin::v1::{self, admin_server::Admin as _},
    gate::v1::{FiguresQuestion, gate_question::Kind},
};
use weir_system::in_background;
use weir_traffic::figures::{Figures, Gate};

use super::{
    admin::AdminService,
    fan_out::{Replies, with_gates},
};

/// The state of a gate whose node was stopped in order.
const STOPPED: &str = "stopped";

/// Returns the sums of all gates.
pub(crate) async fn of_fleet(
    admin: &AdminService,
    question: FiguresQuestion,
) -> Result<Figures, Status> {
    let top = question.top as usize;
    let members = admin
        .status(Request::new(v1::StatusRequest {}))
        .await?
        .into_inner()
        .members;
    let stopped = Vec::from_iter(
        members
            .iter()
            .filter(|member| member.had_gate && member.gate.is_none())
            .map(stopped_gate),
    );
    let replies = Replies::ask(admin, with_gates(members), Kind::Figures(question)).await;
    let none = Figures {
        gates: stopped,
        gates_left_out: replies.left_out,
        ..Figures::default()
    };
    let mut sum = replies
        .fold(none, |sum, member, reply| sum.add(of_member(member, reply)))
        .await;
    Ok(in_background(move || {
        sum.keep_top(top);
        sum
    })
    .await)
}

fn stopped_gate(member: &v1::Member) -> Gate {
    Gate {
        node: member
            .node
            .as_ref()
            .map(|node| node.name.clone())
            .unwrap_or_default(),
        problem: Some(STOPPED.to_owned()),
        ..Gate::default()
    }
}

fn of_member(member: v1::Member, reply: Result<Figures, Status>) -> Figures {
    let node = member.node.unwrap_or_default();
    let mut figures = match reply {
        Ok(figures) => figures,
        Err(_) if member.gate.is_none() => return Figures::default(),
        Err(status) => Figures {
            gates: vec![Gate {
                problem: Some(match status.code() {
                    Code::FailedPrecondition => "it does not run".to_owned(),
                    _ => format!("no figures: {}", status.message()),
                }),
                ..Gate::default()
            }],
            ..Figures::default()
        },
    };
    figures.gates.truncate(1);
    for gate in &mut figures.gates {
        gate.node.clone_from(&node.name);
        if let Some(state) = &member.gate {
            (gate.partitions, gate.backups) = (state.partitions, state.backups);
            gate.problem = state.problem().or(gate.problem.take());
        }
    }
    figures
}
