//! Limits on warnings about refused connections, so that a persistent client cannot fill the log.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tracing::warn;

use crate::identity::{Identity, IdentityError};

/// Minimum time between two warnings about failed handshakes.
const MIN_REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of foreign identities that are logged. Further ones are refused in silence.
const MAX_FOREIGN: usize = 1_024;

/// The warnings of one port so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals(Arc<Mutex<Logged>>);

#[derive(Debug, Default)]
struct Logged {
    last: Option<Instant>,
    foreign: BTreeSet<String>,
}

impl Refusals {
    /// Returns true if a warning may be logged now, and then counts it as logged.
    pub(crate) fn is_due(&self) -> bool {
        let last = &mut self.lock().last;
        let is_due = last.is_none_or(|last| last.elapsed() >= MIN_REPORT_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }

    /// Logs a valid certificate whose holder may not use this port, once for each holder.
    pub(crate) fn log_foreign(
        &self,
        address: SocketAddr,
        name: Option<&str>,
        found: Result<Identity, IdentityError>,
    ) {
        let reason = match found {
            Ok(identity) => format!("the certificate names {identity}; gates talk only to gates"),
            Err(error) => format!("the certificate names no identity of Weir: {error}"),
        };
        let foreign = &mut self.lock().foreign;
        if foreign.len() < MAX_FOREIGN && foreign.insert(format!("{name:?} {reason}")) {
            warn!(%address, name, "closed: {reason}");
        }
    }

    fn lock(&self) -> MutexGuard<'_, Logged> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
