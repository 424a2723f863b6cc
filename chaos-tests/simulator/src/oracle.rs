//! The oracle. In every step it checks what kernels hold and admit. It shares only names with the protocol.

use std::{collections::BTreeMap, fmt};

use weir_coord_core::{record::Register, timing::DRIFT_PER_MILLE};
use weir_model::{
    Amount, Generation, HotKey, Nanos, Policy, PolicyVersion, Scale, Term, message::ProposalId,
};

use crate::{
    figures::Figures,
    limit::{FINEST, SCALE},
    limits::Policies,
    settings::{STEP, Settings},
};

/// The greatest speed of a host's clock: 1 + ρ.
pub(crate) const CLOCK_SPEED: f64 = 1.0 + DRIFT_PER_MILLE as f64 / 1_000.0;

/// A broken guarantee or invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The broken guarantee or invariant.
    pub what: &'static str,
    /// Milliseconds since the start of the run.
    pub at_ms: u64,
    /// Observed values.
    pub details: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {} ms: {}", self.what, self.at_ms, self.details)
    }
}

/// The bucket of a receiver, in tokens: `d = max(0, d − R(1+ρ)·Δt) + n`, and `d ≤ B` always.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bucket {
    pub(crate) level: f64,
    /// The tokens of the present step.
    pub(crate) arrived: f64,
}

impl Bucket {
    /// Ends a step. Returns the observed values if the bucket overflows.
    pub(crate) fn end_step(&mut self, rate: f64, burst: f64) -> Result<(), String> {
        let drain = STEP.as_secs_f64() * CLOCK_SPEED;
        self.level = (self.level - rate * drain).max(0.0) + std::mem::take(&mut self.arrived);
        if self.level > burst + 1e-6 {
            return Err(format!("{:.1} in the bucket of {burst}", self.level));
        }
        Ok(())
    }
}

/// The receiver of one limit.
///
/// While policies change, it has the largest budget of any policy in use. A lower budget applies, with a new
/// bucket, once the leader reports that the cut is complete.
#[derive(Clone, Copy, Debug)]
pub(super) struct Receiver {
    /// Budget that holds now, in the finest units.
    pub(super) promised: Amount,
    /// Policy that set the budget.
    policy: PolicyVersion,
    /// Highest budget so far.
    pub(super) highest: Amount,
    /// Sum of what all kernels may spend.
    pub(super) held: Amount,
    pub(super) bucket: Bucket,
    /// Tokens that have arrived since the start.
    pub(super) total: u64,
}

/// State of the oracle.
#[derive(Debug)]
pub struct Oracle {
    /// First violation; it ends the run.
    pub violation: Option<Violation>,
    /// Number of steps.
    pub steps: u64,
    /// Measured figures.
    pub figures: Figures,
    pub(super) receivers: Vec<Receiver>,
    leaders: BTreeMap<Term, (usize, u64)>,
    /// Time at which a majority had promised each term.
    pub(super) begun: BTreeMap<Term, Nanos>,
    /// Position of the newest register among the promises of each term.
    pub(super) adopted: BTreeMap<Term, ProposalId>,
    pub(super) committed: BTreeMap<Term, Generation>,
    /// True if a majority of voters keeps the register. Then no leader uses a policy older than a committed
    /// one (rule 12).
    pub is_register_kept: bool,
    pub(super) committed_policy: PolicyVersion,
    /// Sum in the newest leader's ledger, for limits above their budgets.
    pub(super) excess: BTreeMap<usize, (Term, PolicyVersion, Amount)>,
    /// Number of complete cuts.
    pub cuts: u64,
    /// The results of [`Self::hot_terms`], which every step needs for each key on each host.
    hot_terms: BTreeMap<(PolicyVersion, HotKey), (Scale, Amount)>,
}

impl Oracle {
    /// Returns the oracle at the start of a run.
    #[must_use]
    pub fn new(policy: &Policy, settings: &Settings) -> Self {
        let receivers = policy.limits.iter().map(|limit| Receiver {
            promised: limit.budget.rescaled_up(limit.scale, FINEST),
            policy: PolicyVersion(1),
            highest: limit.budget.rescaled_up(limit.scale, FINEST),
            held: Amount::ZERO,
            bucket: Bucket::default(),
            total: 0,
        });
        Self {
            violation: None,
            steps: 0,
            figures: Figures::new(settings),
            receivers: receivers.collect(),
            leaders: BTreeMap::new(),
            begun: BTreeMap::new(),
            adopted: BTreeMap::new(),
            committed: BTreeMap::new(),
            is_register_kept: false,
            committed_policy: PolicyVersion(1),
            excess: BTreeMap::new(),
            cuts: 0,
            hot_terms: BTreeMap::new(),
        }
    }

