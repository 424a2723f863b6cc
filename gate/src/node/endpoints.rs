//! Receives the endpoints of registered services from the node.
//!
//! The gate keeps a copy on disk, so that a new process has endpoints while the node or ZooKeeper is down.

use std::{
    convert::Infallible,
    path::{Path, PathBuf},
};

use prost::Message as _;
use tokio::sync::watch;
use tonic::{Status, Streaming, transport::Channel};
use tracing::debug;
use weir_model::requests::{Endpoint, Scheme};
use weir_node_client::{SavedCopy, Subscriber, subscribe};
use weir_proto::gate::v1::{self, endpoints_client::EndpointsClient};
use weir_proxy::Gateway;

/// The copy in the state directory.
pub(crate) const COPY: SavedCopy = SavedCopy {
    file: "endpoints",
    content: "the endpoints",
};
/// Maximum size of a message: more than a million endpoints.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// Gives the saved endpoints to the gateway at once. The future follows the node's changes.
pub fn follow(
    socket: PathBuf,
    state_dir: &Path,
    gateway: Gateway,
) -> impl Future<Output = Infallible> + use<> {
    let follower = EndpointFollower {
        gateway,
        all: watch::Sender::default(),
    };
    follower.apply(COPY.read(state_dir).unwrap_or_default());
    // A slow disk does not delay changes.
    tokio::spawn(
        COPY.save_each(state_dir, follower.all.subscribe(), |all, to| {
            to.write_all(&all.encode_to_vec())
        }),
    );
    subscribe(socket, follower)
}

struct EndpointFollower {
    gateway: Gateway,
    /// The sum of all changes.
    all: watch::Sender<v1::EndpointChanges>,
}

impl Subscriber for EndpointFollower {
    type Stream = Streaming<v1::EndpointChanges>;

    async fn open(&mut self, node: Channel) -> Result<Self::Stream, Status> {
        let mut client = EndpointsClient::new(node).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let changes = client.follow(v1::FollowEndpointsRequest {}).await?;
        Ok(changes.into_inner())
    }

    async fn follow(&mut self, mut stream: Self::Stream) -> Result<(), Status> {
        while let Some(changes) = stream.message().await? {
            self.apply(changes);
        }
        Ok(())
    }

    async fn disconnected(&mut self, new_failure: Option<&Status>) {
        if let Some(error) = new_failure {
            debug!(%error, "the node sends no endpoints; keeping the present ones");
        }
    }
}

impl EndpointFollower {
    fn apply(&self, changes: v1::EndpointChanges) {
        for (service, list) in &changes.services {
            self.gateway.set_endpoints(
                service,
                list.endpoints.iter().filter_map(endpoint).collect(),
            );
        }
        self.all.send_modify(|all| {
            all.services.extend(changes.services);
            // The gateway keeps these: it needs them until it has the new policy too.
            for service in &changes.removed {
                all.services.remove(service);
            }
        });
    }
}

fn endpoint(registered: &v1::RegisteredEndpoint) -> Option<Endpoint> {
    let mut schemes = [Scheme::Http, Scheme::Https, Scheme::H2c].into_iter();
    Some(Endpoint {
        scheme: schemes.find(|scheme| scheme.name() == registered.scheme)?,
        host: registered.address.clone(),
        port: registered.port.try_into().ok()?,
    })
}
