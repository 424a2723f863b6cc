//! The decision about a request, the limits in force, and the health that follows from them.

mod charging;
mod explanation;
mod headers;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, RwLock},
};

use prost_types::Struct;
use tokio::sync::watch;
use tracing::{debug, error, info, warn};
use weir_counting::Counting;
use weir_gate_core::descriptors::{
    CountedStatuses, Rate, Request, RequestError, Selection, Status,
};
use weir_gate_experiments::Live;

use self::explanation::Explanation;
use crate::{
    arms::{self, Arms},
    load_error::LoadError,
    metadata,
    metrics::{
        counters::{HitCounters, Metrics},
        snapshot::{Event, Snapshot},
    },
    options::Options,
    wire::{self, Limits, ratelimit::RateLimitResponse},
};

/// Maximum number of paths that [`Service::paths`] adds as examples.
const MAX_EXAMPLES: usize = 20;

/// The state that health checks and the start depend on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Health {
    /// True once a source has delivered limits, valid or not.
    pub has_news: bool,
    pub is_stopping: bool,
    lacks_domain: bool,
}

impl Health {
    pub(crate) const fn is_serving(self) -> bool {
        !self.is_stopping && !self.lacks_domain
    }
}

/// Envoy's rate limit service.
pub struct Service {
    options: Options,
    counting: Counting,
    metrics: Metrics,
    in_force: RwLock<Option<Arc<InForce>>>,
    /// Its lock also orders changes of `in_force`.
    experiments: Mutex<Vec<Arc<Live>>>,
    health: watch::Sender<Health>,
}

/// The limits in force. `counters` has one entry for each of [`Limits::all`].
struct InForce {
    limits: Arc<Limits>,
    counters: Vec<Arc<HitCounters>>,
    arms: Arms,
}

impl Service {
    /// Creates a service without limits.
    #[must_use]
    pub fn new(options: Options, counting: Counting) -> Self {
        let health = Health {
            lacks_domain: options.needs_domain,
            ..Health::default()
        };
        Self {
            options,
            counting,
            metrics: Metrics::default(),
            in_force: RwLock::default(),
            experiments: Mutex::default(),
            health: watch::Sender::new(health),
        }
    }

    /// Puts new limits in force. Counters continue.
    pub fn load(&self, limits: Limits) {
        let domains = limits.domains();
        let dots = self.options.metric_dots;
        let paths = Vec::from_iter(limits.all().iter().map(|limit| limit.metric_path(dots)));
        let counters = self.metrics.of_limits(paths.iter().map(String::as_str));
        let count = counters.len();
        let rates = limits.all().iter().filter_map(|limit| limit.rate);
        self.counting
            .warn_if_volatile(rates.map(Rate::lifetime).max().unwrap_or_default());
        let experiments = self
            .experiments
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        self.put_in_force(Arc::new(limits), counters, &experiments);
        drop(experiments);
        self.health.send_modify(|health| {
            health.has_news = true;
            health.lacks_domain = self.options.needs_domain && domains == 0;
        });
        self.metrics.count(Event::ConfigLoadSuccess);
        if domains == 0 {
            warn!("loaded a configuration without a domain; every request passes");
        } else {
            info!(domains, limits = count, "loaded the configuration");
        }
    }

    pub(crate) fn set_experiments(&self, new: &[Arc<Live>]) {
        let mut experiments = self
            .experiments
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *experiments = new.to_vec();
        if let Some(old) = self.in_force() {
            self.put_in_force(old.limits.clone(), old.counters.clone(), new);
        }
    }

    fn put_in_force(
        &self,
        limits: Arc<Limits>,
        counters: Vec<Arc<HitCounters>>,
        experiments: &[Arc<Live>],
    ) {
        let in_force = Arc::new(InForce {
            arms: Arms::new(&limits, experiments),
            limits,
            counters,
        });
        let lock = self.in_force.write();
        // The old limits are freed after the lock is released.
        let _old = { lock.unwrap_or_else(PoisonError::into_inner) }.replace(in_force);
    }

    /// Reports limits that cannot be used. The old ones stay in force.
    pub fn refuse(&self, error: &LoadError) {
        error!("cannot load the new configuration: {error}");
        self.metrics.count(Event::ConfigLoadError);
        self.health.send_modify(|health| health.has_news = true);
    }

