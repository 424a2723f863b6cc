//! The streams to the gates of other regions, and from them. They all lead through this host's node.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use futures::{
    FutureExt as _, StreamExt as _,
    future::{AbortHandle, BoxFuture, abortable},
    stream::FuturesUnordered,
};
use tokio::{sync::watch, time::sleep};
use tonic::{Code, Request, Status, Streaming, transport::Channel};
use tracing::{debug, info, warn};
use weir_gate_core::{Caller, OtherRegion, RegionId, Scope};
use weir_node_client::{Subscriber, next_message, subscribe, within};
use weir_proto::regions::{
    LENDER_KEY, REDIAL_KEY, TICKET_KEY,
    v1::{
        TokenCall, TokenCaller, TokensRequest, TokensUpdate, tokens_client::TokensClient,
        tokens_update::Kind,
    },
};

use super::{
    hub::Hub,
    region_queues::queue,
    wire::regions::{decode_call, decode_region, decode_regions, decode_reply},
};

/// Time limit for opening a stream to another region. It includes the node's search for a node there.
const OPEN_TIMEOUT: Duration = Duration::from_secs(8);
/// Time without a message after which a stream is closed. The next one may lead to another gate.
const MAX_SILENCE: Duration = Duration::from_secs(3);
/// The pause before the next attempt to reach a region.
const REDIAL_PAUSE: Duration = Duration::from_millis(250);
/// The pause before a region or a node that cannot lend is asked again.
const UPGRADE_PAUSE: Duration = Duration::from_secs(2);

/// Keeps the streams of a gate in a fleet.
pub(crate) async fn run(hub: Arc<Hub>, socket: PathBuf) {
    let client = RegionsClient {
        hub,
        regions: watch::Sender::default(),
    };
    subscribe(socket, client).await;
}

/// The other regions. They stay while the node is down, and then count as unreachable.
#[derive(Default)]
struct Regions {
    all: Vec<OtherRegion>,
    /// Those that cannot lend. They keep their fixed portions, so no request waits or gets 503 for them.
    unable: BTreeSet<RegionId>,
}

#[derive(Clone)]
struct RegionsClient {
    hub: Arc<Hub>,
    regions: watch::Sender<Regions>,
}

impl Subscriber for RegionsClient {
    type Stream = (TokensClient<Channel>, Streaming<TokensUpdate>);

    async fn open(&mut self, node: Channel) -> Result<Self::Stream, Status> {
        let mut node = TokensClient::new(node);
        let updates = node.follow(TokensRequest {}).await?;
        Ok((node, updates.into_inner()))
    }

    async fn follow(&mut self, (node, mut updates): Self::Stream) -> Result<(), Status> {
        let mut streams = FuturesUnordered::<BoxFuture<'_, ()>>::new();
        let mut borrowing = BTreeMap::<RegionId, AbortHandle>::new();
        loop {
            let update = tokio::select! {
                update = next_message(&mut updates) => update?,
                Some(()) = streams.next() => continue,
            };
            match update.kind {
                Some(Kind::Regions(list)) => {
                    let all =
                        decode_regions(&list).map_err(|error| Status::from_error(error.into()))?;
                    let ids = BTreeSet::from_iter(all.iter().map(|region| region.id));
                    let names = list.names.clone().into_iter().collect();
                    self.hub.region_names.send_replace(names);
                    self.change_regions(|regions| regions.all = all);
                    (borrowing.extract_if(.., |id, _| !ids.contains(id)))
                        .for_each(|(_, old)| old.abort());
                    for id in ids {
                        borrowing.entry(id).or_insert_with(|| {
                            let name = list.names.get(&id.0.get()).cloned().unwrap_or_default();
                            let (stream, handle) =
                                abortable(self.keep_borrowing(node.clone(), id, name));
                            streams.push(stream.map(drop).boxed());
                            handle
                        });
                    }
                }
                Some(Kind::Caller(caller)) => streams.push(self.lend(node.clone(), caller).boxed()),
                None => {}
            }
        }
    }

    async fn disconnected(&mut self, _: Option<&Status>) {
        close_all(&self.hub);
    }
}

/// Ends all streams. Their queued messages are still sent.
pub(crate) fn close_all(hub: &Hub) {
    hub.with_regions(Scope::All, |engine, queues, now| {
        while let Some((region, _)) = queues.calls.pop_first() {
            engine.disconnect_region(region, now);
        }
        while let Some((caller, _)) = queues.replies.pop_first() {
            engine.remove_caller(caller);
        }
    });
}

impl RegionsClient {
    fn change_regions(&self, change: impl FnOnce(&mut Regions)) {
        self.regions.send_modify(|regions| {
            change(regions);
            let Regions { all, unable } = regions;
            let is_known = |id: &RegionId| all.iter().any(|region| region.id == *id);
            unable.retain(is_known);
            let able = all.iter().filter(|region| !unable.contains(&region.id));
            let able = Vec::from_iter(able.copied());
            self.hub.with_regions(Scope::All, |engine, queues, now| {
                queues.calls.retain(|id, _| is_known(id));
                engine.set_regions(&able, now);
            });
        });
    }

