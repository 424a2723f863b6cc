//! The set of active limits in the ledger.

use alloc::vec::Vec;

use weir_model::{Amount, Generation, Limit, LimitId, Scale};

use super::{Holding, Ledger, LimitSlot, page::Page, set_flag};

/// Maximum number of inactive limits whose pages are kept. Beyond it the page with the smallest
/// identity is removed; its leases have probably ended by then. The number is at least that of the
/// leased limits in a policy that a commit can store.
const MAX_INACTIVE_PAGES: usize = 4_096;

impl Ledger {
    /// Makes these limits active, and no others. The amounts that nodes may hold stay in the
    /// ledger, in the new units and rounded up, even while a limit is inactive. Returns true if there
    /// were too many inactive ones, so that some are forgotten.
    pub fn set_limits<'a>(&mut self, limits: impl IntoIterator<Item = &'a Limit>) -> bool {
        let before: Vec<LimitId> = self.in_force().collect();
        for slot in 0..self.pages.len() {
            self.pages[slot].is_in_force = false;
        }
        for limit in limits {
            self.begin_limit(limit.id, limit.scale, limit.budget);
        }
        for limit in before {
            if let Some(slot) = self.limit_slot(limit)
                && !self.pages[slot.index()].is_in_force
            {
                self.settle(slot);
            }
        }
        self.remove_inactive_pages()
    }

    /// Activates one limit, or changes its budget or units.
    pub fn begin_limit(&mut self, limit: LimitId, scale: Scale, budget: Amount) -> LimitSlot {
        let slot = self.page(limit, scale);
        let next = self.next;
        let page = &mut self.pages[slot.index()];
        if page.scale != scale {
            for account in &mut self.accounts {
                account.rescale(slot, page.scale, scale);
            }
            page.rescale(scale, next);
            self.change_log.forget(next);
            self.flags.latest = alloc::vec![true; self.accounts.len()];
        }
        page.budget = budget;
        page.is_in_force = true;
        set_flag(&mut self.flags.limits, slot.index());
        slot
    }

    /// Marks a limit as changed, so that it is planned again.
    pub(crate) fn flag_limit(&mut self, limit: LimitSlot) {
        set_flag(&mut self.flags.limits, limit.index());
    }

    /// Deactivates a limit.
    pub fn end_limit(&mut self, limit: LimitId) {
        if let Some(slot) = self.limit_slot(limit)
            && self.pages[slot.index()].is_in_force
        {
            self.pages[slot.index()].is_in_force = false;
            self.settle(slot);
            self.remove_inactive_pages();
        }
    }

    /// Converts unanswered entries to settled ones. Proposals no longer include the limit, so
    /// acknowledgements do not cover it. Nodes may hold these amounts until their leases end.
    fn settle(&mut self, limit: LimitSlot) {
        set_flag(&mut self.flags.limits, limit.index());
        for node in self.nodes_of(limit) {
            if self.pages[limit.index()].details(node).unanswered == 0 {
                continue;
            }
            let most = self.accounts[node.index()].most(limit);
            self.accounts[node.index()].forget(limit);
            self.change(limit, node, |details, _| {
                details.settled = details.settled.max(most);
                details.unanswered = 0;
            });
        }
    }

    /// Returns the hot keys in the ledger, active or not.
    pub fn keys(&self) -> impl Iterator<Item = LimitId> {
        let limits = self.limits.iter().map(|(limit, _)| limit);
        limits.filter(|limit| limit.is_key())
    }

    /// Returns the inactive limits in the ledger, without hot keys, ordered by identity.
    pub fn former_limits(&self) -> impl Iterator<Item = LimitId> {
        self.limits.iter().filter_map(|(limit, slot)| {
            (!self.pages[slot as usize].is_in_force && !limit.is_key()).then_some(limit)
        })
    }

    /// Returns the units of a limit; `None` if it is not in the ledger.
    #[must_use]
    pub fn scale(&self, limit: LimitId) -> Option<Scale> {
        let slot = self.limit_slot(limit)?;
        Some(self.pages[slot.index()].scale)
    }

    /// Returns true if no node may hold any amount of a limit, and all registers with a base of at
    /// least `base` record that. Without a base, the next register is complete.
    #[must_use]
    pub fn is_spent(&self, limit: LimitId, base: Option<Generation>) -> bool {
        let Some(slot) = self.limit_slot(limit) else {
            return true;
        };
        let mut known = self.pages[slot.index()].known();
        known.all(|(_, holding, details)| {
            let holds_nothing = *holding == Holding::default();
            holds_nothing && base.is_none_or(|base| details.changed <= base)
        })
    }

    /// Returns true if any node may hold more of a limit than its floor.
    #[must_use]
    pub fn is_leased(&self, limit: LimitId) -> bool {
        let slot = self.limit_slot(limit);
        let holdings = slot.map_or(&[][..], |slot| self.holdings(slot));
        let mut holdings = holdings.iter();
        holdings.any(|holding| !holding.envelope.fits(holding.floor))
    }

    /// Removes the page of a limit.
    pub fn forget_limit(&mut self, limit: LimitId) {
        if let Some(slot) = self.limit_slot(limit) {
            for account in &mut self.accounts {
                account.forget(slot);
            }
            self.pages[slot.index()] = Page::default();
            self.limits.remove(limit);
        }
    }

    fn remove_inactive_pages(&mut self) -> bool {
        let dormant = self.limits.end() - self.in_force().count();
        if dormant <= MAX_INACTIVE_PAGES {
            return false;
        }
        let is_dormant = |(_, slot): &(LimitId, u32)| !self.pages[*slot as usize].is_in_force;
        let all = self.limits.iter().filter(is_dormant).count();
        let oldest: Vec<LimitId> = self
            .limits
            .iter()
            .filter(is_dormant)
            .take(all.saturating_sub(MAX_INACTIVE_PAGES))
            .map(|(limit, _)| limit)
            .collect();
        for limit in oldest {
            self.forget_limit(limit);
        }
        all > MAX_INACTIVE_PAGES
    }

    fn in_force(&self) -> impl Iterator<Item = LimitId> {
        self.limits.iter().filter_map(|(limit, slot)| {
            let page = &self.pages[slot as usize];
            page.is_in_force.then_some(limit)
        })
    }
}
