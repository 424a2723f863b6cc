//! A service and its endpoints. Both outlive versions of the policy.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, LazyLock, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use arc_swap::{ArcSwap, ArcSwapOption};
use http::HeaderMap;
use tracing::{info, warn};
use weir_admission::Identity;
use weir_gate_core::balancing::{
    self, Candidate, Choice, EJECTION_TIME, EndpointHealth, Health, RetryBudget,
};
use weir_model::requests::{self, Defaults, Endpoint, Source, Sticky};

pub(crate) use super::target::Target;
use super::{dial::Dialer, sources::Sources, sticky, tls::Verifier, unix::AllowedSockets};
use crate::throttle::{Endpoints, Pick, Wish};

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns a time on the clock of [`Health`].
pub(crate) fn clock(now: Instant) -> Duration {
    now.saturating_duration_since(*START)
}

/// The result of one attempt at an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AttemptResult {
    Answered,
    ServerError,
    Unreachable,
    Broken,
    Timeout,
}

impl AttemptResult {
    /// The labels in metrics, in the order of the variants.
    pub(crate) const NAMES: [&str; 5] = [
        "answered",
        "server_error",
        "unreachable",
        "broken",
        "timeout",
    ];
    /// The words for repeated results, in the same order.
    pub(super) const CAUSES: [&str; 5] = [
        "responses",
        "server errors",
        "no connection",
        "broken connections",
        "timeouts",
    ];
}

/// A shared [`Target`], in the form that the balancer takes.
pub(crate) struct Member {
    pub(crate) target: Arc<Target>,
    weight: u16,
    hash: u64,
}

impl AsRef<Health> for Member {
    fn as_ref(&self) -> &Health {
        &self.target.health
    }
}

impl Candidate for Member {
    fn weight(&self) -> u16 {
        self.weight
    }

    fn hash(&self) -> u64 {
        self.hash
    }
}

/// The inputs from which the members of a service are made.
#[derive(Default)]
struct Setup {
    sources: Sources,
    /// `None` until a policy has the service.
    dialer: Option<Arc<Dialer>>,
    idle: Duration,
}

#[derive(Default)]
pub(crate) struct Service {
    pub(crate) name: String,
    setup: Mutex<Setup>,
    pub(crate) members: ArcSwap<Vec<Member>>,
    sticky: ArcSwapOption<Sticky>,
    /// True if `sticky` has a value. It is cheaper to read.
    is_sticky: AtomicBool,
    /// True if all endpoints get requests while the checks of all fail.
    fails_open: AtomicBool,
    /// True if that was the case after the last checks.
    was_open: AtomicBool,
    pub(crate) budget: RetryBudget,
    /// The number of attempts for each [`AttemptResult`].
    pub(crate) attempts: [AtomicU64; AttemptResult::NAMES.len()],
    pub(crate) retries: AtomicU64,
}

