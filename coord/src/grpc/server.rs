//! The leader's end: one stream from each node.

use std::{
    collections::BTreeMap,
    io,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use futures::{Stream, StreamExt};
use tokio::{
    net::TcpListener,
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tracing::{debug, warn};
use weir_coord_core::member::{LeaderAddress, Leadership};
use weir_model::{
    NodeId, Term,
    message::{FromNode, ToNode},
};
use weir_proto::coordination::{
    MAX_NODES, MAX_STREAM_BYTES,
    stream::{ProposeEncoder, ReportDecoder},
    v1::{
        self,
        coordination_server::{Coordination, CoordinationServer},
    },
};
use weir_tls::{Bounds, Connection, Peer, Security, accept};

use super::inquiry::encode_leadership;
use super::{
    capacity::{INBOX_CAPACITY, OUTBOX_CAPACITY},
    message_limiter::MessageLimiter,
};

/// Time limit for the first message of a stream. It is longer than any tick.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// Messages of all nodes in the order of arrival.
pub type Inbound = mpsc::Receiver<FromNode>;

/// This node's answer to the question whether the leader is silent and who leads. The fleet keeps
/// it up to date.
#[derive(Clone, Debug, Default)]
pub struct Suspicion {
    known: Arc<Mutex<LeaderKnowledge>>,
}

#[derive(Clone, Debug, Default)]
struct LeaderKnowledge {
    node: Option<NodeId>,
    missed: Option<Term>,
    newest: Option<LeaderAddress>,
    leadership: Option<Leadership>,
}

impl Suspicion {
    /// Records that this node is `node`, and the term whose leader it suspects, if any.
    pub fn set(&self, node: NodeId, missed: Option<Term>) {
        let mut known = self.lock();
        known.node = Some(node);
        known.missed = missed;
    }

    /// Sets the newest term that this node knows, with its leader.
    pub fn set_newest(&self, newest: Option<LeaderAddress>) {
        self.lock().newest = newest;
    }

    /// Sets the state of that leader.
    pub fn set_leadership(&self, leadership: Option<Leadership>) {
        self.lock().leadership = leadership;
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, LeaderKnowledge> {
        // Critical sections only assign values, so a panic cannot leave them half done.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

type Outbox = mpsc::Sender<Result<ToNode, Status>>;

/// The open streams of the nodes that are attached to this leader.
///
/// While closed (this node does not lead) new streams are refused.
#[derive(Clone, Debug, Default)]
pub struct Streams {
    open: Arc<Mutex<Option<BTreeMap<NodeId, Outbox>>>>,
    suspicion: Suspicion,
}

impl Streams {
    /// Starts to accept streams.
    pub fn open(&self) {
        self.lock().get_or_insert_default();
    }

    /// Ends every stream and accepts no more.
    pub fn close(&self) {
        *self.lock() = None;
    }

    /// Sends a message to a node. Drops it if the node has no stream or its queue is full.
    pub fn send(&self, to: NodeId, message: ToNode) {
        if let Some(outbox) = self.lock().as_ref().and_then(|open| open.get(&to))
            && outbox.try_send(Ok(message)).is_err()
        {
            debug!(node = %to, "dropped a message to a node: its stream is closed or slow");
        }
    }

    /// Returns this node's answer to questions about the leader.
    #[must_use]
    pub const fn suspicion(&self) -> &Suspicion {
        &self.suspicion
    }

    fn is_open(&self) -> bool {
        self.lock().is_some()
    }

    /// Registers a stream of a node. A new stream replaces the older one, which ends with its next
    /// message. Returns false if this stream was replaced, if this node does not lead, or if there
    /// are [`MAX_NODES`] streams, which happens only where clients can invent identities.
    fn register(&self, node: NodeId, outbox: &Outbox, is_new: bool) -> bool {
        self.lock().as_mut().is_some_and(|open| {
            let has_room = open.len() < MAX_NODES;
            match open.get_mut(&node) {
                Some(known) if is_new => {
                    *known = outbox.clone();
                    true
                }
                Some(known) => known.same_channel(outbox),
                None if has_room => {
                    open.insert(node, outbox.clone());
                    true
                }
                None => false,
            }
        })
    }

    /// Removes a stream that has ended.
    fn unregister(&self, node: NodeId, outbox: &Outbox) {
        let mut open = self.lock();
        if let Some(open) = open.as_mut()
            && open
                .get(&node)
                .is_some_and(|newest| newest.same_channel(outbox))
        {
            open.remove(&node);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<BTreeMap<NodeId, Outbox>>> {
        // Every critical section is a single map operation, so a panic cannot leave it half done.
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the connections of nodes, for `serve_with_incoming`.
///
/// Call it within a tokio runtime.
#[must_use]
pub fn incoming(
    listener: TcpListener,
    security: Security,
) -> ReceiverStream<io::Result<Connection>> {
    accept(listener, security, Bounds::default())
}

/// Returns the node that the client certificate names; `None` in plain text.
fn node_of<T>(request: &Request<T>) -> Result<Option<NodeId>, Status> {
    let peer = request.extensions().get::<Peer>();
    let Some(identity) = peer.and_then(|peer| peer.identity) else {
        return Ok(None);
    };
    let is_none = || Status::permission_denied("the certificate does not name a node");
    identity.node.ok_or_else(is_none).map(Some)
}

/// The gRPC service.
#[derive(Debug)]
pub struct AttachService {
    streams: Streams,
    inbox: mpsc::Sender<FromNode>,
}

impl AttachService {
    /// Creates the service and the receiver of its messages.
    #[must_use]
    pub fn new(streams: Streams) -> (CoordinationServer<Self>, Inbound) {
        let (inbox, inbound) = mpsc::channel(INBOX_CAPACITY);
        let service = CoordinationServer::new(Self { streams, inbox })
            .max_decoding_message_size(MAX_STREAM_BYTES)
            .max_encoding_message_size(MAX_STREAM_BYTES);
        (service, inbound)
    }
}

#[tonic::async_trait]
impl Coordination for AttachService {
    type AttachStream = Pin<Box<dyn Stream<Item = Result<v1::ToNode, Status>> + Send>>;

    async fn attach(
        &self,
        request: Request<Streaming<v1::FromNode>>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        let certified_node = node_of(&request)?;
        if !self.streams.is_open() {
            return Err(Status::failed_precondition("this node does not lead"));
        }
        let (outbox, messages) = mpsc::channel(OUTBOX_CAPACITY);
        let listener = Listener {
            streams: self.streams.clone(),
            inbox: self.inbox.clone(),
            outbox,
            certified_node,
        };
        tokio::spawn(listener.run(request.into_inner()));
        // Messages are encoded when they leave the queue, so a dropped message never counts as part
        // of the stream.
        let mut encoder = ProposeEncoder::default();
        let encoded = ReceiverStream::new(messages)
            .map(move |message| message.map(|message| encoder.encode(message)));
        Ok(Response::new(Box::pin(encoded)))
    }

    async fn suspect(
        &self,
        request: Request<v1::SuspectRequest>,
    ) -> Result<Response<v1::SuspectResponse>, Status> {
        node_of(&request)?;
        let LeaderKnowledge {
            node,
            missed,
            newest,
            leadership,
        } = self.streams.suspicion.lock().clone();
        let node = node.ok_or_else(|| Status::unavailable("this node has not read a term yet"))?;
        let id = |node: NodeId| node.0.into_bytes().to_vec();
        Ok(Response::new(v1::SuspectResponse {
            node: id(node),
            suspects: missed == Some(Term(request.into_inner().term)),
            leadership: leadership.map(encode_leadership),
            newest_term: newest.as_ref().map_or(0, |newest| newest.term.0),
            newest_leader: newest
                .as_ref()
                .map_or_else(Vec::new, |newest| id(newest.leader)),
            newest_address: newest.map_or_else(String::new, |newest| newest.address),
        }))
    }
}

/// Reader of one node's stream.
struct Listener {
    streams: Streams,
    inbox: mpsc::Sender<FromNode>,
    outbox: Outbox,
    /// The node that the client certificate names.
    certified_node: Option<NodeId>,
}

impl Listener {
    async fn run(self, mut stream: Streaming<v1::FromNode>) {
        let mut node = None;
        self.listen(&mut stream, &mut node).await;
        if let Some(node) = node {
            self.streams.unregister(node, &self.outbox);
        }
    }

    async fn listen(&self, stream: &mut Streaming<v1::FromNode>, node: &mut Option<NodeId>) {
        let mut decoder = ReportDecoder::default();
        let mut limiter = MessageLimiter::new(Instant::now());
        let mut next = timeout(FIRST_MESSAGE_TIMEOUT, stream.next())
            .await
            .ok()
            .flatten();
        while let Some(message) = next {
            let message = message.and_then(|wire| {
                decoder
                    .decode(wire)
                    .map_err(|error| Status::invalid_argument(error.to_string()))
            });
            let taken = message.and_then(|message| {
                let pause = limiter.until_next(&message, Instant::now());
                self.take(node, message).map(|()| pause)
            });
            match taken {
                Ok(pause) if pause.is_zero() => {}
                Ok(pause) => sleep(pause).await,
                Err(status) => {
                    debug!(%status, "a node's stream ended");
                    let _ = self.outbox.try_send(Err(status));
                    break;
                }
            }
            next = stream.next().await;
        }
    }

    /// Passes on a message. Returns an error if the stream has to end.
    fn take(&self, known: &mut Option<NodeId>, message: FromNode) -> Result<(), Status> {
        let sender = message.sender();
        if self
            .certified_node
            .is_some_and(|certified_node| certified_node != sender)
        {
            warn!(shown = ?self.certified_node, claimed = %sender, "a message names another node than its certificate");
            return Err(Status::permission_denied(
                "the certificate names another node: issue one for this node's identity",
            ));
        }
        let is_new = known.is_none();
        if *known.get_or_insert(sender) != sender {
            return Err(Status::invalid_argument(
                "a stream carries the messages of one node only",
            ));
        }
        let is_report = matches!(message, FromNode::Report(_));
        if (is_new || is_report) && !self.streams.register(sender, &self.outbox, is_new) {
            return Err(Status::unavailable(
                "this node no longer leads, or has a newer stream",
            ));
        }
        if self.inbox.try_send(message).is_err() {
            // The leader lacks this report's rows until they are repeated: see
            // `weir_coord_core::news`.
            debug!(node = %sender, "dropped a message of a node: the inbox is full");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outbox() -> Outbox {
        mpsc::channel(1).0
    }

    #[test]
    fn a_newer_stream_replaces_the_older_one_for_good() {
        let streams = Streams::default();
        let node = NodeId::from_u128(1);
        let (old, new) = (outbox(), outbox());
        assert!(!streams.register(node, &old, true), "it does not lead");
        streams.open();
        assert!(streams.register(node, &old, true));
        assert!(streams.register(node, &old, false));
        assert!(streams.register(node, &new, true));
        assert!(
            !streams.register(node, &old, false),
            "the stream was replaced"
        );
        streams.unregister(node, &old);
        assert!(
            streams.register(node, &new, false),
            "its end does not remove the newer one"
        );
        streams.unregister(node, &new);
        assert_eq!(streams.lock().as_ref().map(BTreeMap::len), Some(0));
    }

    #[test]
    fn invented_identities_do_not_fill_the_memory() {
        let streams = Streams::default();
        streams.open();
        let made_up = (0..2 * MAX_NODES as u128).map(NodeId::from_u128);
        let taken = made_up.filter(|node| streams.register(*node, &outbox(), true));
        assert_eq!(taken.count(), MAX_NODES);
        let known = NodeId::from_u128(1);
        assert!(
            streams.register(known, &outbox(), true),
            "a known node may connect again"
        );
    }
}
