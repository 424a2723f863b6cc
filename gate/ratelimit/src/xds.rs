//! Limits from an xDS server: aggregated discovery, state of the world.

use std::{error::Error, io, sync::Arc, time::Duration};

use hyper_util::rt::TokioIo;
use prost::Message as _;
use prost_types::{Any, Struct};
use tokio::{net::UnixStream, sync::mpsc, task::spawn_blocking, time::sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Code, Request,
    transport::{Channel, Endpoint},
};
use tracing::{info, warn};
use weir_serving::listen::Stream;

use crate::{
    address::XdsAddress,
    load_error::LoadError,
    reminder::{self, Reminder},
    service::Service,
    settings::{RetryPauses, Xds},
    wire::{
        self, Limits,
        discovery::{
            DiscoveryRequest, ErrorDetail, Node, RateLimitConfig, TYPE_URL,
            aggregated_discovery_service_client::AggregatedDiscoveryServiceClient,
        },
    },
};

/// Time limit for a connection with its handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between pings, which find a dead server. gRPC servers forbid less than five minutes.
const PING_INTERVAL: Duration = Duration::from_secs(330);
/// The pause before a version is refused again. Some servers repeat it after each refusal.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);

type Failure = Box<dyn Error + Send + Sync>;

/// Follows the server for ever. While it cannot be reached, the last limits stay in force.
pub(crate) async fn follow(settings: Xds, service: Arc<Service>) {
    let cause = format!("the xDS server {} has sent no valid ones", settings.address);
    let reminders = async {
        let mut reminder = Reminder::new();
        while !service.has_limits() {
            reminder.remind(&cause);
            sleep(reminder::FIRST_PAUSE).await;
        }
    };
    tokio::join!(reminders, stay_subscribed(Arc::new(settings), &service));
}

async fn stay_subscribed(settings: Arc<Xds>, service: &Arc<Service>) {
    let server = &settings.address;
    let mut failures = 0;
    loop {
        let pause = match connect(settings.clone()).await {
            Ok(channel) => {
                let ended = subscribe(channel, &settings, service, &mut failures).await;
                let reason = ended.err().map(|error| weir_tls::explain(&*error));
                warn!(%server, reason, "the stream of the xDS server ended");
                failures += 1;
                settings.backoff.pause(failures, fastrand::f64())
            }
            Err(error) => {
                let reason = weir_tls::explain(&*error);
                warn!(%server, reason, "cannot connect to the xDS server");
                settings.connect_retry
            }
        };
        sleep(pause).await;
    }
}

async fn connect(settings: Arc<Xds>) -> Result<Channel, Failure> {
    let authority = match &settings.address {
        XdsAddress::Tcp(address) => address.to_string(),
        XdsAddress::Unix(_) => "localhost".to_owned(),
    };
    let endpoint = Endpoint::from_shared(format!("http://{authority}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(PING_INTERVAL);
    let endpoint = match settings.tls {
        Some(_) => endpoint.origin(format!("https://{authority}").parse()?),
        None => endpoint,
    };
    let connector = tower::service_fn(move |_| {
        let settings = settings.clone();
        async move {
            let stream: Stream = match &settings.address {
                XdsAddress::Tcp(address) => {
                    Box::new(weir_tls::dial(&address.host, address.port).await?)
                }
                XdsAddress::Unix(path) => Box::new(UnixStream::connect(path).await?),
            };
            let stream: Stream = match &settings.tls {
                Some((tls, name)) => Box::new(tls.secure(name, stream).await?),
                None => stream,
            };
            io::Result::Ok(TokioIo::new(stream))
        }
    });
    Ok(endpoint.connect_with_connector(connector).await?)
}

/// Answers each response with ACK or NACK, until the stream ends. A response resets `failures`.
async fn subscribe(
    channel: Channel,
    settings: &Xds,
    service: &Arc<Service>,
    failures: &mut u32,
) -> Result<(), Failure> {
    // The first request names no version: a restarted server may use the same one for other limits.
    let mut request = DiscoveryRequest {
        node: Some(node(settings)),
        type_url: TYPE_URL.to_owned(),
        ..DiscoveryRequest::default()
    };
    let (requests, outgoing) = mpsc::channel(1);
    requests.send(request.clone()).await?;
    let mut call = Request::new(ReceiverStream::new(outgoing));
    *call.metadata_mut() = settings.headers.clone();
    let mut client = AggregatedDiscoveryServiceClient::new(channel)
        .max_decoding_message_size(settings.max_message_bytes);
    let mut responses = client.stream_aggregated_resources(call).await?.into_inner();
    info!(server = %settings.address, "connected to the xDS server");
    let mut refused = None;
    while let Some(response) = responses.message().await? {
        *failures = 0;
        if ![TYPE_URL, ""].contains(&response.type_url.as_str()) {
            continue;
        }
        if refused.take().as_ref() == Some(&response.version_info) {
            sleep(REFUSAL_PAUSE).await;
        }
        let (service, merges) = (service.clone(), settings.merges_domains);
        let loaded = spawn_blocking(move || {
            let limits = limits(&response.resources, merges);
            let loaded = limits.map(|limits| service.load(limits));
            loaded.inspect_err(|error| service.refuse(error))
        });
        request.response_nonce = response.nonce;
        request.error_detail = loaded.await?.err().map(|error| ErrorDetail {
            code: Code::InvalidArgument.into(),
            message: error.to_string(),
        });
        match request.error_detail {
            None => request.version_info = response.version_info,
            Some(_) => refused = Some(response.version_info),
        }
        requests.send(request.clone()).await?;
    }
    Ok(())
}

fn node(settings: &Xds) -> Node {
    let fields = settings.metadata.iter();
    let fields = fields.map(|(name, value)| (name.clone(), value.as_str().into()));
    Node {
        id: settings.node.clone(),
        metadata: Some(Struct {
            fields: fields.collect(),
        }),
    }
}

fn limits(resources: &[Any], merges: bool) -> Result<Limits, LoadError> {
    let mut limits = Limits::default();
    for (resource, number) in resources.iter().zip(1..) {
        let origin = format!("resource {number}");
        if resource.type_url != TYPE_URL {
            let message = format!("has the type {}, expected {TYPE_URL}", resource.type_url);
            return Err(LoadError::new(origin, message));
        }
        let config = RateLimitConfig::decode(resource.value.as_slice());
        let config = config.map_err(|error| LoadError::new(&origin, error))?;
        let origin = format!("{origin} '{}'", config.name);
        let added = limits.add(wire::document(config), merges);
        limits = added.map_err(|error| LoadError::of_document(origin, &error))?;
    }
    Ok(limits)
}

impl RetryPauses {
    /// Returns the pause after this number of failures in a row. `random` lies between 0 and 1.
    fn pause(self, failures: u32, random: f64) -> Duration {
        let pause = weir_model::Backoff::new(self.initial, self.max).after(failures);
        let pause = pause.mul_f64(1.0 + self.spread * (2.0 * random - 1.0));
        pause.min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_maximum() {
        let backoff = RetryPauses {
            initial: Duration::from_secs(10),
            max: Duration::from_secs(60),
            spread: 0.5,
        };
        let pauses = |random| [1, 2, 3, 4, 99].map(|n| backoff.pause(n, random).as_secs());
        assert_eq!(pauses(0.5), [10, 20, 40, 60, 60]);
        assert_eq!(pauses(0.0), [5, 10, 20, 30, 30]);
        assert_eq!(pauses(1.0), [15, 30, 60, 60, 60]);
    }
}
