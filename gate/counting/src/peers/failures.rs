//! The log of failed attempts to reach a server.

use std::{collections::BTreeSet, net::SocketAddr};

use tracing::warn;

/// Maximum number of different failures of an address that are logged, until it is reached again.
const MAX_REASONS: usize = 4;

/// The reasons of the failures since the last success. Each is logged once.
#[derive(Default)]
pub(super) struct Failures(BTreeSet<String>);

impl Failures {
    pub(super) fn note(&mut self, address: SocketAddr, failure: Option<String>) {
        let Some(reason) = failure else {
            return self.0.clear();
        };
        if self.0.len() < MAX_REASONS && self.0.insert(reason.clone()) {
            warn!(%address, reason, "cannot reach a server; will try again");
        }
    }
}
