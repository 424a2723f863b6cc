//! The stream between two servers.

use std::{fmt::Display, io, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::Map};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
    time::{MissedTickBehavior, interval, timeout},
};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Channel, Endpoint, Server, server::Connected},
};
use tracing::{error, info, warn};
use weir_gate_core::{GateId, Message};
use weir_model::{NodeId, partition::Gate};
use weir_proto::{
    MAX_MESSAGE_BYTES, WireError,
    gate::v1::{
        Frame, Hello, Phase,
        frame::Kind,
        peers_client::PeersClient,
        peers_server::{Peers, PeersServer},
    },
};
use weir_tls::{Bounds, Expected, Security, explain};

use super::{
    hub::{Hub, LinkId, Partner},
    outbox::{Frames, Outbox},
    standing::{PeerAccess, Proof},
    tunnel, wire,
};
use crate::protection::Protection;

/// Time without a frame after which a link is closed, and the server's partitions get new owners. It is
/// at least twice the time that a request waits.
const MAX_SILENCE: Duration = Duration::from_secs(2);
/// Number of checks in that time. A pause of this process counts as one.
const SILENCE_CHECKS: u32 = 8;
/// Time limit for one attempt to open a link.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval of pings, which end the connections of hosts that are gone.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// Flow-control window: room for a few of the largest messages.
const WINDOW_BYTES: u32 = 4 * MAX_MESSAGE_BYTES as u32;
/// The window of a connection, whose one stream stays within [`WINDOW_BYTES`]. h2 ends a connection if
/// its unread frames, at up to 256 bytes each, exceed half of it. After a pause thousands arrive at once.
const CONNECTION_WINDOW_BYTES: u32 = 64 * WINDOW_BYTES;
/// The reason for refusing a link to a server that the caller has not expected.
const OTHER_SERVER: &str = "another server has this address now";
/// The reason for refusing a link without bundles. Both ends log it.
const OLD_SERVER: &str =
    "one of the two servers is too old for the other; upgrade it to 0.8.0 first";

/// The reason for not opening a link.
const NO_PROOF: &str =
    "this server has neither a secret nor a certificate for links to other hosts";

/// The content of a server's `Hello`.
#[derive(Clone, Copy)]
pub(crate) struct Greeting {
    /// A random number of this run.
    pub(crate) number: u64,
    /// Servers with different values cannot share counters.
    pub(crate) seed_check: u64,
    pub(crate) is_in_fleet: bool,
}

/// Returns the identity of the server that greets with `number`. With the host of a gate's own certificate in it,
/// no gate can pose as the owner or the backup on another host. [`PeerAccess`] does that for the certificates of nodes.
pub(crate) fn gate_id(number: u64, certified: Option<NodeId>) -> GateId {
    let Some(host) = certified else {
        return GateId(number);
    };
    let material = [host.0.as_bytes().as_slice(), &number.to_le_bytes()].concat();
    let hash = blake3::derive_key("weir gate v1 identity of a run", &material);
    GateId(u64::from_le_bytes(std::array::from_fn(|index| hash[index])))
}

/// The path of a link.
#[derive(Clone, Copy)]
struct Way {
    /// The address of the other end, for the log.
    address: Option<SocketAddr>,
    is_tunnelled: bool,
}

/// The end of a link that neither server has closed in good order, with its reason.
enum Loss {
    /// The connection has ended.
    Broken(String),
    /// The other server was silent, sent a malformed message, or has lost its standing.
    Abandoned(String),
}

/// Opens and accepts links.
#[derive(Clone)]
pub(crate) struct Links {
    hub: Arc<Hub>,
    greeting: Greeting,
    max_silence: Duration,
    /// The address of a listed server's own port.
    listening: Option<SocketAddr>,
    /// The conditions for the links of a fleet.
    standing: Option<PeerAccess>,
}

/// The service of a port, with the protection under which it has accepted its connections.
struct Acceptor {
    links: Links,
    protection: Protection,
}

impl Links {
    pub(crate) fn new(hub: Arc<Hub>, greeting: Greeting, request_timeout: Duration) -> Self {
        let max_silence = MAX_SILENCE.max(request_timeout.saturating_mul(2));
        Self {
            hub,
            greeting,
            max_silence,
            listening: None,
            standing: None,
        }
    }

