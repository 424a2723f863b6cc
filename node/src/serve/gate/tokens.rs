//! Connects the gates of this host with those of other regions, so that they can borrow each other's tokens.
//!
//! A node only joins streams. It reads none of their messages.

use std::{
    collections::BTreeMap,
    error::Error as _,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch},
    time::timeout,
};
use tokio_stream::{Stream, StreamExt as _, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming, codegen::BoxStream};
use weir_coord::zookeeper::StoredWorld;
use weir_model::{FleetId, regions::Region};
use weir_proto::regions::{
    LENDER_KEY, REDIAL_KEY, TICKET_KEY, places_to_wire,
    v1::{
        TokenCall, TokenCaller, TokenRegions, TokenReply, TokensRequest, TokensUpdate,
        tokens_client::TokensClient,
        tokens_server::{Tokens, TokensServer},
        tokens_update::Kind,
    },
};
use weir_system::random_id;
use weir_tls::{MAX_CONNECTIONS_PER_CERTIFICATE, explain};

use super::{
    Tunnels,
    connections::{Connections, STREAMS_PER_CONNECTION},
    lock,
};
use crate::{
    regions::world::{World, check_node},
    rpc::permission::{forwarded_request, is_forwarded},
    serve::admin::channel_to,
};

/// Maximum number of streams from other regions that end at this host's gates. Further ones go to other members.
const MAX_CALLERS: usize = 1_024;
/// Time limit for a gate to take a stream. Then its caller tries again.
const GATE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same through another member, whose connection then counts as dead.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for which one list of members serves all streams. Each gate of the world may try again that often.
const MAX_MEMBERS_AGE: Duration = Duration::from_millis(250);
/// Metadata key with the calling region, on a stream that another member has passed on.
const BORROWER_KEY: &str = "weir-borrower";

// All streams that a member takes may come through one host, and must leave it room for its other connections.
const _: () =
    assert!(MAX_CALLERS / STREAMS_PER_CONNECTION < MAX_CONNECTIONS_PER_CERTIFICATE * 3 / 4);

/// A stream of calls, and the receiver of the gate's replies.
type Waiting = (Streaming<TokenCall>, oneshot::Sender<Streaming<TokenReply>>);

/// The gates of this host that lend, and the streams that wait for them. Clones share them.
#[derive(Clone)]
pub(super) struct Lenders(Arc<Shared>);

struct Shared {
    /// The gates, oldest first. There are two during a reload.
    gates: Mutex<Vec<mpsc::Sender<Kind>>>,
    /// The streams by their tickets; at most [`MAX_CALLERS`].
    waiting: Mutex<BTreeMap<u64, Waiting>>,
    slots: Arc<Semaphore>,
    /// The connections of the streams that this host passes on.
    onward: Connections,
}

impl Default for Lenders {
    fn default() -> Self {
        Self(Arc::new(Shared {
            gates: Mutex::default(),
            waiting: Mutex::default(),
            slots: Arc::new(Semaphore::new(MAX_CALLERS)),
            onward: Connections::default(),
        }))
    }
}

/// Removes a stream that no gate has taken, also if its caller cancels the call.
struct Ticket<'a>(&'a Lenders, u64);

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        lock(&self.0.0.waiting).remove(&self.1);
    }
}

impl Lenders {
    fn gates(&self) -> MutexGuard<'_, Vec<mpsc::Sender<Kind>>> {
        let mut gates = lock(&self.0.gates);
        gates.retain(|gate| !gate.is_closed());
        gates
    }

    /// Gives a region's calls to a gate, and returns its replies.
    async fn serve(
        &self,
        (gate, slot): (mpsc::Sender<Kind>, OwnedSemaphorePermit),
        region: u32,
        calls: Streaming<TokenCall>,
    ) -> Result<BoxStream<TokenReply>, Status> {
        let (taken, replies) = oneshot::channel();
        let ticket = random_id();
        lock(&self.0.waiting).insert(ticket, (calls, taken));
        let _removal = Ticket(self, ticket);
        // A gate whose queue is full does not read it, so the wait ends like that for any stopped gate.
        let _ = gate.try_send(Kind::Caller(TokenCaller { ticket, region }));
        let replies = timeout(GATE_TIMEOUT, replies)
            .await
            .ok()
            .and_then(Result::ok);
        let replies =
            replies.ok_or_else(|| Status::deadline_exceeded("its gate does not respond"))?;
        Ok(Box::pin(replies.map(move |reply| {
            let _held = &slot;
            reply
        })))
    }
}

