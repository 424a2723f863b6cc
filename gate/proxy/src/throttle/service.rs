//! The throttle of one service.

use std::{
    hash::{DefaultHasher, Hash, Hasher as _},
    ops::RangeInclusive,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use tokio::{sync::oneshot, time::timeout};
use weir_gate_core::throttle::{
    self as pure, Arrival, Completion, Ended, Fleet, Reason, Request, Ticket,
};
use weir_model::requests::Priority;
use weir_system::unix_time;

use super::report::{Explanation, Snapshot};

/// The values of `Retry-After`. They are spread, so that refused clients do not return together.
const RETRY_AFTER_SECONDS: RangeInclusive<u32> = 1..=4;
const HOUR_SECONDS: u64 = 3_600;

type WaitResult = Result<Permit, Reason>;
type State = pure::Throttle<oneshot::Sender<WaitResult>>;

/// The throttle of one service.
pub struct Throttle {
    /// A hash of the service's name and the gates' secret, equal at all gates.
    pub(super) id: u64,
    begun: Instant,
    /// The hour of the wall clock at the last tick. Each hour other customers are refused first.
    hour: AtomicU64,
    state: Mutex<State>,
    waited: AtomicU64,
    refused: [AtomicU64; Reason::ALL.len()],
}

/// A request that the service cannot take now.
#[derive(Clone, Copy, Debug)]
pub struct Throttled {
    /// The reason.
    pub reason: Reason,
    /// The value of `Retry-After`.
    pub retry_after_seconds: u32,
}

impl Throttled {
    pub(super) fn new(reason: Reason) -> Self {
        Self {
            reason,
            retry_after_seconds: fastrand::u32(RETRY_AFTER_SECONDS),
        }
    }
}

/// A slot at the service. Dropping it without [`Permit::finish`] means that the client has left.
#[must_use]
pub struct Permit {
    throttle: Arc<Throttle>,
    customer: u64,
    granted: Instant,
    waited: Duration,
    outcome: Completion,
}

/// A place in the queue, which is given up when this is dropped.
struct Place<'a>(&'a Throttle, Ticket);

impl Throttle {
    pub(super) fn new(id: u64) -> Self {
        Self {
            id,
            begun: Instant::now(),
            hour: AtomicU64::new(hour()),
            state: Mutex::default(),
            waited: AtomicU64::new(0),
            refused: Default::default(),
        }
    }

    /// Waits for a slot, at most half the time to the deadline. Dropping the future leaves the queue.
    ///
    /// # Errors
    ///
    /// The service is overloaded.
    pub async fn acquire(
        self: &Arc<Self>,
        priority: Priority,
        customer: impl Hash,
        deadline: Instant,
    ) -> Result<Permit, Throttled> {
        let arrived = Instant::now();
        let time_left = deadline.saturating_duration_since(arrived);
        let request = self.request(priority, customer, time_left);
        let mut receiver = None;
        let waiter = || {
            let channel = oneshot::channel();
            receiver = Some(channel.1);
            channel.0
        };
        let arrival = self.change(arrived, |state, now| state.arrive(&request, waiter, now));
        let decision = match (arrival, receiver) {
            (Arrival::Refused(reason), _) => Err(reason),
            (Arrival::Queued { ticket, patience }, Some(receiver)) => {
                // Few requests wait, so the others need not carry this future.
                Box::pin(self.wait(ticket, patience, receiver)).await
            }
            _ => Ok(self.permit(arrived)),
        };
        let mut permit = decision.map_err(|reason| self.refusal(reason))?;
        permit.customer = request.customer;
        permit.waited = permit.granted.saturating_duration_since(arrived);
        Ok(permit)
    }

    /// Adapts to the last tick.
    pub(super) fn tick(self: &Arc<Self>, fleet: Fleet) -> pure::Status {
        self.hour.store(hour(), Relaxed);
        self.change(Instant::now(), |state, now| {
            state.tick(fleet, now);
            state.status()
        })
    }

    pub(super) fn snapshot(&self, service: &str) -> Snapshot {
        let refused = self.refused.each_ref().map(|count| count.load(Relaxed));
        let status = self.lock().status();
        Snapshot::new(service, status, self.waited.load(Relaxed), refused)
    }

    pub(super) fn explain(
        &self,
        service: &str,
        priority: Priority,
        customer: impl Hash,
    ) -> Explanation {
        let request = self.request(priority, customer, Duration::MAX);
        let must_wait = self.lock().must_wait(&request);
        Explanation::new(self.snapshot(service), must_wait)
    }

    async fn wait(
        self: &Arc<Self>,
        ticket: Ticket,
        patience: Duration,
        mut receiver: oneshot::Receiver<WaitResult>,
    ) -> WaitResult {
        let _place = Place(self, ticket);
        self.waited.fetch_add(1, Relaxed);
        let decision = match timeout(patience, &mut receiver).await {
            Ok(decision) => decision,
            Err(_) => {
                // Either this drops the sender, or a decision is on its way.
                self.change(Instant::now(), |state, now| state.expire(ticket, now));
                receiver.await
            }
        };
        decision.unwrap_or(Err(Reason::QueueTimeout))
    }

