//! The usage of calls with tickets.

use weir_model::usage::Sums;
use weir_proto::gate::v1::OpenUsage;

use super::{Account, Usage};

/// The room that an encoded account gets at first.
const EXPECTED_ACCOUNT_BYTES: usize = 64;

/// The usage of a call with a ticket, which is recorded when this is dropped.
pub(crate) struct Deferred {
    usage: Usage,
    account: Vec<u8>,
    /// `None` once the call is cancelled.
    sums: Option<Sums>,
    is_settled: bool,
}

impl Usage {
    /// Returns the usage of a call that ends later.
    pub(crate) fn defer(&self, account: Account<'_>, sums: Sums) -> Deferred {
        let mut encoded = Vec::with_capacity(EXPECTED_ACCOUNT_BYTES);
        account.encode(&mut encoded);
        self.announce(&encoded);
        Deferred {
            usage: self.clone(),
            account: encoded,
            sums: Some(sums),
            is_settled: false,
        }
    }

    /// Reverses [`Deferred::export`].
    pub(crate) fn import(&self, action: &str, open: &OpenUsage) -> Deferred {
        let account = Account {
            auth: None,
            customer: &open.customer,
            plan: open.plan.as_deref(),
            route: action,
        };
        let sums = Sums {
            requests: 1,
            succeeded: 1,
            cost: open.cost,
            tokens: open.tokens,
            estimated_tokens: open.estimated_tokens,
            ..Sums::default()
        };
        self.defer(account, sums)
    }
}

impl Deferred {
    /// Returns the usage of an open ticket, for the new process of a reload.
    pub(crate) fn export(&self) -> Option<OpenUsage> {
        let account = Account::decode(&self.account);
        self.sums.map(|sums| OpenUsage {
            customer: account.customer.to_owned(),
            plan: account.plan.map(str::to_owned),
            cost: sums.cost,
            tokens: sums.tokens,
            estimated_tokens: sums.estimated_tokens,
        })
    }

    /// Confirms the amounts of the call, or replaces them.
    pub(crate) const fn settle(&mut self, cost: Option<u64>, tokens: Option<u64>) {
        self.is_settled = true;
        if let (Some(sums), Some(cost)) = (&mut self.sums, cost) {
            sums.cost = cost;
        }
        if let (Some(sums), Some(tokens)) = (&mut self.sums, tokens) {
            sums.tokens = tokens;
            sums.estimated_tokens = 0;
        }
    }

    /// Leaves the call out of the records.
    pub(crate) const fn cancel(&mut self) {
        self.sums = None;
    }
}

impl Drop for Deferred {
    fn drop(&mut self) {
        let Some(mut sums) = self.sums else { return };
        if !self.is_settled {
            sums.estimated_tokens = sums.tokens;
        }
        self.usage
            .add_encoded(|key| key.extend_from_slice(&self.account), sums);
    }
}
