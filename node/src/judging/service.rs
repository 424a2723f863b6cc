//! Receives counts: from the gates of this host, and as the leader from other nodes.

use tokio_stream::StreamExt as _;
use tonic::{Request, Response, Status, Streaming, codegen::BoxStream};
use weir_coord::zookeeper::Store;
use weir_experiment::rows::Step;
use weir_experiment_host::{PendingTallies, RowFile, RowFiles};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    tallies::v1::{
        EventBatch, RowsMessage, TakeReply, TallyReply, TallyReport,
        tallies_server::{Tallies, TalliesServer},
        user_rows_server::{UserRows, UserRowsServer},
    },
};
use weir_tls::Role;

use super::exchange;
use crate::{
    requests::RecordsWatch,
    rpc::permission::{check_permission, is_forwarded},
};

/// The gRPC services for tallies and for the rows of users.
#[derive(Clone, Debug)]
pub struct CountsService {
    pub(super) pending: PendingTallies,
    pub(super) files: RowFiles,
    pub(super) records: RecordsWatch,
    pub(super) store: Store,
}

impl CountsService {
    /// Creates the server for tallies.
    #[must_use]
    pub fn tallies(&self) -> TalliesServer<Self> {
        TalliesServer::new(self.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Creates the server for rows.
    #[must_use]
    pub fn rows(&self) -> UserRowsServer<Self> {
        UserRowsServer::new(self.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Checks that the caller may hand in counts here. They can end an experiment.
    fn check<T>(&self, request: &Request<T>) -> Result<(), Status> {
        check_permission(request, Role::Operate)?;
        if is_forwarded(request) && !self.store.is_leader() {
            return Err(Status::failed_precondition("this node does not lead"));
        }
        Ok(())
    }

    /// Returns the rows of an experiment; `None` if it has finished.
    fn rows_of(&self, experiment: u64) -> Result<Option<RowFile>, Status> {
        let records = self.records.borrow().clone();
        let records = records
            .ok_or_else(|| Status::unavailable("this node has not read the experiments yet"))?;
        Ok(self.files.find(&records, experiment))
    }
}

#[tonic::async_trait]
impl UserRows for CountsService {
    type ExchangeStream = BoxStream<RowsMessage>;

    async fn take(&self, request: Request<EventBatch>) -> Result<Response<TakeReply>, Status> {
        self.check(&request)?;
        let batch = request.into_inner();
        if let Some(rows) = self.rows_of(batch.experiment)? {
            rows.apply(Step::Take(batch.into())).await;
        }
        Ok(Response::new(TakeReply {}))
    }

    async fn exchange(
        &self,
        request: Request<Streaming<RowsMessage>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        self.check(&request)?;
        let mut inbound = request.into_inner();
        let first = exchange::next(&mut inbound).await?;
        let rows = self
            .rows_of(first.experiment)?
            .ok_or_else(|| Status::not_found("the experiment is not live"))?;
        let (outbound, messages) = exchange::open(&rows).await;
        let service = self.clone();
        tokio::spawn(async move {
            let judges = || {
                service.store.is_leader()
                    && matches!(service.rows_of(first.experiment), Ok(Some(_)))
            };
            exchange::exchange(&rows, first.digests, inbound, outbound, judges).await
        });
        Ok(Response::new(Box::pin(messages.map(Ok))))
    }
}

#[tonic::async_trait]
impl Tallies for CountsService {
    async fn add(&self, request: Request<TallyReport>) -> Result<Response<TallyReply>, Status> {
        self.check(&request)?;
        let checked = request.into_inner().checked();
        let (key, tally) = checked.map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.pending.add(key, tally);
        Ok(Response::new(TallyReply {}))
    }
}
