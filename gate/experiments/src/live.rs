//! An experiment that warms up or runs, with the counts that the judge does not have yet.

use std::{
    mem,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use weir_experiment::{Counter, Outcome, Tally, TallyKey};
use weir_model::experiment::{
    Assigned, Assignment, ListedUsers, Listing, MAX_ARMS, MAX_LIVE, MAX_OWN_METRICS, Phase, Record,
    Salts, Unit,
};

use crate::{failures::RecentFailures, users::UserEvents};

/// One stage of an experiment on this gate. It outlasts versions of the policy.
pub struct Live {
    /// The stored definition and phase.
    pub record: Record,
    /// The record's assignment without its stopped arms.
    assignment: Assignment,
    listed: ListedUsers,
    salts: Salts,
    /// `None` without metrics of the application.
    pub(crate) users: Option<Arc<UserEvents>>,
    tally: Arc<Mutex<Tally>>,
    failures: RecentFailures,
    /// The origin of the times in `failures`.
    created: Instant,
}

impl Live {
    /// Returns the live experiments among records. Those that were there `before` keep their counts and events.
    pub fn all(records: &[Record], before: &[Arc<Self>]) -> Vec<Arc<Self>> {
        let live = records
            .iter()
            .filter(|record| record.phase.is_live())
            .take(MAX_LIVE);
        live.map(|record| {
            let earlier = before
                .iter()
                .find(|one| one.record.id == record.id && one.record.stage() == record.stage());
            let listed = ListedUsers::new(&record.experiment, records);
            match earlier {
                Some(same) if same.record == *record && same.listed == listed => same.clone(),
                Some(earlier) => Arc::new(Self {
                    users: earlier.users.clone(),
                    tally: earlier.tally.clone(),
                    ..Self::new(record.clone(), listed)
                }),
                None => Arc::new(Self::new(record.clone(), listed)),
            }
        })
        .collect()
    }

    fn new(record: Record, listed: ListedUsers) -> Self {
        Self {
            assignment: record.remaining_assignment(),
            listed,
            salts: record.assignment.salts(),
            users: (!record.experiment.metrics.is_empty()).then(|| Arc::new(UserEvents::new())),
            tally: Arc::new(Mutex::new(Tally::new(record.experiment.arms.len()))),
            failures: RecentFailures::new(),
            created: Instant::now(),
            record,
        }
    }

    /// Returns false for a record whose numbers of arms or metrics are impossible.
    pub fn can_run(record: &Record) -> bool {
        let arms = record.experiment.arms.len();
        (2..=MAX_ARMS).contains(&arms)
            && arms == record.assignment.arms.len()
            && record.experiment.metrics.len() <= MAX_OWN_METRICS
    }

    /// Returns the place of the user with this header or cookie. An empty value takes no part.
    pub(crate) fn assign_value(&self, value: &[u8]) -> Option<Assigned> {
        self.assign_bytes(&self.record.experiment.canonical_user(value))
            .filter(|_| !value.is_empty())
    }

    /// Returns the place of a unit that is text; `None` if it takes no part.
    #[inline]
    pub fn assign_bytes(&self, unit: &[u8]) -> Option<Assigned> {
        match self.listed.find(unit) {
            Some(listing) => self.assign_listed(listing),
            None => self.assignment.assign_bytes(self.salts, unit),
        }
    }

    /// Returns the place of a source; `None` if it takes no part.
    #[inline]
    pub fn assign_address(&self, address: IpAddr) -> Option<Assigned> {
        match self.listed.find_address(address) {
            Some(listing) => self.assign_listed(listing),
            None => self.assignment.assign_address(address),
        }
    }

    #[cold]
    fn assign_listed(&self, listing: Listing) -> Option<Assigned> {
        match listing {
            Listing::Arm(arm) if !self.record.stopped.contains(&arm) => Some(Assigned {
                arm,
                group: 0,
                unit_hash: 0,
                is_listed: true,
            }),
            _ => None,
        }
    }

    /// Returns the place of the user whom a call names.
    pub(crate) fn assign(&self, user: &str) -> Option<Assigned> {
        match self.record.experiment.unit {
            Unit::Source => self.assign_address(user.parse().ok()?),
            _ => self.assign_value(user.as_bytes()),
        }
    }

    /// Records that a user has got the treatment of an arm.
    #[inline]
    pub(crate) fn expose(&self, user: Assigned) {
        if let Some(users) = &self.users
            && !user.is_listed
        {
            users.expose(&self.record, user);
        }
    }

    /// Exposes the user whom a call names, and returns the position of the arm.
    pub(crate) fn expose_by_call(&self, user: &str) -> Option<usize> {
        let user = self.assign(user)?;
        self.expose(user);
        if !user.is_listed {
            self.tally().sample(user.arm, user.unit_hash);
        }
        Some(user.arm)
    }

    /// Returns false during the warm-up, in which all arms get the policy in force.
    pub fn arms_differ(&self) -> bool {
        self.record.phase == Phase::Running
    }

    /// Takes the counts since the last call, if there are any.
    pub fn take_tally(&self) -> Option<(TallyKey, Tally)> {
        let key = TallyKey {
            experiment: self.record.id.0,
            stage: self.record.stage(),
        };
        let empty = Tally::new(self.record.experiment.arms.len());
        let tally = mem::replace(&mut *self.tally(), empty);
        (!tally.is_empty()).then_some((key, tally))
    }

    /// Returns true if the request with this hash was refused or has failed lately.
    pub(crate) fn has_failed(&self, request: u64) -> bool {
        self.failures.contains(request, || self.created.elapsed())
    }

    pub(crate) fn count(&self, unit: Assigned, request: u64, outcome: Outcome) {
        if unit.is_listed {
            return;
        }
        if outcome.is_error || outcome.is_throttled {
            self.failures.insert(request, self.created.elapsed());
        }
        let mut tally = self.tally();
        tally.count(unit.arm, unit.group, outcome);
        tally.sample(unit.arm, unit.unit_hash);
    }

    /// Counts the failure of a request that has been counted without one.
    pub(crate) fn count_error(&self, unit: Assigned, request: u64) {
        if unit.is_listed {
            return;
        }
        self.failures.insert(request, self.created.elapsed());
        self.tally().add(unit.arm, unit.group, Counter::Errors, 1);
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
