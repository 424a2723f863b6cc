//! The limits of one action, prepared once for each policy.

use std::sync::Arc;

use weir_model::requests::{Action, Allowance};

use crate::{
    call_figures::{Amount, CallCounters},
    limit::{Rule, enforced_first},
    shared::Admission,
};

/// The rules of one action.
pub(crate) struct ActionRules {
    pub(crate) declared: Action,
    pub(crate) limits: Vec<Arc<Rule>>,
    pub(crate) counters: Arc<CallCounters>,
    /// True if it has a limit in tokens, which includes those in credits.
    pub(crate) reads_tokens: bool,
    has_credits: bool,
    has_requests: bool,
}

impl ActionRules {
    pub(crate) fn new(admission: &Admission, action: &Action, limits: &[Arc<Rule>]) -> Self {
        let own = action.limits.iter().map(|&index| &limits[index]);
        let costs = || own.clone().filter_map(|rule| rule.limit.cost.as_ref());
        Self {
            reads_tokens: costs().next().is_some(),
            has_credits: costs().any(|cost| cost.credit_unit.is_some()),
            has_requests: own.clone().any(|rule| {
                rule.limit.cost.is_none()
                    && !matches!(rule.limit.allowance, Allowance::Concurrent { .. })
            }),
            declared: action.clone(),
            limits: enforced_first(own).cloned().collect(),
            counters: admission.call_counters(&action.name),
        }
    }

    pub(crate) const fn reads_cost(&self) -> bool {
        self.has_requests || self.has_credits
    }

    /// Counts the amounts of a call that none of the limits reads.
    #[inline]
    pub(crate) fn count_unread(&self, cost: Option<u64>, tokens: Option<u64>) {
        if cost.is_some() && !(self.has_requests || self.has_credits && tokens.is_none()) {
            self.counters.count_unread(Amount::Cost);
        }
        if tokens.is_some() && !self.reads_tokens {
            self.counters.count_unread(Amount::Tokens);
        }
    }
}
