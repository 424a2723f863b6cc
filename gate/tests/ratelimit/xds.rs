//! Limits from an xDS server, with the variables of Envoy Gateway.

use std::net::SocketAddr;

use futures::StreamExt as _;
use prost::Message as _;
use prost_types::Any;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream, UnixListener},
    sync::mpsc,
    time::timeout,
};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream, UnixListenerStream};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};
use weir_ratelimit::wire::discovery::{
    DiscoveryRequest, DiscoveryResponse, RateLimitConfig, RateLimitDescriptor, RateLimitPolicy,
    RateLimitReplace, TYPE_URL,
    aggregated_discovery_service_server::{
        AggregatedDiscoveryService, AggregatedDiscoveryServiceServer,
    },
};
use weir_tls::{NamedClientFiles, NamedClients};

use super::support::{
    Authority, DEADLINE, EnvoyConfig, Server, free_address, http, request, until,
};

const TENANT: [(&str, &str); 1] = [("x-tenant", "acme")];

/// An xDS server that hands its streams to the test.
struct ControlPlane(mpsc::Sender<Subscriber>);

/// The stream of one client.
struct Subscriber {
    headers: MetadataMap,
    requests: Streaming<DiscoveryRequest>,
    responses: mpsc::Sender<Result<DiscoveryResponse, Status>>,
}

#[tonic::async_trait]
impl AggregatedDiscoveryService for ControlPlane {
    type StreamAggregatedResourcesStream = ReceiverStream<Result<DiscoveryResponse, Status>>;

    async fn stream_aggregated_resources(
        &self,
        request: Request<Streaming<DiscoveryRequest>>,
    ) -> Result<Response<Self::StreamAggregatedResourcesStream>, Status> {
        let (headers, _, requests) = request.into_parts();
        let (responses, outgoing) = mpsc::channel(1);
        let subscriber = Subscriber {
            headers,
            requests,
            responses,
        };
        self.0.send(subscriber).await.unwrap();
        Ok(Response::new(outgoing.into()))
    }
}

async fn control_plane(address: SocketAddr) -> mpsc::Receiver<Subscriber> {
    let incoming = TcpListenerStream::new(TcpListener::bind(address).await.unwrap());
    let (sender, subscribers) = mpsc::channel(1);
    let service = AggregatedDiscoveryServiceServer::new(ControlPlane(sender));
    tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(service, incoming));
    subscribers
}

/// Returns the next stream and its first request.
async fn accept(subscribers: &mut mpsc::Receiver<Subscriber>) -> (Subscriber, DiscoveryRequest) {
    let subscriber = timeout(DEADLINE, subscribers.recv()).await;
    let mut subscriber = subscriber.unwrap().unwrap();
    let first = subscriber.next().await.unwrap();
    assert_eq!((&*first.type_url, &*first.version_info), (TYPE_URL, ""));
    (subscriber, first)
}

impl Subscriber {
    /// Returns the next request, or `None` at the end of the stream.
    async fn next(&mut self) -> Option<DiscoveryRequest> {
        timeout(DEADLINE, self.requests.next()).await.unwrap()?.ok()
    }

    /// Sends a version. Returns the version that the client has afterwards, and its error.
    async fn send(&mut self, version: &str, resources: Vec<Any>) -> Option<(String, String)> {
        let nonce = format!("nonce of {version}");
        let response = DiscoveryResponse {
            version_info: version.to_owned(),
            resources,
            type_url: TYPE_URL.to_owned(),
            nonce: nonce.clone(),
        };
        self.responses.send(Ok(response)).await.unwrap();
        let answer = self.next().await?;
        assert_eq!(
            (answer.response_nonce, &*answer.type_url),
            (nonce, TYPE_URL)
        );
        let error = answer.error_detail.unwrap_or_default().message;
        Some((answer.version_info, error))
    }

    async fn send_accepted(&mut self, version: &str, resources: Vec<Any>) {
        let accepted = Some((version.to_owned(), String::new()));
        assert_eq!(self.send(version, resources).await, accepted);
    }
}

fn rule(key: &str, unit: i32, requests_per_unit: u32) -> RateLimitDescriptor {
    RateLimitDescriptor {
        key: key.to_owned(),
        rate_limit: Some(RateLimitPolicy {
            unit,
            requests_per_unit,
            ..RateLimitPolicy::default()
        }),
        ..RateLimitDescriptor::default()
    }
}

fn resource(descriptors: Vec<RateLimitDescriptor>) -> Any {
    let config = RateLimitConfig {
        name: "listener".to_owned(),
        domain: "edge".to_owned(),
        descriptors,
    };
    Any {
        type_url: TYPE_URL.to_owned(),
        value: config.encode_to_vec(),
    }
}