    /// Returns links that end when they lose their standing in the fleet.
    pub(crate) fn within(self, standing: PeerAccess) -> Self {
        let standing = Some(standing);
        Self { standing, ..self }
    }

    /// Returns links on which this server names its address, so that the others can pass it on.
    pub(super) fn listening_on(self, listening: Option<SocketAddr>) -> Self {
        Self { listening, ..self }
    }

    pub(super) fn hub(&self) -> &Hub {
        &self.hub
    }

    /// Accepts links from all servers, also from those that are not in this server's list yet.
    pub(crate) async fn serve(self, listener: TcpListener, protection: Protection) {
        if let Some(security) = protection.security() {
            let connections = weir_tls::accept(listener, security, Bounds::default());
            self.serve_all(connections, protection).await;
        }
    }

    /// Accepts links from other processes of this gate.
    pub(super) async fn serve_locally(self, listener: UnixListener) {
        self.serve_all(UnixListenerStream::new(listener), Protection::Loopback)
            .await;
    }

    async fn serve_all<C>(
        self,
        connections: impl futures::Stream<Item = io::Result<C>>,
        protection: Protection,
    ) where
        C: AsyncRead + AsyncWrite + Connected + Send + Unpin + 'static,
    {
        let acceptor = Acceptor {
            links: self,
            protection,
        };
        let service = PeersServer::new(acceptor).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let served = Server::builder()
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_concurrent_streams(1)
            .http2_keepalive_interval(Some(PING_INTERVAL))
            .serve_with_incoming(service, connections);
        if let Err(error) = served.await {
            error!(
                reason = explain(&error),
                "the port for other servers has failed"
            );
        }
    }

