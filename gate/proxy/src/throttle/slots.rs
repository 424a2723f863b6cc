//! The fixed slots of one service, and the requests that wait for them.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, Hash, RandomState},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::{sync::oneshot, time::timeout_at};
use weir_gate_core::throttle::{Level, MAX_QUEUED, Reason, Request, Status, Ticket, Turns};
use weir_model::requests::{self, Priority};

use super::{
    report::{Explanation, Snapshot},
    service::Throttled,
};

/// The endpoints of a service, each by a number.
pub(crate) trait Endpoints: Send + Sync {
    fn count(&self) -> usize;

    /// Chooses an endpoint. `has_room` tells whether one has a free slot.
    fn pick(&self, wish: Wish, has_room: &dyn Fn(u64) -> bool) -> Pick;
}

/// The endpoints that a request may take. By default these are all.
#[derive(Clone, Copy, Default)]
pub(crate) struct Wish {
    /// The hash that ties its client to one endpoint.
    pub(crate) affinity: Option<u64>,
    /// The endpoint of its first attempt.
    pub(crate) except: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pick {
    Free(u64),
    Busy,
    NoEndpoint,
}

/// The reason why a request has no slot.
pub(crate) enum NoSlot {
    NoEndpoint,
    Refused(Throttled),
}

pub(crate) struct Slots {
    endpoints: Arc<dyn Endpoints>,
    hasher: RandomState,
    state: Mutex<State>,
}

/// Invariant: `taken` counts the [`Slot`]s that exist, and has no zero.
struct State {
    declared: requests::Slots,
    taken: BTreeMap<u64, u32>,
    queue: Turns<Waiter>,
    waited: u64,
    refused: [u64; Reason::ALL.len()],
}

/// A waiting request. It gets `None` if its service has no endpoint for it, and nothing if it loses its place.
struct Waiter {
    wish: Wish,
    request: Request,
    sender: oneshot::Sender<Option<Slot>>,
}

/// A slot at one endpoint. Dropping it lets the next request in.
pub(crate) struct Slot {
    slots: Arc<Slots>,
    pub(crate) endpoint: u64,
    request: Request,
}

/// A place in the queue, which is given up when this is dropped.
struct Place<'a>(&'a Slots, Ticket);

impl Slots {
    pub(super) fn new(declared: requests::Slots, endpoints: Arc<dyn Endpoints>) -> Self {
        Self {
            endpoints,
            hasher: RandomState::new(),
            state: Mutex::new(State {
                declared,
                taken: BTreeMap::new(),
                queue: Turns::default(),
                waited: 0,
                refused: Default::default(),
            }),
        }
    }

    pub(super) fn declare(&self, declared: requests::Slots) {
        self.lock().declared = declared;
    }

    /// Waits for a slot, at most for `wait` and until the client's `deadline`. Dropping the future leaves the queue.
    pub(crate) async fn acquire(
        self: &Arc<Self>,
        priority: Priority,
        customer: impl Hash,
        wish: Wish,
        deadline: Option<Instant>,
    ) -> Result<Slot, NoSlot> {
        let request = Request {
            priority,
            customer: self.hasher.hash_one(customer),
            time_left: Duration::MAX,
        };
        self.wait(request, wish, deadline).await
    }

    async fn wait(
        self: &Arc<Self>,
        request: Request,
        wish: Wish,
        deadline: Option<Instant>,
    ) -> Result<Slot, NoSlot> {
        let (sender, receiver) = oneshot::channel();
        let (ticket, end) = {
            let mut state = self.lock();
            match self.pick(&state, wish) {
                Pick::Free(endpoint) => return Ok(self.take(&mut state, endpoint, request)),
                Pick::NoEndpoint => return Err(NoSlot::NoEndpoint),
                Pick::Busy => state.waited += 1,
            }
            let waiter = Waiter {
                wish,
                request,
                sender,
            };
            let (ticket, _dropped) = state.queue.push(&request, wish.except.is_some(), waiter);
            (ticket, Instant::now() + state.declared.wait)
        };
        let _place = Place(self, ticket);
        let end = deadline.map_or(end, |deadline| deadline.min(end));
        let reason = match timeout_at(end.into(), receiver).await {
            Ok(Ok(slot)) => return slot.ok_or(NoSlot::NoEndpoint),
            Ok(Err(_)) => Reason::Overload,
            Err(_) => Reason::QueueTimeout,
        };
        self.lock().refused[reason as usize] += 1;
        Err(NoSlot::Refused(Throttled::new(reason)))
    }

