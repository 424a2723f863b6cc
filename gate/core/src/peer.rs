//! Another server, and the requests that wait for its answer.

use alloc::collections::BTreeMap;
use core::time::Duration;

use weir_model::partition::{GateId, Version};

use crate::{
    calls::Caller,
    key::Key,
    limit::{Outcome, Remote, Verdict},
    loan_role::LoanRole,
    message::Ask,
};

/// Maximum number of unanswered requests to one server. Further ones are decided without an owner.
const MAX_PENDING: usize = 16_384;
/// Time without a message after which a backup is replaced, and a server with an overdue answer gets no more
/// requests.
const MAX_SILENCE: Duration = Duration::from_millis(300);
/// Time without a message after which the last status of a server no longer counts.
const MAX_STATUS_AGE: Duration = Duration::from_millis(800);

/// The receiver of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A caller of this server waits for it.
    Caller,
    /// The request was admitted in advance; only its count is missing.
    Advance,
    /// The request was decided without the answer. Its hits may be noted as a debt to the next owner.
    Overdue { has_debt: bool },
    /// Another server sent the request under this number.
    Relay(GateId, u64),
    /// A gate of another region sent the request under this number.
    Region(Caller, u64),
    /// The request reads a copy for the one with this number, whose owner is late.
    Lookup(u64),
}

/// A request that was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pending {
    pub(crate) ask: Ask,
    pub(crate) origin: Origin,
    pub(crate) asked_at: Duration,
    /// The count that the key's backup has reported.
    pub(crate) copied_count: Option<u64>,
    /// The owner's estimate for [`Outcome::elsewhere`].
    pub(crate) elsewhere: u32,
    /// The owner's statement for [`Grant::is_short`](crate::Grant::is_short).
    pub(crate) is_short: bool,
}

impl Pending {
    pub(crate) const fn new(ask: Ask, origin: Origin, asked_at: Duration) -> Self {
        Self {
            ask,
            origin,
            asked_at,
            copied_count: None,
            elsewhere: 0,
            is_short: false,
        }
    }

    /// Returns true if the request may wait for the tokens of another region.
    pub(crate) const fn may_wait(&self) -> bool {
        matches!(
            self.ask.loan_role,
            LoanRole::MayWait | LoanRole::HasWaited(_)
        ) && !self.ask.is_admitted
            && self.ask.charge.hits > 0
    }

    /// Returns true if the request comes from another region.
    pub(crate) const fn is_foreign(&self) -> bool {
        matches!(self.ask.loan_role, LoanRole::Foreign(..))
    }

    /// Records that the request waits for another region.
    pub(crate) fn begin_wait(&mut self) -> &Self {
        self.ask.loan_role = LoanRole::HasWaited(0);
        // Its owner may change during the wait, also if it has come by a detour. The end of the wait bounds its way.
        self.ask.hops = self.ask.hops.min(1);
        self
    }

    /// Returns the tokens that a counter must have to admit the request.
    pub(crate) fn need(&self) -> i64 {
        i64::from(self.ask.charge.tokens()) - i64::from(self.ask.charge.overdraft)
    }

    /// Returns the owner's outcome with the part of other regions in it.
    pub(crate) fn completed(&self, outcome: Outcome) -> Outcome {
        let remote = match (self.ask.loan_role, outcome.verdict) {
            (LoanRole::HasWaited(_), Verdict::Within) => Remote::Admitted,
            (LoanRole::HasWaited(_), _) => Remote::Refused,
            _ if self.is_short => Remote::Refused,
            _ => Remote::None,
        };
        Outcome {
            elsewhere: self.elsewhere,
            remote,
            ..outcome
        }
    }
}

/// A server with a link to this one.
///
/// Invariant: `overdue` counts the pending requests with [`Origin::Overdue`].
#[derive(Debug, Default)]
pub(crate) struct Peer {
    /// The time of its last message, or of the start of the link.
    received_at: Duration,
    has_sent_message: bool,
    /// True if the link leads through the nodes of both hosts.
    pub(crate) is_tunnelled: bool,
    /// True if its latest status has said that it has a lease; `None` before the first one.
    had_lease: Option<bool>,
    /// The position of the latest table that was sent to it since it had a lease.
    pub(crate) sent_table: Option<(u64, Version)>,
    /// The version of the latest table that it has sent.
    pub(crate) received_table: Option<Version>,
    pending: BTreeMap<u64, Pending>,
    overdue: usize,
}

impl Peer {
    pub(crate) fn new(received_at: Duration) -> Self {
        Self {
            received_at,
            ..Self::default()
        }
    }

    pub(crate) fn note_message(&mut self, now: Duration) {
        (self.received_at, self.has_sent_message) = (now, true);
    }

    pub(crate) const fn has_sent_message(&self) -> bool {
        self.has_sent_message
    }

    pub(crate) fn note_status(&mut self, has_lease: bool) {
        self.had_lease = Some(has_lease);
        self.sent_table.take_if(|_| has_lease);
    }

    /// Returns true if its latest status has said that it has no lease.
    pub(crate) fn lacks_lease(&self) -> bool {
        self.had_lease == Some(false)
    }

    /// Returns true if it has said recently that it has a lease.
    pub(crate) fn has_lease(&self, now: Duration) -> bool {
        self.had_lease == Some(true) && now <= self.received_at + MAX_STATUS_AGE
    }

    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(crate) fn has_overdue(&self) -> bool {
        self.overdue > 0
    }

    pub(crate) fn has_sent_since(&self, time: Duration) -> bool {
        self.received_at > time
    }

    pub(crate) fn is_silent(&self, now: Duration) -> bool {
        now > self.received_at + MAX_SILENCE
    }

    pub(crate) fn accepts_requests(&self, now: Duration) -> bool {
        self.pending.len() < MAX_PENDING && !(self.is_silent(now) && self.has_overdue())
    }

    pub(crate) fn insert(&mut self, id: u64, pending: Pending) {
        self.overdue += usize::from(matches!(pending.origin, Origin::Overdue { .. }));
        self.pending.insert(id, pending);
    }

    /// Returns an open request. Its origin must stay as it is.
    pub(crate) fn request(&mut self, id: u64) -> Option<&mut Pending> {
        self.pending.get_mut(&id)
    }

    pub(crate) fn key_of(&self, id: u64) -> Option<Key> {
        Some(self.pending.get(&id)?.ask.charge.key)
    }

    pub(crate) fn remove(&mut self, id: u64) -> Option<Pending> {
        let pending = self.pending.remove(&id)?;
        self.overdue -= usize::from(matches!(pending.origin, Origin::Overdue { .. }));
        Some(pending)
    }

    pub(crate) fn into_pending(self) -> impl Iterator<Item = (u64, Pending)> {
        self.pending.into_iter()
    }
}