    /// Returns the scale of a hot key under a policy, and its floor in the finest units.
    pub(super) fn hot_terms(
        &mut self,
        policies: &Policies,
        version: PolicyVersion,
        key: &HotKey,
    ) -> (Scale, Amount) {
        *self.hot_terms.entry((version, *key)).or_insert_with(|| {
            let limit = policies.of(version).hot_limit(key);
            limit.map_or((SCALE, Amount::ZERO), |limit| {
                (limit.scale, limit.floor.rescaled_up(limit.scale, FINEST))
            })
        })
    }

    /// Records that a leader proposes under a policy. Larger budgets of that policy apply again from now on.
    /// This may happen once more after a leader with the older policy, if the newer one has no commit yet.
    pub fn record_policy(&mut self, policies: &Policies, version: PolicyVersion) {
        if self.is_register_kept && version < self.committed_policy {
            let details = format!("policy {version} after {}", self.committed_policy);
            self.report_violation("rule 12", details);
        }
        for (number, receiver) in self.receivers.iter_mut().enumerate() {
            if version <= receiver.policy {
                continue;
            }
            receiver.policy = version;
            let budget = policies.budget(version, number);
            receiver.promised = receiver.promised.max(budget);
            receiver.highest = receiver.highest.max(budget);
        }
    }

    /// Returns the level of a limit's receiver, in tokens.
    #[must_use]
    pub fn level(&self, number: usize) -> f64 {
        self.receivers[number].bucket.level
    }

    /// Records a changed grant in a kernel.
    pub fn installed(&mut self, number: usize, before: Amount, after: Amount) {
        let receiver = &mut self.receivers[number];
        receiver.held = receiver.held.saturating_sub(before).saturating_add(after);
    }

    /// Records a leader's report that a cut is complete.
    pub(super) fn record_complete_cut(
        &mut self,
        number: usize,
        budget: Amount,
        version: PolicyVersion,
    ) {
        let receiver = &mut self.receivers[number];
        if receiver.promised != budget && budget.fits(receiver.promised) {
            receiver.promised = budget;
            receiver.policy = version;
            receiver.bucket.level = 0.0;
            self.cuts += 1;
        }
    }

    /// Records the traffic of one limit on one host in this step.
    pub fn count(&mut self, limit: usize, host: usize, offered: u64, admitted: u64) {
        self.receivers[limit].bucket.arrived += admitted as f64;
        self.receivers[limit].total += admitted;
        if limit == 0 {
            self.figures.count(host, offered, admitted);
        }
    }

    /// Checks I0: each term has one leader process.
    pub fn record_leader(&mut self, term: Term, host: usize, epoch: u64) {
        let known = *self.leaders.entry(term).or_insert((host, epoch));
        if known != (host, epoch) {
            let details = format!("term {term} is led by {known:?} and {:?}", (host, epoch));
            self.report_violation("I0", details);
        }
    }

    /// Lets terms be used again, since ZooKeeper has lost them.
    pub(super) fn forget_leaders(&mut self) {
        self.leaders.clear();
    }

    /// Records that a majority has promised a term.
    pub fn record_term_start(&mut self, term: Term, now: Nanos) {
        self.begun.entry(term).or_insert(now);
    }

    /// Records a register that the leader of a term has received before it began.
    pub(super) fn record_register(&mut self, term: Term, register: &Register) {
        let position = ProposalId {
            term: register.term,
            generation: register.generation,
        };
        let newest = self.adopted.entry(term).or_insert(position);
        *newest = position.max(*newest);
    }

    /// Returns true if a term began with a register that is older than a commit, which restarted voters have lost.
    pub(super) fn has_outdated_register(&self, term: Term) -> bool {
        let last_commit = self.committed.range(..term).next_back();
        let last_commit = last_commit.map(|(&term, &generation)| ProposalId { term, generation });
        let adopted = self.adopted.get(&term);
        adopted.is_some_and(|adopted| Some(*adopted) < last_commit)
    }

    pub(crate) fn report_violation(&mut self, what: &'static str, details: String) {
        if self.violation.is_none() {
            let at_ms = self.steps * STEP.as_millis() as u64;
            self.violation = Some(Violation {
                what,
                at_ms,
                details,
            });
        }
    }
}
