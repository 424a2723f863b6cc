//! The reset of a call's keys by its application.

use weir_proto::gate::v1::CallReply;

use super::{call::Call, error::CallError, fields::Field};
use crate::{
    overrides::CustomerOverrides, repetitions::Claim, requester::Requester as _, rules::Rules,
};

impl Rules {
    /// Gives a call's key its whole limit again in each limit with `reset = true`, and returns their number.
    pub async fn reset_call(&self, action: &[u8], fields: &[Field<'_>]) -> Result<u32, CallError> {
        let action = self.action(action)?;
        if !action.limits.iter().any(|rule| rule.limit.is_resettable) {
            return Err(CallError::NotResettable(action.declared.name.clone()));
        }
        let counting = self.admission.counting();
        let mut overrides = CustomerOverrides::default();
        let mut call = Call::parse(counting, &action.declared, fields)?;
        self.override_call(&mut call, &mut overrides);
        let mut charges = Vec::new();
        let mut reset = 0;
        for rule in action.limits.iter().filter(|rule| rule.limit.is_resettable) {
            match call.check_key(rule) {
                // As in a take, a limit in shadow mode breaks no application.
                Err(_) if rule.limit.is_shadow => continue,
                checked => checked?,
            }
            charges.extend(rule.resets(counting, &call.key(&rule.limit)));
            reset += 1;
        }
        let claim = call.claim("reset", self.admission.repetitions()).await?;
        if let Some(Claim::Repeated(reply)) = claim {
            return Ok(reply.reset);
        }
        counting
            .clear(&charges)
            .await
            .ok_or(CallError::Unconfirmed)?;
        if let Some(Claim::First(first)) = claim {
            first.store(&CallReply {
                reset,
                ..CallReply::default()
            });
        }
        Ok(reset)
    }
}