/// The gRPC service, for this host's gates or for other nodes.
pub struct TokensService {
    world: World,
    tunnels: Tunnels,
    is_for_gates: bool,
}

impl TokensService {
    /// Creates the gRPC server for the socket of gates.
    #[must_use]
    pub fn for_gates(world: &World, tunnels: &Tunnels) -> TokensServer<Self> {
        Self::server(world, tunnels, true)
    }

    /// Creates the gRPC server for other members and other regions.
    #[must_use]
    pub fn for_nodes(world: &World, tunnels: &Tunnels) -> TokensServer<Self> {
        Self::server(world, tunnels, false)
    }

    fn server(world: &World, tunnels: &Tunnels, is_for_gates: bool) -> TokensServer<Self> {
        TokensServer::new(Self {
            world: world.clone(),
            tunnels: tunnels.clone(),
            is_for_gates,
        })
    }

    fn check_gate(&self) -> Result<(), Status> {
        (self.is_for_gates.then_some(()))
            .ok_or_else(|| Status::permission_denied("only the gates of this host may call this"))
    }

    /// Passes the calls of one of this host's gates to another region.
    async fn borrow_for_gate(
        &self,
        request: Request<Streaming<TokenCall>>,
    ) -> Result<BoxStream<TokenReply>, Status> {
        let lender: u32 = number_in(&request, LENDER_KEY)?;
        let stored = self.world.stored();
        let found = other_regions(&stored).find(|(id, _)| *id == lender);
        let (_, Region { name, .. }) =
            found.ok_or_else(|| Status::not_found("the region does not belong to the world"))?;
        let is_redial = request.metadata().contains_key(REDIAL_KEY);
        if is_redial {
            self.world.distrust_channel(name);
        }
        let mut region = TokensClient::new(self.world.channel(name).await?);
        let mut calls = self.world.request(until_error(request.into_inner()));
        if is_redial {
            calls.metadata_mut().insert(REDIAL_KEY, 1.into());
        }
        let replies = region.borrow(calls).await?;
        Ok(Box::pin(replies.into_inner()))
    }

    /// Passes the calls of another region to a gate of this fleet.
    async fn lend_to_region(
        &self,
        request: Request<Streaming<TokenCall>>,
    ) -> Result<BoxStream<TokenReply>, Status> {
        let is_passed_on = is_forwarded(&request);
        let region = if is_passed_on {
            check_node(&request)?;
            number_in(&request, BORROWER_KEY)?
        } else {
            let name = self.world.caller(&request)?;
            let stored = self.world.stored();
            let found = other_regions(&stored).find(|(_, region)| region.name == name);
            let (id, _) =
                found.ok_or_else(|| Status::not_found("the caller is no other region"))?;
            id
        };
        let lenders = self.tunnels.lenders();
        let gate = lenders.gates().last().cloned();
        // This host's gate may be the one that has become silent.
        let gate = gate.filter(|_| !request.metadata().contains_key(REDIAL_KEY));
        match gate.zip(lenders.0.slots.clone().try_acquire_owned().ok()) {
            Some(gate) => lenders.serve(gate, region, request.into_inner()).await,
            None if !is_passed_on => self.pass_on(region, request.into_inner()).await,
            None => Err(Status::unavailable("its gate is stopped or busy")),
        }
    }

    /// Passes calls to any member with a gate. The caller's next attempt may find another one.
    async fn pass_on(
        &self,
        region: u32,
        calls: Streaming<TokenCall>,
    ) -> Result<BoxStream<TokenReply>, Status> {
        let (members, security) = self.tunnels.fleet();
        let members = members.read(MAX_MEMBERS_AGE).await?;
        if members.has_no_gates {
            return Err(Status::unimplemented("it has no gates"));
        }
        let nodes = &members.with_gates;
        let node = *(nodes.get(random_id() as usize % nodes.len().max(1)))
            .ok_or_else(|| Status::unavailable("none of its gates runs"))?;
        let connections = &self.tunnels.lenders().0.onward;
        let connection = connections.join(node);
        let mut request = forwarded_request(until_error(calls));
        request.metadata_mut().insert(BORROWER_KEY, region.into());
        let open = async {
            let connect = async || {
                let channel = channel_to(node, &members.addresses[&node], security).await;
                channel.map_err(|error| Status::unavailable(explain(&error)))
            };
            let channel = connection.get_or_init(connect).await.clone()?;
            TokensClient::new(channel).borrow(request).await
        };
        let opened = timeout(MEMBER_TIMEOUT, open).await;
        let may_be_dead = match &opened {
            Ok(Ok(_)) => false,
            Ok(Err(_)) if matches!(connection.get(), Some(Err(_))) => true,
            // Only a status that the member has sent lacks a source.
            Ok(Err(status)) => status.source().is_some(),
            Err(_) => true,
        };
        if may_be_dead {
            connections.retire(&connection);
        }
        let replies = opened
            .map_err(|_| Status::deadline_exceeded("the host of its gate does not respond"))??;
        Ok(Box::pin(replies.into_inner().map(move |reply| {
            let _held = &connection;
            reply
        })))
    }
}

