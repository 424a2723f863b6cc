//! The connection to a daemon.

mod channel;

use std::{
    env,
    error::Error as StdError,
    io,
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    time::Duration,
};

use thiserror::Error;
use tokio::net::TcpStream;
use tonic::{
    Code, Status,
    transport::{self, Endpoint},
};
use weir_proto::{
    admin::{
        MAX_REPLY_BYTES,
        v1::{admin_client::AdminClient, requests_client::RequestsClient},
    },
    gate::{DEFAULT_STATE_DIR, SOCKET_NAME, socket_of_user},
    locks::{socket_beside, v1::locks_client::LocksClient},
};
use weir_tls::{
    Credentials, Expected, FleetSecret, Role, Security, TlsError, TlsFiles, explain, issue::Subject,
};

pub(crate) use self::channel::Channel;
use crate::{
    address::Address,
    cli::{Certificates, Cli},
};

/// Time limit for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Time limit for the check that precedes a connection over the network. After it the command goes on without.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// A client of one daemon, which answers for the fleet.
pub(crate) type Client = AdminClient<Channel>;

/// The reason of a failed request.
#[derive(Debug, Error)]
pub(crate) enum ClientError {
    /// The socket does not exist.
    #[error(
        "no daemon listens at {0}: there is no such socket; start weir-node or `weir gate`, or name a node with --address"
    )]
    NoSocket(Address),
    /// The same, but a gate runs without a node.
    #[error(
        "this gate has no fleet, which the command needs; run it on a host of a fleet, or name one with --address"
    )]
    OnlyGate,
    /// Only the local daemon keeps locks and registrations.
    #[error(
        "only the daemon of this host keeps its locks and registrations: --address has to be its socket, not {0}"
    )]
    NotLocal(Address),
    /// The user has no access to the socket.
    #[error("not allowed to use {0}; become root, or a member of the socket's group")]
    Forbidden(Address),
    /// No process listens there.
    #[error(
        "no daemon answers at {0}: the connection was refused; is weir-node running? Over the network its \
         port is that of `[grpc] listen`"
    )]
    Refused(Address),
    /// The connection failed for another reason.
    #[error("no daemon answers at {address}: {reason}")]
    Unreachable {
        /// The address.
        address: Address,
        /// The reason.
        reason: String,
    },
    /// The caller's role does not permit the request.
    #[error("not allowed: {0}")]
    NotPermitted(String),
    /// Options for TLS are missing.
    #[error(
        "{address} requires the fleet's secret: name its file with --secret-file. In a fleet with certificates of its \
         own, use all of --ca, --certificate and --key, or set WEIR_CA, WEIR_CERTIFICATE and WEIR_KEY; \
         `weir cert operator` creates one"
    )]
    NoCertificate {
        /// The address.
        address: Address,
    },
    /// The node speaks only TLS.
    #[error(
        "the node at {0} serves only callers that prove the fleet's secret: use --address https://{0} with \
         --secret-file, or with a certificate"
    )]
    PlainText(String),
    /// The secret file or a certificate file cannot be used.
    #[error("{0}")]
    Certificates(String),
    /// The daemon cannot handle the request now.
    #[error("{0}; no change was confirmed, try again in a moment")]
    Unavailable(String),
    /// The same for a command that changes nothing.
    #[error("{0}; try again in a moment")]
    Unanswered(String),
    /// The daemon accepted the connection, but did not answer.
    #[error(
        "the daemon did not answer in time; it may hang or wait for ZooKeeper, and may still perform the request"
    )]
    TimedOut,
    /// The connection has broken during the request, or the daemon lacks a reply itself.
    #[error("{0}")]
    Unfinished(String),
    /// The active policy is not the expected one.
    #[error("{0}; check the revision in force, then repeat the command")]
    Conflict(String),
    /// The daemon does not know the request.
    #[error(
        "the daemon does not know this command: it is older than this `weir`, or a gate without a fleet"
    )]
    Unknown,
    /// The server speaks HTTP, but not gRPC.
    #[error(
        "the server there is not a daemon's gRPC service, or a proxy answers for it: use the port \
         of `[grpc] listen`, 7946 in most fleets, not that of metrics"
    )]
    NotGrpc,
    /// Anything else.
    #[error("the daemon refused: {0}")]
    Other(String),
}

