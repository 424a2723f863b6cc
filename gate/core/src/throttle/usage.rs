//! The customers' recent use of a service.

use alloc::{boxed::Box, vec};
use core::time::Duration;

/// The number of counters. Customers whose hashes collide share one.
const COUNTERS: usize = 2_048;
/// The age at which a request has lost about two thirds of its weight.
const MEMORY: Duration = Duration::from_secs(1);

/// Fading counts of the requests that were not refused.
#[derive(Debug)]
pub(super) struct Usage {
    counts: Box<[f32]>,
    total: f32,
}

impl Usage {
    pub(super) fn new() -> Self {
        Self {
            counts: vec![0.0; COUNTERS].into(),
            total: 0.0,
        }
    }

    /// Returns the recent requests of a customer.
    pub(super) fn of(&self, customer: u64) -> f32 {
        self.counts[customer as usize % COUNTERS]
    }

    /// Returns a customer's part of all recent requests, from 0 to 1.
    pub(super) fn share(&self, customer: u64) -> f32 {
        (self.of(customer) / self.total.max(1.0)).min(1.0)
    }

    pub(super) fn charge(&mut self, customer: u64) {
        self.counts[customer as usize % COUNTERS] += 1.0;
        self.total += 1.0;
    }

    pub(super) fn refund(&mut self, customer: u64) {
        let refund = self.of(customer).min(1.0);
        self.counts[customer as usize % COUNTERS] -= refund;
        self.total -= refund;
    }

    pub(super) fn fade(&mut self, elapsed: Duration) {
        let kept = (1.0 - elapsed.div_duration_f32(MEMORY)).max(0.0);
        for count in &mut self.counts {
            // Tiny counts become zero, because subnormal numbers are slow.
            *count = if *count < 0.01 { 0.0 } else { *count * kept };
        }
        self.total = self.counts.iter().sum();
    }
}
