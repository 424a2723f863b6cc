//! The state that all workers share: the policy in force, and the endpoints of services.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use arc_swap::{ArcSwap, ArcSwapOption};
use weir_admission::{
    Admission, CallDecision, CallError, CallPreview, Field, ResetError, ResetKey, usage::Usage,
};
use weir_counting::{Counting, Pipeline};
use weir_gate_experiments::{Live, Overlay};
use weir_language::{Diagnostic, requests::Catalog};
use weir_model::{
    customer_report::CustomerReport,
    exposition::Exposition,
    requests::{Endpoint, Requests},
};
use weir_traffic::latency::Latency;

use crate::{
    body::budget::Budget,
    figures::GateFigures,
    policy::{Document, HostParts, Policy},
    report::{metrics, snapshot::Snapshot},
    secrets::Secrets,
    settings::Bounds,
    throttle::Throttles,
    trusted_headers::TrustedHeaders,
    unlisted_proxy::UnlistedProxies,
    upstream::{checks, names::Names, service::Service, unix::AllowedSockets},
};

/// Maximum number of services outside the policy whose endpoints are kept. Further ones are forgotten.
const MAX_UNUSED_SERVICES: usize = 4_096;

/// A handle to a gate's policy. Clones share it.
#[derive(Clone)]
pub struct Gateway(Arc<State>);

struct State {
    policy: ArcSwapOption<Policy>,
    /// The services of the policy, and others that a registry has reported.
    services: Mutex<BTreeMap<String, Arc<Service>>>,
    names: Names,
    sockets: AllowedSockets,
    secrets: Arc<Secrets>,
    trusted_headers: TrustedHeaders,
    unlisted_proxies: UnlistedProxies,
    experiments: ArcSwap<Vec<Arc<Live>>>,
    /// Orders the changes of the policy.
    changing: Mutex<()>,
    admission: Admission,
    throttles: Throttles,
    figures: Arc<GateFigures>,
    budget: Budget,
    has_unreadable_document: AtomicBool,
}

impl Gateway {
    /// Returns a gateway without a policy, which answers 503. With `socket_directories`, endpoints may name only
    /// the Unix sockets in these. `secrets` is the directory for `{secret:NAME}`.
    ///
    /// # Panics
    ///
    /// Outside a runtime of tokio.
    #[must_use]
    pub fn new(
        counting: Counting,
        usage: Option<Usage>,
        socket_directories: Option<Arc<[PathBuf]>>,
        secrets: Option<PathBuf>,
        trusted_headers: TrustedHeaders,
    ) -> Self {
        Self(Arc::new(State {
            policy: ArcSwapOption::empty(),
            services: Mutex::default(),
            names: Names::new(),
            sockets: socket_directories.map_or(AllowedSockets::All, AllowedSockets::Within),
            secrets: Secrets::new(secrets),
            trusted_headers,
            unlisted_proxies: UnlistedProxies::default(),
            experiments: ArcSwap::default(),
            changing: Mutex::default(),
            admission: Admission::new(counting.clone(), usage),
            throttles: Throttles::new(counting),
            figures: Arc::default(),
            budget: Budget::new(Bounds::default().max_buffered),
            has_unreadable_document: false.into(),
        }))
    }

    /// Records whether this version failed to read the latest document from the node.
    pub fn set_unreadable_document(&self, is_unreadable: bool) {
        self.0.has_unreadable_document.store(is_unreadable, Relaxed);
    }

    /// Returns the value of [`Self::set_unreadable_document`].
    pub fn has_unreadable_document(&self) -> bool {
        self.0.has_unreadable_document.load(Relaxed)
    }

    /// Puts a policy in force for new requests. Endpoints that stay keep their health and their
    /// connections, and routes that stay keep their figures. Experiments need the document's `text`.
    pub fn set_policy(&self, version: u64, requests: Requests, text: String) {
        let document = Document {
            version,
            requests,
            text,
        };
        let _changing = self.begin_change();
        self.put_in_force(Arc::new(document), &self.0.experiments.load_full());
    }

    /// Replaces the experiments for new requests.
    pub fn set_experiments(&self, new: &[Arc<Live>]) {
        let _changing = self.begin_change();
        self.0.experiments.store(Arc::new(new.to_vec()));
        if let Some(document) = self.document() {
            self.put_in_force(document, new);
        }
    }

    /// Returns true if exactly these experiments are in force.
    pub fn has_experiments(&self, experiments: &[Arc<Live>]) -> bool {
        self.0
            .experiments
            .load()
            .iter()
            .map(Arc::as_ptr)
            .eq(experiments.iter().map(Arc::as_ptr))
    }

    fn put_in_force(&self, document: Arc<Document>, experiments: &[Arc<Live>]) {
        let mut overlay = Overlay::new(&document.requests, &document.text, experiments);
        let defaults = document.requests.version.defaults();
        if defaults.checks_with_route_host {
            checks::use_route_hosts(&mut overlay);
        }
        let rules = self.0.admission.compile(&overlay);
        let requests = &overlay.requests;
        let mut known = self.services();
        let mut before = std::mem::take(&mut *known);
        let services = requests.services.iter().map(|declared| {
            let service = before.remove(&declared.name);
            let service = service.unwrap_or_else(|| Service::new(&declared.name));
            service.declare(declared, &defaults, &self.0.sockets);
            known.insert(declared.name.clone(), service.clone());
            service
        });
        let services: Vec<_> = services.collect();
        self.0.names.follow(&services);
        // A registry may already have reported for the next policy, and reports only changes.
        let waiting = before
            .into_iter()
            .filter(|(_, service)| service.has_registered());
        known.extend(waiting.take(MAX_UNUSED_SERVICES));
        self.0.throttles.set_policy(requests, &services);
        let previous = self.policy();
        let policy = Policy::new(
            document,
            overlay,
            rules,
            services,
            &self.0.throttles,
            HostParts {
                secrets: &self.0.secrets,
                trusted_headers: &self.0.trusted_headers,
            },
            previous.as_deref(),
        );
        policy
            .unlisted_headers
            .report(previous.as_ref().map(|previous| &previous.unlisted_headers));
        self.0.policy.store(Some(Arc::new(policy)));
    }

