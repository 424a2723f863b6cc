//! A loopback relay between the ZooKeeper client library and the servers.
//!
//! The library tries the addresses of a name one after the other within a single time limit, uses
//! servers in random order, reads certificates only once, and reports no causes. So it connects to
//! this relay, which chooses server and address, speaks TLS, and reports why a server cannot be
//! used. The relay parses only the handshake of a session.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, sink, split},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::JoinHandle,
    time::{sleep, timeout},
};
use weir_tls::{PrivateLink, dial, explain, first_of};
use zookeeper_client::{Client, Error, TlsOptions};

use super::{
    event::Event,
    handshake::{self, Answer},
    mailbox::Outbox,
    settings::{Server, Settings},
};
use weir_model::Backoff;

/// Time after which the next server is tried in parallel.
const NEXT_SERVER_DELAY: Duration = Duration::from_millis(300);
/// The first and the longest pause after a failed round over all servers.
const ROUND_PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(500));
/// Initial time limit for a server's answer, before the next server is tried. It doubles with every
/// server that does not answer, up to the library's own limit.
const ANSWER_PATIENCE: Duration = Duration::from_secs(1);
/// Time for which a closing connection still passes on data after the last answer.
const LINGER_TIME: Duration = Duration::from_secs(1);
/// Maximum number of connections. The library has one, and briefly a second one after a loss.
/// Further ones wait.
const CONNECTIONS_MAX: usize = 64;
/// Maximum number of bytes from the library before a server is reached: handshake, credentials and
/// watches. Beyond it the connection ends.
const HELD_MAX: usize = 1 << 20;
/// The pause after a failed accept.
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(100);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Accepts the library's connections until it is dropped. Open connections continue.
pub(super) struct Relay {
    address: SocketAddr,
    /// Used if the connections to the servers use TLS. It keeps other processes of this host out of
    /// the relay.
    tls: Option<TlsOptions>,
    servers: Arc<Servers>,
    accepting: JoinHandle<()>,
}

/// The servers and their state.
struct Servers {
    settings: Settings,
    private: Option<PrivateLink>,
    outbox: Outbox,
    known: Mutex<ServerStates>,
}

#[derive(Default)]
struct ServerStates {
    /// Servers whose last connection failed or ended. They are tried last.
    avoided: BTreeSet<usize>,
    /// Servers that were tried since the last answer.
    tried: BTreeSet<usize>,
    /// The reason for each server's failure, since the last success.
    failures: BTreeMap<usize, String>,
    /// Number of servers in a row that did not answer.
    unanswered: u32,
}

