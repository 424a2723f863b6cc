//! Receives counts: from the gates of this host, and as the leader from other nodes.

use tonic::{Request, Response, Status};
use weir_coord::zookeeper::RequestsStore;
use weir_proto::{
    MAX_MESSAGE_BYTES,
    tallies::v1::{
        TallyReply, TallyReport,
        tallies_server::{Tallies, TalliesServer},
    },
};
use weir_tls::Role;

use super::pending::PendingTallies;
use crate::serve::admin::{check_permission, is_forwarded};

/// The gRPC service.
#[derive(Clone, Debug)]
pub struct TalliesService {
    pending: PendingTallies,
    store: RequestsStore,
}

impl TalliesService {
    /// Creates the gRPC server.
    #[must_use]
    pub fn server(pending: PendingTallies, store: RequestsStore) -> TalliesServer<Self> {
        TalliesServer::new(Self { pending, store }).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[tonic::async_trait]
impl Tallies for TalliesService {
    async fn add(&self, request: Request<TallyReport>) -> Result<Response<TallyReply>, Status> {
        // Counts can end an experiment.
        check_permission(&request, Role::Operate)?;
        if is_forwarded(&request) && !self.store.is_leader() {
            return Err(Status::failed_precondition("this node does not lead"));
        }
        let checked = request.into_inner().checked();
        let (key, tally) = checked.map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.pending.add(key, tally);
        Ok(Response::new(TallyReply {}))
    }
}
