//! The server's side: accepted connections, within limits.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{sleep, timeout},
};
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;
use tracing::{debug, warn};

use crate::{
    Credentials, Identity, Security, credentials::ALPN_REGION, explain, refusal_log::Refusals,
    subject,
};

/// Maximum number of open connections. New ones beyond it wait unaccepted, and clients retry.
pub const MAX_CONNECTIONS: usize = 4_096;
/// Maximum number of open connections with one certificate. A new one beyond it is closed. A node
/// needs one for the stream to its leader, and one for requests that it forwards.
pub const MAX_CONNECTIONS_PER_CERTIFICATE: usize = 64;
/// Maximum number of connections from one address in the handshake. A new one beyond it is closed.
pub const MAX_HANDSHAKES_PER_ADDRESS: usize = 64;
/// Time limit for the handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// Capacity for connections that wait for the server. Beyond it no connection is accepted.
const READY_CAPACITY: usize = 64;
/// The pause after a failed accept, usually because file descriptors are used up.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The first byte of a handshake of TLS. HTTP/2 in plain text begins with `PRI`.
const HANDSHAKE_RECORD: u8 = 22;

/// Limits for connections.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Default: [`MAX_CONNECTIONS`].
    pub connections: usize,
    /// Default: [`MAX_CONNECTIONS_PER_CERTIFICATE`].
    pub per_certificate: usize,
    /// Default: [`MAX_HANDSHAKES_PER_ADDRESS`].
    pub handshakes_per_address: usize,
    /// Default: [`HANDSHAKE_TIMEOUT`].
    pub handshake: Duration,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            connections: MAX_CONNECTIONS,
            per_certificate: MAX_CONNECTIONS_PER_CERTIFICATE,
            handshakes_per_address: MAX_HANDSHAKES_PER_ADDRESS,
            handshake: HANDSHAKE_TIMEOUT,
        }
    }
}

/// The other end of a connection. Every request has it as an extension.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its address.
    pub address: SocketAddr,
    /// The identity in its certificate; `None` in plain text, and on servers that expect no
    /// identities.
    pub identity: Option<Identity>,
    /// The name in its certificate, for display.
    pub name: Option<Arc<str>>,
}

/// One accepted connection.
#[derive(Debug)]
pub struct Connection {
    stream: Transport,
    peer: Peer,
    _slot: OwnedSemaphorePermit,
    _permit: Option<ConnectionPermit<Vec<u8>>>,
}

#[derive(Debug)]
enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// Returns the connections of peers, for `serve_with_incoming`. Call it within a tokio runtime. It
/// ends when the stream is dropped.
///
/// Disables Nagle's algorithm: TCP would otherwise hold back a small message until the previous one
/// is acknowledged, which takes up to 40 ms, or half a tick for each round of proposals. tonic's
/// own setting does not apply to connections that are passed to it.
#[must_use]
pub fn accept(
    listener: TcpListener,
    security: Security,
    bounds: Bounds,
) -> ReceiverStream<io::Result<Connection>> {
    let (ready, connections) = mpsc::channel(READY_CAPACITY);
    let acceptor = Acceptor {
        security,
        bounds,
        slots: Arc::new(Semaphore::new(bounds.connections)),
        handshakes: ConnectionCounts::default(),
        certificates: ConnectionCounts::default(),
        ready: ready.clone(),
        refusals: Refusals::default(),
    };
    tokio::spawn(async move {
        tokio::select! {
            () = ready.closed() => {}
            () = acceptor.run(listener) => {}
        }
    });
    ReceiverStream::new(connections)
}

#[derive(Clone)]
struct Acceptor {
    security: Security,
    bounds: Bounds,
    slots: Arc<Semaphore>,
    handshakes: ConnectionCounts<IpAddr>,
    certificates: ConnectionCounts<Vec<u8>>,
    ready: mpsc::Sender<io::Result<Connection>>,
    refusals: Refusals,
}