impl Relay {
    /// Opens a loopback port.
    ///
    /// # Errors
    ///
    /// If that fails, which means that the interface `lo` is down.
    pub(super) async fn start(settings: Settings, outbox: Outbox) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let private = settings.tls().map(|_| PrivateLink::new());
        let private = private.transpose().map_err(io::Error::other)?;
        let tls = private.as_ref().map(|link| {
            let options = TlsOptions::new().with_pem_ca(&link.certificate)?;
            options.with_pem_identity(&link.certificate, &link.key)
        });
        let tls = tls.transpose().map_err(io::Error::other)?;
        let servers = Arc::new(Servers {
            settings,
            private,
            outbox,
            known: Mutex::default(),
        });
        let accepting = tokio::spawn(accept(listener, servers.clone()));
        Ok(Self {
            address,
            tls,
            servers,
            accepting,
        })
    }

    /// Connects the library to a server.
    ///
    /// # Errors
    ///
    /// [`Error::AuthFailed`], or another error if no server can be used. The reasons have been
    /// reported then.
    pub(super) async fn connect(
        &self,
        connector: zookeeper_client::Connector,
    ) -> Result<Client, Error> {
        let address = self.address.to_string();
        match self.tls.clone() {
            Some(tls) => connector.with_tls(tls).secure_connect(&address).await,
            None => connector.connect(&address).await,
        }
    }

    /// Returns true if a server has answered since the latest failure.
    pub(super) fn has_answer(&self) -> bool {
        self.servers.known().failures.is_empty()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept(listener: TcpListener, servers: Arc<Servers>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(place) = places.clone().acquire_owned().await {
        let Ok((near, _)) = listener.accept().await else {
            sleep(ACCEPT_RETRY_PAUSE).await;
            continue;
        };
        let servers = servers.clone();
        tokio::spawn(async move {
            // An error ends the connection. The library sees that.
            let _ = servers.serve(near).await;
            drop(place);
        });
    }
}

impl Servers {
    fn known(&self) -> MutexGuard<'_, ServerStates> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn serve(&self, near: TcpStream) -> io::Result<()> {
        near.set_nodelay(true)?;
        let mut near: Box<dyn Stream> = match &self.private {
            Some(link) => Box::new(timeout(LINGER_TIME, link.acceptor.accept(near)).await??),
            None => Box::new(near),
        };
        let mut request = Vec::new();
        let reached = tokio::select! {
            // The library gave up.
            ended = buffer_requests(&mut near, &mut request) => return ended,
            reached = timeout(self.longest(), self.reach()) => reached,
        };
        let Ok((server, far)) = reached else {
            self.report_silent_servers();
            return Ok(());
        };
        let asked = async {
            while handshake::frame(&request).is_none() && near.read_buf(&mut request).await? > 0 {}
            Ok::<_, io::Error>(())
        };
        timeout(LINGER_TIME, asked).await??;
        self.join(near, &request, server, far).await;
        Ok(())
    }

    /// Returns the longest time to wait for an answer: two fifths of a session, as in the library.
    fn longest(&self) -> Duration {
        self.settings.session_timeout() * 3 / 8
    }

    /// Connects to the first reachable server. Repeats the list until one is reachable.
    async fn reach(&self) -> (usize, Box<dyn Stream>) {
        let mut pauses = ROUND_PAUSES;
        loop {
            let attempts = self.in_order().into_iter().map(|server| async move {
                let reached = self.attempt(server).await;
                reached
                    .map(|stream| (server, stream))
                    .map_err(|reason| self.failed(server, reason))
            });
            if let Ok(reached) = first_of(attempts, NEXT_SERVER_DELAY).await {
                return reached;
            }
            sleep(pauses.next_pause()).await;
        }
    }

    /// Returns the servers in the configured order, with those that failed last at the end.
    fn in_order(&self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.settings.servers().len()).collect();
        let mut known = self.known();
        if known.avoided.len() == order.len() {
            known.avoided.clear();
        }
        order.sort_by_key(|server| known.avoided.contains(server));
        order
    }

    async fn attempt(&self, server: usize) -> Result<Box<dyn Stream>, String> {
        self.known().tried.insert(server);
        let Server { host, port } = &self.settings.servers()[server];
        let stream = dial(host, *port).await.map_err(|error| error.to_string())?;
        match self.settings.tls() {
            None => Ok(Box::new(stream)),
            Some(tls) => match tls.secure(host, stream).await {
                Ok(stream) => Ok(Box::new(stream)),
                Err(error) => Err(explain(&error)),
            },
        }
    }

    /// Reports the servers that neither answered nor refused within the time limit.
    fn report_silent_servers(&self) {
        let known = self.known();
        let silent = known.tried.iter().copied();
        let silent = silent.filter(|server| !known.failures.contains_key(server));
        let silent: Vec<usize> = silent.collect();
        drop(known);
        for server in silent {
            let reason = "it does not answer: the host is down, or a firewall drops packets";
            self.failed(server, reason.to_owned());
        }
    }

    /// Logs and reports why a server cannot be used, unless the reason is unchanged.
    fn failed(&self, server: usize, reason: String) {
        let mut known = self.known();
        known.avoided.insert(server);
        let name = &self.settings.servers()[server];
        if known.failures.get(&server) == Some(&reason) {
            return;
        }
        tracing::warn!(server = %name, reason, "cannot use this ZooKeeper server; `[zookeeper] servers` names it");
        known.failures.insert(server, reason);
        let all = known.failures.iter();
        let all = all.map(|(server, reason)| {
            // A failed connection names its address, which is often the server's name.
            let prefix = format!("{}: ", self.settings.servers()[*server]);
            format!("{prefix}{}", reason.strip_prefix(&prefix).unwrap_or(reason))
        });
        let reason = all.collect::<Vec<_>>().join("; ");
        self.outbox.publish(Event::Unreachable { reason });
    }

    /// Relays a session's connection until one side ends it.
    async fn join(
        &self,
        near: Box<dyn Stream>,
        request: &[u8],
        server: usize,
        far: Box<dyn Stream>,
    ) {
        let (mut from_client, mut to_client) = split(near);
        let (mut from_server, mut to_server) = split(far);
        let requests = async {
            let relayed = async {
                to_server.write_all(request).await?;
                to_server.flush().await?;
                copy(&mut from_client, &mut to_server).await?;
                to_server.shutdown().await
            };
            if relayed.await.is_err() {
                // The server ended the connection. Its last answer still has to reach the library.
                sleep(LINGER_TIME).await;
            }
        };
        let mut has_expired = false;
        let answers = async {
            let answer = self.answer(&mut from_server, request).await?;
            has_expired = answer.has_expired();
            let relayed = async {
                to_client.write_all(&answer.frame).await?;
                to_client.flush().await?;
                copy(&mut from_server, &mut to_client).await?;
                to_client.shutdown().await
            };
            // An error also means that the connection has ended.
            let _ = relayed.await;
            Ok::<(), String>(())
        };
        let ended = tokio::select! {
            () = requests => Ok(()),
            ended = answers => ended,
        };
        match ended {
            Ok(()) if has_expired => {}
            Ok(()) => {
                self.known().avoided.insert(server);
            }
            Err(reason) => {
                self.known().unanswered += 1;
                self.failed(server, reason);
                return;
            }
        }
        // Unread data from the library would reset the connection before the library has read the
        // last answer.
        let _ = timeout(LINGER_TIME, copy(&mut from_client, &mut sink())).await;
    }

    /// Waits for the server's first message.
    async fn answer(
        &self,
        server: &mut (impl AsyncRead + Unpin),
        request: &[u8],
    ) -> Result<Answer, String> {
        let patience = ANSWER_PATIENCE * 2_u32.pow(self.known().unanswered.min(10));
        let patience = patience.min(self.longest());
        let answer = match timeout(patience, handshake::answer(server, request)).await {
            Ok(answer) => answer.map_err(|error| explain(&error))?,
            Err(_) => {
                let reason =
                    "it accepts connections but does not answer: it hangs, or has no quorum";
                return Err(reason.to_owned());
            }
        };
        if answer.is_new_session {
            tracing::warn!(
                "the server replaced the session at a reconnection; the old one counts as expired"
            );
        }
        *self.known() = ServerStates::default();
        Ok(answer)
    }
}

/// Reads the library's data until it ends the connection.
async fn buffer_requests(near: &mut Box<dyn Stream>, request: &mut Vec<u8>) -> io::Result<()> {
    while request.len() < HELD_MAX && near.read_buf(request).await? > 0 {}
    Ok(())
}