    /// Opens a link. Returns the member at the address, which may be this server, or the reason of a
    /// failure. With TLS, only the gate of `host` is accepted. With `member` only that server is, since its address
    /// may belong to a stranger by now.
    pub(super) async fn dial(
        &self,
        address: SocketAddr,
        member: Option<GateId>,
        host: Option<NodeId>,
        protection: &Protection,
    ) -> Result<GateId, String> {
        if !protection.allows(address) {
            return Err(NO_PROOF.to_owned());
        }
        let open = || async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(stream)
        };
        let way = Way {
            address: Some(address),
            is_tunnelled: false,
        };
        self.open(connect(open, address, host, protection), member, way)
            .await
    }

    /// Opens a link to a gate through the node at `socket`, and through that gate's node.
    pub(super) async fn dial_by_tunnel(
        &self,
        gate: Gate,
        socket: &Path,
        protection: &Protection,
    ) -> Result<GateId, String> {
        let open = || async move {
            let stream = tunnel::open(socket, gate).await;
            stream.map_err(|status| io::Error::other(reason(&status)))
        };
        let way = Way {
            address: Some(gate.address),
            is_tunnelled: true,
        };
        self.open(
            connect(open, gate.address, Some(gate.node), protection),
            None,
            way,
        )
        .await
    }

    /// Opens a link to another process of this gate.
    pub(super) async fn dial_locally(&self, stream: UnixStream) -> Result<GateId, String> {
        let proof = Proof {
            protection: Protection::Loopback,
            host: None,
        };
        let connect = async { Ok((channel(stream, "localhost").await?, proof)) };
        let way = Way {
            address: None,
            is_tunnelled: false,
        };
        self.open(connect, None, way).await
    }

    async fn open(
        &self,
        connect: impl Future<Output = Result<(Channel, Proof), String>>,
        expected: Option<GateId>,
        way: Way,
    ) -> Result<GateId, String> {
        let (frames, outbound) = self.outbound(way, expected);
        let opened = async {
            let (channel, proof) = connect.await?;
            let client = PeersClient::new(channel);
            let mut client = client.max_decoding_message_size(MAX_MESSAGE_BYTES);
            let greeted = async {
                let mut inbound = client.link(outbound).await?.into_inner();
                Ok((
                    self.read_hello(&mut inbound, &proof).await?.0,
                    proof,
                    inbound,
                ))
            };
            greeted.await.map_err(|status: Status| reason(&status))
        };
        let opened = timeout(DIAL_TIMEOUT, opened).await;
        let (mut partner, proof, inbound) =
            opened.map_err(|_| format!("no answer within {DIAL_TIMEOUT:?}"))??;
        if expected.is_some_and(|member| member != partner.member) {
            return Err(OTHER_SERVER.to_owned());
        }
        partner.address = way.address;
        tokio::spawn(self.clone().run(partner, proof, way, frames, inbound));
        Ok(partner.member)
    }

    /// Returns the queue of a new link, with this server's greeting in it.
    fn outbound(&self, way: Way, expected: Option<GateId>) -> (Outbox, Frames) {
        let (frames, queue) = Outbox::new();
        let kind = Some(Kind::Hello(Hello {
            member: self.greeting.number,
            seed_check: self.greeting.seed_check,
            is_tunnelled: way.is_tunnelled,
            // Release 0.8.0 tests this.
            keeps_copies: !self.greeting.is_in_fleet,
            address: self
                .listening
                .map(|address| address.to_string())
                .unwrap_or_default(),
            expected: expected.map(|member| member.0),
            // Release 0.8.0 tests this.
            reads_bundles: true,
        }));
        // The new queue has room.
        let _ = frames.send(Frame { kind });
        (frames, queue)
    }

    /// Returns the other server, and whether it says that the link leads through a tunnel.
    async fn read_hello(
        &self,
        inbound: &mut Streaming<Frame>,
        proof: &Proof,
    ) -> Result<(Partner, bool), Status> {
        let first = timeout(self.max_silence, inbound.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("no Hello arrived"))??;
        match first.and_then(|frame| frame.kind) {
            Some(Kind::Hello(Hello {
                expected: Some(number),
                ..
            })) if number != self.greeting.number => Err(Status::not_found(OTHER_SERVER)),
            Some(Kind::Hello(hello)) if !hello.reads_bundles => {
                Err(Status::failed_precondition(OLD_SERVER))
            }
            Some(Kind::Hello(hello)) if hello.seed_check == self.greeting.seed_check => {
                let is_own = matches!(proof.protection, Protection::Own(_));
                let member = gate_id(hello.member, proof.host.filter(|_| is_own));
                if let Some(reason) = self.objection(member, proof) {
                    return Err(Status::permission_denied(reason));
                }
                let partner = Partner {
                    member,
                    is_in_fleet: !hello.keeps_copies,
                    address: hello.address.parse().ok(),
                };
                Ok((partner, hello.is_tunnelled))
            }
            Some(Kind::Hello(_)) => Err(Status::failed_precondition(
                "the servers have different secrets; set the same WEIR_PEERS_SECRET on all that are in no fleet",
            )),
            _ => Err(Status::invalid_argument("the first frame is not a Hello")),
        }
    }

    fn objection(&self, member: GateId, proof: &Proof) -> Option<&'static str> {
        self.standing.as_ref()?.objection(member, proof)
    }

    /// Uses a link until it ends.
    async fn run(
        self,
        partner: Partner,
        proof: Proof,
        way: Way,
        frames: Outbox,
        mut inbound: Streaming<Frame>,
    ) {
        if partner.member == self.hub.me() {
            return;
        }
        let mut first = None;
        if partner.member < self.hub.me() {
            // That server chooses the link: it sends a frame on it, or closes it.
            let Ok(Ok(Some(frame))) = timeout(self.max_silence, inbound.message()).await else {
                return;
            };
            first = Some(Ok(frame));
        }
        if self.objection(partner.member, &proof).is_some() {
            return;
        }
        let Some(link) = self.hub.link(partner, way.is_tunnelled, frames) else {
            return;
        };
        let address = way.address.map(tracing::field::display);
        if way.is_tunnelled {
            warn!(
                address,
                "linked to a gate through the nodes, since it cannot be reached directly"
            );
        } else {
            info!(address, "linked to a server");
        }
        let mut is_leaving = false;
        let receiving = self.receive(
            link,
            tokio_stream::iter(first).chain(inbound),
            &mut is_leaving,
        );
        let ended = match self.standing.clone() {
            Some(standing) => {
                // In a task of its own, the conditions cost nothing with each frame.
                let mut lapse = tokio::spawn(standing.lapse(partner.member, proof));
                let ended = tokio::select! {
                    biased;
                    Ok(reason) = &mut lapse => Err(Loss::Abandoned(reason.to_owned())),
                    ended = receiving => ended,
                };
                lapse.abort();
                ended
            }
            None => receiving.await,
        };
        self.hub.unlink(link);
        // A process that exits breaks its connections, often before it has closed their streams.
        match ended {
            Err(Loss::Broken(_)) if self.hub.with_engine(|engine, now| engine.has_left(now)) => {}
            Err(Loss::Broken(_)) if is_leaving => info!(address, "a server has stopped"),
            Err(Loss::Broken(reason) | Loss::Abandoned(reason)) => {
                warn!(address, reason, "lost the link to a server")
            }
            Ok(()) => info!(address, "a server has closed its link"),
        }
    }

    /// Passes frames on until the link ends. It sets `is_leaving` when the other server announces its stop.
    async fn receive(
        &self,
        link: LinkId,
        mut inbound: impl futures::Stream<Item = Result<Frame, Status>> + Unpin,
        is_leaving: &mut bool,
    ) -> Result<(), Loss> {
        let mut checks = interval(self.max_silence / SILENCE_CHECKS);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut silent_checks = 0;
        let mut messages = Vec::new();
        while silent_checks <= SILENCE_CHECKS {
            tokio::select! {
                biased;
                frame = inbound.next() => {
                    let Some(frame) = frame.transpose().map_err(|status| Loss::Broken(reason(&status)))? else {
                        return Ok(());
                    };
                    silent_checks = 0;
                    let decoded = self.unpack(link, frame, &mut messages, is_leaving);
                    decoded.map_err(|error| Loss::Abandoned(error.to_string()))?;
                    if !messages.is_empty() && !self.hub.receive(link, messages.drain(..)) {
                        return Ok(());
                    }
                }
                _ = checks.tick() => silent_checks += 1,
            }
        }
        Err(Loss::Abandoned(format!(
            "no message for {:?}",
            self.max_silence
        )))
    }

    /// Appends a frame's messages for the engine, and passes its other content to the hub.
    fn unpack(
        &self,
        link: LinkId,
        frame: Frame,
        messages: &mut Vec<Message>,
        is_leaving: &mut bool,
    ) -> Result<(), WireError> {
        match frame.kind {
            Some(Kind::Bundle(bundle)) => wire::decode_bundle(&bundle, messages)?,
            Some(Kind::Levels(list)) => self.hub.receive_levels(link, list.levels),
            Some(Kind::Members(list)) => self.hub.receive_members(link, list),
            Some(Kind::Files(files)) => self.hub.receive_files(link, files),
            _ => {
                if let Some(Kind::Status(status)) = &frame.kind {
                    *is_leaving = status.phase() == Phase::Leaving;
                    self.hub.receive_status(link, status);
                }
                messages.extend(wire::decode(frame)?);
            }
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl Peers for Acceptor {
    type LinkStream = Map<Frames, fn(Frame) -> Result<Frame, Status>>;

    async fn link(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let peer = request.extensions().get::<weir_tls::Peer>();
        let address = peer.map(|peer| peer.address);
        let links = &self.links;
        let proof = Proof {
            protection: self.protection.clone(),
            host: peer
                .filter(|_| links.greeting.is_in_fleet)
                .and_then(|peer| peer.identity?.gate),
        };
        let mut inbound = request.into_inner();
        let (mut partner, is_tunnelled) = links.read_hello(&mut inbound, &proof).await?;
        if let (Some(listening), Some(source)) = (&mut partner.address, address)
            && listening.ip().is_unspecified()
        {
            listening.set_ip(source.ip().to_canonical());
        }
        let way = Way {
            address,
            is_tunnelled,
        };
        let (frames, outbound) = links.outbound(way, None);
        tokio::spawn(links.clone().run(partner, proof, way, frames, inbound));
        Ok(Response::new(outbound.map(Ok)))
    }
}

fn endpoint(address: impl Display) -> Result<Endpoint, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"));
    Ok(endpoint
        .map_err(|error| explain(&error))?
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES))
}

