//! The protection of a limit's table of keys from clients that fill it.

use std::{
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use weir_counting::{Charge, Limit, Outcome, Verdict};
use weir_gate_core::crowding::Census;
use weir_model::{
    prefix::Prefix,
    requests::{Allowance, RequestLimit},
};

use crate::{requester::Requester, standing::window_seconds};

/// The time for which the table of an elastic limit counts as full after an owner has refused a key. That owner may
/// have less room than this gate.
const FULL_PERIOD: Duration = Duration::from_secs(1);

/// The clients that create the keys of one limit. It outlasts policies.
pub(crate) struct Crowd {
    /// False while there is plenty of room. `state` is not used then.
    is_watched: AtomicBool,
    epoch: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    census: Census,
    full_until: Duration,
}

impl Crowd {
    pub(crate) fn new() -> Self {
        Self {
            is_watched: AtomicBool::new(false),
            epoch: Instant::now(),
            state: Mutex::default(),
        }
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.is_watched.load(Relaxed)
    }

    /// Returns the client's network if it gets no further keys, and the key of `own` would be a new one.
    pub(crate) async fn displacing_network(
        &self,
        limit: &RequestLimit,
        requester: &impl Requester,
        own: Charge,
        timeout: Duration,
    ) -> Option<Prefix> {
        let network = self.heavy_network(limit, requester, &own)?;
        let outcome = requester
            .counting()
            .charge_all(&[own.with_hits(0)], timeout)
            .await[0];
        (outcome.before == 0 || outcome.verdict == Verdict::TooManyKeys).then_some(network)
    }

    /// Takes note of the outcome of a charge, if it has created a key or found no room for one.
    #[inline]
    pub(crate) fn note(
        &self,
        limit: &RequestLimit,
        requester: &impl Requester,
        charge: &Charge,
        outcome: &Outcome,
    ) {
        let is_news = match outcome.verdict {
            Verdict::Within => {
                outcome.before == 0
                    && (self.is_watched() || requester.counting().is_half_used(charge))
            }
            verdict => verdict == Verdict::TooManyKeys,
        };
        if is_news && !matches!(charge.limit, Limit::Slots { .. }) {
            self.record(limit, requester, outcome);
        }
    }

    #[cold]
    fn record(&self, limit: &RequestLimit, requester: &impl Requester, outcome: &Outcome) {
        // A client can keep the key of a bucket for as long as the whole bucket takes to refill.
        let lifetime = match limit.allowance {
            rate @ Allowance::Rate { .. } => {
                window_seconds(rate).map_or(outcome.reset, Duration::from_secs)
            }
            _ => outcome.reset,
        };
        let now = self.epoch.elapsed();
        let mut state = self.lock();
        self.is_watched.store(true, Relaxed);
        state
            .census
            .record(&requester.networks(limit), lifetime, now);
        if outcome.verdict == Verdict::TooManyKeys && !limit.is_strict {
            state.full_until = now + FULL_PERIOD;
        }
    }

    fn heavy_network(
        &self,
        limit: &RequestLimit,
        requester: &impl Requester,
        own: &Charge,
    ) -> Option<Prefix> {
        let mut room = requester.counting().room(own);
        let now = self.epoch.elapsed();
        let mut state = self.lock();
        // A limit in shadow mode leaves the second half of the room to those that are enforced.
        if now < state.full_until || limit.is_shadow && room.is_half_used() {
            room.free = 0;
        } else if !room.is_half_used() {
            self.is_watched.store(false, Relaxed);
            *state = State::default();
        }
        state
            .census
            .heavy_network(&requester.networks(limit), room, now)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns true if the clients of a heavy network would share a counter of this limit.
pub(crate) fn can_share(limit: &RequestLimit) -> bool {
    !(limit.is_strict || limit.is_shadow || limit.per.is_empty())
}
