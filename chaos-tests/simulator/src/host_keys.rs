//! The state of keys on one host.

use std::collections::BTreeMap;

use weir_model::{HotKey, LimitId, Term};

use crate::kernel::Kernel;

/// Counters of one limit on one host, in tokens.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// Tokens that arrived.
    pub offered: u64,
    /// Tokens that were admitted.
    pub admitted: u64,
    /// Average admitted rate while the limit was calm, if it prefers known sources.
    pub usual: u64,
    /// Fraction of a token that has arrived, and is offered in a later step.
    pub fraction: f64,
    /// Admitted and offered tokens before this tick.
    pub before: (u64, u64),
}

/// Key state of one host.
#[derive(Debug, Default)]
pub struct HostKeys {
    /// Buckets for unleased shares, by the identity that a key has when it is hot.
    pub(crate) cold: Kernel,
    /// Hot keys. Their buckets are in the kernel beside those of limits.
    pub hot: BTreeMap<LimitId, HotKey>,
    /// Counters of hot keys.
    pub(super) counters: BTreeMap<LimitId, Counters>,
    /// Arrived tokens of each key since its last report, and the remaining fraction.
    pub(super) offered: BTreeMap<LimitId, (u64, f64)>,
    /// Tick of the latest report of heavy keys, and the term that received it.
    pub(super) reported_at: (u64, Term),
}
