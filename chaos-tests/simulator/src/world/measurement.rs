//! Measures a run while it goes on.

use super::World;
use crate::{
    fairness::max_min,
    figures::FORMATION_MS,
    load::Pattern,
    settings::{STEP, TIMING},
};

/// Ticks after a shift of demand that do not count for utilisation.
const SETTLE_TICKS: u64 = 4;
/// Value that is recorded if shares do not converge after a shift.
const NOT_CONVERGED_TICKS: u64 = 1_000;
/// Maximum distance of a settled share from its optimum, as a part of the budget.
const TOLERANCE: f64 = 0.05;

impl World {
    /// Updates the figures after a step; most change once a tick.
    pub(crate) fn update_figures(&mut self) {
        let steps_per_tick = (TIMING.tick.as_nanos() / STEP.as_nanos()) as u64;
        let step = self.oracle.steps;
        let is_formed = step * (STEP.as_millis() as u64) >= FORMATION_MS;
        let has_faults = self.settings.faults || self.faults.calm_from_tick.is_some();
        if is_formed && !has_faults {
            self.record_convergence(step, steps_per_tick);
        }
        if !step.is_multiple_of(steps_per_tick) {
            return;
        }
        let tick = step / steps_per_tick;
        if is_formed {
            self.record_tick(tick);
        }
        self.oracle.figures.tick.fill((0, 0));
    }

    fn record_tick(&mut self, tick: u64) {
        self.check_recovery(tick);
        let limit = &self.policy.limits[0];
        let unit = f64::from(1_u32 << limit.scale.fraction_bits);
        let (rate, floor) = (
            limit.budget.rate.0 as f64 / unit,
            limit.floor.rate.0 as f64 / unit,
        );
        let load = &self.loads[0];
        let moved = load.moved_at_tick();
        let settles = load.pattern() != Pattern::Moving && moved > 0 && tick < moved + SETTLE_TICKS;
        let figures = &mut self.oracle.figures;
        let seconds = TIMING.tick.as_secs_f64();
        let mut offered = 0.0;
        let mut idle_floors = 0.0;
        for (host, (tick_offered, tick_admitted)) in figures.tick.iter().enumerate() {
            offered += *tick_offered as f64;
            idle_floors += (floor - *tick_offered as f64 / seconds).max(0.0);
            figures.totals[host] += *tick_admitted as f64;
        }
        if !settles {
            let admitted: u64 = figures.tick.iter().map(|(_, admitted)| *admitted).sum();
            figures.admitted += admitted as f64;
            figures.possible += offered.min((rate - idle_floors) * seconds);
        }
    }

    fn record_convergence(&mut self, step: u64, steps_per_tick: u64) {
        let load = &self.loads[0];
        if load.pattern() != Pattern::Skewed {
            return;
        }
        let moved = load.moved_at_tick();
        let figures = &mut self.oracle.figures;
        if moved > figures.shift_seen {
            let was_formed = figures.shift_seen > 0;
            figures.shift_seen = moved;
            if was_formed {
                if figures.unsettled_since.is_some() {
                    figures.convergence_ticks.push(NOT_CONVERGED_TICKS);
                }
                figures.unsettled_since = Some(moved * steps_per_tick);
            }
        }
        let Some(since) = figures.unsettled_since else {
            return;
        };
        let limit = &self.policy.limits[0];
        let unit = f64::from(1_u32 << limit.scale.fraction_bits);
        let rate = limit.budget.rate.0 as f64 / unit;
        let demands: Vec<f64> = (0..self.hosts.len())
            .map(|host| load.demand(host))
            .collect();
        let optimum = max_min(rate, &demands, &vec![1.0; demands.len()]);
        let now = self.now;
        let is_settled = self.hosts.iter().enumerate().all(|(index, host)| {
            let Some(grant) = host.machine.kernel.grant(limit.id) else {
                return false;
            };
            let held = grant.effective(host.clock.at(now)).rate.0 as f64 / unit;
            (held.min(demands[index]) - optimum[index]).abs() <= TOLERANCE * rate
        });
        if is_settled {
            let ticks = (step - since).div_ceil(steps_per_tick);
            figures.convergence_ticks.push(ticks);
            figures.unsettled_since = None;
        }
    }
}
