//! Receives the endpoints of registered services from the node.
//!
//! The gate keeps a copy on disk, so that a new process has endpoints while the node or ZooKeeper is down.

use std::{
    convert::Infallible,
    fs,
    path::{Path, PathBuf},
};

use prost::Message as _;
use tokio::{sync::watch, time::sleep};
use tracing::debug;
use weir_model::requests::{Endpoint, Scheme};
use weir_node_client::{RECONNECT_PAUSE, connect};
use weir_proto::gate::v1::{self, endpoints_client::EndpointsClient};
use weir_proxy::Gateway;
use weir_system::durable::save_each;

/// The name of the copy in the state directory.
pub(crate) const FILE: &str = "endpoints";
/// Maximum size of a message: more than a million endpoints.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// Gives the saved endpoints to the gateway at once. The future follows the node's changes.
pub fn follow(
    socket: PathBuf,
    state_dir: &Path,
    gateway: Gateway,
) -> impl Future<Output = Infallible> + use<> {
    let file = state_dir.join(FILE);
    let saved = fs::read(&file).unwrap_or_default();
    let follower = Follower {
        gateway,
        all: watch::Sender::default(),
    };
    follower.apply(v1::EndpointChanges::decode(&*saved).unwrap_or_default());
    async move {
        // A slow disk does not delay changes.
        tokio::spawn(save_each(
            follower.all.subscribe(),
            |all| Ok(all.encode_to_vec()),
            file,
            "the endpoints",
        ));
        loop {
            if let Err(error) = follower.receive(&socket).await {
                debug!(%error, "the node sends no endpoints; keeping the present ones");
            }
            sleep(RECONNECT_PAUSE).await;
        }
    }
}

struct Follower {
    gateway: Gateway,
    /// The sum of all changes.
    all: watch::Sender<v1::EndpointChanges>,
}

impl Follower {
    async fn receive(&self, socket: &Path) -> Result<(), tonic::Status> {
        let mut client = EndpointsClient::new(connect(socket).await?)
            .max_decoding_message_size(MAX_MESSAGE_BYTES);
        let mut changes = client
            .follow(v1::FollowEndpointsRequest {})
            .await?
            .into_inner();
        while let Some(changes) = changes.message().await? {
            self.apply(changes);
        }
        Ok(())
    }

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
