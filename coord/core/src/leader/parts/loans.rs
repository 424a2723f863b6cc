//! The other regions of a world, as a leader that lends and borrows packet limits has them.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use weir_model::{
    Amount, FleetId, Limit, LimitId, Nanos, NodeId, Policy,
    loans::{LeaderId, LentLimit, LoanNews, MAX_LENT_LIMITS, RegionDemand, loan_length},
    policy::PartsPerMillion,
};

use super::{borrowed::Borrowed, lent::LoanAccount};
use crate::slots::Cached;

/// A region counts as silent after this part of a loan's length without news: one second by default.
const SILENCE_DIVISOR: u32 = 5;
/// A region gets no loans if its offers show no timestamp of this part of a loan's length.
const ECHO_DIVISOR: u32 = 2;

/// The latest news of another region.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Heard {
    pub(crate) leader: LeaderId,
    pub(crate) timestamp: Nanos,
    pub(crate) received_at: Nanos,
    /// The arrival of the first news of this leader, or of the first after a silence.
    since: Nanos,
    /// The length of loans between the two regions.
    pub(crate) length: Duration,
    demands: Vec<RegionDemand>,
}

impl Heard {
    fn is_recent(&self, now: Nanos) -> bool {
        now - self.received_at <= self.length / SILENCE_DIVISOR
    }

    /// Returns the region's rates of a limit, if it counts the same thing there.
    pub(crate) fn demand(&self, limit: LentLimit) -> Option<&RegionDemand> {
        let found = self
            .demands
            .binary_search_by_key(&limit.id, |one| one.limit.id);
        Some(&self.demands[found.ok()?]).filter(|one| one.limit.cost == limit.cost)
    }
}

/// Another region of the record.
#[derive(Clone, Debug, Hash)]
pub(crate) struct OtherRegion {
    /// Its portion in the record.
    pub(crate) percent: u32,
    heard: Option<Heard>,
    pub(crate) borrowed: Borrowed,
    /// The loans that it would get if the hosts here had made room for them.
    pub(crate) wanted: BTreeMap<LimitId, Amount>,
}

impl OtherRegion {
    pub(crate) const fn new(now: Nanos) -> Self {
        Self {
            percent: 0,
            heard: None,
            borrowed: Borrowed::new(now),
            wanted: BTreeMap::new(),
        }
    }

    /// Takes the timestamp and the demands of news, unless it has later ones. `lease` is this leader's.
    pub(crate) fn receive(&mut self, news: LoanNews, lease: Duration, now: Nanos) {
        let is_late = self
            .heard
            .as_ref()
            .is_some_and(|heard| match heard.leader == news.sender {
                true => news.timestamp <= heard.timestamp,
                false => news.sender.term < heard.leader.term && heard.is_recent(now),
            });
        if is_late {
            return;
        }
        let continued = self.recent(now).filter(|heard| heard.leader == news.sender);
        self.heard = Some(Heard {
            leader: news.sender,
            timestamp: news.timestamp,
            received_at: now,
            since: continued.map_or(now, |heard| heard.since),
            length: loan_length(lease.max(news.lease)),
            demands: news.demands,
        });
    }

    /// Returns the latest news, unless the region is silent.
    pub(crate) fn recent(&self, now: Nanos) -> Option<&Heard> {
        self.heard.as_ref().filter(|heard| heard.is_recent(now))
    }

    /// Returns the latest news, unless the link fails in either direction. Loans that do not arrive would be wasted.
    pub(crate) fn linked(&self, now: Nanos) -> Option<&Heard> {
        self.recent(now).filter(|heard| {
            let echoed = self.borrowed.anchor().unwrap_or_default();
            now - echoed.max(heard.since) <= heard.length / ECHO_DIVISOR
        })
    }
}

/// The state of all loans in a term.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Loans {
    /// The start of the term.
    pub(crate) since: Cached<Nanos>,
    /// The longest loan that `term` records. No longer one is offered or used.
    pub(crate) recorded: Duration,
    /// The other regions of the record, of which there are fewer than `MAX_REGIONS`.
    pub(crate) regions: BTreeMap<FleetId, OtherRegion>,
    /// The regions that have had offers, also from earlier leaders. A removed one stays until its loans have ended.
    pub(crate) accounts: BTreeMap<NodeId, LoanAccount>,
    /// The limits of the adopted register whose ledger has not fitted the budget since.
    pub(crate) adopted: BTreeSet<LimitId>,
    /// This region's rates in the latest tick, ordered by limit.
    pub(crate) demands: Vec<RegionDemand>,
    /// False until the first tick of the term has measured them. An offer before that would end all loans.
    pub(crate) has_demands: bool,
    /// True after a tick, and after a change for which another region waits, until the messages are taken.
    pub(crate) has_news: Cached<bool>,
    /// The borrowed part of the shares with `keep`, in the latest proposal.
    pub(crate) proposed_part: PartsPerMillion,
    /// The same in the latest commit.
    pub(crate) committed_part: PartsPerMillion,
}

impl Loans {
    pub(crate) const fn new(recorded: Duration, now: Nanos) -> Self {
        Self {
            since: Cached(now),
            recorded,
            regions: BTreeMap::new(),
            accounts: BTreeMap::new(),
            adopted: BTreeSet::new(),
            demands: Vec::new(),
            has_demands: false,
            has_news: Cached(false),
            proposed_part: PartsPerMillion(0),
            committed_part: PartsPerMillion(0),
        }
    }

    /// Records the commit of the latest proposal.
    pub(crate) fn commit(&mut self) {
        self.committed_part = self.proposed_part;
        for account in self.accounts.values_mut() {
            self.has_news.0 |= account.commit();
        }
        for region in self.regions.values_mut() {
            region.borrowed.commit();
        }
    }

    /// Returns the length of the longest loan of this region that may still run; zero if there is none.
    pub(crate) fn longest(&self) -> Duration {
        let lengths = self.accounts.values().map(LoanAccount::longest);
        lengths.max().unwrap_or_default()
    }
}

/// Returns the limits of a policy that regions lend to each other.
pub(crate) fn lendable(policy: &Policy) -> impl Iterator<Item = &Limit> {
    let limits = policy.limits.iter();
    let worldwide = limits.filter(|limit| limit.portion.is_some() && limit.is_leased());
    worldwide.take(MAX_LENT_LIMITS)
}

/// Returns the name of a limit in messages between regions.
pub(crate) const fn lent_limit(limit: &Limit) -> LentLimit {
    LentLimit {
        id: limit.id,
        cost: limit.cost,
        scale: limit.scale,
    }
}
