//! The limits of one action, and the path of a call through them.

use std::{sync::Arc, time::Duration};

use weir_model::requests::Action;

use super::{
    call::Call,
    decision::{Decision, Finding},
    error::CallError,
    fields::Field,
    figures::CallCounters,
};
use crate::{
    admission::{
        item::{DISPLACED_RETRY_AFTER, Item},
        limit::Rule,
        rules::{Rules, enforced_first},
        shared::Admission,
        step::Step,
    },
    counting::{Charge, PerLimit},
};

/// The rules of one action.
pub(crate) struct ActionRules {
    pub(super) declared: Action,
    pub(super) limits: Vec<Arc<Rule>>,
    counters: Arc<CallCounters>,
}

impl Rules {
    /// Charges all limits of an action, or none.
    pub(crate) async fn take(
        &self,
        action: &[u8],
        fields: &[Field<'_>],
    ) -> Result<Decision, CallError> {
        let action = self.action(action)?;
        let result = action.take(&self.admission, fields).await;
        action.counters.count(&result);
        result
    }

    pub(super) fn action(&self, name: &[u8]) -> Result<&ActionRules, CallError> {
        let action = str::from_utf8(name)
            .ok()
            .and_then(|name| self.actions.get(name));
        action.ok_or_else(|| CallError::unknown_action(name, &self.actions))
    }
}

impl ActionRules {
    pub(in crate::admission) fn new(
        admission: &Admission,
        action: &Action,
        limits: &[Arc<Rule>],
    ) -> Self {
        let own = action.limits.iter().map(|&index| &limits[index]);
        Self {
            declared: action.clone(),
            limits: enforced_first(own).cloned().collect(),
            counters: admission.call_counters(&action.name),
        }
    }

    async fn take(
        &self,
        admission: &Admission,
        fields: &[Field<'_>],
    ) -> Result<Decision, CallError> {
        let call = Call::parse(admission.counting(), &self.declared, fields)?;
        let (mut items, mut charges) = self.charges(admission, &call)?;
        let blank = match call.hold.map(|hold| admission.tickets().reserve(hold)) {
            Some(None) => return Ok(Decision::too_many_tickets()),
            blank => blank.flatten(),
        };
        let mut step = match Step::charge(&mut items, &mut charges, &call, Duration::MAX).await {
            Ok(counted) => Step { items, counted },
            Err(displaced) => {
                return Ok(Decision::refusal(
                    displaced.reason,
                    displaced.limit,
                    DISPLACED_RETRY_AFTER,
                ));
            }
        };
        step.conclude();
        let mut findings = PerLimit::new();
        for (item, &outcome) in step.enforced() {
            findings.push(Finding {
                rule: item.rule.clone(),
                allowance: item.allowance,
                amount: call.amount(&item.rule.limit),
                outcome,
            });
        }
        let is_admitted = step.counted.is_admitted();
        let mut decision = Decision::new(findings, is_admitted);
        if let Some(blank) = blank.filter(|_| is_admitted) {
            decision.ticket = Some(admission.tickets().issue(blank, &step.items, step.counted));
        }
        Ok(decision)
    }

    /// Returns the limits that count a call, and the charge of each.
    fn charges(
        &self,
        admission: &Admission,
        call: &Call<'_>,
    ) -> Result<(PerLimit<Item>, PerLimit<Charge>), CallError> {
        let mut items = PerLimit::with_capacity(self.limits.len());
        let mut charges = PerLimit::with_capacity(self.limits.len());
        for rule in &self.limits {
            if call.exemption(rule)?.is_none()
                && !rule.is_suspended(admission.counting())
                && let Some(allowance) = rule.limit.allowance_for(call.plan)
            {
                items.push(Item::of(rule, allowance, None));
                charges.push(call.charge(rule, allowance));
            }
        }
        Ok((items, charges))
    }
}
