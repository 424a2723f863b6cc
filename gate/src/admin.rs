//! The admin port: metrics and health.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use http::StatusCode;

use crate::{
    counting::Counting,
    prometheus::Page,
    proxy::Gateway,
    ratelimit::Embedded,
    serving::{
        listen::{Closing, Listener},
        pages::{self, MAX_READERS, PROMETHEUS_TEXT, Response, TEXT, long_page, response},
    },
};

const PAGES: &str =
    "/metrics: for Prometheus\n/healthz: the process runs\n/readyz: it can take requests\n";

/// The parts of a running gate.
pub(crate) struct Parts {
    pub counting: Counting,
    pub gateway: Gateway,
    /// True if the gateway has a port.
    pub serves_http: bool,
    pub ratelimit: Option<Embedded>,
    pub is_stopping: AtomicBool,
}

impl Parts {
    /// Returns the reason why the gate should get no requests now, if there is one.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        let ratelimit = self.ratelimit.as_ref();
        let obstacles = [
            (self.is_stopping.load(Relaxed), "the gate is stopping"),
            (
                !self.counting.is_ready(),
                "it has no lease from the fleet's leader",
            ),
            (
                self.serves_http && self.gateway.policy_version().is_none(),
                "no requests document has arrived from the node",
            ),
            (
                ratelimit.is_some_and(|service| !service.has_limits()),
                "the files of the rate limit service have errors",
            ),
        ];
        let mut present = obstacles.into_iter().filter(|(is_present, _)| *is_present);
        present.next().map(|(_, reason)| reason)
    }

    /// Fails all further checks of readiness. Requests are still answered.
    pub(crate) fn announce_stop(&self) {
        self.is_stopping.store(true, Relaxed);
        self.ratelimit.iter().for_each(Embedded::announce_stop);
    }

    fn metrics(&self) -> String {
        let mut text = self.gateway.metrics();
        match &self.ratelimit {
            Some(service) => text += &service.metrics(),
            None => Page(&mut text).counting(&self.counting.metrics()),
        }
        let mut page = Page(&mut text);
        for (name, help, value) in [
            (
                "weir_gate_ready",
                "1 while the gate can take requests.",
                self.obstacle().is_none().into(),
            ),
            (
                "weir_requests_version",
                "The version of the requests document in force; 0 without one.",
                self.gateway.policy_version().unwrap_or(0),
            ),
        ] {
            page.family(name, "gauge", help);
            page.sample(name, &[], value);
        }
        text
    }
}

/// Serves until `closing`.
pub(crate) async fn serve(listener: Listener, parts: Arc<Parts>, closing: Closing) {
    let answer = move |request: http::Request<_>| answer(request.uri().clone(), parts.clone());
    pages::serve(listener, MAX_READERS, closing, answer).await;
}

async fn answer(uri: http::Uri, parts: Arc<Parts>) -> Response {
    let (status, text) = match (uri.path(), parts.obstacle()) {
        ("/metrics", _) => return long_page(&parts, PROMETHEUS_TEXT, Parts::metrics).await,
        ("/healthz", _) | ("/readyz", None) => (StatusCode::OK, "ok\n".to_owned()),
        ("/readyz", Some(reason)) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        ("/", _) => (StatusCode::OK, PAGES.to_owned()),
        _ => (StatusCode::NOT_FOUND, PAGES.to_owned()),
    };
    response(status, TEXT, text)
}
