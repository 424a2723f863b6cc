//! The parts of a request that concern other regions.

use core::num::NonZeroU32;

/// The identity of another region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RegionId(pub NonZeroU32);

/// The state of a key in the region that asks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    /// Its tokens, with those of open loans. A debt is negative.
    pub tokens: i64,
    /// The size of the loan that it wants.
    pub wanted: u32,
    /// The thousandths of the lender's part that a loan has to leave there.
    pub kept_thousandths: u16,
    /// The end of its window, in seconds since the Unix epoch; 0 for a bucket.
    pub window_end_s: u64,
    /// Its wall clock, in the same unit.
    pub unix_s: u64,
    /// The meaning of a call that asks for no tokens. Release 0.8.0 ignores it, and only states its tokens.
    pub notice: Option<Notice>,
}

/// A call about a quota that may be lowered within its window. The reply states the receiver's tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The sender counts the key, or its whole family, under the quota of the charge (rule 31).
    Ceiling,
    /// The sender is about to count the key under a quota below its ceiling (rule 32).
    Check,
    /// The same, and the receiver should first borrow what it owes.
    Collection,
}

/// The relation of a request to other regions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LoanRole {
    /// It is decided by this region's tokens.
    #[default]
    Local,
    /// It may wait for another region.
    MayWait,
    /// It has waited at an owner. A gate that passes it on to the next one states the milliseconds so far.
    HasWaited(u16),
    /// It comes from another region, and is never passed to a third.
    Foreign(RegionId, Demand),
}
