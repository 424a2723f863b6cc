//! Sends one question to many members, each of which answers for its own host.

use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::{task::JoinSet, time::timeout};
use tonic::{Request, Status};
use weir_coord::grpc::Security;
use weir_proto::{
    admin::v1::{self, admin_server::Admin as _},
    gate::v1::{GateQuestion, GateReply, gate_question::Kind},
};
use weir_system::in_background;

use super::admin::{AdminService, questions_of};
use crate::rpc::permission::forwarded_request;

/// Maximum number of nodes that are asked. The others are counted.
const MAX_ASKED: usize = 128;
/// Time limit for a node's reply, which takes three round trips with TLS. Then its host is missing in the sums.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The limit for the refusals of a live member, which are lost with a late reply.
const TAIL_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the members that may have a gate. Those whose gates have a problem come first.
pub(super) async fn members_with_gates(admin: &AdminService) -> Result<Vec<v1::Member>, Status> {
    let status = admin.status(Request::new(v1::StatusRequest {})).await?;
    Ok(with_gates(status.into_inner().members))
}

/// Selects the result of [`members_with_gates`] from all members.
pub(super) fn with_gates(mut members: Vec<v1::Member>) -> Vec<v1::Member> {
    let is_from_leader = weir_proto::admin::is_from_leader(&members);
    members.retain(|member| member.gate.is_some() || member.live && !is_from_leader);
    members.sort_by_key(|member| {
        member
            .gate
            .as_ref()
            .and_then(v1::GateState::problem)
            .is_none()
    });
    members
}

/// The replies of members, still as JSON.
pub(super) struct Replies {
    each: Vec<(v1::Member, Result<GateReply, Status>)>,
    /// The number of members that were not asked.
    pub(super) left_out: usize,
}

impl Replies {
    pub(super) async fn ask(
        admin: &AdminService,
        members: Vec<v1::Member>,
        question: Kind,
    ) -> Self {
        let left_out = members.len().saturating_sub(MAX_ASKED);
        let mut asked = JoinSet::new();
        for member in members.into_iter().take(MAX_ASKED) {
            let reply = ask(
                member.node.clone().unwrap_or_default(),
                admin.security().clone(),
                question.clone(),
            );
            let limit = if member.live && matches!(question, Kind::Tail(_)) {
                TAIL_TIMEOUT
            } else {
                REPLY_TIMEOUT
            };
            asked.spawn(async move {
                let reply = timeout(limit, reply).await;
                (
                    member,
                    reply.unwrap_or_else(|_| Err(Status::deadline_exceeded("no reply in time"))),
                )
            });
        }
        Self {
            each: asked.join_all().await,
            left_out,
        }
    }

    /// Parses one reply after the other on another thread, by the names of their hosts, and adds each to `sum`.
    pub(super) async fn fold<S: Send + 'static, T: DeserializeOwned + 'static>(
        mut self,
        mut sum: S,
        add: fn(&mut S, v1::Member, Result<T, Status>),
    ) -> S {
        in_background(move || {
            self.each.sort_by_cached_key(|(member, _)| {
                member.node.as_ref().map(|node| node.name.clone())
            });
            for (member, reply) in self.each {
                add(&mut sum, member, reply.and_then(parse));
            }
            sum
        })
        .await
    }
}

/// Returns the object in a reply, or the gate's own error as `ABORTED`.
pub(super) fn parse<T: DeserializeOwned>(reply: GateReply) -> Result<T, Status> {
    if !reply.error.is_empty() {
        return Err(Status::aborted(reply.error));
    }
    serde_json::from_str(&reply.json).map_err(|error| Status::internal(error.to_string()))
}

async fn ask(node: v1::Node, security: Security, question: Kind) -> Result<GateReply, Status> {
    let client = questions_of(node, security).await;
    let mut client = client.ok_or_else(|| Status::unavailable("its node cannot be reached"))?;
    let kind = Some(question);
    Ok(client
        .ask(forwarded_request(GateQuestion { kind }))
        .await?
        .into_inner())
}
