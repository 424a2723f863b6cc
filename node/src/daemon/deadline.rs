//! This host's own countdown of a trial in a fleet.
//!
//! A revision on trial may drop the fleet's own traffic, and then no leader can store or announce its rollback. So each
//! host learns of a trial before it enforces the revision, saves it, and counts down from the activation. If the time
//! runs out without a result, it lets that traffic pass until it has one.

use std::{sync::Arc, time::Duration};

use tokio::sync::oneshot::{self, error::TryRecvError};
use tonic::Status;
use tracing::{info, warn};
use weir_coord::{
    fleet::Fleet,
    zookeeper::{Revisions as _, SavedTrial},
};
use weir_coord_core::{
    revision::DocumentState,
    trial::{Countdown, Trial, TrialAction},
};
use weir_model::{Nanos, PolicyVersion, time::millis};

use super::{Enforcement, FleetMode};

/// Time after the end of a trial in which a fleet that seems to work has to bring the result.
const RESULT_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum time between two questions to ZooKeeper about the result.
const QUESTION_PAUSE: Duration = Duration::from_secs(1);

/// The latest trial whose result this host does not know.
#[derive(Debug, Default)]
struct Deadline {
    /// The trial as it is saved.
    trial: Option<Trial>,
    /// `None` until this host enforces the revision.
    countdown: Option<Countdown>,
    overdue_since: Option<Nanos>,
    /// The revision in spite of which the fleet's own traffic passes.
    opened_for: Option<PolicyVersion>,
}

impl Deadline {
    /// Records a trial whose revision this host is about to receive.
    fn announce(&mut self, trial: Trial) {
        if self
            .trial
            .is_none_or(|known| known.version != trial.version)
        {
            *self = Self {
                trial: Some(trial),
                opened_for: self.opened_for,
                ..Self::default()
            };
        }
    }

    /// Counts the time. `is_cut_off` is true while this host lacks ZooKeeper or a leader.
    fn tick(&mut self, enforced: PolicyVersion, is_cut_off: bool, now: Nanos) {
        self.opened_for.take_if(|opened| *opened != enforced);
        let Some(trial) = self.trial.filter(|trial| trial.version == enforced) else {
            return;
        };
        let mut countdown = (self.countdown).unwrap_or_else(|| Countdown::read(trial, None, now));
        let noted = match countdown.poll(now) {
            Some(TrialAction::Note(noted)) => noted,
            Some(TrialAction::RollBack(_)) => Trial {
                left_ms: 0,
                ..trial
            },
            None => trial,
        };
        self.trial = Some(noted);
        self.countdown = Some(Countdown::read(noted, Some(countdown), now));
        if countdown.left(now).is_zero() {
            let since = *self.overdue_since.get_or_insert(now);
            if is_cut_off || now - since >= RESULT_TIMEOUT {
                self.opened_for = Some(enforced);
            }
        }
    }

    /// Returns ZooKeeper's record of a trial with no more time than this host has left for it.
    fn shorten(&mut self, stored: Trial, now: Nanos) -> Trial {
        let Some(own) = self.countdown.filter(|own| own.version() == stored.version) else {
            return stored;
        };
        let countdown = Countdown::read(stored, Some(own), now);
        self.countdown = Some(countdown);
        let left_ms = millis(countdown.left(now));
        Trial { left_ms, ..stored }
    }

    /// Ends the countdown if ZooKeeper shows that the revision was confirmed, or that it is gone here and in the fleet.
    fn settle(&mut self, state: DocumentState, enforced: PolicyVersion) {
        let Some(Trial { version, .. }) = self.trial else {
            return;
        };
        // A rollback is another revision, so one that outlives its trial was confirmed.
        let is_confirmed =
            state.version == version && state.trial.is_none() && !state.is_being_replaced();
        if is_confirmed || (state.version > version && enforced > version) {
            *self = Self::default();
        }
    }
}

/// The deadline, and the question about its result.
#[derive(Debug, Default)]
pub(super) struct TrialWatch {
    deadline: Deadline,
    /// The trial of the deadline, as it was last saved.
    saved: Option<Arc<SavedTrial>>,
    asked_at: Option<Nanos>,
    /// The time since which the question has lacked a response.
    unanswered_since: Option<Nanos>,
    answer: Option<oneshot::Receiver<DocumentState>>,
}

impl TrialWatch {
    /// Continues with the trial that the daemon before this one has saved.
    pub(super) fn new(saved: Option<&SavedTrial>) -> Self {
        let mut watch = Self::default();
        watch.deadline.trial = saved.map(|saved| saved.trial);
        watch.saved = saved.cloned().map(Arc::new);
        watch
    }

    /// Returns true while the fleet's own traffic has to pass in spite of all limits.
    pub(super) const fn is_open(&self) -> bool {
        self.deadline.opened_for.is_some()
    }

