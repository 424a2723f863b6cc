//! The gRPC port: the rate limit service, health and reflection, directly on HTTP/2.
//!
//! One task runs a connection and all its calls. It reads every request that has arrived before it
//! answers, so that the answers leave in one write.

mod reflection;
mod schema;

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::Poll,
    time::{Duration, Instant},
};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::{StreamExt as _, stream::FuturesUnordered};
use h2::{
    RecvStream, SendStream,
    server::{Builder, SendResponse},
};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header::CONTENT_TYPE};
use prost::Message;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tracing::debug;
use weir_gate_core::descriptors::RequestError;
use weir_serving::{
    health::{HealthCheckRequest, HealthCheckResponse, ServingStatus},
    listen::{Closing, Listener, Stream},
};

use crate::{
    service::{Health, Service},
    settings::Grpc,
    wire,
};

/// Maximum size of a request. A larger one is refused.
pub(crate) const MAX_REQUEST_BYTES: usize = 256 << 10;
/// Maximum number of connections. Further ones wait.
const MAX_CONNECTIONS: usize = 16_384;
/// Maximum number of calls on a connection. Envoy opens another connection for more.
const MAX_CALLS: u32 = 1_024;
/// Maximum number of unread bytes on a connection. Beyond it the client has to wait.
const MAX_BUFFERED_BYTES: u32 = 4 << 20;
/// Maximum size of all partly read requests on a connection. Beyond it requests are refused.
const MAX_PARTIAL_BYTES: usize = 16 << 20;
/// Maximum size of a request's headers. Larger ones are refused.
const MAX_HEADER_BYTES: u32 = 16 << 10;
/// Time limit for the handshakes of a connection, and for the body of a request.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The share by which a connection's age may be lower, so that connections do not end together.
const AGE_SPREAD: f64 = 0.1;
/// Size of the flag and the length before each message.
const PREFIX_BYTES: usize = 5;

const SHOULD_RATE_LIMIT: &str = "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
const HEALTH_WATCH: &str = "/grpc.health.v1.Health/Watch";
/// The name of this service in health checks.
const HEALTH_NAME: &str = "ratelimit";

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
/// Tells an Envoy with active health checks to avoid this server at once.
const FAIL_HEALTH: HeaderName = HeaderName::from_static("x-envoy-immediate-health-check-fail");

/// Serves until `closing`, and then until all calls are answered.
pub(crate) async fn serve(
    listener: Listener,
    settings: Grpc,
    service: Arc<Service>,
    closing: Closing,
) {
    let settings = Arc::new(settings);
    let connection = |stream| {
        let (settings, service, closing) = (settings.clone(), service.clone(), closing.clone());
        async move {
            if let Err(error) = connection(stream, &settings, &service, &closing).await {
                debug!(%error, "a gRPC connection failed");
            }
        }
    };
    listener
        .serve(MAX_CONNECTIONS, closing.clone(), connection)
        .await;
}