fn tenants(requests_per_year: u32) -> Any {
    resource(vec![rule("tenant", 6, requests_per_year)])
}

fn like_envoy_gateway(address: SocketAddr) -> Server {
    Server::new("files: [are not read")
        .with("CONFIG_TYPE", "GRPC_XDS_SOTW")
        .with("CONFIG_GRPC_XDS_SERVER_URL", address)
        .with("CONFIG_GRPC_XDS_NODE_ID", "envoy-ratelimit")
        .with("RUNTIME_IGNOREDOTFILES", true)
        .with("REDIS_SOCKET_TYPE", "tcp")
        .with("PROMETHEUS_MAPPER_YAML", "/etc/statsd-exporter/conf.yaml")
}

#[tokio::test]
async fn good_limits_get_an_ack_and_bad_ones_a_nack() {
    let address = free_address();
    let mut subscribers = control_plane(address).await;
    let mut server = like_envoy_gateway(address);
    let envoy = EnvoyConfig::new(&[server.grpc]).start().await;
    server.spawn();
    let (mut stream, first) = accept(&mut subscribers).await;
    assert_eq!(first.node.unwrap().id, "envoy-ratelimit");
    assert!(
        TcpStream::connect(server.grpc).await.is_err(),
        "the start waits for limits"
    );
    stream.send_accepted("1", vec![tenants(2)]).await;
    server.listening().await;
    assert_eq!(envoy.statuses(3, "/", &TENANT).await, [200, 200, 429]);
    let with = |type_url: &str, value| Any {
        type_url: type_url.to_owned(),
        value,
    };
    for (version, resources, words) in [
        (
            "2",
            vec![resource(vec![rule("tenant", 0, 9)])],
            "'listener': invalid rate limit unit",
        ),
        ("3", vec![resource(vec![rule("", 1, 9)])], "empty key"),
        ("4", vec![tenants(9), tenants(9)], "duplicate domain 'edge'"),
        ("5", vec![with(TYPE_URL, vec![0xFF])], "failed to decode"),
        (
            "6",
            vec![with("cluster", Vec::new())],
            "has the type cluster",
        ),
    ] {
        let (kept, error) = stream.send(version, resources).await.unwrap();
        assert!(
            kept == "1" && error.contains(words),
            "{version}: {kept} {error}"
        );
    }
    assert_eq!(
        server.metric("ratelimit.service.config_load_error").await,
        5
    );
    assert_eq!(envoy.send("/", &TENANT).await.status, 429);
    stream.send_accepted("7", vec![tenants(5)]).await;
    assert_eq!(envoy.statuses(2, "/", &TENANT).await, [200, 429]);
    stream.send_accepted("8", Vec::new()).await;
    assert_eq!(envoy.send("/", &TENANT).await.status, 200);
    assert_eq!(envoy.errors().await, 0);
}

#[tokio::test]
async fn the_client_connects_again_and_keeps_its_limits() {
    let address = free_address();
    let server = like_envoy_gateway(address)
        .with("FORCE_START_WITHOUT_INITIAL_CONFIG", true)
        .with("CONFIG_GRPC_XDS_SERVER_CONNECT_RETRY_INTERVAL", "20ms")
        .with("XDS_CLIENT_BACKOFF_INITIAL_INTERVAL", "20ms")
        .with("XDS_CLIENT_MAX_MSG_SIZE_IN_BYTES", 1_000)
        .with("CONFIG_GRPC_XDS_NODE_METADATA", "zone=a,k=x=y")
        .with(
            "CONFIG_GRPC_XDS_CLIENT_ADDITIONAL_HEADERS",
            "Authorization:Bearer t,k:Zoë",
        );
    let server = server.start().await;
    let error = server.ask(request("tenant=a")).await.unwrap_err();
    assert_eq!(error.message(), "no rate limit configuration loaded");
    let has_failed = async || server.log().contains("cannot connect to the xDS server");
    until("a connection fails", has_failed).await;
    let mut subscribers = control_plane(address).await;
    let (mut stream, first) = accept(&mut subscribers).await;
    assert_eq!(stream.headers.get("authorization").unwrap(), "Bearer t");
    let beyond_ascii = stream.headers.get("k").unwrap();
    assert_eq!(beyond_ascii.as_encoded_bytes(), "Zoë".as_bytes());
    assert_eq!(
        first.node.unwrap().metadata.unwrap().fields["k"],
        "x=y".into()
    );
    stream.send_accepted("1", vec![tenants(9)]).await;
    assert_eq!(
        stream.send("2", vec![tenants(1); 20]).await,
        None,
        "too large"
    );
    let (mut stream, _) = accept(&mut subscribers).await;
    let response = server.ask(request("tenant=a")).await.unwrap();
    assert_eq!(response.statuses[0].limit_remaining, 8);
    stream.send_accepted("1", vec![tenants(9)]).await;
}