    /// Gives the free slots to waiting requests. Call it also with each tick, since endpoints come, go and recover.
    pub(super) fn dispatch(self: &Arc<Self>) {
        self.dispatch_locked(self.lock());
    }

    fn dispatch_locked(self: &Arc<Self>, mut guard: MutexGuard<'_, State>) {
        let mut decided = Vec::new();
        let state = &mut *guard;
        while state.queue.waiting() > 0 && self.pick(state, Wish::default()) != Pick::Busy {
            let has_room = |endpoint| has_room(&state.taken, state.declared, endpoint);
            let pick = |waiter: &Waiter| {
                Some(self.endpoints.pick(waiter.wish, &has_room)).filter(|pick| *pick != Pick::Busy)
            };
            let Some((waiter, pick)) = state.queue.pop_first(pick) else {
                break;
            };
            let slot = match pick {
                Pick::Free(endpoint) => Some(self.take(state, endpoint, waiter.request)),
                Pick::Busy | Pick::NoEndpoint => None,
            };
            decided.push((waiter.sender, slot));
        }
        // A slot that finds no receiver is dropped, which takes the lock.
        drop(guard);
        for (sender, slot) in decided {
            let _ = sender.send(slot);
        }
    }

    pub(super) fn snapshot(&self, service: &str) -> Snapshot {
        let state = self.lock();
        let endpoints = u32::try_from(self.endpoints.count()).unwrap_or(u32::MAX);
        let status = Status {
            limit: state.declared.per_endpoint.saturating_mul(endpoints),
            in_flight: state.taken.values().sum(),
            queued: state.queue.waiting(),
            base_latency: None,
            level: Level::OPEN,
            fleet_level: Level::OPEN,
        };
        Snapshot::new(service, status, state.waited, state.refused)
    }

    pub(super) fn explain(&self, service: &str, affinity: Option<u64>) -> Explanation {
        let state = self.lock();
        let must_wait = match self.pick(
            &state,
            Wish {
                affinity,
                except: None,
            },
        ) {
            Pick::Busy if state.queue.waiting() == MAX_QUEUED => Err(Reason::Overload),
            Pick::Busy if state.declared.wait.is_zero() => Err(Reason::QueueTimeout),
            pick => Ok(pick == Pick::Busy),
        };
        drop(state);
        Explanation::new(self.snapshot(service), must_wait)
    }

    fn pick(&self, state: &State, wish: Wish) -> Pick {
        self.endpoints.pick(wish, &|endpoint| {
            has_room(&state.taken, state.declared, endpoint)
        })
    }

    fn take(self: &Arc<Self>, state: &mut State, endpoint: u64, request: Request) -> Slot {
        *state.taken.entry(endpoint).or_default() += 1;
        Slot {
            slots: self.clone(),
            endpoint,
            request,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn has_room(taken: &BTreeMap<u64, u32>, declared: requests::Slots, endpoint: u64) -> bool {
    taken
        .get(&endpoint)
        .is_none_or(|&count| count < declared.per_endpoint)
}

impl Slot {
    /// Frees this slot, and waits for one at another endpoint, ahead of the requests that have had none.
    pub(crate) async fn move_on(
        self,
        affinity: Option<u64>,
        deadline: Option<Instant>,
    ) -> Result<Self, NoSlot> {
        let slots = self.slots.clone();
        let request = self.request;
        let except = Some(self.endpoint);
        drop(self);
        slots
            .wait(request, Wish { affinity, except }, deadline)
            .await
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.slots.lock();
        match state.taken.get_mut(&self.endpoint) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(state.taken.remove(&self.endpoint)),
        }
        // The lock stays taken, or a new request could take the slot ahead of the queue.
        self.slots.dispatch_locked(state);
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.lock().queue.cancel(self.1);
    }
}