#[tonic::async_trait]
impl Tokens for TokensService {
    type FollowStream = BoxStream<TokensUpdate>;
    type BorrowStream = BoxStream<TokenReply>;
    type LendStream = Streaming<TokenCall>;

    async fn follow(
        &self,
        _: Request<TokensRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        self.check_gate()?;
        let (gate, kinds) = mpsc::channel(MAX_CALLERS);
        // A gate refuses the streams of regions that it does not have yet.
        let mut copy = self.world.store().copy();
        let first = list_of(&copy.borrow_and_update());
        let _ = gate.try_send(Kind::Regions(first.clone()));
        tokio::spawn(send_changes(copy, first, gate.clone()));
        self.tunnels.lenders().gates().push(gate);
        let kinds = ReceiverStream::new(kinds);
        let updates = kinds.map(|kind| Ok(TokensUpdate { kind: Some(kind) }));
        Ok(Response::new(Box::pin(updates)))
    }

    async fn borrow(
        &self,
        request: Request<Streaming<TokenCall>>,
    ) -> Result<Response<Self::BorrowStream>, Status> {
        let replies = match self.is_for_gates {
            true => self.borrow_for_gate(request).await,
            false => self.lend_to_region(request).await,
        };
        replies.map(Response::new)
    }

    async fn lend(
        &self,
        request: Request<Streaming<TokenReply>>,
    ) -> Result<Response<Self::LendStream>, Status> {
        self.check_gate()?;
        let ticket = number_in(&request, TICKET_KEY)?;
        let waiting = lock(&self.tunnels.lenders().0.waiting).remove(&ticket);
        let taken = waiting.and_then(|(calls, taken)| {
            taken.send(request.into_inner()).ok()?;
            Some(calls)
        });
        (taken.map(Response::new)).ok_or_else(|| Status::not_found("the caller has given up"))
    }
}

/// Sends a gate each new list of regions, until it has left.
async fn send_changes(
    mut copy: watch::Receiver<Arc<StoredWorld>>,
    mut last: TokenRegions,
    gate: mpsc::Sender<Kind>,
) {
    loop {
        tokio::select! {
            Ok(()) = copy.changed() => {}
            () = gate.closed() => return,
        }
        let list = list_of(&copy.borrow_and_update());
        if list != last {
            last.clone_from(&list);
            let _ = gate.send(Kind::Regions(list)).await;
        }
    }
}

fn list_of(stored: &StoredWorld) -> TokenRegions {
    let places = other_regions(stored).map(|(id, region)| (id, places_to_wire(region.places)));
    let names = other_regions(stored).map(|(id, region)| (id, region.name.clone()));
    TokenRegions {
        places: places.collect(),
        names: names.collect(),
    }
}

/// Returns the other regions that have joined, each with the number by which gates name it.
fn other_regions(stored: &StoredWorld) -> impl Iterator<Item = (u32, &Region)> {
    stored.as_member().into_iter().flat_map(|state| {
        let regions = state.record().regions.iter();
        regions.filter_map(|region| {
            let FleetId(id) = region.fleet.filter(|&fleet| fleet != state.fleet())?;
            let (high, low) = id.as_u64_pair();
            Some((weir_bucket::mix(high ^ low) as u32 | 1, region))
        })
    })
}

fn number_in<T, N: std::str::FromStr>(request: &Request<T>, key: &str) -> Result<N, Status> {
    let value = request.metadata().get(key);
    (value.and_then(|value| value.to_str().ok()?.parse().ok()))
        .ok_or_else(|| Status::invalid_argument(format!("expected a number in the metadata {key}")))
}

fn until_error(calls: Streaming<TokenCall>) -> impl Stream<Item = TokenCall> {
    calls.map_while(Result::ok)
}
