//! The tickets and stored replies of a gate through a reload.
//!
//! Both processes serve for a moment, but only one has these *open calls* at any time. The old process finishes the calls
//! that use them, sends them to the new one, and forwards all such calls that it receives afterwards. The new process
//! holds its own such calls back until the open ones have arrived.

use std::{os::fd::OwnedFd, pin::pin, sync::Arc, time::Duration};

use futures::StreamExt as _;
use prost::Message as _;
use tokio::{
    net::UnixStream,
    sync::{RwLock, RwLockReadGuard, mpsc, oneshot},
    task::{JoinSet, spawn_blocking},
    time::timeout,
};
use tracing::warn;
use weir_admission::{Admission, CallDecision, Reason};
use weir_proto::gate::v1::{CallReply, CallVerb, LateCall, ReloadRequest, reload_request::Kind};
use weir_serving::hand_over::{self, NoResponse, Successor};

use super::Api;

/// Maximum time for which a new process holds calls back. Then it treats the old tickets as unknown until they arrive.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// The connections of the previous process, with their states. Its bound of connections limits their number.
pub(crate) type Connections = mpsc::UnboundedReceiver<(OwnedFd, Vec<u8>)>;

/// The place of the open calls. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Relay {
    /// True once the next process has them. Each call that uses them holds a read lock, and their move the write lock.
    have_left: Arc<RwLock<bool>>,
    pub successor: Successor,
}

/// The process that decides a call.
pub(super) enum Place<'a> {
    /// The open calls stay here until the guard is dropped.
    Here(RwLockReadGuard<'a, bool>),
    Successor(Box<CallReply>),
}

impl Relay {
    /// Waits while the open calls move, and forwards the `call` if they have left.
    #[inline]
    pub(super) async fn place(&self, call: impl FnOnce() -> LateCall) -> Place<'_> {
        match self
            .have_left
            .try_read()
            .ok()
            .filter(|have_left| !**have_left)
        {
            Some(turn) => Place::Here(turn),
            // Boxed, so that the common future stays small.
            None => Box::pin(self.place_in_reload(call())).await,
        }
    }

    /// Returns true if calls that use the open ones wait or are forwarded, so that others could overtake them.
    pub(super) fn delays_calls(&self) -> bool {
        !self.have_left.try_read().is_ok_and(|have_left| !*have_left)
    }

    async fn place_in_reload(&self, call: LateCall) -> Place<'_> {
        let have_left = self.have_left.read().await;
        if !*have_left {
            return Place::Here(have_left);
        }
        let fallback = unanswered(&call);
        let response = match self.successor.ask(&encode(Kind::LateCall(call))).await {
            Err(NoResponse::Refused) => return Place::Here(have_left),
            response => response.ok(),
        };
        let reply = response.and_then(|bytes| CallReply::decode(&*bytes).ok());
        Place::Successor(Box::new(reply.unwrap_or(fallback)))
    }

    /// Gives the open calls to the next process. The tickets expire if it does not take them.
    pub(crate) async fn pass_on(self, admission: Admission) {
        let mut have_left = self.have_left.write().await;
        let export = spawn_blocking(move || {
            let (calls, tickets) = admission.export_calls();
            (calls.tickets.len(), encode(Kind::OpenCalls(calls)), tickets)
        });
        let Ok((count, request, tickets)) = export.await else {
            return;
        };
        // A process that is only late will record their usage, so this one must not.
        *have_left = self.successor.ask(&request).await != Err(NoResponse::Refused);
        if *have_left {
            tickets.disown();
        } else if count > 0 {
            warn!(
                tickets = count,
                "the new process takes no tickets, so they expire"
            );
        }
    }

    /// Holds calls back until the result is dropped. Call it before the first one.
    fn hold_back(&self) -> oneshot::Sender<()> {
        let lock = self.have_left.clone().try_write_owned();
        let (release, released) = oneshot::channel();
        tokio::spawn(async move {
            if timeout(ARRIVAL_TIMEOUT, released).await.is_err() {
                warn!("the previous process has not passed on its tickets; serving without them");
            }
            drop(lock);
        });
        release
    }
}

impl Api {
    /// Returns the connections of a predecessor, and the task that receives them and its calls until it has no more.
    pub(crate) fn inherit(
        self,
        predecessor: Option<UnixStream>,
    ) -> (Connections, impl Future<Output = ()>) {
        let (sender, connections) = mpsc::unbounded_channel();
        let mut held_back = predecessor.is_some().then(|| self.relay.hold_back());
        let task = async move {
            let mut arrivals = pin!(hand_over::arrivals(predecessor));
            let mut requests = JoinSet::new();
            while let Some((socket, state)) = arrivals.next().await {
                match hand_over::request_in(&state) {
                    // The first request has the open calls.
                    Some(request) => drop(requests.spawn(self.clone().respond(
                        socket,
                        request.to_vec(),
                        held_back.take(),
                    ))),
                    // Without the Redis port, this closes the connection.
                    None => drop(sender.send((socket, state))),
                }
            }
            drop((sender, held_back));
            while requests.join_next().await.is_some() {}
        };
        (connections, task)
    }

    /// Responds to a request of the predecessor, or closes its socket if it is of a later release.
    async fn respond(
        self,
        socket: OwnedFd,
        request: Vec<u8>,
        held_back: Option<oneshot::Sender<()>>,
    ) -> Option<()> {
        let request = spawn_blocking(move || ReloadRequest::decode(&*request))
            .await
            .ok()?
            .ok()?;
        let reply = match request.kind? {
            Kind::OpenCalls(calls) => {
                spawn_blocking(move || self.gateway.admission().import_calls(calls))
                    .await
                    .ok()?;
                drop(held_back);
                CallReply::default()
            }
            // Its client has got a refusal, so it must not be billed.
            Kind::LateCall(call)
                if call.verb() == CallVerb::Take && hand_over::is_abandoned(&socket) =>
            {
                return None;
            }
            Kind::LateCall(call) => self.decide_late(&call).await?,
        };
        hand_over::respond(socket, &reply.encode_to_vec()).await;
        Some(())
    }
}

fn encode(kind: Kind) -> Vec<u8> {
    ReloadRequest { kind: Some(kind) }.encode_to_vec()
}

/// Returns the reply to a call that the next process has not decided in time. Applications often let a request pass on
/// an error, so a decision becomes a refusal.
fn unanswered(call: &LateCall) -> CallReply {
    let words = Vec::from_iter(call.words.iter().skip(1).map(Vec::as_slice));
    match call.verb() {
        CallVerb::Reset | CallVerb::Track => CallReply {
            error: "the gate is reloading, and its new process did not respond; try again"
                .to_owned(),
            is_error_temporary: true,
            ..CallReply::default()
        },
        _ => CallReply {
            reason: Reason::LimitUnavailable.label().to_owned(),
            ..CallReply::from(&CallDecision::no_policy(words.as_chunks().0))
        },
    }
}
