//! The counter of one key, exact as if one gate had received all requests.

use std::time::Duration;

use weir_model::requests::{Allowance, Window};

use crate::log_time::Time;

/// A request's demand on a counter.
#[derive(Clone, Copy)]
pub(super) struct Demand {
    pub(super) allowance: Allowance,
    /// The amount that has to be left.
    pub(super) hits: u64,
    /// The tokens that must stay in a bucket.
    pub(super) headroom: u32,
    pub(super) wait: Duration,
    pub(super) at: Time,
    /// The start of the quota's window, if a time zone applies to it.
    pub(super) local_window: Option<u64>,
    pub(super) duration: Duration,
}

/// The state for all kinds of limits. A limit uses one part.
#[derive(Default)]
pub(super) struct Counter {
    /// The time since the epoch at which the bucket is full.
    full_at: Duration,
    /// The number of the latest window, and its count.
    window: (u64, u64),
    /// The ends of the requests in flight.
    ends: Vec<Duration>,
}

impl Counter {
    pub(super) fn admits(&mut self, demand: Demand) -> bool {
        let now = demand.at.since_epoch;
        match demand.allowance {
            Allowance::Rate { burst, .. } => {
                self.full_at = self.full_at.max(now);
                let needed = (self.full_at - now).saturating_add(refill_time(demand, demand.hits));
                needed
                    <= refill_time(demand, (burst - demand.headroom).into())
                        .saturating_add(demand.wait)
            }
            Allowance::Quota { window, quota } => {
                let number = demand.local_window.unwrap_or(match window {
                    Window::Seconds(seconds) => now.as_secs() / seconds,
                    Window::CalendarMonth => demand.at.month,
                });
                if self.window.0 != number {
                    self.window = (number, 0);
                }
                self.window.1.saturating_add(demand.hits) <= quota.into()
            }
            Allowance::Concurrent { slots } => {
                self.ends.retain(|end| *end > now);
                self.ends.len() < slots as usize
            }
        }
    }

    /// Charges the final cost of a request that [`Self::admits`] has just admitted.
    pub(super) fn take(&mut self, demand: Demand, cost: u64) {
        match demand.allowance {
            Allowance::Rate { .. } => {
                self.full_at = self.full_at.saturating_add(refill_time(demand, cost));
            }
            Allowance::Quota { .. } => self.window.1 = self.window.1.saturating_add(cost),
            Allowance::Concurrent { .. } => {
                self.ends
                    .push(demand.at.since_epoch.saturating_add(demand.duration));
            }
        }
    }
}

/// Returns the time in which an amount returns to a bucket.
fn refill_time(demand: Demand, amount: u64) -> Duration {
    let Allowance::Rate {
        seconds, tokens, ..
    } = demand.allowance
    else {
        return Duration::ZERO;
    };
    let interval = Duration::from_secs(seconds.get()) / tokens.get();
    interval.saturating_mul(amount.try_into().unwrap_or(u32::MAX))
}
