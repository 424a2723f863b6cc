//! A change on trial, which is rolled back unless it is confirmed in time.
//!
//! The write that brings the change also stores the remaining time in ZooKeeper, so the trial
//! survives the operator's machine and any leader. Every node counts down by its own clock from the
//! value that it last read. The leader stores the remaining time regularly, and rolls back when
//! none is left. Without a leader nothing is rolled back. If all nodes restart at once, the trial
//! lasts longer by at most the age of the last stored value.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use weir_model::{Nanos, PolicyVersion, time::millis};

/// Minimum number of times that the remaining time is stored during a trial.
const MIN_STORED_COUNTS: u32 = 10;
/// Minimum time between two such writes.
const MIN_STORE_PERIOD: Duration = Duration::from_secs(1);
/// Pause before a rollback or a write is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The record `policy/current/trial`, which exists while a change waits for its confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// The version on trial.
    pub version: PolicyVersion,
    /// The version to roll back to; 0 is none.
    pub fallback: PolicyVersion,
    /// Time that was left when this was written.
    pub left_ms: u64,
}

impl Trial {
    /// Creates the trial of a version that has just come into force.
    #[must_use]
    pub fn begin(version: PolicyVersion, fallback: PolicyVersion, within: Duration) -> Self {
        Self {
            version,
            fallback,
            left_ms: millis(within),
        }
    }

    /// Returns the time that was left when this was written.
    #[must_use]
    pub const fn left(&self) -> Duration {
        Duration::from_millis(self.left_ms)
    }
}

/// A leader's next action for a trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialAction {
    /// The time is over without a confirmation of this version: activate the previous one again.
    RollBack(PolicyVersion),
    /// Store this record.
    Note(Trial),
}

/// The countdown of one trial.
#[derive(Clone, Copy, Debug)]
pub struct Countdown {
    trial: Trial,
    end: Nanos,
    /// Time between two writes of the remaining time.
    period: Duration,
    last_attempt: Option<Nanos>,
}

impl Countdown {
    /// Starts or updates the countdown with a trial that was read at `now`. `earlier` is the
    /// countdown so far. For the same trial the earlier end applies, since the stored time may be
    /// old.
    #[must_use]
    pub fn read(trial: Trial, earlier: Option<Self>, now: Nanos) -> Self {
        let end = now + trial.left();
        match earlier {
            Some(earlier) if earlier.trial.version == trial.version => Self {
                trial,
                end: earlier.end.min(end),
                ..earlier
            },
            _ => Self {
                trial,
                end,
                period: (trial.left() / MIN_STORED_COUNTS).max(MIN_STORE_PERIOD),
                last_attempt: None,
            },
        }
    }

    /// Returns the trial as it was last read.
    #[must_use]
    pub const fn trial(&self) -> Trial {
        self.trial
    }

    /// Returns the version on trial.
    #[must_use]
    pub const fn version(&self) -> PolicyVersion {
        self.trial.version
    }

    /// Returns the time that is left for a confirmation.
    #[must_use]
    pub fn left(&self, now: Nanos) -> Duration {
        self.end - now
    }

    /// Returns the leader's action that is due at `now`. It is returned again after a pause, unless
    /// a later read shows that it was done.
    pub fn poll(&mut self, now: Nanos) -> Option<TrialAction> {
        let left = self.left(now);
        // A write of the remaining time does not delay the rollback.
        let same_action = (self.last_attempt).filter(|at| (*at >= self.end) == left.is_zero());
        if same_action.is_some_and(|at| now - at < RETRY_PAUSE) {
            return None;
        }
        let due = if left.is_zero() {
            TrialAction::RollBack(self.trial.version)
        } else if self.trial.left().saturating_sub(left) >= self.period {
            TrialAction::Note(Trial {
                left_ms: u64::try_from(left.as_millis()).unwrap_or(u64::MAX),
                ..self.trial
            })
        } else {
            return None;
        };
        self.last_attempt = Some(now);
        Some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn trial(left_ms: u64) -> Trial {
        Trial {
            version: PolicyVersion(8),
            fallback: PolicyVersion(7),
            left_ms,
        }
    }

    const fn ms(ms: u64) -> Nanos {
        Nanos(ms * 1_000_000)
    }

    #[test]
    fn an_expired_trial_is_rolled_back_with_retries() {
        let mut countdown = Countdown::read(trial(2_000), None, ms(100));
        assert_eq!(countdown.poll(ms(1_000)), None);
        assert_eq!(
            countdown.poll(ms(1_600)),
            Some(TrialAction::Note(trial(500)))
        );
        assert_eq!(
            countdown.poll(ms(2_100)),
            Some(TrialAction::RollBack(PolicyVersion(8)))
        );
        assert_eq!(countdown.poll(ms(2_200)), None, "the attempt is under way");
        assert_eq!(
            countdown.poll(ms(4_100)),
            Some(TrialAction::RollBack(PolicyVersion(8)))
        );
    }

    #[test]
    fn the_remaining_time_is_stored_regularly() {
        let mut countdown = Countdown::read(trial(60_000), None, ms(0));
        assert_eq!(countdown.poll(ms(5_999)), None);
        let noted = trial(54_000);
        assert_eq!(countdown.poll(ms(6_000)), Some(TrialAction::Note(noted)));
        let mut countdown = Countdown::read(noted, Some(countdown), ms(6_010));
        assert_eq!(
            countdown.left(ms(6_010)),
            Duration::from_millis(53_990),
            "the earlier end applies"
        );
        assert_eq!(countdown.poll(ms(11_999)), None);
        assert!(matches!(
            countdown.poll(ms(12_000)),
            Some(TrialAction::Note(_))
        ));
    }

    #[test]
    fn a_new_leader_counts_from_the_stored_time() {
        let mut successor = Countdown::read(trial(54_000), None, ms(1_000_000));
        assert_eq!(successor.left(ms(1_000_000)), Duration::from_secs(54));
        assert_eq!(
            successor.poll(ms(1_054_000)),
            Some(TrialAction::RollBack(PolicyVersion(8)))
        );
    }

    #[test]
    fn a_second_trial_has_a_countdown_of_its_own() {
        let first = Countdown::read(trial(1_000), None, ms(0));
        let second = Trial {
            version: PolicyVersion(9),
            ..trial(60_000)
        };
        let second = Countdown::read(second, Some(first), ms(500));
        assert_eq!(second.left(ms(500)), Duration::from_secs(60));
    }
}