/// Connects to a server over a stream that `open` returns. With TLS in a fleet, only the gate of `host` is accepted.
async fn connect<S, F>(
    open: impl Fn() -> F,
    address: SocketAddr,
    host: Option<NodeId>,
    protection: &Protection,
) -> Result<(Channel, Proof), String>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    F: Future<Output = io::Result<S>>,
{
    let security = protection.security().ok_or(NO_PROOF)?;
    let secured = weir_tls::secure(open, &security, protection.expected(host)).await;
    let (stream, is_certified) = secured.map_err(|error| explain(&error))?;
    let proof = Proof {
        protection: protection.clone(),
        host: host.filter(|_| is_certified),
    };
    Ok((channel(stream, address).await?, proof))
}

async fn channel(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    address: impl Display,
) -> Result<Channel, String> {
    let (endpoint, expected) = (endpoint(address)?, Expected::AnyCertificate);
    let channel = weir_tls::connect_over(stream, &endpoint, &Security::Plain, expected).await;
    channel.map_err(|error| explain(&error))
}

/// Returns the message of a server's refusal, or the cause of a broken connection.
fn reason(status: &Status) -> String {
    std::error::Error::source(status).map_or_else(|| status.message().to_owned(), explain)
}

#[cfg(test)]
mod tests {
    use tokio_stream::wrappers::ReceiverStream;
    use weir_gate_core::{Ask, Charge, Engine, Key, Limit, Phase};

