//! The life of a revision: its publication, its confirmation, and the return to an earlier one.
//!
//! The same rules hold for the packet limits of a fleet, for its requests file, and on a host alone. A store reads its
//! [`DocumentState`], applies a rule, and writes only if that state is unchanged.

use serde::{Deserialize, Serialize};
use weir_model::PolicyVersion;

use crate::trial::Trial;

/// The number of the empty document before the first revision.
const NONE: PolicyVersion = PolicyVersion(0);

/// The revision of a document that is in force, and its neighbours.
#[derive(Clone, Copy, Debug)]
pub struct DocumentState {
    /// Its number; 0 is none.
    pub version: PolicyVersion,
    /// The revision that the last change has replaced. One of arms or of the portion does not count.
    pub before: PolicyVersion,
    /// Its trial.
    pub trial: Option<Trial>,
    /// The revision that comes into force once hosts have prepared it. Only the packet limits of a fleet have one.
    pub next: Option<Next>,
}

/// A revision that is stored, and not yet in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Next {
    /// Its number.
    pub version: PolicyVersion,
    /// The time within which it must be confirmed after it has come into force. Otherwise it is rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm_within_ms: Option<u64>,
    /// True if only the arms of experiments or the region's portion change, so that `before` stays.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_for_arms: bool,
}

/// The reason why a command does not fit the state of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevisionError {
    /// The command is for another revision than the one in force.
    Conflict {
        /// The revision that the command names.
        expected: PolicyVersion,
        /// The revision in force.
        current: PolicyVersion,
    },
    /// This revision waits to be confirmed.
    OnTrial(PolicyVersion),
    /// This revision is coming into force.
    Pending(PolicyVersion),
    /// No revision waits to be confirmed.
    NoTrial,
    /// No revision was in force before.
    NothingBefore,
    /// The target of a rollback is in force already.
    InForce(PolicyVersion),
}

/// A return to an earlier revision, whose text is published under a new number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rollback {
    /// The earlier revision; 0 is the empty document.
    pub target: PolicyVersion,
    /// True if it only takes back a revision that is on trial or coming into force.
    pub is_cancellation: bool,
}

impl DocumentState {
    /// Returns true if no revision is on trial or coming into force.
    #[must_use]
    pub const fn is_settled(&self) -> bool {
        self.trial.is_none() && self.next.is_none()
    }

    /// Returns true if a change is about to replace the revision. A trial may then have ended without a confirmation.
    #[must_use]
    pub fn is_being_replaced(&self) -> bool {
        self.next.is_some_and(|next| !next.is_for_arms)
    }

    /// Checks that a new revision may replace `expected`. Only one that `ends_trial` may follow an unsettled one.
    ///
    /// # Errors
    ///
    /// If another revision is in force, on trial, or coming into force.
    pub fn check_publication(
        &self,
        expected: PolicyVersion,
        ends_trial: bool,
    ) -> Result<(), RevisionError> {
        let current = self.version;
        match (self.trial, self.next) {
            _ if expected != current => Err(RevisionError::Conflict { expected, current }),
            _ if ends_trial => Ok(()),
            (Some(trial), _) => Err(RevisionError::OnTrial(trial.version)),
            (None, Some(next)) => Err(RevisionError::Pending(next.version)),
            (None, None) => Ok(()),
        }
    }

    /// Chooses the target of a rollback: the revision that was `asked` for, or else the one before the last change.
    ///
    /// # Errors
    ///
    /// If there is none, or it is in force and nothing is about to replace it.
    pub fn rollback(&self, asked: Option<PolicyVersion>) -> Result<Rollback, RevisionError> {
        // A coming revision is cancelled by storing the one in force again.
        let last = match self.next {
            Some(_) => self.version,
            None => self.before,
        };
        match asked.unwrap_or(last) {
            // Only a first revision that is unsettled gives way to the empty document.
            NONE if self.is_settled() => Err(RevisionError::NothingBefore),
            target if target == self.version && self.next.is_none() => {
                Err(RevisionError::InForce(target))
            }
            target => Ok(Rollback {
                target,
                is_cancellation: target == last && !self.is_settled(),
            }),
        }
    }
}

