//! The figures of each action on this gate.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tracing::warn;
use weir_model::exposition::{Exposition, Kind};

/// A field in which a call states an amount.
#[derive(Clone, Copy)]
pub(crate) enum Amount {
    Cost,
    Tokens,
}

impl Amount {
    /// The field of each variant, and the advice if no limit reads it.
    const FIELDS: [(&str, &str); 2] = [
        (
            "cost",
            "limits in requests read it, and those in credits if the call has no `tokens`",
        ),
        ("tokens", "limits in tokens or credits read it"),
    ];
}

/// The counts of one action.
#[derive(Default)]
pub(crate) struct CallCounters {
    pub(crate) action: String,
    allowed: AtomicU64,
    refused: AtomicU64,
    invalid: AtomicU64,
    unread: [AtomicU64; 2],
}

/// The calls that took from one action on this gate, since a policy introduced its name.
pub struct ActionFigures {
    pub action: String,
    pub allowed: u64,
    pub refused: u64,
    /// Calls that got an error.
    pub invalid: u64,
    /// Calls whose `cost`, and calls whose `tokens`, no limit has read.
    unread: [u64; 2],
}

impl CallCounters {
    pub(crate) fn new(action: &str) -> Self {
        Self {
            action: action.to_owned(),
            ..Self::default()
        }
    }

    /// Counts an amount that no limit reads, and warns of the first one.
    pub(crate) fn count_unread(&self, amount: Amount) {
        if self.unread[amount as usize].fetch_add(1, Relaxed) == 0 {
            let (field, advice) = Amount::FIELDS[amount as usize];
            warn!(
                action = self.action,
                "a call states `{field}`, which no limit of its action reads, so only usage records count it; {advice}"
            );
        }
    }

    /// Counts a call. `is_allowed` is `None` if it got an error.
    pub(crate) fn count(&self, is_allowed: Option<bool>) {
        let counter = match is_allowed {
            Some(true) => &self.allowed,
            Some(false) => &self.refused,
            None => &self.invalid,
        };
        counter.fetch_add(1, Relaxed);
    }

    pub(crate) fn read(&self, action: String) -> ActionFigures {
        ActionFigures {
            action,
            allowed: self.allowed.load(Relaxed),
            refused: self.refused.load(Relaxed),
            invalid: self.invalid.load(Relaxed),
            unread: self.unread.each_ref().map(|count| count.load(Relaxed)),
        }
    }
}

pub(crate) fn write_metrics(page: &mut Exposition, actions: &[ActionFigures], tickets: usize) {
    let name = "weir_action_calls_total";
    let mut calls = page.family(
        name,
        Kind::Counter,
        "Calls of applications that take from an action.",
    );
    for figures in actions {
        for (verdict, count) in [
            ("allowed", figures.allowed),
            ("refused", figures.refused),
            ("invalid", figures.invalid),
        ] {
            calls.sample(&[("action", &figures.action), ("verdict", verdict)], count);
        }
    }
    let mut unread = page.family(
        "weir_action_unread_amounts_total",
        Kind::Counter,
        "Calls with an amount that no limit of their action reads.",
    );
    for figures in actions {
        for ((field, _), count) in Amount::FIELDS.into_iter().zip(figures.unread) {
            unread.sample(&[("action", &figures.action), ("field", field)], count);
        }
    }
    page.gauge(
        "weir_tickets",
        "Tickets that are neither used nor expired.",
        tickets,
    );
}
