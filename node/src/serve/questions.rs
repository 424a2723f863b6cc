//! The operators' service for questions that only a gate can answer.

use serde::Serialize;
use serde_json::json;
use tokio::task::JoinSet;
use tonic::{Code, Request, Response, Status};
use weir_console::Recorder;
use weir_coord::grpc::Security;
use weir_proto::{
    MAX_MESSAGE_BYTES,
    admin::v1::{StatusReply, StatusRequest, admin_server::Admin as _},
    gate::v1::{
        GateQuestion, GateReply,
        gate_question::Kind,
        questions_server::{Questions, QuestionsServer},
    },
};
use weir_system::in_background;
use weir_tls::Role;

use super::{
    admin::{AdminService, questions_of},
    figures, files,
    gate::GateRelay,
    tail,
};
use crate::{
    requests::LocalCopy,
    rpc::{
        RequestSender,
        permission::{check_permission, forwarded_request, is_forwarded},
    },
};

/// The gRPC service for operators.
#[derive(Clone, Debug)]
pub struct QuestionsService {
    relay: GateRelay,
    recorder: Recorder,
    admin: AdminService,
    security: Security,
    copy: Option<LocalCopy>,
}

impl QuestionsService {
    /// Creates the service. `security` is used for connections to other members.
    #[must_use]
    pub fn new(
        (relay, recorder): (GateRelay, Recorder),
        request_sender: RequestSender,
        security: Security,
        copy: Option<LocalCopy>,
    ) -> Self {
        let admin = AdminService::new(request_sender, security.clone());
        Self {
            relay,
            recorder,
            admin,
            security,
            copy,
        }
    }

    /// Returns the gRPC server.
    #[must_use]
    pub fn server(self) -> QuestionsServer<Self> {
        QuestionsServer::new(self).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns the name of the limit, if the question is a reset that all regions have to confirm.
    fn worldwide_limit_to_reset<'q>(&self, question: &'q GateQuestion) -> Option<&'q str> {
        match question.kind.as_ref()? {
            // Only other regions send this one.
            Kind::CallReset(reset) => Some(&reset.limit),
            Kind::Reset(reset) => {
                let copy = self.copy.as_ref()?;
                copy.has_worldwide_limit(&reset.limit)
                    .then_some(&reset.limit)
            }
            _ => None,
        }
    }

    /// Asks the live members, in the order in which they accept a connection, until one has a gate with a requests file.
    async fn ask_members(
        &self,
        request: Request<GateQuestion>,
    ) -> Result<Response<GateReply>, Status> {
        let status = self.admin.status(Request::new(StatusRequest {})).await?;
        let (status, question) = (status.get_ref(), request.get_ref());
        let live = status
            .members
            .iter()
            .filter(|member| member.live)
            .filter_map(|member| member.node.clone());
        let mut connections: JoinSet<_> = live
            .map(|node| questions_of(node, self.security.clone()))
            .collect();
        let mut of_envoy_gates = Vec::new();
        loop {
            if let Some(limit) = self.worldwide_limit_to_reset(question)
                && known_gates(status) == Some(of_envoy_gates.len())
            {
                let object = json!({ "limit": limit, "existed": false, "worldwide": true });
                return Ok(Response::new(GateReply {
                    json: object.to_string(),
                    text: "no gate of this region reads a requests file, so it has no counters"
                        .to_owned(),
                    ..GateReply::default()
                }));
            }
            let Some(connection) = connections.join_next().await else {
                break;
            };
            let Ok(Some(mut member)) = connection else {
                continue;
            };
            match member.ask(forwarded_request(question.clone())).await {
                Err(status) if status.code() == Code::FailedPrecondition => {}
                Ok(reply) if reply.get_ref().serves_only_envoy => of_envoy_gates.push(reply),
                reply => return reply,
            }
        }
        if let Some(reply) = of_envoy_gates.pop() {
            return Ok(reply);
        }
        Err(Status::failed_precondition(
            "no reachable member of the fleet runs a gate; start weir-gate on one",
        ))
    }
}

