//! The receiver of a flooded fleet. It counts each class of sender, and checks the guarantees.

use std::time::Duration;

use serde::Serialize;
use weir_coord_core::timing::DRIFT_PER_MILLE;
use weir_model::{Limit, Nanos};

use super::{
    cases::{FloodCase, Flow, Role},
    host::Verdict,
    traffic::Packet,
};
use crate::oracle::Oracle;

/// Time over which the use of the budget and the clients' packets are judged.
const WINDOW: Duration = Duration::from_secs(20);
/// Least use of the budget under a steady flood.
const LEAST_USE: f64 = 0.98;
/// Least part of their packets that established clients keep.
const LEAST_KEPT: f64 = 0.95;

/// The figures of the time of a flood.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct FloodFigures {
    /// Passed packets of established clients, in per cent.
    pub clients_percent: Option<f64>,
    /// The same in the worst 20 seconds.
    pub clients_lowest_percent: Option<f64>,
    /// Passed packets of newcomers, in per cent.
    pub newcomers_percent: Option<f64>,
    /// Median time from the start of a newcomer to its first protected packet; `None` if most have none.
    pub protected_after_seconds: Option<f64>,
    /// All passed packets, in per cent of the budget.
    pub use_percent: f64,
}

/// Packets of one class of sender.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    sent: u64,
    passed: u64,
}

impl Tally {
    fn add(&mut self, verdict: Verdict) {
        self.sent += 1;
        self.passed += u64::from(verdict.is_admitted);
    }

    fn part(self) -> Option<f64> {
        (self.sent > 0).then(|| self.passed as f64 / self.sent as f64)
    }
}

/// The packets since a time.
#[derive(Clone, Copy, Debug, Default)]
struct Window {
    since: Nanos,
    all: Tally,
    clients: Tally,
    newcomers: Tally,
    /// The clients' packets that met a lease. A floor may be too small for their guarantee.
    leased_clients: Tally,
}

impl Window {
    fn new(since: Nanos) -> Self {
        Self {
            since,
            ..Self::default()
        }
    }

    fn add(&mut self, role: Role, verdict: Verdict) {
        self.all.add(verdict);
        if role == Role::Client && verdict.is_leased {
            self.leased_clients.add(verdict);
        }
        match role {
            Role::Client => self.clients.add(verdict),
            Role::Newcomer => self.newcomers.add(verdict),
            Role::Flood => {}
        }
    }

    fn use_of(&self, rate: f64, now: Nanos) -> f64 {
        self.all.passed as f64 / (rate * (now - self.since).as_secs_f64())
    }
}

/// The state of the receiver.
#[derive(Debug)]
pub(super) struct Judge {
    flows: Vec<Flow>,
    start: Nanos,
    rate: f64,
    burst: f64,
    guarantees_use: bool,
    guarantees_clients: bool,
    /// The level of the receiver's bucket, and its time.
    level: (f64, Nanos),
    flood: Window,
    window: Window,
    /// The lowest part of their packets that the clients kept in a window.
    lowest_kept: Option<f64>,
    /// The time of the first protected packet of each flow.
    protected_at: Vec<Option<Nanos>>,
    end: Nanos,
}

impl Judge {
    pub(super) fn new(case: &FloodCase, limit: &Limit, start: Nanos) -> Self {
        let is_steady = case.flows.iter().all(|flow| flow.pulse.is_none());
        Self {
            flows: case.flows.clone(),
            start,
            rate: limit.scale.tokens_per_second(limit.budget.rate),
            burst: limit.scale.tokens(limit.budget.burst),
            guarantees_use: is_steady && case.outage.is_none(),
            guarantees_clients: case.guarantees_clients,
            level: (0.0, start),
            flood: Window::new(start + case.calm),
            window: Window::new(start + case.calm),
            lowest_kept: None,
            protected_at: vec![None; case.flows.len()],
            end: start + case.calm + case.flood,
        }
    }

    pub(super) fn count(&mut self, packet: &Packet, verdict: Verdict, oracle: &mut Oracle) {
        if verdict.is_admitted {
            self.receive(packet.at, oracle);
        }
        if packet.at < self.flood.since {
            return;
        }
        if packet.at >= self.window.since + WINDOW {
            self.finish(self.window.since + WINDOW, oracle);
        }
        let role = self.flows[packet.flow].role;
        self.flood.add(role, verdict);
        self.window.add(role, verdict);
        if verdict.is_protected {
            self.protected_at[packet.flow].get_or_insert(packet.at);
        }
    }

    /// Checks guarantee 1 for one packet, with a bucket that has the whole budget.
    fn receive(&mut self, now: Nanos, oracle: &mut Oracle) {
        let (level, then) = self.level;
        let drift = 1.0 + f64::from(DRIFT_PER_MILLE) / 1_000.0;
        let level = (level - self.rate * drift * (now - then).as_secs_f64()).max(0.0) + 1.0;
        self.level = (level, now);
        if level > self.burst + 1e-6 {
            let details = format!("{level:.1} in the bucket of {}", self.burst);
            oracle.report_violation("guarantee 1", details);
        }
    }

    /// Ends a window, and checks that it wasted nothing and kept the established clients.
    pub(super) fn finish(&mut self, now: Nanos, oracle: &mut Oracle) {
        let window = std::mem::replace(&mut self.window, Window::new(now));
        let used = window.use_of(self.rate, now);
        if self.guarantees_use && used < LEAST_USE {
            let details = format!("a flood uses {:.1} % of the budget", 100.0 * used);
            oracle.report_violation("known sources, guarantee 2", details);
        }
        let Some(kept) = window.clients.part() else {
            return;
        };
        self.lowest_kept = Some(self.lowest_kept.map_or(kept, |lowest| lowest.min(kept)));
        let kept = window.leased_clients.part().unwrap_or(0.0);
        if self.guarantees_clients && kept < LEAST_KEPT {
            let details = format!("established clients keep {:.1} %", 100.0 * kept);
            oracle.report_violation("known sources, guarantee 3", details);
        }
    }

    pub(super) fn figures(&self) -> FloodFigures {
        let flows = self.flows.iter().zip(&self.protected_at);
        let newcomers = flows.filter(|(flow, _)| flow.role == Role::Newcomer);
        let waits = newcomers.map(|(flow, at)| at.map(|at| at - (self.start + flow.from)));
        let mut waits: Vec<Option<Duration>> = waits.collect();
        waits.sort_by_key(|wait| wait.unwrap_or(Duration::MAX));
        let median = waits.get(waits.len() / 2).copied().flatten();
        let percent = |tally: Tally| tally.part().map(|part| 100.0 * part);
        FloodFigures {
            clients_percent: percent(self.flood.clients),
            clients_lowest_percent: self.lowest_kept.map(|part| 100.0 * part),
            newcomers_percent: percent(self.flood.newcomers),
            protected_after_seconds: median.map(|wait| wait.as_secs_f64()),
            use_percent: 100.0 * self.flood.use_of(self.rate, self.end),
        }
    }
}