async fn connection(
    stream: Stream,
    settings: &Grpc,
    service: &Service,
    closing: &Closing,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let stream: Stream = match &settings.tls {
        Some(tls) => Box::new(timeout(READ_TIMEOUT, tls.accept(stream)).await??),
        None => stream,
    };
    let handshake = Builder::new()
        .max_concurrent_streams(MAX_CALLS)
        // After a stall Envoy resets all calls that waited. That must not end the connection.
        .max_pending_accept_reset_streams(MAX_CALLS as usize)
        .max_header_list_size(MAX_HEADER_BYTES)
        .initial_window_size(2 * MAX_REQUEST_BYTES as u32)
        .initial_connection_window_size(MAX_BUFFERED_BYTES)
        .handshake::<_, Bytes>(stream);
    let mut connection = timeout(READ_TIMEOUT, handshake).await??;
    let early = settings.max_age.mul_f64(AGE_SPREAD * fastrand::f64());
    // As a set of one, this future is only polled when it was woken.
    let mut retired = FuturesUnordered::from_iter([async {
        let _ = timeout(settings.max_age - early, closing.clone().begun()).await;
    }]);
    let mut grace = pin!(None);
    let partial = &AtomicUsize::new(0);
    let (mut arrived, mut waiting) = (Vec::new(), FuturesUnordered::new());
    // Most calls end in their first poll, and leave their memory to the next one.
    let mut spare = None;
    poll_fn(|context| {
        if let Poll::Ready(Some(())) = retired.poll_next_unpin(context) {
            connection.graceful_shutdown();
            grace.set(Some(sleep(settings.grace)));
        }
        let grace = grace.as_mut().as_pin_mut();
        if grace.is_some_and(|grace| grace.poll(context).is_ready()) {
            return Poll::Ready(Ok(()));
        }
        loop {
            while let Poll::Ready(accepted) = connection.poll_accept(context) {
                let Some(accepted) = accepted.transpose()? else {
                    return Poll::Ready(Ok(()));
                };
                arrived.push(accepted);
            }
            let mut has_answered = !arrived.is_empty();
            for (request, respond) in arrived.drain(..) {
                let mut started = match spare.take() {
                    Some(mut spare) => {
                        Pin::set(
                            &mut spare,
                            call(request, respond, service, closing, partial),
                        );
                        spare
                    }
                    None => Box::pin(call(request, respond, service, closing, partial)),
                };
                match started.as_mut().poll(context) {
                    Poll::Ready(()) => spare = Some(started),
                    Poll::Pending => waiting.push(started),
                }
            }
            while let Poll::Ready(Some(())) = waiting.poll_next_unpin(context) {
                has_answered = true;
            }
            if !has_answered {
                return Poll::Pending;
            }
        }
    })
    .await
}

/// Answers one call. Errors of sending mean that the client has cancelled it.
async fn call(
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    service: &Service,
    closing: &Closing,
    partial: &AtomicUsize,
) {
    let (head, stream) = request.into_parts();
    let body = Body {
        stream,
        partial,
        own_part: 0,
    };
    let answer = match head.uri.path() {
        SHOULD_RATE_LIMIT => should_rate_limit(body, service).await,
        HEALTH_CHECK => check_health(body, service).await,
        HEALTH_WATCH => match receive::<HealthCheckRequest>(body).await {
            Ok(asked) => {
                let watch = watch_health(&asked.service, respond, service, closing);
                // The box keeps all other calls small.
                let _ = Box::pin(watch).await;
                return;
            }
            Err(status) => Err(status),
        },
        reflection::V1 | reflection::V1_ALPHA => {
            let _ = Box::pin(reflection::serve(body, respond, service, closing)).await;
            return;
        }
        _ => Err(Status::unimplemented("unknown service or method")),
    };
    let _ = match answer {
        Ok(message) => begin(&mut respond, service).and_then(|mut stream| {
            stream.send_data(message, false)?;
            finish(stream)
        }),
        Err(status) => respond.send_response(status.into_http(), true).map(drop),
    };
}

async fn should_rate_limit(body: Body<'_>, service: &Service) -> Result<Bytes, Status> {
    let request = wire::request(receive(body).await?);
    let begun = Instant::now();
    let decided = service.decide(&request).await;
    service.metrics().count_call(begun.elapsed());
    match decided {
        Ok(response) => Ok(framed(&response)),
        Err(error @ (RequestError::NoUnit(_) | RequestError::TooManyDescriptors(_))) => {
            Err(Status::invalid_argument(error.to_string()))
        }
        Err(error) => Err(Status::unknown(error.to_string())),
    }
}

async fn check_health(body: Body<'_>, service: &Service) -> Result<Bytes, Status> {
    let asked: HealthCheckRequest = receive(body).await?;
    match serving_status(&asked.service, service.health()) {
        ServingStatus::ServiceUnknown => Err(Status::not_found("unknown service")),
        status => Ok(health_message(status)),
    }
}

/// Sends the status and each change of it, until the client leaves or the port closes.
async fn watch_health(
    name: &str,
    mut respond: SendResponse<Bytes>,
    service: &Service,
    closing: &Closing,
) -> Result<(), h2::Error> {
    let mut stream = begin(&mut respond, service)?;
    let mut health = service.watch_health();
    let mut sent = None;
    loop {
        let status = serving_status(name, *health.borrow_and_update());
        if sent.replace(status) != Some(status) {
            stream.send_data(health_message(status), false)?;
        }
        tokio::select! {
            biased;
            Ok(()) = health.changed() => {}
            () = closing.clone().begun() => return finish(stream),
            reset = poll_fn(|context| stream.poll_reset(context)) => return reset.map(drop),
        }
    }
}

