//! Collects the figures of the fleet's gates from the nodes beside them.

use std::time::Duration;

use tokio::{task::JoinSet, time::timeout};
use tonic::{Code, Request, Status};
use weir_coord::grpc::Security;
use weir_model::figures::{Figures, Gate};
use weir_proto::{
    admin::v1::{self, admin_server::Admin as _},
    gate::v1::{FiguresQuestion, GateQuestion, gate_question::Kind},
};

use super::admin::{AdminService, forwarded_request, questions_of};

/// Maximum number of nodes that are asked. Those whose gates have a problem come first.
const MAX_ASKED: usize = 128;
/// Time limit for a node's reply. Then its gate is shown without figures.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the sums of all gates.
pub(crate) async fn of_fleet(
    admin: &AdminService,
    question: FiguresQuestion,
) -> Result<Figures, Status> {
    let status = admin.status(Request::new(v1::StatusRequest {})).await?;
    let mut members = status.into_inner().members;
    // Only a leader has the gates of all members.
    let is_from_leader = members.iter().any(|one| one.last_report_ms.is_some());
    members.retain(|member| member.gate.is_some() || member.live && !is_from_leader);
    members.sort_by_key(|member| {
        member
            .gate
            .as_ref()
            .and_then(v1::GateState::problem)
            .is_none()
    });
    let mut figures = Figures {
        gates_left_out: members.len().saturating_sub(MAX_ASKED),
        ..Figures::default()
    };
    let asked = members.into_iter().take(MAX_ASKED);
    let asked = asked.map(|member| of_member(member, admin.security().clone(), question.clone()));
    let mut asked: JoinSet<_> = asked.collect();
    while let Some(one) = asked.join_next().await {
        figures.add(one.unwrap_or_default());
    }
    figures.gates.sort_by(|a, b| a.node.cmp(&b.node));
    Ok(figures)
}

async fn of_member(member: v1::Member, security: Security, question: FiguresQuestion) -> Figures {
    let node = member.node.unwrap_or_default();
    let reply = timeout(REPLY_TIMEOUT, ask(&node, &security, question)).await;
    let reply = reply.unwrap_or_else(|_| Err(Status::deadline_exceeded("no reply in time")));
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

async fn ask(
    node: &v1::Node,
    security: &Security,
    question: FiguresQuestion,
) -> Result<Figures, Status> {
    let client = questions_of(node.clone(), security.clone()).await;
    let mut client = client.ok_or_else(|| Status::unavailable("its node cannot be reached"))?;
    let kind = Some(Kind::Figures(question));
    let reply = client.ask(forwarded_request(GateQuestion { kind })).await?;
    serde_json::from_str(&reply.get_ref().json).map_err(|error| Status::internal(error.to_string()))
}
