//! Server reflection, which lets clients such as `grpcurl` work without `.proto` files.

use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use h2::{SendStream, server::SendResponse};
use http::HeaderMap;
use prost::DecodeError;
use tonic::{Code, Status};
use weir_serving::listen::Closing;

use super::{Body, PREFIX_BYTES, begin, finish, framed, schema::Schema, unframed};
use crate::{
    service::Service,
    wire::reflection::{
        ErrorResponse, ExtensionNumberResponse, FileDescriptorResponse, ListServiceResponse,
        ServerReflectionRequest, ServerReflectionResponse, ServiceResponse,
        server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
    },
};

pub(super) const V1: &str = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
pub(super) const V1_ALPHA: &str = "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo";

/// Maximum size of all requests and responses of a call, about ten times the schema. Beyond it the call
/// fails, so that responses cannot pile up for a client that does not read them.
const MAX_CALL_BYTES: usize = 64 << 10;

static SCHEMA: LazyLock<Result<Schema, DecodeError>> = LazyLock::new(Schema::load);

/// Responds to each request of a call, until the client ends it or the port closes.
pub(super) async fn serve(
    body: Body<'_>,
    mut respond: SendResponse<Bytes>,
    service: &Service,
    closing: &Closing,
) -> Result<(), h2::Error> {
    let mut stream = begin(&mut respond, service)?;
    let ended = tokio::select! {
        ended = respond_to_all(body, &mut stream) => ended,
        () = closing.clone().begun() => Err(Status::unavailable("the server is stopping")),
    };
    let Err(status) = ended else {
        return finish(stream);
    };
    let mut trailers = HeaderMap::new();
    // The message is percent-encoded, so it is always a valid header.
    let _ = status.add_header(&mut trailers);
    stream.send_trailers(trailers)
}

async fn respond_to_all(mut body: Body<'_>, stream: &mut SendStream<Bytes>) -> Result<(), Status> {
    let schema = SCHEMA
        .as_ref()
        .map_err(|error| Status::internal(error.to_string()))?;
    let cancelled = |error: h2::Error| Status::cancelled(error.to_string());
    let mut left = MAX_CALL_BYTES;
    let mut unread = BytesMut::new();
    while let Some(chunk) = body.stream.data().await {
        let chunk = chunk.map_err(cancelled)?;
        left = left.checked_sub(chunk.len()).ok_or_else(too_long)?;
        body.free_window(chunk.len())?;
        unread.extend_from_slice(&chunk);
        while let Some(frame) = split_frame(&mut unread) {
            let response = framed(&response(schema, unframed(frame)?));
            left = left.checked_sub(response.len()).ok_or_else(too_long)?;
            stream.send_data(response, false).map_err(cancelled)?;
        }
    }
    if !unread.is_empty() {
        return Err(Status::internal("the last request is incomplete"));
    }
    Ok(())
}

fn too_long() -> Status {
    Status::resource_exhausted(format!(
        "a reflection call may exchange at most {MAX_CALL_BYTES} bytes; start a new call"
    ))
}

/// Removes the first message with its prefix, if it is complete.
fn split_frame(unread: &mut BytesMut) -> Option<Bytes> {
    let ([_, length @ ..], rest) = unread.split_first_chunk::<PREFIX_BYTES>()?;
    let length = u32::from_be_bytes(*length) as usize;
    (length <= rest.len()).then(|| unread.split_to(PREFIX_BYTES + length).freeze())
}

fn response(schema: &Schema, request: ServerReflectionRequest) -> ServerReflectionResponse {
    let error = |code: Code, message: &str| {
        MessageResponse::ErrorResponse(ErrorResponse {
            error_code: code.into(),
            error_message: message.to_owned(),
        })
    };
    let message = match &request.message_request {
        Some(wanted) => look_up(schema, wanted)
            .unwrap_or_else(|| error(Code::NotFound, "unknown file, symbol or extension")),
        None => error(Code::InvalidArgument, "the request is empty"),
    };
    ServerReflectionResponse {
        valid_host: request.host.clone(),
        original_request: Some(request),
        message_response: Some(message),
    }
}

fn look_up(schema: &Schema, wanted: &MessageRequest) -> Option<MessageResponse> {
    let with_imports = |file| {
        MessageResponse::FileDescriptorResponse(FileDescriptorResponse {
            file_descriptor_proto: schema.encode_with_imports(file),
        })
    };
    match wanted {
        MessageRequest::FileByFilename(name) => schema.file(name).map(with_imports),
        MessageRequest::FileContainingSymbol(symbol) => schema.file_with(symbol).map(with_imports),
        // No message has extensions.
        MessageRequest::FileContainingExtension(_) => None,
        MessageRequest::AllExtensionNumbersOfType(name) => schema.file_with(name).map(|_| {
            MessageResponse::AllExtensionNumbersResponse(ExtensionNumberResponse {
                base_type_name: name.clone(),
                extension_number: Vec::new(),
            })
        }),
        MessageRequest::ListServices(_) => {
            let services = schema.services().map(|name| ServiceResponse { name });
            Some(MessageResponse::ListServicesResponse(ListServiceResponse {
                service: services.collect(),
            }))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_found_wherever_the_stream_is_cut() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let frames = [(); 5].map(|()| framed(&"x".repeat(random.usize(..20))));
            let mut unread = BytesMut::new();
            let mut found = Vec::new();
            for chunk in frames.concat().chunks(random.usize(1..40)) {
                unread.extend_from_slice(chunk);
                found.extend(std::iter::from_fn(|| split_frame(&mut unread)));
            }
            assert_eq!(found, frames, "seed {seed}");
        }
    }
}
