//! A connection to another gate through the nodes of both hosts, for gates that cannot reach each other.

use std::path::Path;

use tokio::{
    io::{DuplexStream, duplex},
    sync::mpsc,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use weir_model::partition::Gate;
use weir_node_client::connect;
use weir_proto::{
    gate::v1::{TunnelChunk, TunnelTarget, tunnel_client::TunnelClient},
    tunnel::{MAX_CHUNK_BYTES, MAX_WAITING_CHUNKS, carry},
};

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

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use tokio::{io::AsyncReadExt as _, net::UnixListener, sync::watch, task::yield_now};
    use tokio_stream::wrappers::UnixListenerStream;
    use tonic::{Request, Response, Streaming, codegen::BoxStream, transport::Server};
    use weir_model::{
        NodeId,
        partition::{GateId, StoreId},
    };
    use weir_proto::gate::v1::tunnel_server::{Tunnel, TunnelServer};

    use super::*;

    /// More frames than h2's default window allows to wait.
    const CHUNKS: usize = 20_000;
    const DATA: [u8; 8] = [7; 8];

    /// Sends each chunk in a frame of its own, and counts them.
    struct Burst(watch::Sender<usize>);

    #[tonic::async_trait]
    impl Tunnel for Burst {
        type OpenStream = BoxStream<TunnelChunk>;

        async fn open(
            &self,
            _: Request<Streaming<TunnelChunk>>,
        ) -> Result<Response<Self::OpenStream>, Status> {
            let sent = self.0.clone();
            let chunks = futures::stream::iter(1..=CHUNKS).then(move |number| {
                sent.send_replace(number);
                async {
                    yield_now().await;
                    Ok(TunnelChunk {
                        data: DATA.to_vec(),
                        target: None,
                    })
                }
            });
            Ok(Response::new(Box::pin(chunks)))
        }
    }

    #[tokio::test]
    async fn a_burst_of_small_chunks_during_a_pause_does_not_end_a_tunnel() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("gate.sock");
        let incoming = UnixListenerStream::new(UnixListener::bind(&socket).unwrap());
        let (sender, mut sent) = watch::channel(0);
        tokio::spawn(
            Server::builder()
                .add_service(TunnelServer::new(Burst(sender)))
                .serve_with_incoming(incoming),
        );
        let gate = Gate {
            id: GateId(1),
            node: NodeId::from_u128(1),
            store: StoreId(1),
            address: ([127, 0, 0, 1], 1).into(),
        };

        let mut tunnel = open(&socket, gate).await.unwrap();
        let is_sent = tokio::time::timeout(
            weir_testkit::DEADLINE,
            sent.wait_for(|sent| *sent == CHUNKS),
        );
        is_sent.await.expect("the connection lasts").unwrap();

        let mut received = Vec::new();
        tunnel.read_to_end(&mut received).await.unwrap();
        assert_eq!(received.len(), CHUNKS * DATA.len());
    }
}