impl Service {
    pub(crate) fn new(name: &str) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            ..Self::default()
        })
    }

    /// Applies the service's entry in a new policy.
    pub(crate) fn declare(
        &self,
        declared: &requests::Service,
        defaults: &Defaults,
        sockets: &AllowedSockets,
    ) {
        self.sticky.store(declared.sticky.clone().map(Arc::new));
        self.is_sticky.store(declared.sticky.is_some(), Relaxed);
        self.fails_open
            .store(defaults.serves_when_all_checks_fail, Relaxed);
        let fixed = match &declared.source {
            Source::Endpoints(listed) => Some(sockets.filter(&self.name, listed)),
            Source::Registry(_) => None,
        };
        let mut setup = self.setup();
        setup
            .sources
            .set_fixed(fixed, defaults.balances_over_addresses);
        setup.sources.has_slots = declared.slots.is_some();
        setup.idle = declared.idle;
        if setup
            .dialer
            .as_ref()
            .is_none_or(|dialer| dialer.tls.declared != declared.tls)
        {
            setup.dialer = Some(Arc::new(Dialer {
                tls: Verifier::new(declared.tls.clone()),
                sockets: sockets.clone(),
            }));
        }
        self.update_members(&setup);
    }

    pub(crate) fn set_registered(&self, endpoints: Vec<Endpoint>) {
        let mut setup = self.setup();
        setup.sources.registered = endpoints;
        self.update_members(&setup);
    }

    pub(crate) fn has_registered(&self) -> bool {
        !self.setup().sources.registered.is_empty()
    }

    /// Returns the names whose addresses are endpoints.
    pub(super) fn names(&self) -> Vec<String> {
        self.setup().sources.names().cloned().collect()
    }

    pub(super) fn set_addresses(&self, name: &str, addresses: &[SocketAddr]) {
        let mut setup = self.setup();
        if setup.sources.set_addresses(name, addresses) {
            self.update_members(&setup);
        }
    }

    /// Returns the hash that ties a client to an endpoint, if the service has `sticky`.
    pub(crate) fn affinity(
        &self,
        address: IpAddr,
        identity: Option<&Identity>,
        headers: &HeaderMap,
    ) -> Option<u64> {
        if !self.is_sticky.load(Relaxed) {
            return None;
        }
        sticky::client_hash(self.sticky.load().as_ref()?, address, identity, headers)
    }

    /// Chooses an endpoint other than `except`.
    pub(crate) fn choose(
        &self,
        affinity: Option<u64>,
        except: Option<&Target>,
        now: Instant,
    ) -> Option<Arc<Target>> {
        let members = self.members.load();
        let choice = self.choice(&members, except, now);
        let chosen = match affinity {
            Some(client) => choice.by_client(client),
            None => choice.by_load(fastrand::u64(..)),
        };
        chosen.map(|member| member.target.clone())
    }

    /// Returns the endpoint with a number that [`Endpoints::pick`] has returned, unless it has left since.
    pub(crate) fn target(&self, id: u64) -> Option<Arc<Target>> {
        let members = self.members.load();
        let mut targets = members.iter().map(|member| &member.target);
        targets.find(|target| target.id == id).cloned()
    }

    #[inline]
    fn choice<'a>(
        &self,
        members: &'a [Member],
        except: Option<&'a Target>,
        now: Instant,
    ) -> Choice<'a, Member> {
        Choice {
            endpoints: members,
            except: except.map(|target| &target.health),
            fails_open: self.fails_open.load(Relaxed),
            now: clock(now),
        }
    }

    /// Counts an attempt, which may eject its endpoint.
    pub(crate) fn record(&self, target: &Target, outcome: AttemptResult, now: Instant) {
        self.attempts[outcome as usize].fetch_add(1, Relaxed);
        let has_failed = outcome != AttemptResult::Answered;
        if has_failed {
            target.note_failure(outcome);
        }
        if balancing::record_answer(&self.members.load(), &target.health, has_failed, clock(now)) {
            let (service, endpoint, seconds) = (&self.name, &target.url, EJECTION_TIME.as_secs());
            warn!(
                service,
                endpoint, seconds, "ejected an endpoint whose requests fail"
            );
        }
    }

    /// Logs the start and the end of a time in which endpoints get requests although their checks fail.
    pub(crate) fn note_checks(&self, now: Instant) {
        let members = self.members.load();
        let is_down =
            |member: &Member| member.target.health.standing(clock(now)) == EndpointHealth::Down;
        let is_open =
            self.fails_open.load(Relaxed) && !members.is_empty() && members.iter().all(is_down);
        let service = &self.name;
        match (self.was_open.swap(is_open, Relaxed), is_open) {
            (false, true) => warn!(
                service,
                "the health checks of all endpoints fail, so all of them still get requests"
            ),
            (true, false) => info!(
                service,
                "only endpoints that pass their checks get requests again"
            ),
            _ => {}
        }
    }

    /// Replaces the members. Endpoints that stay keep their target, unless its connections were verified
    /// under another `tls`.
    fn update_members(&self, setup: &Setup) {
        let Some(dialer) = &setup.dialer else { return };
        let before = self.members.load();
        let kept = before.iter().map(|member| &member.target);
        let kept = kept.filter(|target| Arc::ptr_eq(&target.dialer, dialer));
        let kept: BTreeMap<_, _> = kept.map(|target| (&target.endpoint, target)).collect();
        let now = clock(Instant::now());
        let mut members = Vec::new();
        for (endpoint, terms) in setup.sources.endpoints() {
            let target = match kept.get(&endpoint) {
                Some(&target) => target.clone(),
                None => Arc::new(Target::new(endpoint, dialer.clone(), now)),
            };
            target.set_idle(setup.idle);
            target.fallback.store(terms.fallback.map(Arc::new));
            members.push(Member {
                weight: terms.weight,
                hash: sticky::endpoint_hash(&target),
                target,
            });
        }
        self.members.store(Arc::new(members));
    }

    fn setup(&self) -> MutexGuard<'_, Setup> {
        self.setup.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Endpoints for Service {
    fn count(&self) -> usize {
        self.members.load().len()
    }

    fn pick(&self, wish: Wish, has_room: &dyn Fn(u64) -> bool) -> Pick {
        let members = self.members.load();
        let except = wish.except.and_then(|id| self.target(id));
        let choice = self.choice(&members, except.as_deref(), Instant::now());
        let has_room = |member: &Member| has_room(member.target.id);
        let Some(own) = choice.by_client(wish.affinity.unwrap_or_default()) else {
            return Pick::NoEndpoint;
        };
        let chosen = match wish.affinity {
            Some(_) => has_room(own).then_some(own),
            None => choice.by_load_among(has_room, fastrand::u64(..)),
        };
        chosen.map_or(Pick::Busy, |member| Pick::Free(member.target.id))
    }
}
