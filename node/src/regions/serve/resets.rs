//! Passes the resets of applications from the gates of one region to those of all others.

use std::time::Duration;

use tokio::{sync::Semaphore, task::JoinSet, time::timeout};
use tonic::{Request, Response, Status};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    gate::v1::{
        GateQuestion, ResetQuestion, gate_question::Kind, questions_server::Questions as _,
    },
    regions::v1::{
        KeyReset, KeyResetReply,
        resets_client::ResetsClient,
        resets_server::{Resets, ResetsServer},
    },
};

use crate::{regions::world::World, requests::LocalCopy, serve::questions::QuestionsService};

/// Maximum number of resets that are on their way from this node. Further ones wait, so that half of a link's streams
/// stay free for documents, bans and commands.
const MAX_OPEN_RESETS: usize = 16;
/// Maximum time for that wait. Then the reset fails.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time for a region's confirmation. Then the reset fails.
const REGION_TIMEOUT: Duration = Duration::from_secs(4);

/// The gRPC service for the gates of this host.
#[derive(Debug)]
pub(crate) struct OutgoingResets {
    world: World,
    open: Semaphore,
}

impl OutgoingResets {
    pub(crate) fn server(copy: &LocalCopy) -> ResetsServer<Self> {
        ResetsServer::new(Self {
            world: copy.world().clone(),
            open: Semaphore::new(MAX_OPEN_RESETS),
        })
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[tonic::async_trait]
impl Resets for OutgoingResets {
    async fn reset(&self, request: Request<KeyReset>) -> Result<Response<KeyResetReply>, Status> {
        let stored = self.world.stored();
        let state = stored
            .state
            .as_ref()
            .ok_or_else(|| Status::unavailable("this host lacks the record of the world"))?;
        let Some(own) = state.own() else {
            return Ok(Response::new(KeyResetReply {}));
        };
        let _permit = timeout(QUEUE_TIMEOUT, self.open.acquire())
            .await
            .map_err(|_| Status::unavailable("too many resets wait for other regions"))?;
        let mut calls = JoinSet::new();
        for region in &state.record().regions {
            if region.fleet.is_some() && region != own {
                calls.spawn(reset_in(
                    self.world.clone(),
                    region.name.clone(),
                    request.get_ref().clone(),
                ));
            }
        }
        let mut failures =
            Vec::from_iter(calls.join_all().await.into_iter().filter_map(Result::err));
        failures.sort();
        match failures.is_empty() {
            true => Ok(Response::new(KeyResetReply {})),
            false => Err(Status::unavailable(failures.join("; "))),
        }
    }
}

async fn reset_in(world: World, region: String, reset: KeyReset) -> Result<(), String> {
    let call = async {
        let channel = world
            .channel(&region)
            .await
            .map_err(|status| status.message().to_owned())?;
        let reply = ResetsClient::new(channel).reset(world.request(reset)).await;
        reply
            .map(drop)
            .map_err(|status| format!("the region {region} has failed: {}", status.message()))
    };
    timeout(REGION_TIMEOUT, call)
        .await
        .unwrap_or_else(|_| Err(format!("the region {region} does not respond")))
}

/// The gRPC service for other regions.
#[derive(Debug)]
pub(crate) struct IncomingResets {
    world: World,
    questions: QuestionsService,
}

impl IncomingResets {
    pub(crate) fn server(copy: &LocalCopy, questions: QuestionsService) -> ResetsServer<Self> {
        ResetsServer::new(Self {
            world: copy.world().clone(),
            questions,
        })
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[tonic::async_trait]
impl Resets for IncomingResets {
    async fn reset(&self, request: Request<KeyReset>) -> Result<Response<KeyResetReply>, Status> {
        self.world.caller(&request)?;
        let KeyReset { limit, key } = request.into_inner();
        let kind = Some(Kind::CallReset(ResetQuestion { limit, key }));
        let reply = self
            .questions
            .ask(Request::new(GateQuestion { kind }))
            .await?
            .into_inner();
        match reply.error.is_empty() {
            true => Ok(Response::new(KeyResetReply {})),
            false => Err(Status::unavailable(reply.error)),
        }
    }
}