    /// Changes the state, and wakes the requests that are decided by the change.
    fn change<T>(
        self: &Arc<Self>,
        instant: Instant,
        change: impl FnOnce(&mut State, Duration) -> T,
    ) -> T {
        let now = instant.saturating_duration_since(self.begun);
        let mut state = self.lock();
        let result = change(&mut state, now);
        let decisions: Vec<_> = std::iter::from_fn(|| state.next_decision(now)).collect();
        // A permit that finds no receiver is dropped, which takes the lock.
        drop(state);
        for (waiter, decision) in decisions {
            let _ = waiter.send(decision.map(|()| self.permit(instant)));
        }
        result
    }

    fn request(&self, priority: Priority, customer: impl Hash, time_left: Duration) -> Request {
        let mut hasher = DefaultHasher::new();
        (self.id, self.hour.load(Relaxed), customer).hash(&mut hasher);
        Request {
            priority,
            customer: hasher.finish(),
            time_left,
        }
    }

    fn permit(self: &Arc<Self>, granted: Instant) -> Permit {
        Permit {
            throttle: Arc::clone(self),
            customer: 0,
            granted,
            waited: Duration::ZERO,
            outcome: Completion::Abandoned,
        }
    }

    fn refusal(&self, reason: Reason) -> Throttled {
        self.refused[reason as usize].fetch_add(1, Relaxed);
        Throttled::new(reason)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn hour() -> u64 {
    let unix = unix_time();
    unix.as_secs() / HOUR_SECONDS
}

impl Permit {
    /// Returns the time that the request spent in the queue.
    #[must_use]
    pub const fn waited(&self) -> Duration {
        self.waited
    }

    /// Leaves a time out of the latency, since the service had no part in it.
    pub fn discount(&mut self, time: Duration) {
        self.granted += time;
    }

    /// Frees the slot. Call it at the head of the answer.
    pub fn finish(mut self, outcome: Completion) {
        self.outcome = outcome;
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let instant = Instant::now();
        let ended = Ended {
            outcome: self.outcome,
            customer: self.customer,
            waited: self.waited,
            latency: instant.saturating_duration_since(self.granted),
        };
        self.throttle
            .change(instant, |state, now| state.finish(&ended, now));
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.lock().cancel(self.1);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures::FutureExt as _;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    fn acquire(
        throttle: &Arc<Throttle>,
        priority: Priority,
        time_left: Duration,
    ) -> impl Future<Output = Result<Permit, Throttled>> + Unpin {
        Box::pin(throttle.acquire(priority, "acme", Instant::now() + time_left))
    }

    /// Returns a throttle, and the permits for all its slots.
    fn busy() -> (Arc<Throttle>, Vec<Permit>) {
        let throttle = Arc::new(Throttle::new(1));
        let next = || {
            acquire(&throttle, Priority::Normal, LONG)
                .now_or_never()?
                .ok()
        };
        let permits = std::iter::from_fn(next).collect();
        (throttle, permits)
    }

    #[tokio::test]
    async fn a_free_slot_goes_to_the_highest_priority() {
        let (throttle, mut permits) = busy();
        let mut low = acquire(&throttle, Priority::Low, LONG);
        let mut critical = acquire(&throttle, Priority::Critical, LONG);
        assert!((&mut low).now_or_never().is_none() && (&mut critical).now_or_never().is_none());
        permits.pop();
        let permit = critical.await.unwrap();
        assert!((&mut low).now_or_never().is_none());
        permit.finish(Completion::Answered);
        assert!(low.await.is_ok());
    }

    #[tokio::test]
    async fn clients_that_leave_keep_no_place_and_no_slot() {
        let (throttle, permits) = busy();
        let mut waiting = [(); 2].map(|()| acquire(&throttle, Priority::Normal, LONG));
        for future in &mut waiting {
            assert!(future.now_or_never().is_none());
        }
        let [before_its_turn, after_its_turn] = waiting;
        drop(before_its_turn);
        assert_eq!(throttle.snapshot("a").queued, 1);
        drop(permits);
        assert_eq!(throttle.snapshot("a").in_flight, 1);
        drop(after_its_turn);
        let snapshot = throttle.snapshot("a");
        assert_eq!((snapshot.in_flight, snapshot.queued), (0, 0));
    }

    #[tokio::test]
    async fn requests_near_their_deadline_are_refused_with_jitter() {
        let (throttle, _permits) = busy();
        let mut seconds = BTreeSet::new();
        for _ in 0..100 {
            let refusal = acquire(&throttle, Priority::Normal, Duration::ZERO).await;
            let refusal = refusal.err().unwrap();
            assert_eq!(refusal.reason, Reason::QueueTimeout);
            seconds.insert(refusal.retry_after_seconds);
        }
        assert_eq!(seconds, RETRY_AFTER_SECONDS.collect());
        assert_eq!(throttle.snapshot("a").refused["queue_timeout"], 100);
    }
}
