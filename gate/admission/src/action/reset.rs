//! The reset of a call's keys by its application.

use futures::future::join_all;
use weir_model::names::printable;
use weir_proto::{gate::v1::CallReply, regions::v1::KeyReset};

use super::{call::Call, error::CallError, fields::Field};
use crate::{
    overrides::CustomerOverrides, repetitions::Claim, requester::Requester as _, reset::ResetError,
    rules::Rules,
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
        let mut elsewhere = Vec::new();
        let mut reset = 0;
        for rule in action.limits.iter().filter(|rule| rule.limit.is_resettable) {
            match call.check_key(rule) {
                // As in a take, a limit in shadow mode breaks no application.
                Err(_) if rule.limit.is_shadow => continue,
                checked => checked?,
            }
            let key = call.key(&rule.limit);
            charges.extend(rule.resets(counting, &key));
            if let Some(region) = rule.region(counting) {
                let limit = rule.limit.name.clone();
                elsewhere
                    .push(async move { region.reset_elsewhere(KeyReset { limit, key }).await });
            }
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
        for result in join_all(elsewhere).await {
            result.map_err(|cause| CallError::UnconfirmedElsewhere(printable(&cause)))?;
        }
        if let Some(Claim::First(first)) = claim {
            first.store(&CallReply {
                reset,
                ..CallReply::default()
            });
        }
        Ok(reset)
    }

    /// Repeats the reset of a key that an application has made in another region.
    pub async fn repeat_reset(&self, name: &str, key: &str) -> Result<(), ResetError> {
        let rule = self.limits.iter().find(|rule| {
            *rule.name == *name && rule.limit.is_worldwide && rule.limit.is_resettable
        });
        let rule = rule.ok_or_else(|| ResetError::NotResettable(name.to_owned()))?;
        let counting = self.admission.counting();
        let cleared = counting.clear(&rule.resets(counting, key)).await;
        cleared.map(drop).ok_or(ResetError::Unconfirmed)
    }
}
