//! Server reflection on the gRPC port.

use futures::{Stream, StreamExt as _, stream};
use nix::sys::signal::Signal;
use prost::Message as _;
use prost_types::{FileDescriptorProto, field_descriptor_proto::Type};
use tokio::time::timeout;
use tonic::{Code, Request, Status, Streaming, client::Grpc};
use tonic_prost::ProstCodec;
use weir_ratelimit::wire::reflection::{
    ServerReflectionRequest, ServerReflectionResponse, server_reflection_request::MessageRequest,
    server_reflection_response::MessageResponse,
};

use super::support::{DEADLINE, Server, limits};

const SERVICE: &str = "envoy.service.ratelimit.v3.RateLimitService";

/// A call that the client keeps open after its requests.
struct Call(Streaming<ServerReflectionResponse>);

impl Call {
    async fn start(server: &Server, version: &str, requests: Vec<MessageRequest>) -> Self {
        let mut client = Grpc::new(server.channel().await);
        client.ready().await.unwrap();
        let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        let requests = Request::new(endless(requests));
        let call = client.streaming(requests, path.parse().unwrap(), ProstCodec::default());
        Self(call.await.unwrap().into_inner())
    }

    async fn next(&mut self) -> Result<MessageResponse, Status> {
        let response = timeout(DEADLINE, self.0.message()).await.unwrap()?;
        Ok(response.unwrap().message_response.unwrap())
    }

    async fn files(&mut self) -> Vec<FileDescriptorProto> {
        let MessageResponse::FileDescriptorResponse(found) = self.next().await.unwrap() else {
            panic!("expected files");
        };
        let files = found.file_descriptor_proto.iter();
        files
            .map(|file| FileDescriptorProto::decode(&**file).unwrap())
            .collect()
    }
}

fn endless(requests: Vec<MessageRequest>) -> impl Stream<Item = ServerReflectionRequest> {
    let requests = stream::iter(requests).chain(stream::pending());
    requests.map(|request| ServerReflectionRequest {
        host: String::new(),
        message_request: Some(request),
    })
}

async fn server() -> Server {
    Server::new(&limits("- {key: k, <9>}")).start().await
}

fn symbol(name: &str) -> MessageRequest {
    MessageRequest::FileContainingSymbol(name.to_owned())
}

#[tokio::test]
async fn both_versions_list_and_describe_all_services() {
    let server = server().await;
    let services = [
        SERVICE,
        "grpc.health.v1.Health",
        "grpc.reflection.v1.ServerReflection",
        "grpc.reflection.v1alpha.ServerReflection",
    ];
    for version in ["v1", "v1alpha"] {
        let mut requests = vec![
            symbol("envoy.Unknown"),
            MessageRequest::ListServices(String::new()),
        ];
        requests.extend(services.map(symbol));
        let mut call = Call::start(&server, version, requests).await;
        let MessageResponse::ErrorResponse(error) = call.next().await.unwrap() else {
            panic!("expected an error");
        };
        assert_eq!(Code::from(error.error_code), Code::NotFound);
        let MessageResponse::ListServicesResponse(list) = call.next().await.unwrap() else {
            panic!("expected services");
        };
        assert!(list.service.iter().map(|found| &found.name).eq(services));
        for service in services {
            let files = call.files().await;
            let (file, imports) = files.split_first().unwrap();
            assert_eq!(
                format!("{}.{}", file.package(), file.service[0].name()),
                service
            );
            assert!(
                imports
                    .iter()
                    .map(FileDescriptorProto::name)
                    .eq(&file.dependency)
            );
        }
    }
}

#[tokio::test]
async fn values_are_described_as_text_and_units_as_names() {
    let server = server().await;
    let method = symbol(&format!("{SERVICE}.ShouldRateLimit"));
    let files = Call::start(&server, "v1", vec![method]).await.files().await;
    let message = |name| {
        files[0]
            .message_type
            .iter()
            .find(|message| message.name() == name)
            .unwrap()
    };
    assert_eq!(message("Entry").field[1].r#type(), Type::String);
    for message in ["Override", "RateLimit"].map(message) {
        assert_eq!(message.field[1].r#type(), Type::Enum);
        assert_eq!(message.enum_type[0].value[7].name(), "WEEK");
    }
}

#[tokio::test]
async fn a_call_ends_at_its_bound_and_when_the_server_stops() {
    let mut server = server().await;
    for requests in [
        vec![symbol(SERVICE); 100],
        vec![symbol(&"x".repeat(70_000))],
    ] {
        let mut call = Call::start(&server, "v1", requests).await;
        let status = loop {
            if let Err(status) = call.next().await {
                break status;
            }
        };
        assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    }
    let mut call = Call::start(&server, "v1", Vec::new()).await;
    server.signal(Signal::SIGTERM);
    assert_eq!(
        call.next().await.unwrap_err().message(),
        "the server is stopping"
    );
}