#[tonic::async_trait]
impl Questions for QuestionsService {
    async fn ask(&self, mut request: Request<GateQuestion>) -> Result<Response<GateReply>, Status> {
        authorize(&mut request)?;
        match (request.get_ref().kind.clone(), is_forwarded(&request)) {
            (Some(Kind::Figures(question)), false) => {
                return as_json(figures::of_fleet(&self.admin, question).await?).await;
            }
            (Some(Kind::Tail(question)), false) => {
                return as_json(tail::of_fleet(&self.admin, question).await?).await;
            }
            (Some(Kind::Files(question)), false) => {
                return as_json(files::of_fleet(&self.admin, question).await?).await;
            }
            (Some(Kind::Traffic(question)), _) => {
                return as_json(self.recorder.excerpt(question.subject).await).await;
            }
            _ => {}
        }
        match self.relay.ask(request.get_ref().clone()).await {
            Err(status) if status.code() == Code::FailedPrecondition && !is_forwarded(&request) => {
                self.ask_members(request).await
            }
            Ok(reply) if reply.serves_only_envoy && !is_forwarded(&request) => {
                self.ask_members(request).await
            }
            reply => reply.map(Response::new),
        }
    }
}

/// Returns the number of gates that the leader lists. These include stopped ones, whose counters would return.
pub(super) fn known_gates(status: &StatusReply) -> Option<usize> {
    let members = || status.members.iter();
    let is_from_leader = members().any(|member| member.last_report_ms.is_some());
    (is_from_leader && !status.lacks_leader)
        .then(|| members().filter(|member| member.gate.is_some()).count())
}

async fn as_json(object: impl Serialize + Send + 'static) -> Result<Response<GateReply>, Status> {
    let json = in_background(move || serde_json::to_string(&object)).await;
    Ok(Response::new(GateReply {
        json: json.map_err(|error| Status::internal(error.to_string()))?,
        ..GateReply::default()
    }))
}

/// Checks the caller's role, and hides the arms of experiments from a reader.
fn authorize(request: &mut Request<GateQuestion>) -> Result<(), Status> {
    check_permission(request, Role::Read)?;
    let as_operator = check_permission(request, Role::Operate);
    match &mut request.get_mut().kind {
        Some(Kind::Explain(question)) => question.hides_arms |= as_operator.is_err(),
        Some(
            Kind::Figures(_) | Kind::Call(_) | Kind::Customer(_) | Kind::Tail(_) | Kind::Traffic(_),
        ) => {}
        Some(Kind::Reset(_) | Kind::CallReset(_) | Kind::Files(_)) => as_operator?,
        None => {
            return Err(Status::unimplemented(
                "this node does not know the question",
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use weir_proto::gate::v1::{CallQuestion, ExplainQuestion, FilesQuestion, ResetQuestion};
    use weir_tls::{Identity, Peer};

    use super::*;
    use crate::rpc::author::by_reader;

    #[test]
    fn only_readers_get_explanations_without_arms() {
        let question = GateQuestion {
            kind: Some(Kind::Explain(ExplainQuestion::default())),
        };
        let hides_arms = |mut request| {
            authorize(&mut request).unwrap();
            matches!(request.into_inner().kind, Some(Kind::Explain(asked)) if asked.hides_arms)
        };
        assert!(hides_arms(by_reader(question.clone())));
        assert!(!hides_arms(Request::new(question)));
    }

    #[tokio::test]
    async fn readers_may_explain_but_not_reset() {
        let service = QuestionsService {
            relay: GateRelay::default(),
            recorder: Recorder::default(),
            admin: AdminService::new(tokio::sync::mpsc::channel(1).0, Security::Plain),
            security: Security::Plain,
            copy: None,
        };
        let explain = Kind::Explain(ExplainQuestion::default());
        let call = Kind::Call(CallQuestion::default());
        let reset = Kind::Reset(ResetQuestion::default());
        let files = Kind::Files(FilesQuestion::default());
        let without_gate = Code::FailedPrecondition;
        for (role, kind, expected) in [
            (None, &explain, Code::PermissionDenied),
            (Some(Role::Read), &explain, without_gate),
            (None, &call, Code::PermissionDenied),
            (Some(Role::Read), &call, without_gate),
            (Some(Role::Read), &reset, Code::PermissionDenied),
            (Some(Role::Operate), &reset, without_gate),
            (Some(Role::Read), &files, Code::PermissionDenied),
            (Some(Role::Operate), &files, without_gate),
        ] {
            let mut request = forwarded_request(GateQuestion {
                kind: Some(kind.clone()),
            });
            request.extensions_mut().insert(Peer {
                address: ([192, 0, 2, 1], 7946).into(),
                identity: Some(Identity {
                    role,
                    ..Identity::default()
                }),
                name: None,
            });
            let refusal = service.ask(request).await.unwrap_err();
            assert_eq!(refusal.code(), expected, "{role:?}");
        }
    }
}