    /// See [`Deadline::shorten`]. A trial that was recorded late thus does not begin anew.
    pub(super) fn shorten(&mut self, stored: Trial, now: Nanos) -> Trial {
        self.deadline.shorten(stored, now)
    }

    /// Returns this host's own countdown, if ZooKeeper has neither shown the trial nor responded since.
    pub(super) fn unrecorded(&self, now: Nanos) -> Option<&Countdown> {
        let is_silent = (self.unanswered_since).is_some_and(|since| now - since >= QUESTION_PAUSE);
        self.deadline.countdown.as_ref().filter(|_| is_silent)
    }

    /// Returns the problem of a host that a trial may have cut off.
    pub(super) fn problem(&self, host: &str, now: Nanos) -> Option<String> {
        if let Some(version) = self.deadline.opened_for {
            return Some(format!(
                "the trial of revision {version} has ended, but {host} does not have its result, and lets the fleet's \
                 own traffic pass; the fleet rolls back once it has ZooKeeper and a leader, unless the revision was confirmed"
            ));
        }
        let version = self.unrecorded(now)?.version();
        Some(format!(
            "ZooKeeper has not responded to {host} since revision {version} went on trial; if that revision drops the \
             fleet's own traffic, wait for the end of the trial, which rolls it back"
        ))
    }

    /// Asks ZooKeeper for the result while its mirror shows no such trial. The mirror cannot tell: a host that is cut off
    /// sees an active revision without a trial too.
    fn ask(&mut self, fleet: &Fleet, enforced: PolicyVersion, now: Nanos) {
        match self.answer.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return,
            Some(Ok(state)) => {
                self.unanswered_since = None;
                self.deadline.settle(state, enforced);
            }
            Some(Err(TryRecvError::Closed)) | None => {}
        }
        self.answer = None;
        let may_have_ended = self.deadline.trial.is_some_and(|trial| {
            trial.version <= enforced
                && fleet
                    .trial()
                    .is_none_or(|known| known.version() != trial.version)
        });
        let is_due = self.asked_at.is_none_or(|at| now - at >= QUESTION_PAUSE);
        if !may_have_ended {
            self.unanswered_since = None;
        } else if is_due {
            self.unanswered_since.get_or_insert(now);
        }
        if may_have_ended && is_due && fleet.connection().is_up {
            let zookeeper = fleet.zookeeper().clone();
            let (sender, answer) = oneshot::channel();
            tokio::spawn(async move {
                if let Ok(state) = zookeeper.state().await {
                    let _ = sender.send(state);
                }
            });
            self.answer = Some(answer);
            self.asked_at = Some(now);
        }
    }
}

impl FleetMode {
    /// Saves a trial before its revision can cut this host off.
    pub(super) fn announce_trial(&mut self, announced: SavedTrial, enforcement: &mut Enforcement) {
        // An older copy of ZooKeeper may have an earlier trial.
        let enforced = enforcement.policy_version();
        let own = self.trial_watch.deadline.trial;
        if own.is_some_and(|own| own.version == enforced) && announced.trial.version < enforced {
            return;
        }
        self.trial_watch.deadline.announce(announced.trial);
        self.trial_watch.saved = Some(Arc::new(announced));
        self.save_trial(enforcement);
    }

    /// Saves the deadline's trial, with its present time.
    fn save_trial(&mut self, enforcement: &mut Enforcement) {
        let TrialWatch {
            deadline, saved, ..
        } = &mut self.trial_watch;
        match (deadline.trial, saved.as_mut()) {
            (Some(trial), Some(saved)) => Arc::make_mut(saved).trial = trial,
            _ => *saved = None,
        }
        enforcement.save_fleet_trial(saved.as_deref());
        self.share_trial();
    }

    /// Lets a leader on this host store the trial again, if ZooKeeper loses it.
    pub(super) fn share_trial(&self) {
        (self.fleet.zookeeper()).remember_trial(self.trial_watch.saved.clone());
    }

    /// Counts the time of a trial in a fleet, and lets the fleet's own traffic pass while its result is overdue.
    pub(super) fn watch_trial(&mut self, enforcement: &mut Enforcement, now: Nanos) {
        let fleet = &self.fleet;
        let enforced = enforcement.policy_version();
        let is_cut_off = !fleet.connection().is_up || fleet.lacks_leader(now);
        let watch = &mut self.trial_watch;
        let was_open = watch.is_open();
        watch.ask(fleet, enforced, now);
        watch.deadline.tick(enforced, is_cut_off, now);
        if watch.deadline.trial != watch.saved.as_ref().map(|saved| saved.trial) {
            self.save_trial(enforcement);
        }
        match (was_open, self.trial_watch.is_open()) {
            (false, true) => {
                warn!(version = %enforced, "the trial has ended without a result; letting the fleet's own traffic pass")
            }
            (true, false) => {
                info!("the trial has a result; limits apply to the fleet's own traffic as before")
            }
            _ => return,
        }
        self.follow_traffic(enforcement);
    }

