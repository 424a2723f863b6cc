//! The entries of the ledger that loans between regions need.

use weir_model::{Amount, LimitId, NodeId, Scale};

use super::{Ledger, page::Page, set_flag};

impl Ledger {
    /// Sets the amount of a limit that another region may use, in the units of its page. The limit gets a page if it
    /// has none.
    pub(crate) fn set_lent(
        &mut self,
        account: NodeId,
        limit: LimitId,
        scale: Scale,
        amount: Amount,
    ) {
        let node = self.account(account);
        let limit = self.page(limit, scale);
        if self.holding(node, limit).envelope != amount {
            self.revise(limit, node, |details, _| details.settled.amount = amount);
        }
    }

    /// Changes the budget of an active limit until the next [`Ledger::begin_limit`].
    pub(crate) fn set_budget(&mut self, limit: LimitId, budget: Amount) {
        if let Some(slot) = self.limit_slot(limit)
            && core::mem::replace(&mut self.pages[slot.index()].budget, budget) != budget
        {
            set_flag(&mut self.flags.limits, slot.index());
        }
    }

    /// Returns the budget of a limit, with the loans of other regions.
    pub(crate) fn budget(&self, limit: LimitId) -> Amount {
        self.page_of(limit).map_or(Amount::ZERO, |page| page.budget)
    }

    /// Returns the sum of the floors that nodes may hold of a limit.
    pub(crate) fn total_floors(&self, limit: LimitId) -> Amount {
        self.page_of(limit).map_or(Amount::ZERO, Page::floors)
    }

    fn page_of(&self, limit: LimitId) -> Option<&Page> {
        Some(&self.pages[self.limit_slot(limit)?.index()])
    }
}
