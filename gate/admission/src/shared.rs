//! The state that outlasts policies.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::AtomicU64},
    time::Duration,
};

use tokio::{runtime::Handle, sync::Semaphore, time::sleep};
use weir_counting::Counting;
use weir_model::exposition::Exposition;
use weir_traffic::heavy_keys::HeavyKeys;

use crate::{
    api_keys::ApiKeys,
    bans::Bans,
    call_figures::{self, ActionFigures, CallCounters},
    crowd::Crowd,
    figures::{self, Counters, LimitFigures},
    in_use::InUse,
    jwt::{Issuer, KeySource},
    offenders::{Offender, Offenders},
    overrides::Overrides,
    repetitions::Repetitions,
    tail::Tail,
    tickets::Tickets,
    usage::Usage,
};

/// Maximum number of requests that a gate holds for `wait`. Further ones are refused at once.
const MAX_WAITING: usize = 10_000;

/// A gate's bans, API keys, overrides, keys of issuers, tickets, usage and figures. Clones share them.
#[derive(Clone)]
pub struct Admission(Arc<Shared>);

struct Shared {
    counting: Counting,
    runtime: Handle,
    bans: Bans,
    api_keys: ApiKeys,
    overrides: Overrides,
    usage: Option<Usage>,
    issuers: InUse<KeySource, Issuer>,
    counters: InUse<Arc<str>, Counters>,
    crowds: InUse<Arc<str>, Crowd>,
    tokens_without_plan: InUse<String, AtomicU64>,
    offenders: Mutex<Offenders>,
    waiting_room: Semaphore,
    call_counters: InUse<String, CallCounters>,
    tickets: Tickets,
    repetitions: Repetitions,
    tail: Tail,
}

impl Admission {
    /// Creates the state. The keys of issuers will be fetched on the current runtime.
    ///
    /// # Panics
    ///
    /// Outside a runtime of tokio.
    #[must_use]
    pub fn new(counting: Counting, usage: Option<Usage>) -> Self {
        Self(Arc::new(Shared {
            counting,
            runtime: Handle::current(),
            bans: Bans::default(),
            api_keys: ApiKeys::default(),
            overrides: Overrides::default(),
            usage,
            issuers: InUse::default(),
            counters: InUse::default(),
            crowds: InUse::default(),
            tokens_without_plan: InUse::default(),
            offenders: Mutex::default(),
            waiting_room: Semaphore::new(MAX_WAITING),
            call_counters: InUse::default(),
            tickets: Tickets::new(),
            repetitions: Repetitions::default(),
            tail: Tail::default(),
        }))
    }

    /// Takes the persistent offenders that were found since the last call.
    #[must_use]
    pub fn offenders(&self) -> Vec<Offender> {
        self.lock_offenders().take()
    }

    /// Returns this gate's figures of each limit, sorted by name.
    #[must_use]
    pub fn figures(&self) -> Vec<LimitFigures> {
        let limits = self.0.counters.all().into_iter();
        limits
            .map(|(name, counters)| counters.read(&name))
            .collect()
    }

    /// Returns this gate's figures of each action, sorted by name.
    pub fn action_figures(&self) -> Vec<ActionFigures> {
        let actions = self.0.call_counters.all().into_iter();
        actions
            .map(|(name, counters)| counters.read(name))
            .collect()
    }

    /// Appends the metrics in the text format of Prometheus.
    pub fn metrics(&self, page: &mut Exposition) {
        let waiting = MAX_WAITING - self.0.waiting_room.available_permits();
        figures::write_metrics(page, &self.figures(), waiting);
        figures::write_tokens_without_plan(page, &self.0.tokens_without_plan.all());
        call_figures::write_metrics(page, &self.action_figures(), self.0.tickets.count());
        self.0.repetitions.write_metrics(page);
        Usage::write_metrics(self.usage(), page);
    }

    /// Visits the heavy keys of each limit.
    pub fn visit_heavy_keys(&self, mut visit: impl FnMut(&str, &HeavyKeys)) {
        for (name, counters) in self.0.counters.all() {
            visit(&name, &counters.keys);
        }
    }

    /// Returns the readers of refusals.
    pub fn tail(&self) -> &Tail {
        &self.0.tail
    }

    /// Returns the bans in force.
    pub fn bans(&self) -> &Bans {
        &self.0.bans
    }

    /// Returns the counters.
    pub fn counting(&self) -> &Counting {
        &self.0.counting
    }

    /// Returns the API keys in force.
    pub fn api_keys(&self) -> &ApiKeys {
        &self.0.api_keys
    }

    /// Returns the overrides in force.
    pub fn overrides(&self) -> &Overrides {
        &self.0.overrides
    }

    /// Returns the usage records, if the gate writes any.
    pub fn usage(&self) -> Option<&Usage> {
        self.0.usage.as_ref()
    }

    pub(crate) fn issuer(&self, source: KeySource) -> Arc<Issuer> {
        let start = || Issuer::start(source.clone(), &self.0.runtime);
        self.0.issuers.share(source.clone(), start)
    }

    pub(crate) fn counters(&self, limit: &Arc<str>) -> Arc<Counters> {
        self.0.counters.share(limit.clone(), Counters::default)
    }

    pub(crate) fn call_counters(&self, action: &str) -> Arc<CallCounters> {
        self.0
            .call_counters
            .share(action.to_owned(), || CallCounters::new(action))
    }

    pub(crate) fn tickets(&self) -> &Tickets {
        &self.0.tickets
    }

    /// Returns the replies to recent calls with idempotency keys.
    pub fn repetitions(&self) -> &Repetitions {
        &self.0.repetitions
    }

    pub(crate) fn crowd(&self, limit: &Arc<str>) -> Arc<Crowd> {
        self.0.crowds.share(limit.clone(), Crowd::new)
    }

    pub(crate) fn tokens_without_plan(&self, auth: &str) -> Arc<AtomicU64> {
        self.0
            .tokens_without_plan
            .share(auth.to_owned(), AtomicU64::default)
    }

    /// Forgets the issuers and limits of policies that are no longer in use.
    pub(crate) fn sweep(&self) {
        self.0.issuers.sweep();
        self.0.counters.sweep();
        self.0.call_counters.sweep();
        self.0.crowds.sweep();
        self.0.tokens_without_plan.sweep();
    }

    pub(crate) fn lock_offenders(&self) -> MutexGuard<'_, Offenders> {
        let offenders = self.0.offenders.lock();
        offenders.unwrap_or_else(PoisonError::into_inner)
    }

    /// Holds a request. Returns false at once if [`MAX_WAITING`] others are held.
    pub(crate) async fn hold(&self, delay: Duration) -> bool {
        let Ok(_place) = self.0.waiting_room.try_acquire() else {
            return false;
        };
        sleep(delay).await;
        true
    }
}