/// Connects to the daemon that the options name.
pub(crate) async fn connect(cli: &Cli) -> Result<Client, ClientError> {
    channel(cli, cli.timeout).await.map(admin_on)
}

/// Returns a client for a connection.
pub(crate) fn admin_on(channel: Channel) -> Client {
    AdminClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES)
}

/// Connects to the same daemon's service for requests files and API keys. `timeout` applies to each request.
pub(crate) async fn connect_to_requests(
    cli: &Cli,
    timeout: Duration,
) -> Result<RequestsClient<Channel>, ClientError> {
    let channel = channel(cli, timeout).await?;
    Ok(RequestsClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES))
}

/// Connects to the same daemon, for any of its services. Calls run in the region of `--region`.
pub(crate) async fn channel(cli: &Cli, timeout: Duration) -> Result<Channel, ClientError> {
    channel_at(cli, &cli.address, timeout).await
}

/// Does the same for the server at another address.
pub(crate) async fn channel_at(
    cli: &Cli,
    address: &Address,
    timeout: Duration,
) -> Result<Channel, ClientError> {
    let connection = dial(address, &cli.certificates, timeout).await?;
    let channel = Channel::new(connection, cli.responder.clone()).in_region(cli.region.as_deref());
    Ok(channel.on_member(cli.member.as_deref()))
}

async fn dial(
    address: &Address,
    certificates: &Certificates,
    timeout: Duration,
) -> Result<transport::Channel, ClientError> {
    let (url, security) = match address {
        Address::Socket(path) => (format!("unix:{}", path.display()), Security::Plain),
        Address::Http(url) => (url.clone(), Security::Plain),
        Address::Https(authority) => {
            let security = Security::Tls(certificates.credentials(address)?);
            (format!("http://{authority}"), security)
        }
    };
    let check = check_security(address, &url, &security);
    if let Ok(checked) = tokio::time::timeout(CHECK_TIMEOUT.min(timeout), check).await {
        checked?;
    }
    let endpoint = Endpoint::from_shared(url)
        .map_err(|error| unreachable(address, &error))?
        .connect_timeout(CONNECT_TIMEOUT.min(timeout))
        .timeout(timeout);
    weir_tls::connect(&endpoint, &security, Expected::AnyNode)
        .await
        .map_err(|error| not_connected(address, &error).or_only_gate(address))
}

/// Returns an error if a node refuses the scheme or the certificate. A call would report only a broken connection. Other
/// failures are left to that call.
async fn check_security(
    address: &Address,
    url: &str,
    security: &Security,
) -> Result<(), ClientError> {
    let Some(authority) = url.strip_prefix("http://") else {
        return Ok(());
    };
    let Ok(stream) = TcpStream::connect(authority).await else {
        return Ok(());
    };
    if security.is_authenticated() {
        let probed = weir_tls::probe(stream, security, Expected::AnyNode).await;
        return probed.map_err(|error| unreachable(address, &error));
    }
    match weir_tls::requires_tls(stream).await {
        true => Err(ClientError::PlainText(authority.to_owned())),
        false => Ok(()),
    }
}

/// Connects to the service of locks of the local daemon, whose socket is beside the one for operators.
pub(crate) async fn connect_to_locks(
    address: &Address,
    timeout: Duration,
) -> Result<LocksClient<transport::Channel>, ClientError> {
    connect_beside(address, socket_beside, timeout)
        .await
        .map(LocksClient::new)
}

/// Connects to another socket of the local daemon, whose path follows from that of the operators' socket.
pub(crate) async fn connect_beside(
    address: &Address,
    socket_beside: fn(&Path) -> PathBuf,
    timeout: Duration,
) -> Result<transport::Channel, ClientError> {
    let Address::Socket(path) = address else {
        return Err(ClientError::NotLocal(address.clone()));
    };
    let node = address;
    let beside = socket_beside(path);
    // A container may have only the socket that it needs, and name that one.
    let is_named = !beside.exists() && path.ends_with(socket_beside(Path::new("node.sock")));
    let address = Address::Socket(if is_named { path.clone() } else { beside });
    let endpoint = Endpoint::from_shared(format!("unix:{address}"))
        .map_err(|error| unreachable(&address, &error))?
        .connect_timeout(CONNECT_TIMEOUT.min(timeout))
        .timeout(timeout);
    weir_tls::connect(&endpoint, &Security::Plain, Expected::AnyNode)
        .await
        .map_err(|error| not_connected(&address, &error).or_only_gate(node))
}

