//! The message with which the leaders of two regions lend each other parts of packet limits (rules 28 to 30).

use alloc::vec::Vec;
use core::time::Duration;

use crate::{
    Amount, Generation, LimitId, Nanos, NodeId, Scale, Term, UnitsPerSecond, policy::Cost,
};

/// Maximum number of packet limits that regions lend. Later ones in the file keep their fixed portions.
pub const MAX_LENT_LIMITS: usize = 1_024;
/// The longest lease that a node file allows.
pub const MAX_LEASE: Duration = Duration::from_secs(60);

/// Returns the length of a loan between regions whose longer lease is this. It has room for a lease of the borrower's
/// hosts, for a change of the lender's leader, and for the distance.
#[must_use]
pub const fn loan_length(lease: Duration) -> Duration {
    lease
        .saturating_mul(2)
        .saturating_add(Duration::from_secs(1))
}

/// The leader of one term. The number of a term alone can repeat after ZooKeeper has lost data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaderId {
    /// The term.
    pub term: Term,
    /// The node that leads it.
    pub node: NodeId,
    /// The start of the term, on that node's clock.
    pub since: Nanos,
}

/// The whole state of one leader for another region. It may be lost, late or repeated.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LoanNews {
    /// The sender.
    pub sender: LeaderId,
    /// The time on the sender's clock.
    pub timestamp: Nanos,
    /// The length of the sender's leases, at most [`MAX_LEASE`].
    pub lease: Duration,
    /// The sender's worldwide limits, ordered by identity.
    pub demands: Vec<RegionDemand>,
    /// The sender's latest committed offer to the receiver.
    pub offer: Option<Offer>,
    /// An offer of the receiver. The sender's hosts use nothing of the offers before it.
    pub acknowledged: Option<OfferId>,
}

/// A limit as all regions name it. They number their policies separately, and may have different units.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LentLimit {
    /// The identity of the limit.
    pub id: LimitId,
    /// The thing that it counts.
    pub cost: Cost,
    /// The units of the amounts beside it.
    pub scale: Scale,
}

/// The rates of one limit in one region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RegionDemand {
    /// The limit.
    pub limit: LentLimit,
    /// The rate that the region owns.
    pub portion: UnitsPerSecond,
    /// The rate that its hosts could use.
    pub demand: UnitsPerSecond,
}

/// The loans of one region to another. They replace those of all earlier offers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Offer {
    /// The only leader that may use them.
    pub borrower: LeaderId,
    /// The lender's proposal whose register has them.
    pub generation: Generation,
    /// The borrower's timestamp from which they run.
    pub anchor: Nanos,
    /// The time for which they run.
    pub length: Duration,
    /// The loans, ordered by the identity of their limits.
    pub loans: Vec<Loan>,
}

/// A part of one limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Loan {
    /// The limit.
    pub limit: LentLimit,
    /// The rate and the burst.
    pub amount: Amount,
}

/// The name of an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct OfferId {
    /// The leader that made it.
    pub lender: LeaderId,
    /// As [`Offer::generation`].
    pub generation: Generation,
}