/// Returns the running trial for a command that confirms it, ends it, or stores its time. Without `version` the
/// command is for any revision.
///
/// # Errors
///
/// If no trial runs, or that of another revision.
pub fn trial_of(
    running: Option<Trial>,
    version: Option<PolicyVersion>,
) -> Result<Trial, RevisionError> {
    let trial = running.ok_or(RevisionError::NoTrial)?;
    let current = trial.version;
    match version {
        Some(expected) if expected != current => Err(RevisionError::Conflict { expected, current }),
        _ => Ok(trial),
    }
}

#[cfg(test)]
mod tests {
    use super::{RevisionError::*, *};

    const fn v(number: u64) -> PolicyVersion {
        PolicyVersion(number)
    }

    const fn settled(version: u64, before: u64) -> DocumentState {
        DocumentState {
            version: v(version),
            before: v(before),
            trial: None,
            next: None,
        }
    }

    const fn on_trial(version: u64, before: u64) -> DocumentState {
        let trial = Trial {
            version: v(version),
            fallback: v(before),
            left_ms: 1_000,
        };
        DocumentState {
            trial: Some(trial),
            ..settled(version, before)
        }
    }

    const fn pending(version: u64, before: u64) -> DocumentState {
        let next = Next {
            version: v(version + 1),
            confirm_within_ms: None,
            is_for_arms: false,
        };
        DocumentState {
            next: Some(next),
            ..settled(version, before)
        }
    }

    #[test]
    fn only_a_rollback_follows_an_unsettled_revision() {
        let conflict = Conflict {
            expected: v(5),
            current: v(6),
        };
        for (state, of_change, of_rollback) in [
            (settled(5, 3), Ok(()), Ok(())),
            (settled(6, 5), Err(conflict), Err(conflict)),
            (on_trial(5, 3), Err(OnTrial(v(5))), Ok(())),
            (pending(5, 3), Err(Pending(v(6))), Ok(())),
        ] {
            assert_eq!(state.check_publication(v(5), false), of_change, "{state:?}");
            assert_eq!(
                state.check_publication(v(5), true),
                of_rollback,
                "{state:?}"
            );
        }
    }

    #[test]
    fn a_rollback_takes_back_the_last_change_unless_it_names_a_revision() {
        for (state, asked, expected) in [
            (settled(5, 3), None, Ok((3, false))),
            (settled(5, 3), Some(1), Ok((1, false))),
            (settled(5, 3), Some(5), Err(InForce(v(5)))),
            (settled(5, 3), Some(0), Err(NothingBefore)),
            (settled(1, 0), None, Err(NothingBefore)),
            (settled(0, 0), None, Err(NothingBefore)),
            (on_trial(5, 3), None, Ok((3, true))),
            (on_trial(5, 3), Some(1), Ok((1, false))),
            (on_trial(5, 3), Some(5), Err(InForce(v(5)))),
            (on_trial(1, 0), None, Ok((0, true))),
            (pending(5, 3), None, Ok((5, true))),
            (pending(5, 3), Some(3), Ok((3, false))),
            (pending(0, 0), None, Ok((0, true))),
        ] {
            let found = state.rollback(asked.map(v));
            let found = found.map(|rollback| (rollback.target.0, rollback.is_cancellation));
            assert_eq!(found, expected, "{state:?}, {asked:?}");
        }
    }

    #[test]
    fn a_command_for_another_revision_does_not_end_a_trial() {
        let running = on_trial(5, 3).trial;
        assert_eq!(trial_of(running, None).ok(), running);
        assert_eq!(trial_of(running, Some(v(5))).ok(), running);
        assert!(matches!(
            trial_of(running, Some(v(4))),
            Err(Conflict { .. })
        ));
        assert_eq!(trial_of(None, Some(v(5))), Err(NoTrial));
    }
}
