//! The ledger's page for one limit.

use alloc::vec::Vec;

use weir_model::{Amount, Generation, Scale, Units, UnitsPerSecond};

use crate::slots::NodeSlot;

/// An amount and its floor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The leased amount. It ends with the lease.
    pub amount: Amount,
    /// The amount that remains afterwards. It does not end.
    pub floor: Amount,
}

impl Holding {
    /// The holding of a node without any entry.
    pub const NOTHING: Self = Self {
        latest: Entry::floor(Amount::ZERO),
        envelope: Amount::ZERO,
        floor: Amount::ZERO,
    };
}

impl Entry {
    /// Returns an entry that reserves a floor and leases nothing.
    #[must_use]
    pub const fn floor(floor: Amount) -> Self {
        Self {
            amount: floor,
            floor,
        }
    }

    fn envelope(self) -> Amount {
        self.amount.max(self.floor)
    }

    pub(super) fn max(self, other: Self) -> Self {
        Self {
            amount: self.amount.max(other.amount),
            floor: self.floor.max(other.floor),
        }
    }

    pub(super) fn rescaled(self, from: Scale, to: Scale) -> Self {
        Self {
            amount: self.amount.rescaled_up(from, to),
            floor: self.floor.rescaled_up(from, to),
        }
    }
}

/// One node's part of one limit, as the planner reads it. It fits one cache line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(align(64))]
pub struct Holding {
    /// The entry that was last proposed to the node, or adopted for it.
    pub latest: Entry,
    /// The upper bound for the amount that the node may be using, now or later.
    pub envelope: Amount,
    /// The largest floor that the node has not acknowledged giving up.
    pub floor: Amount,
}

/// The data from which a [`Holding`] is computed. It fits one cache line too.
#[derive(Clone, Copy, Debug, Default, Hash)]
#[repr(align(64))]
pub(super) struct HoldingDetails {
    /// The floor that the roster reserves, or that is about to be written there. No other node gets
    /// it before the roster has released it.
    pub(super) reserved: Amount,
    /// The entry that the node acknowledged last, or that was adopted for it. Entries that its
    /// account has dropped since raise it.
    pub(super) settled: Entry,
    /// The first proposal whose register has the current envelope and floor.
    pub(super) changed: Generation,
    /// The number of unanswered entries proposed since then. The last of them is
    /// [`Holding::latest`], and the node's account has all.
    pub(super) unanswered: u32,
    /// True if this entry was ever written.
    pub(super) is_known: bool,
}

/// The sum of all envelopes of a limit, updated with each change.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Total {
    rate: u128,
    burst: u128,
}

impl Total {
    fn replace(&mut self, before: Amount, after: Amount) {
        self.rate = self.rate + u128::from(after.rate.0) - u128::from(before.rate.0);
        self.burst = self.burst + u128::from(after.burst.0) - u128::from(before.burst.0);
    }

    /// Returns the sum, saturating. A saturated sum fits no budget.
    fn amount(self) -> Amount {
        Amount {
            rate: UnitsPerSecond(u64::try_from(self.rate).unwrap_or(u64::MAX)),
            burst: Units(u64::try_from(self.burst).unwrap_or(u64::MAX)),
        }
    }
}

/// The entries of one limit.
///
/// A limit keeps its page when a policy drops it, and an adopted limit gets one even if the policy
/// lacks it: nodes may still hold it, and a later policy may have it again.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Page {
    pub(super) is_in_force: bool,
    pub(super) budget: Amount,
    pub(super) scale: Scale,
    /// Indexed by node. Nodes beyond the end hold nothing.
    holdings: Vec<Holding>,
    all_details: Vec<HoldingDetails>,
    total: Total,
    /// The sum of all floors.
    floors: Total,
}

/// The effects of a change.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ChangeEffect {
    /// Envelope or floor changed for the first time since the latest proposal.
    pub(super) is_first_change: bool,
    /// Envelope or floor changed.
    pub(super) bound: bool,
    /// The latest entry changed.
    pub(super) latest: bool,
}