impl Acceptor {
    async fn run(self, listener: TcpListener) {
        loop {
            let Ok(slot) = self.slots.clone().acquire_owned().await else {
                return;
            };
            let accepted = listener.accept().await;
            let accepted = accepted.and_then(|(stream, address)| {
                stream.set_nodelay(true)?;
                Ok((stream, address))
            });
            match accepted {
                Ok((stream, address)) => self.handshake(stream, address, slot).await,
                Err(error) => {
                    warn!(%error, "could not accept a connection");
                    sleep(ACCEPT_RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn handshake(&self, stream: TcpStream, address: SocketAddr, slot: OwnedSemaphorePermit) {
        let Some(credentials) = self.security.credentials().cloned() else {
            return self
                .accept_anonymous(Transport::Plain(stream), address, slot)
                .await;
        };
        let max_handshakes = self.bounds.handshakes_per_address;
        let Some(permit) = self.handshakes.take(address.ip(), max_handshakes) else {
            debug!(%address, "closed: too many connections of this address are in the handshake");
            return;
        };
        let this = self.clone();
        tokio::spawn(async move {
            let _permit = permit;
            let handshake = timeout(this.bounds.handshake, this.transport(stream, &credentials));
            match handshake.await {
                Ok(Ok(Transport::Tls(stream))) if credentials.has_identities() => {
                    let is_gate = credentials.identity().gate.is_some();
                    this.accept_authenticated(*stream, address, slot, is_gate)
                        .await
                }
                Ok(Ok(stream)) => this.accept_anonymous(stream, address, slot).await,
                Ok(Err(error)) => this.log_refusal(address, &credentials.explained(error)),
                Err(_) => debug!(%address, "closed: no certificate within the handshake timeout"),
            }
        });
    }

    /// Makes the handshake, unless TLS is optional and the client begins in plain text.
    async fn transport(
        &self,
        stream: TcpStream,
        credentials: &Credentials,
    ) -> io::Result<Transport> {
        if !self.security.is_authenticated() {
            let mut first = [0];
            stream.peek(&mut first).await?;
            if first != [HANDSHAKE_RECORD] {
                return Ok(Transport::Plain(stream));
            }
        }
        let stream = credentials.acceptor().accept(stream).await?;
        Ok(Transport::Tls(Box::new(stream)))
    }

    /// Logs the reason of a refusal. Warnings are limited, so that a persistent client cannot fill
    /// the log. A client that has given up by itself gets none.
    fn log_refusal(&self, address: SocketAddr, error: &io::Error) {
        let reason = explain(error);
        if error.kind() != io::ErrorKind::UnexpectedEof && self.refusals.is_due() {
            warn!(%address, reason, "refused a connection");
        } else {
            debug!(%address, reason, "refused a connection");
        }
    }

    async fn accept_anonymous(
        &self,
        stream: Transport,
        address: SocketAddr,
        slot: OwnedSemaphorePermit,
    ) {
        let connection = Connection {
            stream,
            peer: Peer {
                address,
                identity: None,
                name: None,
            },
            _slot: slot,
            _permit: None,
        };
        let _ = self.ready.send(Ok(connection)).await;
    }

    /// Accepts a connection with a valid certificate if the certificate names an identity of Weir, and
    /// both ends or neither are gates.
    async fn accept_authenticated(
        &self,
        stream: TlsStream<TcpStream>,
        address: SocketAddr,
        slot: OwnedSemaphorePermit,
        is_gate: bool,
    ) {
        let shown = stream.get_ref().1.peer_certificates();
        let Some(certificate) = shown.and_then(<[_]>::first) else {
            return;
        };
        let name = subject::common_name(certificate).map(Arc::from);
        let identity = match Identity::of(certificate) {
            Ok(identity) if identity.gate.is_some() == is_gate => identity,
            found => return self.refusals.log_foreign(address, name.as_deref(), found),
        };
        let most = self.bounds.per_certificate;
        let Some(permit) = self.certificates.take(certificate.to_vec(), most) else {
            warn!(%address, ?identity, most, "closed: too many connections with one certificate");
            return;
        };
        let connection = Connection {
            stream: Transport::Tls(Box::new(stream)),
            peer: Peer {
                address,
                identity: Some(identity),
                name,
            },
            _slot: slot,
            _permit: Some(permit),
        };
        let _ = self.ready.send(Ok(connection)).await;
    }
}

/// Counts the connections of each key.
#[derive(Clone, Debug)]
struct ConnectionCounts<K: Ord> {
    taken: Arc<Mutex<BTreeMap<K, usize>>>,
}

impl<K: Ord> Default for ConnectionCounts<K> {
    fn default() -> Self {
        let taken = Arc::default();
        Self { taken }
    }
}

/// Counts as one connection until it is dropped.
#[derive(Debug)]
struct ConnectionPermit<K: Ord> {
    counts: Arc<Mutex<BTreeMap<K, usize>>>,
    key: K,
}

impl<K: Ord + Clone> ConnectionCounts<K> {
    /// Returns `None` if the limit is reached.
    fn take(&self, key: K, most: usize) -> Option<ConnectionPermit<K>> {
        let mut taken = lock(&self.taken);
        let count = taken.entry(key.clone()).or_default();
        if *count >= most {
            return None;
        }
        *count += 1;
        let counts = self.taken.clone();
        Some(ConnectionPermit { counts, key })
    }
}

impl<K: Ord> Drop for ConnectionPermit<K> {
    fn drop(&mut self) {
        let mut taken = lock(&self.counts);
        if let Some(count) = taken.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                taken.remove(&self.key);
            }
        }
    }
}

fn lock<K: Ord>(
    taken: &Mutex<BTreeMap<K, usize>>,
) -> std::sync::MutexGuard<'_, BTreeMap<K, usize>> {
    // Every critical section only changes a counter.
    taken.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Connection {
    /// Returns the other end of the connection.
    #[must_use]
    pub const fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Returns true if the client has dialled with [`Expected::OtherRegion`](crate::Expected::OtherRegion). Any client
    /// can do so, and must get no permission for it.
    #[must_use]
    pub fn is_between_regions(&self) -> bool {
        matches!(&self.stream, Transport::Tls(stream) if stream.get_ref().1.alpn_protocol() == Some(ALPN_REGION))
    }
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Transport::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Transport::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut self.stream {
            Transport::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Transport::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut self.stream {
            Transport::Plain(stream) => Pin::new(stream).poll_write_vectored(context, bytes),
            Transport::Tls(stream) => Pin::new(stream).poll_write_vectored(context, bytes),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match &self.stream {
            Transport::Plain(stream) => stream.is_write_vectored(),
            Transport::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Transport::Plain(stream) => Pin::new(stream).poll_flush(context),
            Transport::Tls(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Transport::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Transport::Tls(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rustls::pki_types::pem::PemObject as _;
    use tokio::io::AsyncReadExt as _;
    use tokio_stream::StreamExt as _;
    use tonic::transport::Endpoint;
    use weir_model::NodeId;

    use super::*;
    use crate::{
        Credentials, Expected, TlsFiles, connect,
        issue::{Authority, Subject},
    };

    const DAY: Duration = Duration::from_secs(86_400);
    const NODE: NodeId = NodeId::from_u128(1);
    /// Longer than any test.
    const NEVER: Duration = Duration::from_secs(3_600);

    fn node() -> Security {
        let authority = Authority::create(DAY * 2).expect("an authority");
        holder(&authority, Subject::Node(NODE))
    }

    fn holder(authority: &Authority, subject: Subject) -> Security {
        let issued = authority.issue(subject, "node", DAY);
        let issued = issued.expect("a certificate");
        let directory = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| {
            let path = directory.path().join(name);
            fs::write(&path, text).expect("written");
            path
        };
        let files = TlsFiles {
            ca: Some(write("ca.pem", authority.certificate())),
            certificate: write("node.pem", &issued.certificate),
            key: write("node.key", &issued.key),
        };
        Security::Tls(Credentials::load(files).expect("valid files"))
    }

    async fn bound() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address");
        (listener, address)
    }

    /// Waits until the other side has closed the connection.
    async fn closed(mut stream: TcpStream) {
        let mut rest = Vec::new();
        // This is an end or a reset.
        let _ = stream.read_to_end(&mut rest).await;
        assert!(
            rest.is_empty(),
            "the server sends nothing before the handshake"
        );
    }

    #[tokio::test]
    async fn small_messages_are_sent_without_delay() {
        let (listener, address) = bound().await;
        let mut accepted = accept(listener, Security::Plain, Bounds::default());
        let _peer = TcpStream::connect(address).await.expect("a connection");
        let connection = accepted.next().await.expect("the accepted connection");
        let connection = connection.expect("accepted");
        assert!(connection.peer.identity.is_none());
        let Transport::Plain(stream) = &connection.stream else {
            panic!("TLS is off");
        };
        assert!(stream.nodelay().expect("its option"));
    }

    #[tokio::test]
    async fn a_connection_without_a_certificate_is_closed() {
        let (listener, address) = bound().await;
        let bounds = Bounds {
            handshake: Duration::from_millis(1),
            ..Bounds::default()
        };
        let _accepted = accept(listener, node(), bounds);
        closed(TcpStream::connect(address).await.expect("a connection")).await;
    }

    #[tokio::test]
    async fn one_address_cannot_block_others() {
        let (listener, address) = bound().await;
        let bounds = Bounds {
            handshakes_per_address: 3,
            handshake: NEVER,
            ..Bounds::default()
        };
        let _accepted = accept(listener, node(), bounds);
        let mut silent = Vec::new();
        for _ in 0..3 {
            silent.push(TcpStream::connect(address).await.expect("a connection"));
        }
        closed(TcpStream::connect(address).await.expect("one too many")).await;
    }

    #[tokio::test]
    async fn connections_with_one_certificate_are_limited() {
        let (listener, address) = bound().await;
        let bounds = Bounds {
            per_certificate: 2,
            ..Bounds::default()
        };
        let security = node();
        let mut accepted = accept(listener, security.clone(), bounds);
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a URL");
        let mut connections = Vec::new();
        for _ in 0..2 {
            let channel = connect(&endpoint, &security, Expected::Node(NODE)).await;
            let connection = accepted.next().await.expect("one more");
            let connection = connection.expect("accepted");
            let identity = connection
                .peer
                .identity
                .expect("the certificate names an identity");
            assert_eq!(identity.node, Some(NODE));
            connections.push((channel.expect("connected"), connection));
        }
        // The third is closed after its handshake. Once another one ends, there is room again.
        let Security::Tls(credentials) = &security else {
            panic!("it is TLS");
        };
        let third = TcpStream::connect(address).await.expect("a connection");
        let connector = credentials
            .connector(Expected::AnyNode)
            .expect("a connector");
        let name = rustls::pki_types::ServerName::try_from("weir").expect("a name");
        let third = connector.connect(name, third).await;
        let mut third = third.expect("the client's side of the handshake ends first");
        let mut rest = Vec::new();
        let _ = third.read_to_end(&mut rest).await;
        connections.pop();
        let again = connect(&endpoint, &security, Expected::Node(NODE)).await;
        assert!(again.is_ok(), "{again:?}");
        assert!(accepted.next().await.is_some());
    }

    #[tokio::test]
    async fn gates_accept_only_gates_and_nodes_accept_none() {
        let authority = Authority::create(DAY * 2).expect("an authority");
        let [node, gate] = [Subject::Node, Subject::Gate].map(|of| holder(&authority, of(NODE)));
        for (own, foreign) in [(&node, &gate), (&gate, &node)] {
            let (listener, address) = bound().await;
            let mut accepted = accept(listener, own.clone(), Bounds::default());
            let open = async |security: &Security| {
                let Security::Tls(credentials) = security else {
                    panic!("it is TLS");
                };
                let connector = credentials.connector(Expected::AnyCertificate);
                let stream = TcpStream::connect(address).await.expect("a connection");
                let name = "weir".try_into().expect("a name");
                let opened = connector.expect("a connector").connect(name, stream).await;
                (opened.expect("a handshake"), credentials.identity())
            };
            // This is an end or a reset.
            let _ = open(foreign).await.0.read_to_end(&mut Vec::new()).await;
            let (_stream, identity) = open(own).await;
            let first = accepted.next().await.expect("one").expect("accepted");
            assert_eq!(first.peer.identity, Some(identity));
        }
    }

    #[tokio::test]
    async fn a_server_without_an_authority_accepts_clients_without_a_certificate() {
        let authority = Authority::create(DAY * 2).expect("an authority");
        let issued = authority.issue(Subject::Node(NODE), "node", DAY);
        let issued = issued.expect("a certificate");
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name);
        fs::write(path("own.pem"), &issued.certificate).expect("written");
        fs::write(path("own.key"), &issued.key).expect("written");
        let files = TlsFiles {
            ca: None,
            certificate: path("own.pem"),
            key: path("own.key"),
        };
        let security = Security::Tls(Credentials::load(files).expect("valid files"));
        let (listener, address) = bound().await;
        let mut accepted = accept(listener, security, Bounds::default());
        let provider = std::sync::Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut roots = rustls::RootCertStore::empty();
        let authority = authority.certificate().as_bytes();
        let authority = rustls::pki_types::CertificateDer::from_pem_slice(authority);
        roots.add(authority.expect("PEM")).expect("an authority");
        let verifier = crate::verify::NodeVerifier {
            roots: std::sync::Arc::new(roots),
            expected: Expected::AnyNode,
            algorithms: provider.signature_verification_algorithms,
        };
        let client = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("a version")
            .dangerous()
            .with_custom_certificate_verifier(std::sync::Arc::new(verifier))
            .with_no_client_auth();
        let connector = tokio_rustls::TlsConnector::from(std::sync::Arc::new(client));
        let stream = TcpStream::connect(address).await.expect("a connection");
        let name = rustls::pki_types::ServerName::try_from("weir").expect("a name");
        let stream = connector.connect(name, stream).await;
        assert!(stream.is_ok(), "{stream:?}");
        let connection = accepted.next().await.expect("it").expect("accepted");
        assert!(connection.peer.identity.is_none());
    }
}
