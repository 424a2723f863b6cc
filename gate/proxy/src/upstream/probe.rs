//! One health check, on a connection of its own: a GET, or gRPC's health call.

use bytes::{BufMut as _, Bytes};
use http::{HeaderMap, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{
    body::Incoming,
    client::conn::{http1, http2},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;
use tokio::task::JoinSet;
use weir_model::requests::{HealthCheck, Location, Probe, Scheme};
use weir_serving::health::{HealthCheckRequest, HealthCheckResponse, ServingStatus};

use super::{
    dial::{ConnectError, open},
    target::Target,
};

/// The longest head of a response. A longer one fails the check.
const MAX_HEAD_BYTES: u32 = 64 << 10;
/// The longest body of a response to gRPC's health call. A longer one fails the check.
const MAX_GRPC_BYTES: usize = 1_024;
/// The first byte of a message of gRPC without compression.
const UNCOMPRESSED: u8 = 0;

/// Returns the reason if an endpoint fails a check. The caller limits the time.
pub(super) async fn probe(target: &Target, check: &HealthCheck) -> Result<(), ConnectError> {
    let is_http2 = matches!(check.probe, Probe::Grpc(_)) || target.uses_http2(false);
    let request = request(target, check, is_http2)?;
    let transport = TokioIo::new(open(target, is_http2).await?);
    // Dropping the set closes the connection.
    let mut tasks = JoinSet::new();
    let response = if is_http2 {
        let (mut sender, connection) = http2::Builder::new(TokioExecutor::new())
            .max_header_list_size(MAX_HEAD_BYTES)
            .handshake(transport)
            .await?;
        tasks.spawn(connection);
        sender.send_request(request).await?
    } else {
        let (mut sender, connection) = http1::Builder::new()
            .max_buf_size(MAX_HEAD_BYTES as usize)
            .handshake(transport)
            .await?;
        tasks.spawn(connection);
        sender.send_request(request).await?
    };
    match (&check.probe, response.status()) {
        (Probe::Path(_), status) if status.is_success() || status.is_redirection() => Ok(()),
        (Probe::Grpc(_), StatusCode::OK) => read_grpc(response).await,
        (probe, status) => Err(format!("{} answers {status}", path(probe)).into()),
    }
}

fn path(probe: &Probe) -> &str {
    match probe {
        Probe::Path(path) => path,
        Probe::Grpc(_) => Probe::GRPC_PATH,
    }
}

fn request(
    target: &Target,
    check: &HealthCheck,
    is_http2: bool,
) -> http::Result<Request<Full<Bytes>>> {
    let host = check.host.clone().unwrap_or_else(|| own_host(target));
    let path = path(&check.probe);
    let request = Request::builder().header(header::USER_AGENT, "weir-gate");
    let request = match (is_http2, target.endpoint.scheme) {
        (true, Scheme::Https) => request.uri(format!("https://{host}{path}")),
        (true, _) => request.uri(format!("http://{host}{path}")),
        (false, _) => request.uri(path).header(header::HOST, host),
    };
    let Probe::Grpc(service) = check.probe.clone() else {
        return request.body(Full::default());
    };
    let message = HealthCheckRequest { service }.encode_to_vec();
    let mut body = vec![UNCOMPRESSED];
    body.put_u32(message.len() as u32);
    body.extend(message);
    request
        .method(Method::POST)
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::TE, "trailers")
        .header("grpc-accept-encoding", "identity")
        .body(body.into())
}

/// Returns the host and the port of an endpoint as they are written.
fn own_host(target: &Target) -> String {
    match &target.endpoint.location {
        Location::Network(server) => server.to_string().rsplit('/').take(1).collect(),
        Location::Socket(_) => "localhost".to_owned(),
    }
}

async fn read_grpc(response: Response<Incoming>) -> Result<(), ConnectError> {
    let (head, body) = response.into_parts();
    let body = Limited::new(body, MAX_GRPC_BYTES).collect().await?;
    // A call that fails at once has its status in the head.
    check_grpc_status(body.trailers().unwrap_or(&head.headers))?;
    let [UNCOMPRESSED, _, _, _, _, message @ ..] = &body.to_bytes()[..] else {
        return Err("the health call has no readable response".into());
    };
    match HealthCheckResponse::decode(message)?.status() {
        ServingStatus::Serving => Ok(()),
        status => Err(format!("the health call answers {}", status.as_str_name()).into()),
    }
}

fn check_grpc_status(trailers: &HeaderMap) -> Result<(), ConnectError> {
    let status = trailers
        .get("grpc-status")
        .ok_or("the health call ends without a status")?;
    match tonic::Code::from_bytes(status.as_bytes()) {
        tonic::Code::Ok => Ok(()),
        tonic::Code::Unimplemented => {
            Err("the server lacks gRPC's health service; add it, or remove `health`".into())
        }
        tonic::Code::NotFound => {
            Err("the server does not know the service in `health.grpc`".into())
        }
        code => Err(format!("the health call fails with {code:?}").into()),
    }
}