    /// Refuses a confirmation that comes after the end of the trial, such as one that has waited for a leader.
    pub(super) fn check_time_left(
        &self,
        enforced: PolicyVersion,
        now: Nanos,
    ) -> Result<(), Status> {
        // The mirror may not have the trial yet, if ZooKeeper has just returned.
        let own = self.trial_watch.deadline.countdown.as_ref();
        let own = own.filter(|own| own.version() == enforced);
        match self.fleet.trial().or(own) {
            Some(trial) if trial.left(now).is_zero() => Err(Status::failed_precondition(format!(
                "the time to confirm revision {} has run out, so it is rolled back; if its file is right, apply that again",
                trial.version()
            ))),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use weir_coord_core::revision::Next;

    use super::*;

    const BEFORE: PolicyVersion = PolicyVersion(3);
    const TRIED: PolicyVersion = PolicyVersion(4);
    const AFTER: PolicyVersion = PolicyVersion(5);
    const TRIAL: Trial = Trial {
        version: TRIED,
        fallback: BEFORE,
        left_ms: 20_000,
    };

    const fn at(seconds: u64) -> Nanos {
        Nanos(seconds * 1_000_000_000)
    }

    /// Returns the deadline of a revision that this host has enforced since the second 100.
    fn running() -> Deadline {
        let mut deadline = Deadline::default();
        deadline.announce(TRIAL);
        deadline.tick(BEFORE, true, at(0));
        deadline.tick(TRIED, true, at(100));
        deadline
    }

    fn is_open(
        deadline: &mut Deadline,
        enforced: PolicyVersion,
        is_cut_off: bool,
        seconds: u64,
    ) -> bool {
        deadline.tick(enforced, is_cut_off, at(seconds));
        deadline.opened_for.is_some()
    }

    fn state(
        version: PolicyVersion,
        trial: Option<Trial>,
        is_being_replaced: bool,
    ) -> DocumentState {
        DocumentState {
            version,
            before: BEFORE,
            trial,
            next: is_being_replaced.then_some(Next {
                version: version.next(),
                confirm_within_ms: None,
                is_for_arms: false,
            }),
        }
    }

    #[test]
    fn traffic_passes_from_the_end_of_the_trial_until_the_rollback_is_in_force() {
        let mut deadline = running();
        assert!(!is_open(&mut deadline, TRIED, true, 119));
        assert!(is_open(&mut deadline, TRIED, true, 120));
        for unsettled in [
            state(BEFORE, None, true),
            state(TRIED, Some(TRIAL), false),
            state(TRIED, None, true),
            state(AFTER, None, false),
        ] {
            deadline.settle(unsettled, TRIED);
            assert!(is_open(&mut deadline, TRIED, false, 121), "{unsettled:?}");
        }
        assert!(!is_open(&mut deadline, AFTER, false, 122));
        // A new leader may return to the revision until ZooKeeper has recorded the rollback.
        deadline.settle(state(TRIED, None, true), AFTER);
        assert!(is_open(&mut deadline, TRIED, true, 123));
        deadline.settle(state(AFTER, None, false), AFTER);
        assert_eq!(deadline.trial, None);
    }

    #[test]
    fn a_fleet_that_works_has_time_for_its_rollback() {
        let mut deadline = running();
        assert!(!is_open(&mut deadline, TRIED, false, 120));
        assert!(!is_open(&mut deadline, TRIED, false, 124));
        assert!(is_open(&mut deadline, TRIED, false, 125));
    }

    #[test]
    fn a_confirmed_revision_applies_to_all_traffic() {
        for learnt_at in [110, 130] {
            let mut deadline = running();
            deadline.tick(TRIED, true, at(learnt_at));
            deadline.settle(state(TRIED, None, false), TRIED);
            assert!(!is_open(&mut deadline, TRIED, true, 200));
        }
    }

    #[test]
    fn neither_a_restart_nor_a_late_record_begins_the_trial_anew() {
        let mut deadline = running();
        deadline.tick(TRIED, true, at(115));
        assert_eq!(deadline.shorten(TRIAL, at(116)).left_ms, 4_000);

        let saved = deadline.trial.map(|trial| SavedTrial {
            trial,
            fallback_text: None,
        });
        let mut restarted = TrialWatch::new(saved.as_ref()).deadline;
        restarted.announce(TRIAL);
        assert!(!is_open(&mut restarted, TRIED, true, 0));
        assert!(is_open(&mut restarted, TRIED, true, 5));
        assert_eq!(restarted.shorten(TRIAL, at(9)).left_ms, 0);
    }
}
