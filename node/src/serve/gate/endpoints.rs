//! Sends the endpoints of registered services to gates.

use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use weir_coord::registry::{Discovered, ServiceEndpoints};
use weir_proto::gate::v1::{
    self,
    endpoints_server::{Endpoints, EndpointsServer},
};

/// The gRPC service.
#[derive(Debug)]
pub struct EndpointsService(watch::Receiver<Discovered>);

impl EndpointsService {
    /// Creates the server.
    #[must_use]
    pub fn server(discovered: watch::Receiver<Discovered>) -> EndpointsServer<Self> {
        EndpointsServer::new(Self(discovered))
    }
}

#[tonic::async_trait]
impl Endpoints for EndpointsService {
    type FollowStream = ReceiverStream<Result<v1::EndpointChanges, Status>>;

    async fn follow(
        &self,
        _: Request<v1::FollowEndpointsRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let (sender, receiver) = mpsc::channel(1);
        let mut discovered = self.0.clone();
        discovered.mark_changed();
        tokio::spawn(async move {
            let mut sent = Discovered::new();
            // A slow gate skips states.
            while tokio::select! {
                changed = discovered.changed() => changed.is_ok(),
                () = sender.closed() => false,
            } {
                let latest = discovered.borrow_and_update().clone();
                let changes = changes(&sent, &latest);
                sent = latest;
                if changes != v1::EndpointChanges::default() {
                    // The loop ends if the gate has gone.
                    let _ = sender.send(Ok(changes)).await;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

fn changes(sent: &Discovered, latest: &Discovered) -> v1::EndpointChanges {
    let changed = latest.iter().filter(|(name, service)| {
        sent.get(*name)
            .is_none_or(|sent| sent.endpoints != service.endpoints)
    });
    let removed = sent.keys().filter(|name| !latest.contains_key(*name));
    v1::EndpointChanges {
        services: changed
            .map(|(name, service)| (name.clone(), list(service)))
            .collect(),
        removed: removed.cloned().collect(),
    }
}

fn list(service: &ServiceEndpoints) -> v1::EndpointList {
    let endpoints = service
        .endpoints
        .iter()
        .map(|endpoint| v1::RegisteredEndpoint {
            scheme: endpoint.scheme.name().to_owned(),
            address: endpoint.host.clone(),
            port: endpoint.port.into(),
        });
    v1::EndpointList {
        endpoints: endpoints.collect(),
    }
}
