//! The time for which a request waits for the head of its response.

use std::{
    cell::Cell,
    pin::Pin,
    time::{Duration, Instant},
};

use http::HeaderMap;
use tokio::time::timeout_at;
use weir_admission::{client_timeout, has_deadline, has_unknown_deadline};
use weir_model::requests::Route;

use crate::{
    upstream::upload::UploadReport,
    watch::{SWEEP_INTERVAL, Watch},
};

/// The distance from which a deadline lies after the next sweep.
const FAR_DEADLINE: Duration = SWEEP_INTERVAL.saturating_mul(2);

/// The time limit that has passed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expired {
    /// The route's `timeout`. Only this one counts against the service.
    Route,
    /// The client's own, or that of a stream which may have had nothing to send.
    Other,
}

pub(super) struct Timeouts {
    begun: Instant,
    /// The start of the route's `timeout`; `None` while the request waits for a slot.
    start: Cell<Option<Instant>>,
    /// The route's `timeout`. It begins anew whenever the upload moves.
    route: Duration,
    /// A longer time that replaces it.
    extended: Option<Duration>,
    /// The client's limit for the whole request.
    client: Option<Duration>,
    /// True if the service may follow another limit of the client, which the gate cannot read.
    is_client_unknown: bool,
}

impl Timeouts {
    /// The client's limit counts from `begun`, and the route's from `start`.
    pub(super) fn new(begun: Instant, start: Instant, route: &Route, headers: &HeaderMap) -> Self {
        let has_deadline = has_deadline(headers);
        Self {
            begun,
            start: Cell::new(Some(start)),
            route: route.timeout,
            extended: None,
            client: has_deadline.then(|| client_timeout(headers)).flatten(),
            is_client_unknown: has_deadline && has_unknown_deadline(headers),
        }
    }

    /// Lets a gRPC call wait up to `bound`, since its head may come only with its first message.
    pub(super) fn extend(&mut self, route: &Route, keeps_quiet_streams: bool, bound: Duration) {
        let is_allowed = match self.client {
            Some(own) => own > self.route && (keeps_quiet_streams || !route.states_timeout),
            None => keeps_quiet_streams && !route.states_timeout,
        };
        self.extended = (is_allowed && bound > self.route).then_some(bound);
    }

    pub(super) const fn is_extended(&self) -> bool {
        self.extended.is_some()
    }

    /// Returns true if the client's own deadline has passed, or may have.
    pub(super) fn has_client_given_up(&self) -> bool {
        self.is_client_unknown || self.client.is_some_and(|own| self.begun.elapsed() >= own)
    }

    /// Returns the deadline of a request that has neither an upload nor an extension.
    pub(super) fn plain_deadline(&self) -> Instant {
        let own = self.start() + self.route;
        self.client_deadline().map_or(own, |client| client.min(own))
    }

    pub(super) fn client_deadline(&self) -> Option<Instant> {
        self.begun.checked_add(self.client?)
    }

    /// Runs the wait for a slot. The route's `timeout` begins anew after it.
    pub(super) async fn restart_after<F: Future>(&self, wait: F) -> F::Output {
        self.start.set(None);
        let output = wait.await;
        self.start.set(Some(Instant::now()));
        output
    }

    fn start(&self) -> Instant {
        self.start.get().unwrap_or_else(Instant::now)
    }

    /// Runs `call` until a time limit has passed. `watch` is that of its request.
    pub(super) async fn run<F: Future>(
        &self,
        mut call: Pin<&mut F>,
        upload: Option<&UploadReport>,
        watch: &Watch,
    ) -> Result<F::Output, Expired> {
        let (mut deadline, _) = self.deadline(None);
        // Most responses begin before the next sweep, and need no timer.
        if deadline > Instant::now() + FAR_DEADLINE
            && let Some(output) = watch.until_sweep(call.as_mut()).await
        {
            return Ok(output);
        }
        loop {
            if let Ok(output) = timeout_at(deadline.into(), call.as_mut()).await {
                return Ok(output);
            }
            match self.deadline(upload.and_then(UploadReport::awaits_service_since)) {
                (later, _) if later > deadline => deadline = later,
                (_, expired) => return Err(expired),
            }
        }
    }

    fn deadline(&self, waits_since: Option<Instant>) -> (Instant, Expired) {
        let since = waits_since.map_or(self.start(), |since| since.max(self.start()));
        let own = match self.extended {
            Some(extended) => (since + extended, Expired::Other),
            None => (since + self.route, Expired::Route),
        };
        match self.client_deadline() {
            Some(earlier) if earlier < own.0 => (earlier, Expired::Other),
            _ => own,
        }
    }
}