fn not_connected(address: &Address, error: &transport::Error) -> ClientError {
    let mut cause: Option<&(dyn StdError + 'static)> = Some(error);
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return match error.kind() {
                io::ErrorKind::NotFound => ClientError::NoSocket(address.clone()),
                io::ErrorKind::PermissionDenied => ClientError::Forbidden(address.clone()),
                io::ErrorKind::ConnectionRefused => ClientError::Refused(address.clone()),
                _ => unreachable(address, error),
            };
        }
        cause = error.source();
    }
    unreachable(address, error)
}

fn unreachable(address: &Address, error: &(dyn StdError + 'static)) -> ClientError {
    ClientError::Unreachable {
        address: address.clone(),
        reason: explain(error),
    }
}

impl ClientError {
    /// Tells a host where nothing runs from one with a standalone gate.
    fn or_only_gate(self, node: &Address) -> Self {
        match self {
            Self::NoSocket(_) if gate_without_node(node).is_some() => Self::OnlyGate,
            other => other,
        }
    }
}

/// Returns the reason why a part of a command's output is unknown, without the advice for changes.
pub(crate) fn cause(error: &anyhow::Error) -> String {
    match error.downcast_ref() {
        Some(ClientError::Unavailable(reason)) => reason.clone(),
        Some(ClientError::TimedOut) => "the daemon did not answer in time".to_owned(),
        _ => format!("{error:#}"),
    }
}

/// Keeps only the text, which contains that of the error's source.
impl From<TlsError> for ClientError {
    fn from(error: TlsError) -> Self {
        Self::Certificates(error.to_string())
    }
}

impl From<Status> for ClientError {
    fn from(status: Status) -> Self {
        let message = status.message().to_owned();
        match status.code() {
            // From `infer_grpc_status` in tonic: an answer without a gRPC status.
            _ if message.contains("mapped from HTTP status code") => Self::NotGrpc,
            Code::Cancelled => Self::TimedOut,
            Code::DeadlineExceeded | Code::Unknown if status.source().is_none() => {
                Self::Unfinished(message)
            }
            // Only a failure of the connection has a source.
            _ if status.source().is_some() => {
                Self::Unfinished(format!("the connection to the daemon broke: {message}"))
            }
            Code::Unavailable => Self::Unavailable(message),
            Code::Aborted => Self::Conflict(message),
            Code::Unimplemented => Self::Unknown,
            Code::PermissionDenied => Self::NotPermitted(message),
            _ => Self::Other(message),
        }
    }
}

impl Certificates {
    /// Returns the named certificate, or else one that is derived from the secret.
    fn credentials(&self, address: &Address) -> Result<Credentials, ClientError> {
        if let Some(files) = self.files() {
            return Ok(Credentials::load(files)?);
        }
        let is_incomplete = self.ca.is_some() || self.certificate.is_some() || self.key.is_some();
        let secret = match is_incomplete {
            true => None,
            false => FleetSecret::find(self.secret_file.as_deref())?,
        };
        let secret = secret.ok_or_else(|| ClientError::NoCertificate {
            address: address.clone(),
        })?;
        let operator = Subject::Operator(Role::Operate);
        Ok(Credentials::derive(
            &secret,
            operator,
            FleetSecret::OPERATOR,
        )?)
    }

    /// Returns the files; `None` unless all are set.
    fn files(&self) -> Option<TlsFiles> {
        Some(TlsFiles {
            ca: Some(self.ca.clone()?),
            certificate: self.certificate.clone()?,
            key: self.key.clone()?,
        })
    }
}

/// Returns the socket of this user's `weir gate` or of the service, if that runs and the default socket of a node does
/// not exist.
pub(crate) fn gate_without_node(address: &Address) -> Option<Address> {
    let Address::Socket(node) = address else {
        return None;
    };
    let is_default = Address::DEFAULT.parse().as_ref() == Ok(address);
    if !is_default || node.exists() {
        return None;
    }
    let of_service = Path::new(DEFAULT_STATE_DIR).join(SOCKET_NAME);
    let mut sockets = socket_of_user(|name| env::var_os(name))
        .into_iter()
        .chain([of_service]);
    sockets
        .find(|socket| UnixStream::connect(socket).is_ok())
        .map(Address::Socket)
}
