//! The path of a call through the limits of its action.

use std::time::Duration;

use weir_counting::{Charge, PerLimit, Pipeline};
use weir_model::usage::Sums;

use super::{
    call::Call,
    decision::{CallDecision, Finding},
    error::CallError,
    fields::Field,
    settlement::{cost_limits, token_limits},
};
use crate::{
    action_rules::ActionRules,
    item::{DISPLACED_RETRY_AFTER, Item},
    overrides::CustomerOverrides,
    repetitions::Claim,
    rules::Rules,
    shared::Admission,
    step::{Attempt, Step},
    tail::Refused,
    tickets::HeldCall,
    usage::Account,
};

impl Rules {
    /// Charges all limits of an action, or none. Calls with the same `pipeline` are decided as if one after the other.
    pub async fn take(
        &self,
        action: &[u8],
        fields: &[Field<'_>],
        pipeline: Option<&Pipeline>,
    ) -> Result<CallDecision, CallError> {
        let action = self.action(action)?;
        let mut overrides = CustomerOverrides::default();
        let mut call = Call::parse(self.admission.counting(), &action.declared, fields)
            .inspect_err(|_| action.counters.count(None))?;
        call.pipeline = pipeline;
        self.override_call(&mut call, &mut overrides);
        if call.idempotency_key.is_some() || call.with_limits {
            // Boxed, so that the common future stays small.
            return Box::pin(action.take_with_extras(&self.admission, &call)).await;
        }
        let result = match action.decide_single(&self.admission, &call).await {
            Ok(decision) => Ok(decision),
            Err(attempt) => Box::pin(action.decide(&self.admission, &call, attempt)).await,
        };
        action.observe(&self.admission, &call, result.as_ref().ok());
        result
    }

    /// Gives a call the overrides of its customer, which are kept in `overrides`.
    pub(super) fn override_call<'a>(
        &self,
        call: &mut Call<'a>,
        overrides: &'a mut CustomerOverrides,
    ) {
        if let Some(customer) = call.customer {
            *overrides = self.admission.overrides().of(customer.as_bytes());
            call.terms = overrides.terms();
            call.plan = self.overriding_plan(call.terms).unwrap_or(call.plan);
        }
    }

    pub(super) fn action(&self, name: &[u8]) -> Result<&ActionRules, CallError> {
        let action = str::from_utf8(name)
            .ok()
            .and_then(|name| self.actions.get(name));
        action.ok_or_else(|| CallError::unknown_action(name, &self.actions))
    }
}

impl ActionRules {
    /// Decides a call that may be a repetition, or may ask for the state of its limits.
    pub(super) async fn take_with_extras(
        &self,
        admission: &Admission,
        call: &Call<'_>,
    ) -> Result<CallDecision, CallError> {
        let claim = call
            .claim("take", admission.repetitions())
            .await
            .inspect_err(|_| self.counters.count(None))?;
        if let Some(Claim::Repeated(reply)) = claim {
            return Ok(reply.into());
        }
        let result = self.decide(admission, call, Attempt::First).await;
        self.observe(admission, call, result.as_ref().ok());
        let mut decision = result?;
        let first = match claim {
            Some(Claim::First(first)) if decision.is_allowed() => Some(first),
            _ => None,
        };
        if let Some(first) = first.as_ref().filter(|_| call.with_limits) {
            // The call is billed, and its client may leave while a counter is read.
            decision.extras.get_or_insert_default().limits = Some(Vec::new());
            first.store(&(&decision).into());
        }
        decision.add_limits(call).await;
        if let Some(first) = first {
            first.store(&(&decision).into());
        }
        Ok(decision)
    }

    /// Passes a decision, or an error, to the metrics and to the readers of refusals.
    #[inline]
    fn observe(&self, admission: &Admission, call: &Call<'_>, decision: Option<&CallDecision>) {
        self.counters.count(decision.map(CallDecision::is_allowed));
        let Some(decision) = decision else { return };
        self.count_unread(call.cost, call.tokens);
        if let Some(reason) = decision.reason.filter(|_| admission.tail().has_readers()) {
            admission.tail().offer(&Refused {
                status: None,
                reason,
                limit: decision.limit.as_ref().map(|(name, _)| &**name),
                route: Some(&self.declared.name),
                address: call.address,
                auth: None,
                customer: call.customer,
                target: None,
            });
        }
    }

    async fn decide(
        &self,
        admission: &Admission,
        call: &Call<'_>,
        attempt: Attempt,
    ) -> Result<CallDecision, CallError> {
        if call.terms.is_suspended() {
            return Ok(CallDecision::suspended());
        }
        let (mut items, mut charges) = self.charges(admission, call)?;
        let blank = match call.hold.map(|hold| admission.tickets().reserve(hold)) {
            Some(None) => return Ok(CallDecision::too_many_tickets()),
            blank => blank.flatten(),
        };
        let charged = Step::charge(&mut items, &mut charges, call, Duration::MAX, attempt);
        let mut step = match charged.await {
            Ok(counted) => Step::new(items, counted),
            Err(displaced) => {
                self.record(admission, call, false);
                return Ok(CallDecision::refusal(
                    displaced.reason,
                    displaced.limit,
                    DISPLACED_RETRY_AFTER,
                ));
            }
        };
        step.conclude();
        let findings = step.enforced().map(|(item, &outcome)| Finding {
            rule: item.rule.clone(),
            allowance: item.allowance,
            part: item.part,
            amount: call.amount(&item.rule.limit),
            outcome,
        });
        let is_admitted = step.counted.is_admitted();
        let mut decision = CallDecision::new(findings.collect(), is_admitted);
        if let Some(blank) = blank.filter(|_| is_admitted) {
            let usage = admission
                .usage()
                .zip(self.account(call))
                .map(|(usage, account)| Box::new(usage.defer(account, call.usage(&self.limits))));
            decision.ticket = Some(admission.tickets().issue(
                blank,
                HeldCall {
                    token_limits: token_limits(&step.items, &step.counted),
                    cost_limits: cost_limits(&step.items, &step.counted),
                    reads_cost: self.reads_cost(),
                    counted: step.counted,
                    usage,
                    action: self.counters.clone(),
                    reads_tokens: self.reads_tokens,
                },
            ));
        } else {
            self.record(admission, call, is_admitted);
            if let Some(confirmation) = step.counted.release() {
                Box::pin(confirmation).await;
            }
        }
        Ok(decision)
    }

    /// Adds a call without a ticket to the usage records.
    pub(super) fn record(&self, admission: &Admission, call: &Call<'_>, is_admitted: bool) {
        if let Some((usage, account)) = admission.usage().zip(self.account(call)) {
            usage.add(
                account,
                if is_admitted {
                    call.usage(&self.limits)
                } else {
                    Sums::REFUSAL
                },
            );
        }
    }

    fn account<'a>(&'a self, call: &Call<'a>) -> Option<Account<'a>> {
        Some(Account {
            auth: None,
            customer: call.customer?,
            plan: call.plan,
            route: &self.declared.name,
        })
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
                && let Some(allowance) = call.terms.allowance(&rule.limit, call.plan)
            {
                let charge = call.charge(rule, allowance);
                items.push(Item::of(rule, allowance, &charge, None));
                charges.push(charge);
            }
        }
        Ok((items, charges))
    }
}
