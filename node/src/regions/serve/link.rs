//! The gRPC service that the nodes of other regions call.

use std::time::Duration;

use tonic::{Request, Response, Status};
use weir_model::regions::WorldNews;
use weir_proto::{
    MAX_MESSAGE_BYTES,
    regions::{
        fleet_to_wire, loan_news_from_wire,
        v1::{
            self,
            link_client::LinkClient,
            link_server::{Link, LinkServer},
        },
    },
};

use super::{application::malformed, joining::admit, own_leader::OwnLeader};
use crate::{
    regions::world::{World, check_node},
    requests::LocalCopy,
};

/// Time for which a node waits for its leader's part in an exchange. The caller waits for two seconds.
const LEADER_TIMEOUT: Duration = Duration::from_millis(750);

/// The gRPC service.
#[derive(Debug)]
pub(crate) struct LinkService {
    world: World,
    leader: OwnLeader,
}

impl LinkService {
    /// Creates the gRPC server.
    #[must_use]
    pub(crate) fn server(copy: &LocalCopy) -> LinkServer<Self> {
        let service = Self {
            world: copy.world().clone(),
            leader: OwnLeader::default(),
        };
        LinkServer::new(service).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[tonic::async_trait]
impl Link for LinkService {
    async fn exchange(
        &self,
        request: Request<v1::ExchangeRequest>,
    ) -> Result<Response<v1::ExchangeReply>, Status> {
        check_node(&request)?;
        let call = |channel, request| async { LinkClient::new(channel).exchange(request).await };
        if let Some(response) = self
            .leader
            .forward(&self.world, &request, LEADER_TIMEOUT, call)
            .await
        {
            return Ok(response);
        }
        if let Some(news) = request.into_inner().news {
            self.world
                .receive(&WorldNews::try_from(news).map_err(malformed)?)
                .await;
        }
        let stored = self.world.stored();
        let state = stored.state.as_ref();
        Ok(Response::new(v1::ExchangeReply {
            region: self.world.name().to_owned(),
            fleet: state
                .map(|state| fleet_to_wire(state.fleet()))
                .unwrap_or_default(),
            news: state.map(|state| state.news().into()),
            condition: state.and_then(|state| self.world.condition(state)),
        }))
    }

    async fn lend_packets(
        &self,
        request: Request<v1::PacketLoanNews>,
    ) -> Result<Response<v1::PacketLoanReply>, Status> {
        check_node(&request)?;
        let (from, news) = loan_news_from_wire(request.get_ref().clone()).map_err(malformed)?;
        if !self.world.receive_loan_news(from, news) {
            return Err(Status::failed_precondition(format!(
                "the calling fleet and {} are not regions of one world",
                self.world.name()
            )));
        }
        let call =
            |channel, request| async { LinkClient::new(channel).lend_packets(request).await };
        self.leader
            .forward(&self.world, &request, LEADER_TIMEOUT, call)
            .await;
        Ok(Response::new(v1::PacketLoanReply {}))
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::News>, Status> {
        check_node(&request)?;
        let news = admit(&self.world, request.into_inner()).await?;
        Ok(Response::new((&news).into()))
    }
}
