//! Messages between the gates of two regions. They may be lost, late or repeated.

use crate::{
    limit::{Charge, Receipt},
    loan_role::{Demand, RegionId},
    message::Block,
};

/// One stream of calls from a gate of another region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Caller(pub u64);

/// A message to any gate of another region, which passes it to the key's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    /// The sender's number for it. The receiver ignores a call unless its number is above all earlier ones.
    pub id: u64,
    /// The content.
    pub purpose: Purpose,
}

/// The content of a [`Call`]. Its charge has the whole numbers of the limit, and the receiver apportions them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A test of the link.
    Ping,
    /// The charge of a waiting request, or with zero hits a request for a loan.
    Ask(Charge, Demand),
    /// Tokens that the receiver has counted, and that were not used. It has no reply.
    Refund(Charge, Block),
}

/// The reply to a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The number of the call.
    pub id: u64,
    /// The owner's decision; `None` for a ping, without an owner, or if the owner is in another window.
    pub grant: Option<Grant>,
}

/// The decision of an owner in another region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The tokens that it has counted for the caller, and the place where it did.
    pub block: Block,
    /// The tokens that it has left. A debt is negative.
    pub left: i64,
    /// True if its own requests have lacked tokens just now, so that they will take what its bucket regains.
    pub is_short: bool,
}

impl Grant {
    /// Returns the grant with at most `asked` tokens; `None` if no owner can have made it.
    pub(crate) fn checked(mut self, from: RegionId, asked: u32) -> Option<Self> {
        self.block.tokens = self.block.tokens.min(asked);
        self.block.receipt.region = Some(from);
        (self.block.receipt.epoch != Receipt::WITHOUT_OWNER).then_some(self)
    }
}