    use super::*;

    const ASKS: u64 = 100;

    /// Asks a server as one that reads bundles, or as one that does not. Returns true if a bundle came back.
    async fn receives_bundles(reads_bundles: bool) -> Result<bool, Status> {
        let hub = Arc::new(Hub::new(GateId(1), Engine::new(GateId(1), 1_000), None));
        hub.with_engine(|engine, now| engine.enter(Phase::Active, now));
        let greeting = Greeting {
            number: 1,
            seed_check: 0,
            is_in_fleet: false,
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(
            Links::new(hub, greeting, weir_testkit::DEADLINE).serve(listener, Protection::Loopback),
        );

        let (frames, outbound) = tokio::sync::mpsc::channel(1 + ASKS as usize);
        let kind = Some(Kind::Hello(Hello {
            member: 2,
            reads_bundles,
            ..Hello::default()
        }));
        frames.try_send(Frame { kind }).unwrap();
        for id in 0..ASKS {
            let ask = Ask::new(Charge::new(Key([id, 0]), Limit::Slots { slots: 1 }, 0));
            frames
                .try_send(wire::encode(Message::Ask { id, ask }))
                .unwrap();
        }
        let channel = endpoint(address).unwrap().connect().await.unwrap();
        let opened = PeersClient::new(channel)
            .link(ReceiverStream::new(outbound))
            .await;
        let mut inbound = opened?.into_inner();

        let mut has_bundle = false;
        let mut answered = Vec::new();
        while answered.len() < ASKS as usize {
            let frame = inbound.message().await.unwrap().unwrap();
            let mut messages = Vec::new();
            match &frame.kind {
                Some(Kind::Hello(hello)) => assert!(hello.reads_bundles),
                Some(Kind::Bundle(bundle)) => {
                    has_bundle = true;
                    wire::decode_bundle(bundle, &mut messages).unwrap();
                }
                _ => messages.extend(wire::decode(frame).unwrap()),
            }
            for message in messages {
                if let Message::Answer { id, .. } = message {
                    answered.push(id);
                }
            }
        }
        assert!(answered.into_iter().eq(0..ASKS));
        Ok(has_bundle)
    }

    #[tokio::test]
    async fn only_a_server_that_reads_bundles_gets_a_link() {
        let ask = |reads_bundles| timeout(weir_testkit::DEADLINE, receives_bundles(reads_bundles));
        assert!(ask(true).await.expect("all answers arrive").unwrap());
        let refusal = ask(false).await.expect("a refusal arrives").unwrap_err();
        assert_eq!(refusal.message(), OLD_SERVER);
    }
}
