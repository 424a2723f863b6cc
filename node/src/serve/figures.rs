//! Collects the figures of the fleet's gates from the nodes beside them.

use tonic::{Code, Status};
use weir_console::in_background;
use weir_proto::{
    admin::v1,
    gate::v1::{FiguresQuestion, gate_question::Kind},
};
use weir_traffic::figures::{Figures, Gate};

use super::{
    admin::AdminService,
    fan_out::{Replies, members_with_gates},
};

/// Returns the sums of all gates.
pub(crate) async fn of_fleet(
    admin: &AdminService,
    question: FiguresQuestion,
) -> Result<Figures, Status> {
    let top = question.top as usize;
    let replies = Replies::ask(
        admin,
        members_with_gates(admin).await?,
        Kind::Figures(question),
    )
    .await;
    let none = Figures {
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
