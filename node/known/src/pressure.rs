//! A limit's traffic in each tick, and whether the limit is calm or under pressure.

use core::time::Duration;

use weir_model::{LimitId, Nanos};

/// A tick is overloaded if it refuses more than one token for this many admitted ones. Chance refuses a few
/// packets of honest traffic near the share, and that must not stop the learning.
const ADMITTED_PER_REFUSED: u64 = 32;
/// Pressure outlasts an overload by this multiple of the overload's duration. So a short burst every few seconds
/// does not freeze the history, and the gaps of a flood do not thaw it.
const HOLD_PER_OVERLOAD: u32 = 4;
/// Pressure outlasts an overload by at most this time.
pub(crate) const MAX_HOLD: Duration = Duration::from_secs(10);
/// A longer interval between two ticks is not measured, since most of its samples are lost.
const MAX_INTERVAL: Duration = Duration::from_secs(5);

/// The share and the counters of a limit on this host. Counters are cumulative tokens, and may restart.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LimitTraffic {
    /// The limit.
    pub id: LimitId,
    /// Tokens per second that the host may admit now.
    pub share: f64,
    /// Tokens of all packets that the limit applied to.
    pub offered: u64,
    /// Tokens of packets that passed.
    pub admitted: u64,
    /// Tokens that this limit's bucket refused, or would refuse in shadow mode.
    pub refused: u64,
    /// Tokens that needed the headroom and were within their allowances, whether they passed or not.
    pub protected: u64,
}

/// The traffic between two ticks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interval {
    pub(crate) length: Duration,
    /// Admitted tokens.
    pub(crate) admitted: u64,
    /// Protected tokens per second.
    pub(crate) protected_rate: f64,
    /// True if the limit refused a notable part of the traffic.
    pub(crate) is_overloaded: bool,
}

/// The state of pressure of one limit.
#[derive(Debug, Default)]
pub(crate) struct Pressure {
    previous: Option<(LimitTraffic, Nanos)>,
    /// Time without overload until the limit is calm.
    pub(crate) hold: Duration,
}

impl Pressure {
    pub(crate) const fn is_calm(&self) -> bool {
        self.hold.is_zero()
    }

    /// Returns the traffic since the last call. It is unknown in the first tick, after a restart of the counters
    /// and after a long pause; the state of pressure then stays as it is.
    pub(crate) fn measure(&mut self, traffic: LimitTraffic, now: Nanos) -> Option<Interval> {
        let (before, then) = self.previous.replace((traffic, now))?;
        let length = now.saturating_since(then);
        if length.is_zero() || length > MAX_INTERVAL || traffic.offered < before.offered {
            return None;
        }
        let admitted = traffic.admitted.checked_sub(before.admitted)?;
        let refused = traffic.refused.checked_sub(before.refused)?;
        let protected = traffic.protected.checked_sub(before.protected)?;
        let is_overloaded = refused > admitted / ADMITTED_PER_REFUSED;
        self.hold = if is_overloaded {
            (self.hold + length * HOLD_PER_OVERLOAD).min(MAX_HOLD)
        } else {
            self.hold.saturating_sub(length)
        };
        Some(Interval {
            length,
            admitted,
            protected_rate: protected as f64 / length.as_secs_f64(),
            is_overloaded,
        })
    }
}
