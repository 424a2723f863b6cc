//! The gRPC service of locks.

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use weir_coord::locks::{LockState, Place};
use weir_model::time::millis;
use weir_proto::{
    MAX_MESSAGE_BYTES,
    locks::v1::{
        self,
        locks_server::{Locks, LocksServer},
    },
};

use super::{
    hold::Hold,
    host::{LocksService, status},
};

impl LocksService {
    /// Creates the gRPC server.
    #[must_use]
    pub fn server(self) -> LocksServer<Self> {
        LocksServer::new(self).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[tonic::async_trait]
impl Locks for LocksService {
    type HoldStream = ReceiverStream<Result<v1::HoldReply, Status>>;

    async fn hold(
        &self,
        request: Request<Streaming<v1::HoldRequest>>,
    ) -> Result<Response<Self::HoldStream>, Status> {
        let mut requests = request.into_inner();
        let mut first = requests.message().await?.unwrap_or_default();
        let Some(take) = first.take.take() else {
            return Err(Status::invalid_argument("the first request names no lock"));
        };
        let (replies, answers) = mpsc::channel(1);
        let hold = Hold {
            service: self.clone(),
            take,
            requests,
            replies,
        };
        tokio::spawn(hold.run(first));
        Ok(Response::new(ReceiverStream::new(answers)))
    }

    async fn list(
        &self,
        request: Request<v1::ListRequest>,
    ) -> Result<Response<v1::ListReply>, Status> {
        let name = request.into_inner().name;
        let name = Some(name.as_str()).filter(|name| !name.is_empty());
        let locks = self.locks().list(name).await.map_err(status)?;
        Ok(Response::new(v1::ListReply {
            locks: locks.into_iter().map(lock_message).collect(),
        }))
    }

    async fn unlock(
        &self,
        request: Request<v1::UnlockRequest>,
    ) -> Result<Response<v1::UnlockReply>, Status> {
        let reply = self.end_holding(&request.into_inner()).await?;
        Ok(Response::new(reply))
    }
}

fn lock_message(state: LockState) -> v1::Lock {
    v1::Lock {
        name: state.name,
        slots: state.slots,
        holders: state
            .places
            .iter()
            .map(|place| u32::from(place.holds))
            .sum(),
        places: state.places.into_iter().map(place_message).collect(),
    }
}

fn place_message(place: Place) -> v1::Place {
    v1::Place {
        holder: place.holder,
        since_ms: place.since_ms,
        fence: place.fence,
        left_behind: place.left_behind,
        kept: place.kept.map(|kept| v1::Kept {
            is_gone: kept.is_gone,
            left_ms: kept.left.map(millis),
        }),
    }
}
