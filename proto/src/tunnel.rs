//! The bytes of a connection as the chunks of a tunnel, for both of its ends.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tonic::Streaming;

use crate::gate::v1::TunnelChunk;

/// Maximum size of the data in a chunk.
pub const MAX_CHUNK_BYTES: usize = 16 << 10;
/// Maximum number of chunks that wait for a stream. The connection is not read meanwhile.
pub const MAX_WAITING_CHUNKS: usize = 4;
/// The HTTP/2 window of a connection that carries tunnels. Each stream stays within its own, smaller one. h2 ends a
/// connection if its unread frames, at up to 256 bytes each, exceed half of it, and after a pause thousands arrive.
pub const CONNECTION_WINDOW_BYTES: u32 = 256 << 20;

/// Copies between a connection and the two streams of a tunnel, until one direction ends.
pub async fn carry(
    connection: impl AsyncRead + AsyncWrite,
    mut inbound: Streaming<TunnelChunk>,
    outbound: mpsc::Sender<TunnelChunk>,
) {
    let (mut reader, mut writer) = tokio::io::split(connection);
    let receive = async {
        while let Ok(Some(chunk)) = inbound.message().await {
            writer.write_all(&chunk.data).await?;
        }
        io::Result::Ok(())
    };
    let send = async {
        let mut buffer = vec![0; MAX_CHUNK_BYTES];
        while let Ok(length @ 1..) = reader.read(&mut buffer).await {
            let data = buffer[..length].to_vec();
            outbound
                .send(TunnelChunk { data, target: None })
                .await
                .ok()?;
        }
        Some(())
    };
    tokio::select! {
        _ = receive => {}
        _ = send => {}
    }
}
