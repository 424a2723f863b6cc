//! The figures of each action on this gate.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use weir_model::exposition::{Exposition, Kind};

/// The counts of one action.
#[derive(Default)]
pub(crate) struct CallCounters {
    allowed: AtomicU64,
    refused: AtomicU64,
    invalid: AtomicU64,
}

/// The calls that took from one action on this gate, since a policy introduced its name.
pub struct ActionFigures {
    pub action: String,
    pub allowed: u64,
    pub refused: u64,
    /// Calls that got an error.
    pub invalid: u64,
}

impl CallCounters {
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
    page.gauge(
        "weir_tickets",
        "Tickets that are neither used nor expired.",
        tickets,
    );
}
