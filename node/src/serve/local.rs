//! The connections to a local socket, with a bound for their number.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{UnixListener, UnixStream},
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;
use tracing::warn;

/// Time for which a connection beyond the bound waits for another one to end. If none does, it is closed, and so are
/// further ones until there is room.
const ROOM_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after a failure to accept, such as a lack of descriptors. The connections wait meanwhile.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Returns the connections of a socket, of which at most `most` are open at a time. The stream has no errors, since one
/// would end the server. `clients` names the socket in the log.
pub fn incoming(
    listener: UnixListener,
    clients: &'static str,
    most: usize,
) -> ReceiverStream<io::Result<LocalConnection>> {
    let (ready, connections) = mpsc::channel(1);
    tokio::spawn(async move {
        let slots = Arc::new(Semaphore::new(most));
        let mut is_full = false;
        loop {
            let stream = accept(&listener, clients).await;
            let wait = if is_full {
                Duration::ZERO
            } else {
                ROOM_TIMEOUT
            };
            let Ok(Ok(_slot)) = timeout(wait, slots.clone().acquire_owned()).await else {
                if !std::mem::replace(&mut is_full, true) {
                    warn!("the socket for {clients} has {most} connections; closing further ones");
                }
                continue;
            };
            is_full = false;
            if ready
                .send(Ok(LocalConnection { stream, _slot }))
                .await
                .is_err()
            {
                return;
            }
        }
    });
    ReceiverStream::new(connections)
}

async fn accept(listener: &UnixListener, clients: &str) -> UnixStream {
    let mut has_failed = false;
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(_) if has_failed => {}
            Err(error) => {
                warn!(%error, "cannot accept a connection on the socket for {clients}; will retry")
            }
        }
        has_failed = true;
        sleep(RETRY_PAUSE).await;
    }
}

/// A connection, which counts against the bound until it is dropped.
#[derive(Debug)]
pub struct LocalConnection {
    stream: UnixStream,
    _slot: OwnedSemaphorePermit,
}

impl Connected for LocalConnection {
    type ConnectInfo = <UnixStream as Connected>::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.stream.connect_info()
    }
}

impl AsyncRead for LocalConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for LocalConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
