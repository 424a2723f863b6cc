//! Loans of tokens between the regions of a world (rules 26 and 27), and quotas that are lowered (rules 31 and 32).
//!
//! A loan is an ordinary charge at the lender, followed by an ordinary refund at the borrower. Only ceilings are stored and
//! copied. The state of loans may be lost at any time, which loses tokens and never makes any.
//!
//! | file | content |
//! | --- | --- |
//! | `neighbours.rs` | the other regions, their round trips, and the open calls |
//! | `holding.rs` | this region's tokens of one key |
//! | `account.rs` | one key's estimates of the other regions, and its open loans |
//! | `accounts.rs` | the accounts of all keys, in bounded memory |
//! | `planning.rs` | the choice of what to ask of which region |
//! | `ceilings.rs`, `notices.rs` | the largest quota that a key has had, and the calls that spread it |
//! | `check.rs` | the tokens and debts of all regions under a smaller one |
//!
//! The engine carries the plans out in `engine/borrowing.rs`, and serves other regions in `engine/lending.rs`. Lowered
//! quotas are in `engine/lowering.rs`. `calls.rs` has the messages.

mod account;
mod accounts;
pub(crate) mod ceilings;
mod check;
mod holding;
mod neighbours;
mod notices;
mod planning;

use alloc::collections::BTreeMap;
use core::time::Duration;

pub(crate) use self::{
    account::THOUSANDTHS,
    ceilings::{Ceilings, Raised},
    check::Finding,
    holding::Holding,
    neighbours::{Failure, Loan, OpenCall, Subject, Take},
    planning::{Request, Step, Survey},
};
use self::{accounts::Accounts, neighbours::Neighbours, notices::Notices};
pub use self::{
    accounts::MAX_ESTIMATES,
    neighbours::{MAX_OPEN_CALLS, OtherRegion},
    notices::MAX_NOTICES,
};
use crate::{calls::Caller, key::Key, loan_role::RegionId, peer::Pending};

/// The time after which a call counts as lost, a silent region as empty, and a waiting request is refused.
pub const REGION_TIMEOUT: Duration = Duration::from_millis(900);

/// One gate's state of the loans.
#[derive(Debug, Default)]
pub(crate) struct Regions {
    pub(crate) neighbours: Neighbours,
    pub(crate) accounts: Accounts,
    pub(crate) notices: Notices,
    /// The requests that wait for the open loans of their key, by their numbers.
    pub(crate) parked: BTreeMap<(Key, u64), Pending>,
    /// The region of each gate that calls this one, and the number of its latest call.
    pub(crate) callers: BTreeMap<Caller, (RegionId, u64)>,
}

impl Regions {
    /// Returns the requests that wait for the open loans of a key, oldest first.
    pub(crate) fn parked_for(&self, key: Key) -> impl Iterator<Item = (u64, &Pending)> {
        let parked = self.parked.range((key, 0)..=(key, u64::MAX));
        parked.map(|(&(_, id), pending)| (id, pending))
    }

    pub(crate) fn check_invariants(&self) {
        self.accounts.check_invariants();
        self.notices.check_invariants();
    }

    /// Returns true while a request or a loan waits for another region.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.parked.is_empty() || self.neighbours.has_open_keys()
    }

    /// Returns a request that waits for another region.
    pub(crate) fn waiting_request(&mut self, id: u64) -> Option<&mut Pending> {
        let mut parked = self.parked.iter_mut();
        let found = parked.find(|((_, own), _)| *own == id);
        found
            .map(|(_, pending)| pending)
            .or_else(|| self.neighbours.waiting_request(id))
    }
}
