//! The interfaces of this host, with a check against the kernel whether limits are enforced on them.

use std::collections::BTreeSet;

use thiserror::Error;
use tracing::{error, info, warn};
use weir_loader::{Condition, Coverage, Dataplane, InterfaceState};

/// The interfaces of this daemon.
#[derive(Debug)]
pub struct Attachments {
    /// `None` without packet limits.
    coverage: Option<Coverage>,
    /// True if the daemon runs on when no interface is left.
    waits_for_interfaces: bool,
    /// The problems that the latest check has found, which are in the log.
    reported: BTreeSet<String>,
    /// True if the latest check found an interface without the program.
    is_detached: bool,
}

/// A reason to exit: only a new start has the privileges to attach the program.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AttachmentError {
    /// No interface is left.
    #[error(
        "interface {name} is gone, and its limits with it; start weir-node again when it is back \
         (the systemd unit does so by itself)"
    )]
    Gone {
        /// The first missing interface.
        name: String,
    },
    /// An interface appeared, was created again, or needs a hook for another reason.
    #[error(
        "interface {name} is back or new, but has no limits; start weir-node again to attach to it \
         (the systemd unit does so by itself)"
    )]
    Returned {
        /// The interface's name.
        name: String,
    },
    /// The program was removed from an interface.
    #[error(
        "the program was removed from interface {name}, or its pins were deleted: no limit applies there; \
         start weir-node again to attach it (the systemd unit does so by itself)"
    )]
    Detached {
        /// The interface's name.
        name: String,
    },
}

impl Attachments {
    /// Takes the interfaces from a data plane, and logs their hooks.
    #[must_use]
    pub fn new(dataplane: Option<&mut Dataplane>) -> Self {
        let coverage = dataplane.and_then(Dataplane::take_coverage);
        let mut attachments = Self {
            waits_for_interfaces: coverage.as_ref().is_some_and(Coverage::follows_routes),
            coverage,
            reported: BTreeSet::new(),
            is_detached: false,
        };
        let states = attachments.states();
        for state in states
            .iter()
            .filter(|state| state.condition == Condition::Protected)
        {
            let separator = if state.reason.is_empty() { "" } else { ": " };
            info!(
                "{} has the {} hook{separator}{}",
                state.name,
                state.hook.name(),
                state.reason
            );
        }
        attachments.report(&states);
        attachments
    }

    /// Keeps the daemon running when no interface is left, for a parent that starts it again once one is back.
    pub const fn wait_for_interfaces(&mut self) {
        self.waits_for_interfaces = true;
    }

    /// Reads the changes of interfaces and routes. Call it with each tick.
    pub fn follow_changes(&mut self) {
        if let Some(coverage) = &mut self.coverage {
            coverage.follow_changes();
        }
    }

    /// Compares every interface with its state after loading. Call it once a second.
    ///
    /// # Errors
    ///
    /// [`AttachmentError`] if only a new start can attach the program everywhere. A removed program is an error
    /// at the second check only, so that metrics and health can show it first.
    pub fn check(&mut self) -> Result<(), AttachmentError> {
        if let Some(coverage) = &mut self.coverage {
            coverage.check_traffic();
        }
        let states = self.states();
        self.report(&states);
        let was_detached = self.is_detached;
        self.is_detached = states
            .iter()
            .any(|state| state.condition == Condition::Detached);
        reason_to_exit(&states, was_detached, self.waits_for_interfaces).map_or(Ok(()), Err)
    }

    /// Logs each problem when it begins.
    fn report(&mut self, states: &[InterfaceState]) {
        let mut found = BTreeSet::new();
        for InterfaceState {
            name,
            condition,
            reason,
            ..
        } in states
        {
            let key = format!("{name} {condition:?}");
            match condition {
                Condition::Protected => continue,
                _ if self.reported.contains(&key) => {}
                Condition::Missing => error!(
                    interface = name,
                    "interface is missing; no limit applies there"
                ),
                Condition::Refused => error!("no limit applies on {name}: {reason}"),
                Condition::New | Condition::Detached => {}
            }
            found.insert(key);
        }
        for problem in self.problems() {
            if !self.reported.contains(&problem) {
                warn!("{problem}");
            }
            found.insert(problem);
        }
        self.reported = found;
    }

    /// Returns the present state of each interface.
    #[must_use]
    pub fn states(&self) -> Vec<InterfaceState> {
        self.coverage
            .as_ref()
            .map(Coverage::states)
            .unwrap_or_default()
    }

    /// Returns the ways in which packets reach the host without limits, beside interfaces without a hook.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.coverage
            .as_ref()
            .map(Coverage::problems)
            .unwrap_or_default()
    }

    /// Returns true if the latest check has found an interface without limits, or another problem.
    #[must_use]
    pub fn has_open_interface(&self) -> bool {
        !self.reported.is_empty()
    }

    /// Returns true if the program of an interface is gone.
    #[must_use]
    pub fn has_lost_program(&self) -> bool {
        self.states()
            .iter()
            .any(|state| state.condition == Condition::Detached)
    }
}

fn reason_to_exit(
    states: &[InterfaceState],
    was_detached: bool,
    waits: bool,
) -> Option<AttachmentError> {
    let first = |condition| {
        let found = states.iter().find(|state| state.condition == condition);
        found.map(|state| state.name.clone())
    };
    if let Some(name) = first(Condition::New) {
        return Some(AttachmentError::Returned { name });
    }
    if !waits
        && states
            .iter()
            .all(|state| state.condition == Condition::Missing)
    {
        return first(Condition::Missing).map(|name| AttachmentError::Gone { name });
    }
    let detached = first(Condition::Detached).filter(|_| was_detached);
    detached.map(|name| AttachmentError::Detached { name })
}

#[cfg(test)]
mod tests {
    use weir_loader::Hook;

    use super::*;

    fn states(conditions: &[Condition]) -> Vec<InterfaceState> {
        let state = |(number, condition): (usize, &Condition)| InterfaceState {
            name: format!("eth{number}"),
            condition: *condition,
            hook: Hook::Native,
            reason: String::new(),
        };
        conditions.iter().enumerate().map(state).collect()
    }

    #[test]
    fn the_daemon_exits_when_no_interface_is_left() {
        let name = "eth0".to_owned();
        let missing = states(&[Condition::Missing; 2]);
        assert_eq!(
            reason_to_exit(&missing, false, false),
            Some(AttachmentError::Gone { name })
        );
        assert_eq!(reason_to_exit(&missing, false, true), None);
        assert_eq!(reason_to_exit(&[], false, false), None);
    }

    #[test]
    fn the_daemon_exits_when_an_interface_appears() {
        let name = "eth1".to_owned();
        let new = states(&[Condition::Protected, Condition::New]);
        assert_eq!(
            reason_to_exit(&new, false, true),
            Some(AttachmentError::Returned { name })
        );
        // An interface that refused the program must not cause endless restarts.
        let refused = states(&[Condition::Missing, Condition::Refused]);
        assert_eq!(reason_to_exit(&refused, true, false), None);
    }

    #[test]
    fn a_removed_program_is_an_error_at_the_second_check() {
        let name = "eth0".to_owned();
        let detached = states(&[Condition::Detached]);
        assert_eq!(reason_to_exit(&detached, false, false), None);
        assert_eq!(
            reason_to_exit(&detached, true, false),
            Some(AttachmentError::Detached { name })
        );
    }
}