impl Page {
    pub(super) fn new(scale: Scale) -> Self {
        Self {
            scale,
            ..Self::default()
        }
    }

    pub(super) fn total(&self) -> Amount {
        self.total.amount()
    }

    pub(super) fn floors(&self) -> Amount {
        self.floors.amount()
    }

    pub(super) fn is_over_budget(&self) -> bool {
        self.is_in_force && !self.total().fits(self.budget)
    }

    pub(super) fn holding(&self, node: NodeSlot) -> Holding {
        self.holdings.get(node.index()).copied().unwrap_or_default()
    }

    pub(super) fn holdings(&self) -> &[Holding] {
        &self.holdings
    }

    pub(super) fn details(&self, node: NodeSlot) -> HoldingDetails {
        self.all_details
            .get(node.index())
            .copied()
            .unwrap_or_default()
    }

    /// Reads a word of each cache line for a node, for prefetching.
    pub(super) fn hint(&self, node: NodeSlot) -> u64 {
        let holding = self.holdings.get(node.index());
        let details = self.all_details.get(node.index());
        holding.map_or(0, |holding| holding.envelope.rate.0)
            ^ details.map_or(0, |details| details.changed.0)
    }

    /// Returns the nodes with an entry.
    pub(super) fn known(&self) -> impl Iterator<Item = (NodeSlot, &Holding, &HoldingDetails)> {
        let both = self.holdings.iter().zip(&self.all_details);
        (0..)
            .zip(both)
            .filter(|(_, (_, details))| details.is_known)
            .map(|(slot, (holding, details))| (NodeSlot(slot), holding, details))
    }

    /// Changes the entry of one node, and updates the sum and the generation. `between` returns the
    /// maximum of the unanswered entries before the latest one, after the change.
    pub(super) fn change(
        &mut self,
        node: NodeSlot,
        next: Generation,
        between: impl FnOnce() -> Entry,
        change: impl FnOnce(&mut HoldingDetails, &mut Entry),
    ) -> ChangeEffect {
        let index = node.index();
        if index >= self.holdings.len() {
            self.holdings.resize(index + 1, Holding::default());
            self.all_details
                .resize(index + 1, HoldingDetails::default());
        }
        let (holding, details) = (&mut self.holdings[index], &mut self.all_details[index]);
        let before = *holding;
        let was_known = core::mem::replace(&mut details.is_known, true);
        change(details, &mut holding.latest);
        if details.unanswered == 0 {
            holding.latest = details.settled;
        }
        let mut most = details.settled.max(holding.latest);
        if details.unanswered > 1 {
            most = most.max(between());
        }
        holding.envelope = most.envelope().max(details.reserved);
        holding.floor = most.floor.max(details.reserved);
        let bound = holding.envelope != before.envelope || holding.floor != before.floor;
        let is_first_change = !was_known || (bound && details.changed != next);
        if bound || !was_known {
            details.changed = next;
        }
        self.total.replace(before.envelope, holding.envelope);
        if holding.floor != before.floor {
            self.floors.replace(before.floor, holding.floor);
        }
        ChangeEffect {
            is_first_change,
            bound,
            latest: holding.latest != before.latest,
        }
    }

    /// Converts the page to other units. The caller converts unanswered entries other than the
    /// latest.
    pub(super) fn rescale(&mut self, scale: Scale, next: Generation) {
        let from = core::mem::replace(&mut self.scale, scale);
        self.total = Total::default();
        self.floors = Total::default();
        for (holding, details) in self.holdings.iter_mut().zip(&mut self.all_details) {
            details.reserved = details.reserved.rescaled_up(from, scale);
            details.settled = details.settled.rescaled(from, scale);
            holding.latest = holding.latest.rescaled(from, scale);
            // The maximum stays the maximum in other units.
            holding.envelope = holding.envelope.rescaled_up(from, scale);
            holding.floor = holding.floor.rescaled_up(from, scale);
            // The units have changed, even if the numbers are the same.
            details.changed = next;
            self.total.replace(Amount::ZERO, holding.envelope);
            self.floors.replace(Amount::ZERO, holding.floor);
        }
    }
}
