//! The calls that settle or cancel a ticket.

use futures::future::OptionFuture;
use weir_counting::{Reservation, Verdict};

use super::{
    decision::CallDecision,
    error::CallError,
    fields::{Field, values},
};
use crate::{item::Item, shared::Admission, tickets::TokenLimits};

impl Admission {
    /// Frees the slots of a ticket, and sets its amounts to those in `fields`, also beyond the limits.
    pub async fn settle(
        &self,
        ticket: &[u8],
        fields: &[Field<'_>],
    ) -> Result<CallDecision, CallError> {
        let [cost, tokens] = values(fields, ["cost", "tokens"], &[])?;
        let clamp = |amount| u32::try_from(amount).unwrap_or(u32::MAX);
        let cost = cost.amount()?.map(clamp);
        let tokens = tokens.amount()?.map(clamp);
        Ok(reply(self.tickets().settle(ticket, cost, tokens)).await)
    }

    /// Gives back all that the call of a ticket has taken.
    pub async fn cancel(
        &self,
        ticket: &[u8],
        fields: &[Field<'_>],
    ) -> Result<CallDecision, CallError> {
        values(fields, [], &[])?;
        Ok(reply(self.tickets().cancel(ticket)).await)
    }

    /// Lets all tickets expire.
    pub fn close_tickets(&self) {
        self.tickets().close();
    }
}

/// Returns the reply once the slots of a ticket are free for all gates.
async fn reply(redeemed: Option<Reservation>) -> CallDecision {
    let Some(confirmation) = redeemed.map(|mut counted| counted.release()) else {
        return CallDecision::unknown_ticket();
    };
    OptionFuture::from(confirmation).await;
    CallDecision::default()
}

/// Returns the limits that the `tokens` of a settlement will correct.
pub(super) fn token_limits(items: &[Item], counted: &Reservation) -> TokenLimits {
    (items.iter().zip(counted.outcomes()).enumerate())
        .filter(|(_, (item, outcome))| {
            item.rule.limit.cost.is_some() && outcome.verdict == Verdict::Within
        })
        .map(|(index, (item, _))| (index, item.rule.name.clone(), item.rule.counters.clone()))
        .collect()
}

/// Returns a bit for the position of each limit that its `cost` will correct. An action has at most 16 limits.
pub(super) fn cost_limits(items: &[Item], counted: &Reservation) -> u32 {
    let reads_cost = |item: &Item| match &item.rule.limit.cost {
        Some(unit) => unit.credit_unit.is_some(),
        None => item.allowance.period().is_some(),
    };
    (items.iter().zip(counted.outcomes()).rev()).fold(0, |bits, (item, outcome)| {
        bits << 1 | u32::from(reads_cost(item) && outcome.verdict == Verdict::Within)
    })
}