    /// Replaces the endpoints that a service's registry lists. Requests at the others are completed.
    pub fn set_endpoints(&self, service: &str, endpoints: Vec<Endpoint>) {
        let mut known = self.services();
        let entry = known.entry(service.to_owned());
        entry
            .or_insert_with(|| Service::new(service))
            .set_registered(endpoints);
    }

    /// Waits for the first lookup of each name whose addresses are endpoints.
    pub async fn names_looked_up(&self) {
        self.0.names.looked_up().await;
    }

    /// Returns the version of the policy in force, if there is one.
    #[must_use]
    pub fn policy_version(&self) -> Option<u64> {
        self.policy().map(|policy| policy.document.version)
    }

    /// Returns the document in force, if there is one.
    pub fn document(&self) -> Option<Arc<Document>> {
        self.policy().map(|policy| policy.document.clone())
    }

    /// Returns the authentication and the limits.
    #[must_use]
    pub fn admission(&self) -> &Admission {
        &self.0.admission
    }

    /// Returns the throttles of the services.
    #[must_use]
    pub fn throttles(&self) -> &Throttles {
        &self.0.throttles
    }

    /// Appends the metrics of requests, services, limits and throttles.
    pub fn metrics(&self, page: &mut Exposition) {
        metrics::write(&self.snapshot(), page);
        metrics::write_budget(&self.0.budget, page);
        self.0.admission.metrics(page);
        self.0.throttles.write_metrics(page);
    }

    /// Returns the present state of routes and services.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::new(self.policy().as_deref(), &self.0.figures, &self.0.throttles)
    }

    /// Takes the latencies of each route since the previous call.
    pub fn take_latencies(&self, mut receive: impl FnMut(&str, Latency)) {
        let Some(policy) = self.policy() else { return };
        for (route, figures) in policy.requests.routes.iter().zip(&policy.figures) {
            receive(&route.name, figures.latency.take());
        }
    }

    /// Returns the directory for `{secret:NAME}`.
    pub fn secrets_directory(&self) -> Option<&Path> {
        self.0.secrets.directory()
    }

    /// Charges all limits of an action, or none.
    pub async fn take(
        &self,
        action: &[u8],
        fields: &[Field<'_>],
        pipeline: Option<&Pipeline>,
    ) -> Result<CallDecision, CallError> {
        match self.policy() {
            Some(policy) => policy.rules.take(action, fields, pipeline).await,
            None => Ok(CallDecision::no_policy(fields)),
        }
    }

    /// Returns the verdict of [`Self::take`], and counts nothing.
    pub async fn peek(
        &self,
        action: &[u8],
        fields: &[Field<'_>],
    ) -> Result<CallDecision, CallError> {
        Ok(self.explain_call(action, fields).await?.decision)
    }

    /// Returns that verdict with the state of each limit.
    pub async fn explain_call(
        &self,
        action: &[u8],
        fields: &[Field<'_>],
    ) -> Result<CallPreview, CallError> {
        match self.policy() {
            Some(policy) => policy.rules.preview_call(action, fields).await,
            None => Ok(CallPreview {
                decision: CallDecision::no_policy(fields),
                limits: Vec::new(),
            }),
        }
    }

    /// Returns the state of a customer; `None` without a policy.
    pub async fn report_customer(
        &self,
        customer: String,
        plan: Option<String>,
    ) -> Option<Result<CustomerReport, Diagnostic>> {
        let policy = self.policy()?;
        let catalog = Catalog::new(&policy.document.requests);
        Some(policy.rules.report_customer(&catalog, customer, plan).await)
    }

    /// Gives a key its whole limit again; `None` without a policy.
    pub async fn reset(&self, limit: &str, key: &str) -> Option<Result<ResetKey, ResetError>> {
        Some(self.policy()?.rules.reset(limit, key).await)
    }

    /// Resets a call's keys in the limits of its action that allow it, and returns their number.
    pub async fn reset_call(&self, action: &[u8], fields: &[Field<'_>]) -> Result<u32, CallError> {
        self.policy()
            .ok_or(CallError::NoPolicy)?
            .rules
            .reset_call(action, fields)
            .await
    }

    /// Repeats the reset of a key that an application has made in another region; `None` without a policy.
    pub async fn repeat_reset(&self, limit: &str, key: &str) -> Option<Result<(), ResetError>> {
        Some(self.policy()?.rules.repeat_reset(limit, key).await)
    }

    /// Moves a customer's running months to its present calendar. Returns false without a policy.
    pub async fn align_months(&self, customer: &str) -> bool {
        let Some(policy) = self.policy() else {
            return false;
        };
        policy.rules.align_months(customer).await;
        true
    }

    /// Returns the policy in force, if there is one yet.
    pub fn policy(&self) -> Option<Arc<Policy>> {
        self.0.policy.load_full()
    }

    pub(crate) fn figures(&self) -> &Arc<GateFigures> {
        &self.0.figures
    }

    pub(crate) fn budget(&self) -> &Budget {
        &self.0.budget
    }

    pub(crate) fn unlisted_proxies(&self) -> &UnlistedProxies {
        &self.0.unlisted_proxies
    }

    fn begin_change(&self) -> MutexGuard<'_, ()> {
        self.0
            .changing
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn services(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Service>>> {
        self.0
            .services
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
