//! The decision that a call would get now. Nothing is counted.

use std::sync::Arc;

use futures::future::try_join_all;
use serde::Serialize;

use super::{
    call::Call,
    decision::{CallDecision, Finding},
    error::CallError,
    fields::Field,
};
use crate::{
    limit::Rule, overrides::CustomerOverrides, preview::LimitPreview, requester::Requester as _,
    rules::Rules,
};

/// The result of [`Rules::preview_call`].
#[derive(Serialize)]
pub struct CallPreview {
    /// The reply, with the remainder as it is without the call.
    pub decision: CallDecision,
    /// The state of each limit of the action.
    pub limits: Vec<LimitPreview>,
}

impl Rules {
    /// Returns the decision about a call, and the state of each of its limits.
    pub async fn preview_call(
        &self,
        action: &[u8],
        fields: &[Field<'_>],
    ) -> Result<CallPreview, CallError> {
        let action = self.action(action)?;
        let mut call = Call::parse(self.admission.counting(), &action.declared, fields)?;
        let mut overrides = CustomerOverrides::default();
        self.override_call(&mut call, &mut overrides);
        let lacks_ticket = call.hold.is_some() && self.admission.tickets().are_exhausted();
        // A preview takes no slot, so it needs no `hold`.
        call.hold.get_or_insert_default();
        let read = try_join_all(action.limits.iter().map(|rule| read(rule, &call))).await?;
        let (limits, findings): (_, Vec<_>) = read.into_iter().unzip();
        let mut decision = match lacks_ticket {
            _ if call.terms.is_suspended() => CallDecision::suspended(),
            true => CallDecision::too_many_tickets(),
            false => CallDecision::new(findings.into_iter().flatten().collect(), false),
        };
        decision.add_limits(&call).await;
        Ok(CallPreview { decision, limits })
    }
}

/// Returns the state of a limit, with a finding if it can refuse the call.
async fn read(
    rule: &Arc<Rule>,
    call: &Call<'_>,
) -> Result<(LimitPreview, Option<Finding>), CallError> {
    let allowance = call.terms.allowance(&rule.limit, call.plan);
    let amount = call.amount(&rule.limit);
    let mut preview = LimitPreview::unread(
        rule,
        call.counting(),
        allowance,
        amount.try_into().unwrap_or(u32::MAX),
    );
    preview.left_out_by = call.exemption(rule)?;
    preview.is_override = call.terms.of_limit(&rule.limit).is_some();
    let mut finding = None;
    if preview.left_out_by.is_some() {
        preview.verdict = "left_out";
    } else if let Some(allowance) = allowance {
        let charge = call.charge(rule, allowance);
        let outcome = preview.read_counter(rule, allowance, charge, call).await;
        finding = (!rule.limit.is_shadow).then(|| Finding {
            rule: rule.clone(),
            allowance,
            part: charge.limit.size(),
            amount,
            outcome,
        });
    }
    Ok((preview, finding))
}
