//! Registers local services in ZooKeeper.

use std::time::Duration;

use tonic::{Request, Response, Status};
use weir_coord::registry::{RegisterError, Registrar, Registration};
use weir_model::requests::{RegistryFormat, Service, Source};
use weir_proto::{
    MAX_MESSAGE_BYTES,
    registration::{
        MAX_LIFETIME,
        v1::{
            self,
            registration_server::{self, RegistrationServer},
        },
    },
};

use crate::requests::{DocumentWatch, services_of};

/// The directory in which Spring Cloud and Dubbo look by default.
const DEFAULT_BASE: &str = "/services";
/// Longest name of a service.
const MAX_NAME_BYTES: usize = 100;

/// The gRPC service.
#[derive(Debug)]
pub struct RegistrationService {
    registrar: Registrar,
    document: DocumentWatch,
    /// The default host of registrations.
    host: String,
}

impl RegistrationService {
    /// Creates the server. `advertise` is the node's own `host:port`.
    #[must_use]
    pub fn server(
        registrar: Registrar,
        document: DocumentWatch,
        advertise: &str,
    ) -> RegistrationServer<Self> {
        let host = advertise.rsplit_once(':').unwrap_or_default().0.to_owned();
        RegistrationServer::new(Self {
            registrar,
            document,
            host,
        })
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[tonic::async_trait]
impl registration_server::Registration for RegistrationService {
    async fn register(
        &self,
        request: Request<v1::RegisterRequest>,
    ) -> Result<Response<v1::RegisterReply>, Status> {
        let v1::RegisterRequest {
            name,
            host,
            port,
            lifetime_ms,
        } = request.into_inner();
        let lifetime = Duration::from_millis(lifetime_ms);
        if lifetime > MAX_LIFETIME {
            return Err(Status::invalid_argument("a lifetime is at most a day"));
        }
        let directory = directory_of(&name, services_of(&self.document.borrow()));
        let mut registration = Registration {
            directory: directory.map_err(Status::invalid_argument)?,
            host: if host.is_empty() {
                self.host.clone()
            } else {
                host
            },
            port: port
                .try_into()
                .map_err(|_| Status::invalid_argument("a port is at most 65535"))?,
        };
        let registered = self.registrar.register(&mut registration, lifetime).await;
        registered.map_err(|error| match error {
            RegisterError::Unreachable { .. } => Status::invalid_argument(error.to_string()),
            RegisterError::TooMany => Status::resource_exhausted(error.to_string()),
            RegisterError::Refused(_) => Status::permission_denied(error.to_string()),
            RegisterError::Pending => Status::unavailable(error.to_string()),
        })?;
        Ok(Response::new(v1::RegisterReply {
            path: registration.path(),
            host: registration.host,
        }))
    }
}

/// Returns the directory of a service: that of its registry in the policy, or else the default one.
fn directory_of(name: &str, services: &[Service]) -> Result<String, String> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if !(1..=MAX_NAME_BYTES).contains(&name.len())
        || !name.bytes().all(is_legal)
        || name.starts_with('.')
    {
        return Err(format!(
            "a service's name has 1 to {MAX_NAME_BYTES} letters, digits, `.`, `_` and `-`, and does not begin with `.`"
        ));
    }
    let service = services.iter().find(|service| service.name == name);
    match service.map(|service| &service.source) {
        Some(Source::Registry(registry)) if registry.format == RegistryFormat::Curator => {
            Ok(registry.path.clone())
        }
        Some(Source::Registry(_)) => Err(format!(
            "the registry of \"{name}\" has Dubbo's format; registrations need format = \"curator\""
        )),
        _ => Ok(format!("{DEFAULT_BASE}/{name}")),
    }
}
