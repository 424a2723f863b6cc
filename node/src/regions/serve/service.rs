//! The operators' gRPC service for regions files and the state of the world.

use std::time::Duration;

use tonic::{Request, Response, Status};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    regions::v1::{
        self,
        regions_client::RegionsClient,
        regions_server::{Regions, RegionsServer},
    },
};
use weir_tls::Role;

use super::{application::Application, own_leader::OwnLeader};
use crate::{requests::LocalCopy, rpc::permission::check_permission};

/// Time for which a node waits for its leader's survey. A new leader first tries to reach all regions.
const LEADER_TIMEOUT: Duration = Duration::from_secs(6);

/// The gRPC service.
#[derive(Debug)]
pub(crate) struct RegionsService {
    /// `None` on a host without ZooKeeper.
    copy: Option<LocalCopy>,
    leader: OwnLeader,
}

impl RegionsService {
    /// Creates the gRPC server.
    #[must_use]
    pub(crate) fn server(copy: Option<LocalCopy>) -> RegionsServer<Self> {
        let leader = OwnLeader::default();
        RegionsServer::new(Self { copy, leader }).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    fn copy(&self) -> Result<&LocalCopy, Status> {
        let copy = self.copy.as_ref();
        copy.ok_or_else(|| {
            Status::failed_precondition(
                "this host has no fleet; a region is a fleet with ZooKeeper",
            )
        })
    }
}

#[tonic::async_trait]
impl Regions for RegionsService {
    async fn apply(
        &self,
        request: Request<v1::ApplyRegionsRequest>,
    ) -> Result<Response<v1::ApplyRegionsReply>, Status> {
        let role = if request.get_ref().dry_run {
            Role::Read
        } else {
            Role::Operate
        };
        check_permission(&request, role)?;
        let application = Application::new(self.copy()?, request.into_inner()).await?;
        application.run().await.map(Response::new)
    }

    async fn change(
        &self,
        request: Request<v1::ApplyRegionsRequest>,
    ) -> Result<Response<v1::ApplyRegionsReply>, Status> {
        let copy = self.copy()?;
        copy.world().caller(&request)?;
        let application = Application::new(copy, request.into_inner()).await?;
        application.revise().await.map(Response::new)
    }

    async fn survey(
        &self,
        request: Request<v1::SurveyRequest>,
    ) -> Result<Response<v1::SurveyReply>, Status> {
        check_permission(&request, Role::Read)?;
        let world = self.copy.as_ref().map(LocalCopy::world);
        let Some(world) = world.filter(|world| world.stored().state.is_some()) else {
            return Ok(Response::new(v1::SurveyReply::default()));
        };
        let call = |channel, request| async { RegionsClient::new(channel).survey(request).await };
        if let Some(response) = self
            .leader
            .forward(world, &request, LEADER_TIMEOUT, call)
            .await
        {
            return Ok(response);
        }
        let regions = world.survey().await;
        Ok(Response::new(v1::SurveyReply { regions }))
    }
}