fn serving_status(name: &str, health: Health) -> ServingStatus {
    match name {
        HEALTH_NAME if !health.is_serving() => ServingStatus::NotServing,
        HEALTH_NAME | "" => ServingStatus::Serving,
        _ => ServingStatus::ServiceUnknown,
    }
}

fn health_message(status: ServingStatus) -> Bytes {
    let status = status.into();
    framed(&HealthCheckResponse { status })
}

/// Reads the only message of a request.
async fn receive<M: Message + Default>(mut body: Body<'_>) -> Result<M, Status> {
    let bytes = timeout(READ_TIMEOUT, body.read())
        .await
        .map_err(|_| Status::deadline_exceeded("the request is incomplete"))??;
    unframed(bytes)
}

/// Decodes one message behind its prefix.
fn unframed<M: Message + Default>(mut bytes: Bytes) -> Result<M, Status> {
    match (bytes.try_get_u8(), bytes.try_get_u32()) {
        (Ok(0), Ok(length)) if length as usize == bytes.len() => {
            M::decode(bytes).map_err(|error| Status::internal(error.to_string()))
        }
        (Ok(1), _) => Err(Status::unimplemented("compression is not supported")),
        _ => Err(Status::internal("expected exactly one message")),
    }
}

/// The body of a request.
struct Body<'c> {
    stream: RecvStream,
    /// The size of all partly read requests of the connection, and this one's part of it.
    partial: &'c AtomicUsize,
    own_part: usize,
}

impl Body<'_> {
    async fn read(&mut self) -> Result<Bytes, Status> {
        let mut bytes = Bytes::new();
        while let Some(chunk) = self.stream.data().await {
            let chunk = chunk.map_err(|error| Status::cancelled(error.to_string()))?;
            if bytes.len() + chunk.len() > PREFIX_BYTES + MAX_REQUEST_BYTES {
                let message = format!("the request is larger than {MAX_REQUEST_BYTES} bytes");
                return Err(Status::resource_exhausted(message));
            }
            if !self.stream.is_end_stream() {
                self.free_window(chunk.len())?;
            }
            if bytes.is_empty() {
                bytes = chunk;
            } else {
                let mut joined = BytesMut::from(bytes);
                joined.put(chunk);
                bytes = joined.freeze();
            }
        }
        Ok(bytes)
    }

    /// Lets the client send more. Otherwise parts of requests could fill the window, and none could end.
    fn free_window(&mut self, bytes: usize) -> Result<(), Status> {
        self.own_part += bytes;
        if self.partial.fetch_add(bytes, Ordering::Relaxed) + bytes > MAX_PARTIAL_BYTES {
            return Err(Status::resource_exhausted(
                "too many large requests at once",
            ));
        }
        let released = self.stream.flow_control().release_capacity(bytes);
        released.map_err(|error| Status::cancelled(error.to_string()))
    }
}

impl Drop for Body<'_> {
    fn drop(&mut self) {
        self.partial.fetch_sub(self.own_part, Ordering::Relaxed);
    }
}

fn framed(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(length as u32);
    // A vector has room for every message.
    let _ = message.encode(&mut bytes);
    bytes.into()
}

/// Sends the headers of a successful call.
fn begin(
    respond: &mut SendResponse<Bytes>,
    service: &Service,
) -> Result<SendStream<Bytes>, h2::Error> {
    let mut response = Response::new(());
    let headers = response.headers_mut();
    headers.insert(
        CONTENT_TYPE,
        const { HeaderValue::from_static("application/grpc") },
    );
    if service.health().is_stopping {
        headers.insert(FAIL_HEALTH, HeaderValue::from_static("true"));
    }
    respond.send_response(response, false)
}

fn finish(mut stream: SendStream<Bytes>) -> Result<(), h2::Error> {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(GRPC_STATUS, const { HeaderValue::from_static("0") });
    stream.send_trailers(trailers)
}
