//! The calls that settle or cancel a ticket.

use weir_counting::{Reservation, Verdict};

use super::{
    decision::CallDecision,
    error::CallError,
    fields::{Field, values},
};
use crate::{item::Item, shared::Admission, tickets::TokenLimits};

impl Admission {
    /// Frees the slots of a ticket, and sets its tokens to those in `fields`, also beyond the limits.
    pub fn settle(&self, ticket: &[u8], fields: &[Field<'_>]) -> Result<CallDecision, CallError> {
        let [tokens] = values(fields, ["tokens"], &[])?;
        let tokens = tokens
            .amount()?
            .map(|tokens| u32::try_from(tokens).unwrap_or(u32::MAX));
        Ok(reply(self.tickets().settle(ticket, tokens)))
    }

    /// Gives back all that the call of a ticket has taken.
    pub fn cancel(&self, ticket: &[u8], fields: &[Field<'_>]) -> Result<CallDecision, CallError> {
        values(fields, [], &[])?;
        Ok(reply(self.tickets().cancel(ticket)))
    }

    /// Lets all tickets expire.
    pub fn close_tickets(&self) {
        self.tickets().close();
    }
}

fn reply(redeemed: Option<()>) -> CallDecision {
    redeemed.map_or_else(CallDecision::unknown_ticket, |()| CallDecision::default())
}

/// Returns the limits that a settlement of this call will correct.
pub(super) fn token_limits(items: &[Item], counted: &Reservation) -> TokenLimits {
    (items.iter().zip(counted.outcomes()).enumerate())
        .filter(|(_, (item, outcome))| {
            item.rule.limit.cost.is_some() && outcome.verdict == Verdict::Within
        })
        .map(|(index, (item, _))| (index, item.rule.name.clone(), item.rule.counters.clone()))
        .collect()
}
