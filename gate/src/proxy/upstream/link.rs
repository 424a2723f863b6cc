//! Single connections to endpoints, with HTTP/1.1 or HTTP/2.

use std::{io, time::Duration};

use http::{
    HeaderValue, Request, Response, Uri,
    header::HOST,
    uri::{self, Authority},
};
use hyper::{
    body::Incoming,
    client::conn::{TrySendError, http1, http2},
    rt::Executor,
};
use hyper_util::rt::TokioTimer;
use nix::errno::Errno;
use tokio::{
    task::{AbortHandle, spawn_local},
    time::timeout,
};
use weir_model::requests::Scheme;
use weir_tls::DialError;

use super::{
    dial::{ConnectError, open},
    service::Target,
    upload::Upload,
};

/// The time limit for the name, the connection and TLS together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest head of an answer, and the most that is read at once. A longer head is a failure.
const MAX_BUFFER_BYTES: u32 = 64 << 10;
/// The bytes of one answer in HTTP/2 that the gate holds.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// Maximum number of requests on one connection with HTTP/2. Further ones get another connection.
pub(super) const MAX_STREAMS: u32 = 100;
/// Maximum number of cancelled streams whose late frames are ignored. With fewer, clients that
/// cancel requests could end a connection that others share.
const MAX_RESET_STREAMS: usize = 1_024;
/// The silence after which a busy connection with HTTP/2 is tested, and the time for its reply.
/// Servers of gRPC refuse more frequent tests.
const PING_INTERVAL: Duration = Duration::from_secs(300);

/// The head of an answer. An error has the request, if nothing of it was sent.
pub(crate) type Sent = Result<Response<Incoming>, TrySendError<Request<Upload>>>;

/// The reason why there is no connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoLink {
    Unreachable,
    /// The gate is at its bound, or lacks files or ports. The endpoint is not at fault.
    Exhausted,
}

impl NoLink {
    fn of(error: &ConnectError) -> Self {
        let is_local = |error: &io::Error| {
            let number = error.raw_os_error().map(Errno::from_raw);
            matches!(
                number,
                Some(Errno::EMFILE | Errno::ENFILE | Errno::EADDRNOTAVAIL)
            )
        };
        match error.downcast_ref() {
            Some(DialError::UnknownHost { source, .. }) if is_local(source) => Self::Exhausted,
            Some(DialError::Unreachable(all)) if all.iter().all(|(_, error)| is_local(error)) => {
                Self::Exhausted
            }
            _ => Self::Unreachable,
        }
    }
}

/// A connection with HTTP/1.1. Dropping it cancels its request.
pub(super) struct Http1 {
    pub(super) sender: http1::SendRequest<Upload>,
    task: AbortHandle,
}

impl Http1 {
    pub(super) async fn connect(target: &Target) -> Result<Self, NoLink> {
        let connected = logged(target, async {
            let (sender, connection) = http1::Builder::new()
                .max_buf_size(MAX_BUFFER_BYTES as usize)
                .writev(false)
                .handshake(open(target, false).await?)
                .await?;
            let task = spawn_local(connection.with_upgrades()).abort_handle();
            Ok(Self { sender, task })
        });
        connected.await
    }

    pub(super) fn send(
        &mut self,
        mut request: Request<Upload>,
    ) -> impl Future<Output = Sent> + use<> {
        // An earlier attempt may have addressed it for HTTP/2.
        if let Some(Ok(host)) = request
            .uri()
            .authority()
            .map(|a| HeaderValue::from_str(a.as_str()))
        {
            request.headers_mut().insert(HOST, host);
            *request.uri_mut() = request
                .uri()
                .path_and_query()
                .cloned()
                .map(Uri::from)
                .unwrap_or_default();
        }
        self.sender.try_send_request(request)
    }
}

impl Drop for Http1 {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A connection with HTTP/2. It ends after its last request.
pub(super) struct Http2(pub(super) http2::SendRequest<Upload>);

impl Http2 {
    pub(super) async fn connect(target: &Target) -> Result<Self, NoLink> {
        let connected = logged(target, async {
            let (sender, connection) = http2::Builder::new(LocalExecutor)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                // Clients that read slowly must not use up the window of the others.
                .initial_connection_window_size(STREAM_WINDOW_BYTES * MAX_STREAMS)
                .max_send_buf_size(MAX_BUFFER_BYTES as usize)
                .max_header_list_size(MAX_BUFFER_BYTES)
                .max_concurrent_reset_streams(MAX_RESET_STREAMS)
                .max_local_error_reset_streams(MAX_RESET_STREAMS)
                .timer(TokioTimer::new())
                .keep_alive_interval(PING_INTERVAL)
                .handshake(open(target, true).await?)
                .await?;
            spawn_local(connection);
            Ok(Self(sender))
        });
        connected.await
    }

    pub(super) fn send(
        &self,
        mut request: Request<Upload>,
        scheme: Scheme,
    ) -> impl Future<Output = Sent> + use<> {
        let mut parts = request.uri().clone().into_parts();
        if let Some(host) = request.headers_mut().remove(HOST) {
            parts.authority = Authority::from_maybe_shared(host).ok();
        }
        parts.scheme = Some(match scheme {
            Scheme::Https => uri::Scheme::HTTPS,
            Scheme::Http | Scheme::H2c => uri::Scheme::HTTP,
        });
        if let Ok(uri) = Uri::from_parts(parts) {
            *request.uri_mut() = uri;
        }
        self.0.clone().try_send_request(request)
    }
}

/// Bounds an attempt to connect, and logs its failure.
async fn logged<T>(
    target: &Target,
    attempt: impl Future<Output = Result<T, ConnectError>>,
) -> Result<T, NoLink> {
    let result = timeout(CONNECT_TIMEOUT, attempt).await;
    let result = result.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()));
    target.note_connection(result.as_ref().err());
    result.map_err(|error| NoLink::of(&error))
}

#[derive(Clone)]
struct LocalExecutor;

impl<F: Future + 'static> Executor<F> for LocalExecutor {
    fn execute(&self, task: F) {
        spawn_local(task);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_files_or_ports_is_not_the_fault_of_the_endpoint() {
        for (number, expected) in [
            (Errno::EMFILE, NoLink::Exhausted),
            (Errno::EADDRNOTAVAIL, NoLink::Exhausted),
            (Errno::ECONNREFUSED, NoLink::Unreachable),
        ] {
            let error = DialError::Unreachable(vec![(([192, 0, 2, 7], 80).into(), number.into())]);
            assert_eq!(NoLink::of(&error.into()), expected);
        }
    }
}