    fn set_can_lend(&self, region: RegionId, can_lend: bool) {
        if self.regions.borrow().unable.contains(&region) == can_lend {
            self.change_regions(|regions| {
                match can_lend {
                    true => regions.unable.remove(&region),
                    false => regions.unable.insert(region),
                };
            });
        }
    }

    fn disconnect(&self, region: RegionId) {
        self.hub.with_regions(Scope::All, |engine, queues, now| {
            queues.calls.remove(&region);
            engine.disconnect_region(region, now);
        });
    }

    /// Opens one stream to a region after the other. Each reason of a failure is logged once.
    async fn keep_borrowing(
        &self,
        mut node: TokensClient<Channel>,
        region: RegionId,
        name: String,
    ) {
        let mut last_failure: Option<Status> = None;
        loop {
            let (failure, has_worked) = self
                .borrow(&mut node, (region, &name), last_failure.as_ref())
                .await;
            // The gate at the other end has left, and another one takes over before any request fails.
            if has_worked && failure.code() != Code::DeadlineExceeded {
                last_failure = None;
                continue;
            }
            self.disconnect(region);
            let last = last_failure.filter(|_| !has_worked);
            let is_repeated = last.is_some_and(|last| last.message() == failure.message());
            let reason = failure.message();
            let is_unable = failure.code() == Code::Unimplemented;
            match (is_repeated, is_unable) {
                (false, true) => info!(region = name, reason, "a region lends no tokens"),
                (false, false) => {
                    warn!(region = name, reason, "cannot borrow tokens from a region")
                }
                // A gate that has just started looks like an old one for a moment.
                (true, true) => {
                    self.set_can_lend(region, false);
                    sleep(UPGRADE_PAUSE).await;
                }
                (true, false) => {}
            }
            last_failure = Some(failure);
            sleep(REDIAL_PAUSE).await;
        }
    }

    /// Uses one stream to a region. Returns the reason of its end, and true if it has had a reply.
    async fn borrow(
        &self,
        node: &mut TokensClient<Channel>,
        (region, name): (RegionId, &str),
        last_failure: Option<&Status>,
    ) -> (Status, bool) {
        let (calls, outbound) = queue();
        let mut request = Request::new(outbound);
        let metadata = request.metadata_mut();
        metadata.insert(LENDER_KEY, region.0.get().into());
        if last_failure.is_some_and(|last| last.code() == Code::DeadlineExceeded) {
            metadata.insert(REDIAL_KEY, 1.into());
        }
        self.hub.with_regions(Scope::All, |engine, queues, now| {
            queues.calls.insert(region, calls);
            engine.reconnect_region(region, now);
        });
        let mut replies = match within(OPEN_TIMEOUT, node.borrow(request)).await {
            Ok(replies) => replies.into_inner(),
            Err(status) => return (status, false),
        };
        self.set_can_lend(region, true);
        let mut has_worked = false;
        loop {
            match within(MAX_SILENCE, next_message(&mut replies)).await {
                Ok(reply) => self.hub.receive_reply(region, decode_reply(reply)),
                Err(status) => return (status, has_worked),
            }
            if !std::mem::replace(&mut has_worked, true) && last_failure.is_some() {
                info!(region = name, "a region lends tokens again");
            }
        }
    }

    /// Serves one stream from another region, for as long as that belongs to the world.
    async fn lend(&self, mut node: TokensClient<Channel>, waiting: TokenCaller) {
        let Some(region) = decode_region(waiting.region) else {
            return;
        };
        let caller = Caller(waiting.ticket);
        let (replies, outbound) = queue();
        let mut request = Request::new(outbound);
        (request.metadata_mut()).insert(TICKET_KEY, waiting.ticket.into());
        self.hub.with_regions(Scope::None, |engine, queues, _| {
            queues.replies.insert(caller, replies);
            engine.add_caller(caller, region);
        });
        let mut regions = self.regions.subscribe();
        let is_gone = |regions: &Regions| regions.all.iter().all(|one| one.id != region);
        let serving = async {
            let calls = within(OPEN_TIMEOUT, node.lend(request)).await?;
            self.serve(caller, calls.into_inner()).await
        };
        tokio::select! {
            Err(status) = serving => debug!(reason = status.message(), "a stream from another region has ended"),
            _ = regions.wait_for(is_gone).map(drop) => {}
        }
        self.hub.with_regions(Scope::None, |engine, queues, _| {
            queues.replies.remove(&caller);
            engine.remove_caller(caller);
        });
    }

    /// Passes calls to the engine. A malformed one ends the stream.
    async fn serve(
        &self,
        caller: Caller,
        mut calls: Streaming<TokenCall>,
    ) -> Result<Infallible, Status> {
        loop {
            let call = decode_call(within(MAX_SILENCE, next_message(&mut calls)).await?);
            let call = call.map_err(|error| {
                warn!(%error, "another region has sent a malformed call");
                Status::invalid_argument(error.to_string())
            })?;
            if let Some(call) = call {
                self.hub.with_regions(call.scope(), |engine, _, now| {
                    engine.receive_call(caller, call, now);
                });
            }
        }
    }
}
