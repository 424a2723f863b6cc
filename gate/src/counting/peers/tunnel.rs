//! A connection to another gate through the nodes of both hosts, for gates that cannot reach each other.

use std::path::Path;

use tokio::{
    io::{DuplexStream, duplex},
    sync::mpsc,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use weir_model::partition::Gate;
use weir_proto::{
    gate::v1::{TunnelChunk, TunnelTarget, tunnel_client::TunnelClient},
    tunnel::{MAX_CHUNK_BYTES, MAX_WAITING_CHUNKS, carry},
};

use crate::node_socket::connect;

/// Asks the node at `socket` for a connection to a gate's port. The tunnel ends with the connection.
pub(super) async fn open(socket: &Path, gate: Gate) -> Result<DuplexStream, Status> {
    let mut node = TunnelClient::new(connect(socket).await?);
    let (outbound, chunks) = mpsc::channel(MAX_WAITING_CHUNKS);
    let target = TunnelTarget {
        node: gate.node.0.into_bytes().to_vec(),
        gate: gate.id.0,
    };
    // The new queue has room.
    let _ = outbound.try_send(TunnelChunk {
        data: Vec::new(),
        target: Some(target),
    });
    let inbound = node.open(ReceiverStream::new(chunks)).await?.into_inner();
    let (near, far) = duplex(MAX_CHUNK_BYTES);
    tokio::spawn(carry(far, inbound, outbound));
    Ok(near)
}
