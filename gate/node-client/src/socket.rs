//! The connection to the node.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path, time::Duration};

use nix::unistd::Uid;
use tokio::time::timeout;
use tonic::{
    Status,
    transport::{Channel, Endpoint},
};
use weir_proto::gate::v1::{Host, Introduction, leases_client::LeasesClient};
use weir_tls::{Expected, Security, explain};

/// The time for which a starting gate waits for the facts about its host.
const INTRODUCTION_TIMEOUT: Duration = Duration::from_millis(500);

/// Connects to the node's socket for gates.
pub async fn connect(socket: &Path) -> Result<Channel, Status> {
    check_owner(socket)?;
    let failed = |error: tonic::transport::Error| Status::unavailable(explain(&error));
    let endpoint = Endpoint::from_shared(format!("unix:{}", socket.display())).map_err(failed)?;
    let endpoint =
        endpoint.initial_connection_window_size(weir_proto::tunnel::CONNECTION_WINDOW_BYTES);
    let channel = weir_tls::connect(&endpoint, &Security::Plain, Expected::AnyNode).await;
    channel.map_err(failed)
}

/// Returns the node's facts about this host, if it runs and responds soon.
pub async fn introduce(socket: &Path) -> Option<Host> {
    let ask = async {
        let mut client = LeasesClient::new(connect(socket).await?);
        client.introduce(Introduction::default()).await
    };
    let response = timeout(INTRODUCTION_TIMEOUT, ask).await.ok()?.ok()?;
    Some(response.into_inner())
}

/// Refuses a socket that another user may have put in place of the node's.
fn check_owner(socket: &Path) -> Result<(), Status> {
    let owner_of = |path: &Path| {
        fs::metadata(path)
            .ok()
            .map(|found| Uid::from_raw(found.uid()))
    };
    // The attempt to connect names a missing socket.
    let Some(owner) = owner_of(socket) else {
        return Ok(());
    };
    let is_trusted = owner.is_root()
        || owner == Uid::effective()
        || Some(owner) == socket.parent().and_then(owner_of);
    if is_trusted {
        return Ok(());
    }
    Err(Status::permission_denied(format!(
        "{} belongs to user {owner}; expected root, the gate's own user, or the owner of its directory",
        socket.display()
    )))
}
