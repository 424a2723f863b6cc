//! The fast path for the usual call: one enforced limit with a single counter, and nothing to keep afterwards.
//!
//! Such a call needs no reservation, since no other limit can refuse it, and no lists.

use std::{slice, sync::Arc, time::Duration};

use weir_counting::{Pipeline, Verdict};
use weir_model::requests::Allowance;

use super::{
    call::Call,
    decision::{CallDecision, Finding},
};
use crate::{
    action_rules::ActionRules,
    item::Item,
    limit::Rule,
    shared::Admission,
    step::{Attempt, refusal_of, timeout_for},
};

impl ActionRules {
    /// Decides a call. If the general path has to, it returns the attempt with which that goes on.
    pub(super) async fn decide_single(
        &self,
        admission: &Admission,
        call: &Call<'_>,
    ) -> Result<CallDecision, Attempt> {
        let (rule, allowance) = self.only_limit(call).ok_or(Attempt::First)?;
        let charge = call.charge(rule, allowance);
        let item = Item::of(rule, allowance, &charge, None);
        let counting = admission.counting();
        let timeout = || timeout_for(slice::from_ref(&charge), Duration::MAX, counting);
        let outcome = counting.admit_alone(&charge, timeout).await;
        if item.note(call, &charge, &outcome) {
            return Err(Attempt::Second);
        }
        let is_admitted = outcome.verdict == Verdict::Within;
        item.observe(call, &charge, &outcome, is_admitted);
        match refusal_of(outcome.verdict) {
            Some((event, ..)) => item.count(event),
            None => item.count_admission(&outcome),
        }
        self.record(admission, call, is_admitted);
        let finding = Finding {
            rule: item.rule,
            allowance,
            part: item.part,
            amount: call.amount(&rule.limit),
            outcome,
        };
        Ok(CallDecision::new(Box::new([finding]), is_admitted))
    }

    /// Returns the limit of a call and its numbers, if the fast path can decide that call.
    fn only_limit(&self, call: &Call<'_>) -> Option<(&Arc<Rule>, Allowance)> {
        let [rule] = &self.limits[..] else {
            return None;
        };
        let is_usual = call.hold.is_none()
            && !call.pipeline.is_some_and(Pipeline::is_busy)
            && !call.terms.is_suspended()
            && !rule.limit.is_shadow
            && !rule.crowd.is_watched()
            && !rule.has_companions
            && matches!(call.exemption(rule), Ok(None));
        let allowance = call.terms.allowance(&rule.limit, call.plan)?;
        let takes_slot = matches!(allowance, Allowance::Concurrent { .. });
        (is_usual && !takes_slot).then_some((rule, allowance))
    }
}

#[cfg(test)]
mod tests;
