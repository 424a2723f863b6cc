//! A service and its endpoints. Both outlive versions of the policy.

use std::{
    collections::BTreeMap,
    fmt::Display,
    net::IpAddr,
    sync::{
        Arc, LazyLock, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use tracing::warn;
use weir_gate_core::balancing::{self, EJECTION_TIME, Health, RetryBudget};
use weir_model::requests::Endpoint;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);
static NEXT_TARGET: AtomicU64 = AtomicU64::new(0);

/// Returns a time on the clock of [`Health`].
pub(crate) fn clock(now: Instant) -> Duration {
    now.saturating_duration_since(*START)
}

/// The result of one attempt at an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Answered,
    ServerError,
    Unreachable,
    Broken,
    Timeout,
}

impl Outcome {
    /// The labels in metrics, in the order of the variants.
    pub(crate) const NAMES: [&str; 5] = [
        "answered",
        "server_error",
        "unreachable",
        "broken",
        "timeout",
    ];
}

/// An endpoint of one service.
pub(crate) struct Target {
    /// The key of its connections in the pools.
    pub(super) id: u64,
    pub(crate) endpoint: Endpoint,
    pub(crate) url: String,
    /// True if its host is a name, whose addresses may change.
    pub(super) is_named: bool,
    pub(crate) health: Health,
    is_unreachable: AtomicBool,
}

impl Target {
    /// Returns the time for which an unused connection is kept.
    pub(super) fn idle(&self) -> Duration {
        Duration::from_secs(4)
    }

    /// Logs the first of consecutive failures to connect.
    pub(super) fn note_connection(&self, failure: Option<impl Display>) {
        let was_unreachable = self.is_unreachable.swap(failure.is_some(), Relaxed);
        if let Some(error) = failure.filter(|_| !was_unreachable) {
            warn!(endpoint = self.url, %error, "cannot connect to an endpoint");
        }
    }
}

/// A shared [`Target`], in the form that the balancer takes.
#[derive(Clone)]
pub(crate) struct Member(pub(crate) Arc<Target>);

impl AsRef<Health> for Member {
    fn as_ref(&self) -> &Health {
        &self.0.health
    }
}

/// The endpoints of a service, by their source.
#[derive(Default)]
struct Sources {
    /// The list in the policy. It overrides the registry's.
    fixed: Option<Vec<Endpoint>>,
    registered: Vec<Endpoint>,
}

#[derive(Default)]
pub(crate) struct Service {
    pub(crate) name: String,
    sources: Mutex<Sources>,
    pub(crate) members: ArcSwap<Vec<Member>>,
    pub(crate) budget: RetryBudget,
    /// The number of attempts for each [`Outcome`].
    pub(crate) attempts: [AtomicU64; Outcome::NAMES.len()],
    pub(crate) retries: AtomicU64,
}

impl Service {
    pub(crate) fn new(name: &str) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            ..Self::default()
        })
    }

    pub(crate) fn set_fixed(&self, endpoints: Option<&Vec<Endpoint>>) {
        self.change(|sources| sources.fixed = endpoints.cloned());
    }

    pub(crate) fn set_registered(&self, endpoints: Vec<Endpoint>) {
        self.change(|sources| sources.registered = endpoints);
    }

    pub(crate) fn has_registered(&self) -> bool {
        self.sources
            .lock()
            .is_ok_and(|sources| !sources.registered.is_empty())
    }

    /// Returns the hash that ties a client to an endpoint, if the service has `sticky`.
    pub(crate) fn affinity(
        &self,
        _address: IpAddr,
        _identity: Option<&crate::admission::Identity>,
        _headers: &http::HeaderMap,
    ) -> Option<u64> {
        None
    }

    /// Chooses an endpoint other than `except`.
    pub(crate) fn choose(
        &self,
        _affinity: Option<u64>,
        except: Option<&Target>,
        now: Instant,
    ) -> Option<Arc<Target>> {
        let (members, except) = (self.members.load(), except.map(|target| &target.health));
        let chosen = balancing::choose(&members, except, clock(now), fastrand::u64(..));
        chosen.map(|member| member.0.clone())
    }

    /// Counts an attempt, which may eject its endpoint.
    pub(crate) fn record(&self, target: &Target, outcome: Outcome, now: Instant) {
        self.attempts[outcome as usize].fetch_add(1, Relaxed);
        let has_failed = outcome != Outcome::Answered;
        if balancing::record_answer(&self.members.load(), &target.health, has_failed, clock(now)) {
            let (service, endpoint, seconds) = (&self.name, &target.url, EJECTION_TIME.as_secs());
            warn!(
                service,
                endpoint, seconds, "ejected an endpoint whose requests fail"
            );
        }
    }

    fn change(&self, edit: impl FnOnce(&mut Sources)) {
        let mut sources = self.sources.lock().unwrap_or_else(PoisonError::into_inner);
        edit(&mut sources);
        let before = self.members.load();
        let before: BTreeMap<_, _> = before.iter().map(|m| (&m.0.endpoint, m)).collect();
        let mut endpoints = Vec::from_iter(sources.fixed.as_ref().unwrap_or(&sources.registered));
        endpoints.sort();
        endpoints.dedup();
        let now = clock(Instant::now());
        let member = |endpoint: &Endpoint| match before.get(endpoint) {
            Some(&member) => member.clone(),
            None => Member(Arc::new(Target {
                id: NEXT_TARGET.fetch_add(1, Relaxed),
                endpoint: endpoint.clone(),
                url: endpoint.to_string(),
                is_named: endpoint.host.parse::<IpAddr>().is_err(),
                health: Health::new(now),
                is_unreachable: AtomicBool::new(false),
            })),
        };
        self.members
            .store(Arc::new(endpoints.into_iter().map(member).collect()));
    }
}