#[tokio::test]
async fn all_fields_arrive_over_mutual_tls() {
    let (plain, secure) = (free_address(), free_address());
    let mut subscribers = control_plane(plain).await;
    let authority = Authority::new();
    let (certificate, key) = authority.issue("envoy-gateway");
    let files = NamedClientFiles {
        certificate,
        key,
        ca: Some(authority.path()),
    };
    let clients = NamedClients::load(files, Some("ratelimit.test".to_owned())).unwrap();
    let listener = TcpListener::bind(secure).await.unwrap();
    tokio::spawn(async move {
        let stream = clients.accept(listener.accept().await?.0).await;
        let mut stream = stream.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        copy_bidirectional(&mut stream, &mut TcpStream::connect(plain).await?).await
    });
    let (certificate, key) = authority.issue("ratelimit.test");
    let mut server = like_envoy_gateway(secure)
        .with("RESPONSE_DYNAMIC_METADATA", true)
        .with("CONFIG_GRPC_XDS_SERVER_USE_TLS", true)
        .with(
            "CONFIG_GRPC_XDS_SERVER_TLS_CACERT",
            authority.path().display(),
        )
        .with("CONFIG_GRPC_XDS_SERVER_TLS_SAN", "envoy-gateway")
        .with("CONFIG_GRPC_XDS_CLIENT_TLS_CERT", certificate.display())
        .with("CONFIG_GRPC_XDS_CLIENT_TLS_KEY", key.display());
    server.spawn();
    let mut named = rule("named", 7, 1);
    named.rate_limit.as_mut().unwrap().name = "old".to_owned();
    let mut inner = rule("b", 6, 3);
    let replaces = &mut inner.rate_limit.as_mut().unwrap().replaces;
    replaces.push(RateLimitReplace {
        name: "old".to_owned(),
    });
    (inner.shadow_mode, inner.quota_mode, inner.detailed_metric) = (true, true, true);
    inner
        .metadata
        .get_or_insert_default()
        .fields
        .insert("m".to_owned(), 1.into());
    let mut outer = rule("a", 0, 0);
    outer.rate_limit.as_mut().unwrap().unlimited = true;
    (outer.value, outer.descriptors) = ("v".to_owned(), vec![inner]);
    let (mut stream, _) = accept(&mut subscribers).await;
    stream
        .send_accepted("1", vec![resource(vec![named, outer])])
        .await;
    server.listening().await;
    assert_eq!(
        http(server.debug, "/rlconfig", &[], "").await.unwrap().body,
        "edge.named: unit=WEEK requests_per_unit=1, shadow_mode: false, quota_mode: false\n\
         edge.a_v: unit=UNKNOWN requests_per_unit=0, shadow_mode: false, quota_mode: false\n\
         edge.a_v.b: unit=YEAR requests_per_unit=3, shadow_mode: true, quota_mode: true\n"
    );
    let response = server.ask(request("named=1 a=v,b=2")).await.unwrap();
    assert_eq!(response.statuses[0].current_limit, None);
    assert!(
        response
            .dynamic_metadata
            .unwrap()
            .fields
            .contains_key("metadata")
    );
    let hits = "ratelimit.service.rate_limit.edge.a_v.b_2.total_hits";
    assert_eq!(server.metric(hits).await, 1);
}

#[tokio::test]
async fn the_xds_server_may_have_a_unix_socket() {
    for (scheme, mark) in [("unix://", ""), ("unix-abstract:", "\0")] {
        let server = like_envoy_gateway(free_address());
        let path = server.directory().join("xds").display().to_string();
        let incoming =
            UnixListenerStream::new(UnixListener::bind(format!("{mark}{path}")).unwrap());
        let (sender, mut subscribers) = mpsc::channel(1);
        let service = AggregatedDiscoveryServiceServer::new(ControlPlane(sender));
        tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(service, incoming));
        let mut server = server.with("CONFIG_GRPC_XDS_SERVER_URL", format!("{scheme}{path}"));
        server.spawn();
        let (mut stream, _) = accept(&mut subscribers).await;
        until("the lack of limits is logged", async || {
            server.log().contains("has sent no valid ones")
        })
        .await;
        stream.send_accepted("1", vec![tenants(2)]).await;
    }
}
