//! The bounds of servers without a leader, judged by what customers see.
//!
//! A customer that keeps asking gets exactly its quota. A failure excuses a difference only for the customer's own
//! requests in a stated span of time: each admitted one may be forgotten, and each offered one may count twice.

use std::{collections::BTreeMap, ops::RangeInclusive};

use weir_gate_core::Key;

/// The requests that each customer may make in the day of a run.
pub(super) const QUOTA: u32 = 5;

/// The times of one customer's requests, in milliseconds.
#[derive(Debug, Default)]
pub(super) struct Account {
    pub(super) offered: Vec<u64>,
    pub(super) admitted: Vec<u64>,
}

#[derive(Default)]
pub(super) struct Accounts {
    pub(super) customers: BTreeMap<Key, Account>,
    /// The spans whose admissions may be forgotten. Each excuses at most one quota.
    pub(super) forgettable: Vec<RangeInclusive<u64>>,
    /// The spans whose requests may count although they were refused, or count twice.
    pub(super) overcounted: Vec<RangeInclusive<u64>>,
}

impl Accounts {
    /// Returns the number of customers that got more or less than their quota.
    pub(super) fn inexact(&self) -> u64 {
        let customers = self.customers.values();
        customers
            .filter(|account| account.admitted.len() != QUOTA as usize)
            .count() as u64
    }

    /// Describes a customer whose difference has no excuse.
    pub(super) fn violation(&self) -> Option<String> {
        let quota = QUOTA as usize;
        let excused = |times: &[u64], spans: &[RangeInclusive<u64>]| -> usize {
            let within = |span: &RangeInclusive<u64>| {
                times.iter().filter(|time| span.contains(time)).count()
            };
            spans.iter().map(|span| within(span).min(quota)).sum()
        };
        self.customers.values().find_map(|Account { offered, admitted }| {
            let least = quota.saturating_sub(excused(offered, &self.overcounted));
            let most = quota + excused(admitted, &self.forgettable);
            (!(least..=most).contains(&admitted.len())).then(|| {
                format!("a customer may get {least} to {most} requests, but was admitted at {admitted:?} ms, of {offered:?}")
            })
        })
    }
}