    /// Counts a request and returns its answer.
    ///
    /// # Errors
    ///
    /// If the request is malformed, or no limits were loaded yet.
    pub async fn decide(&self, request: &Request) -> Result<RateLimitResponse, RequestError> {
        let in_force = request
            .check()
            .and_then(|()| self.in_force().ok_or(RequestError::NoConfiguration))
            .inspect_err(|error| {
                debug!("error for domain {:?}: {error}", request.domain);
                self.metrics.count(Event::ServiceError);
            })?;
        let InForce {
            limits,
            counters,
            arms,
        } = &*in_force;
        let respelled = limits.respelled(request);
        let request = respelled.as_ref().unwrap_or(request);
        let mut statuses = limits.select(request).unwrap_or_else(|| {
            self.metrics.count_unknown_domain(&request.domain);
            let indices = 0..request.descriptors.len();
            indices
                .map(|index| Status::new(index, Selection::Nothing))
                .collect()
        });
        let enrolment = (!arms.is_empty()).then(|| arms.select(request, &mut statuses));
        charging::count(&self.counting, &self.options, request, &mut statuses).await;
        let decision = &CountedStatuses::new(request, &statuses, self.options.quota_mode);
        self.record_hits(request, decision, counters);
        let answer = self.answer(request, decision);
        if let Some(enrolment) = enrolment {
            arms::count(enrolment, answer.overall_code == wire::code(true));
        }
        let explanation = Explanation {
            limits,
            request,
            decision,
        };
        debug!("{} for {explanation}", answer.overall_code().as_str_name());
        Ok(answer)
    }

    /// Adds the hits of each descriptor to its metrics.
    fn record_hits(
        &self,
        request: &Request,
        decision: &CountedStatuses<'_, Struct>,
        counters: &[Arc<HitCounters>],
    ) {
        for (descriptor, windows) in request.descriptors.iter().zip(decision.descriptors()) {
            let status = windows.tightest();
            let Some(count) = status.count else {
                continue;
            };
            let hits = windows.hits(request.hits(descriptor), self.options.near_limit_ratio);
            let mut counted = windows.all().iter().filter(|window| window.count.is_some());
            let name = counted.find_map(|window| {
                window.selection.metric_name(
                    &request.domain,
                    &descriptor.entries,
                    self.options.metric_dots,
                )
            });
            let named = name.and_then(|name| self.metrics.of_request(&name));
            let configured = status.selection.limit();
            let configured = configured.map(|limit| &*counters[limit.index]);
            let counters = named.as_deref().or(configured);
            let counters = counters.unwrap_or_else(|| self.metrics.of_others());
            counters.add(hits, count.is_cached);
        }
    }

    fn answer(
        &self,
        request: &Request,
        decision: &CountedStatuses<'_, Struct>,
    ) -> RateLimitResponse {
        let options = &self.options;
        let is_over = decision.is_over();
        if is_over && options.shadow_mode {
            self.metrics.count(Event::GlobalShadowMode);
        }
        let mut statuses = Vec::with_capacity(request.descriptors.len());
        statuses.extend(
            decision
                .descriptors()
                .map(|windows| wire::status(windows.tightest())),
        );
        RateLimitResponse {
            overall_code: wire::code(is_over && !options.shadow_mode),
            statuses,
            response_headers_to_add: headers::for_client(options, decision),
            request_headers_to_add: headers::for_upstream(options, decision),
            dynamic_metadata: options
                .dynamic_metadata
                .then(|| metadata::dynamic(request, decision, options.shadow_mode)),
        }
    }

    fn in_force(&self) -> Option<Arc<InForce>> {
        let lock = self.in_force.read();
        lock.unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn has_limits(&self) -> bool {
        self.in_force().is_some()
    }

    /// Returns one line for each limit in force.
    pub(crate) fn listing(&self) -> String {
        let in_force = self.in_force();
        let limits = in_force.iter().flat_map(|in_force| in_force.limits.all());
        limits.map(|limit| format!("{limit}\n")).collect()
    }

    pub(crate) fn paths(&self, wanted: &[String]) -> BTreeMap<String, Vec<String>> {
        let in_force = self.in_force().filter(|_| !wanted.is_empty());
        let limits = in_force.iter().flat_map(|in_force| in_force.limits.all());
        let listed = limits
            .enumerate()
            .filter(|(index, limit)| *index < MAX_EXAMPLES || wanted.contains(&limit.path));
        listed
            .map(|(_, limit)| {
                (
                    limit.path.clone(),
                    limit.counted_keys().map(str::to_owned).collect(),
                )
            })
            .collect()
    }

    pub(crate) const fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Returns the values of all metrics. This takes milliseconds with many limits.
    pub(crate) fn snapshot(&self) -> Snapshot {
        self.metrics.snapshot(self.counting.metrics())
    }

    pub(crate) fn health(&self) -> Health {
        *self.health.borrow()
    }

    pub(crate) fn watch_health(&self) -> watch::Receiver<Health> {
        self.health.subscribe()
    }

    /// Fails all further health checks. Requests are still answered.
    pub(crate) fn announce_stop(&self) {
        self.health.send_modify(|health| health.is_stopping = true);
    }
}
