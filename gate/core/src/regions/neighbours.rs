//! The other regions, and the calls that wait for their replies.

use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};
use core::time::Duration;

use weir_model::regions::Places;

use super::REGION_TIMEOUT;
use crate::{
    calls::{Call, Purpose},
    key::Key,
    limit::{Charge, Outcome},
    links::{Links, Output},
    loan_role::{Demand, RegionId},
    peer::Pending,
};

/// Maximum number of open calls to one region. Further keys are decided without it.
pub const MAX_OPEN_CALLS: usize = 4_096;
/// The number of open calls from which notices wait, so that they leave room for loans.
const MAX_CALLS_FOR_NOTICES: usize = MAX_OPEN_CALLS / 2;
/// The time without a reply after which a lowered quota is decided without a region. It outlasts the replacement of a
/// stream, and the start of a gate.
const CUT_OFF_TIME: Duration = Duration::from_secs(3);
/// The time between two pings.
const PING_PERIOD: Duration = Duration::from_millis(250);

/// Another region that can lend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OtherRegion {
    /// Its identity.
    pub id: RegionId,
    /// Its places in the record. They only serve for estimates, since each region computes its own part.
    pub places: Places,
}

/// The reason why a call has no grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The region has no owner for the key, or has not replied in time.
    Undecided,
    /// The stream of the call has ended.
    Interrupted,
}

/// A call that waits for its reply.
#[derive(Debug)]
pub(crate) struct OpenCall {
    pub(crate) sent_at: Duration,
    pub(crate) subject: Subject,
}

#[derive(Debug)]
pub(crate) enum Subject {
    Ping,
    Take(Box<Take>),
    Loan(Loan),
    /// The notice of a ceiling.
    Notice(Charge, Demand),
    /// The check of a lowered quota, with the key and its whole numbers.
    Check(Charge),
}

/// A charge that was passed to another region.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Take {
    pub(crate) charge: Charge,
    /// This region's refusal.
    pub(crate) refusal: Outcome,
    /// The request with its number, while it waits.
    pub(crate) request: Option<(u64, Pending)>,
}

/// A request for tokens.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loan {
    /// The key and its limit, with zero hits.
    pub(crate) charge: Charge,
    pub(crate) wanted: u32,
    /// The [tenure](crate::fleet::Fleet::tenure) of the owner that has asked.
    pub(crate) tenure: u64,
}

impl Subject {
    /// Returns the charge, and the tokens that were asked for; `None` for a ping.
    pub(crate) fn asked(&self) -> Option<(Charge, u32)> {
        match self {
            Self::Ping => None,
            Self::Take(take) => Some((take.charge, take.charge.tokens())),
            Self::Loan(loan) => Some((loan.charge, loan.wanted)),
            Self::Notice(charge, _) | Self::Check(charge) => Some((*charge, 0)),
        }
    }

    fn key(&self) -> Option<Key> {
        self.asked().map(|(charge, _)| charge.key)
    }
}

/// A call that has timed out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expired {
    pub(crate) charge: Charge,
    pub(crate) asked: u32,
    pub(crate) sent_at: Duration,
}

#[derive(Debug)]
pub(crate) struct Neighbour {
    pub(crate) region: OtherRegion,
    pub(crate) round_trip: Duration,
    /// The time of the last reply.
    heard_at: Option<Duration>,
    /// The time of the first reply since it was last unreachable.
    pub(super) reachable_since: Duration,
    /// The time from which it counts as cut off, unless it replies.
    cut_off_at: Duration,
    next_ping: Duration,
    /// At most [`MAX_OPEN_CALLS`], and the pings.
    calls: BTreeMap<u64, OpenCall>,
    /// The latest calls that have timed out, at most as many. The tokens of a late reply return to the lender.
    expired: BTreeMap<u64, Expired>,
}

impl Neighbour {
    pub(crate) fn is_reachable(&self, now: Duration) -> bool {
        self.heard_at.is_some_and(|at| now < at + REGION_TIMEOUT)
    }

    pub(super) fn is_cut_off(&self, now: Duration) -> bool {
        self.cut_off_at <= now
    }

    pub(crate) fn is_full(&self) -> bool {
        self.calls.len() >= MAX_OPEN_CALLS
    }
}

/// The regions that can lend, nearest first.
#[derive(Debug, Default)]
pub(crate) struct Neighbours {
    all: Vec<Neighbour>,
    last_id: u64,
}

impl Neighbours {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Neighbour> {
        self.all.iter()
    }

    fn find(&mut self, id: RegionId) -> Option<&mut Neighbour> {
        self.all.iter_mut().find(|one| one.region.id == id)
    }

    /// Returns the places of a region, if it can lend.
    pub(crate) fn places_of(&self, id: RegionId) -> Option<Places> {
        let found = self.iter().find(|one| one.region.id == id);
        found.map(|one| one.region.places)
    }

    /// Returns true if a region is reachable, and has room for a further notice.
    pub(crate) fn takes_notices(&self, id: RegionId, now: Duration) -> bool {
        self.iter().any(|one| {
            one.region.id == id && one.is_reachable(now) && one.calls.len() < MAX_CALLS_FOR_NOTICES
        })
    }

    /// Replaces the regions. Returns the open calls of those that are gone.
    pub(crate) fn set(
        &mut self,
        regions: &[OtherRegion],
        now: Duration,
    ) -> Vec<(RegionId, u64, OpenCall)> {
        let is_gone = |one: &mut Neighbour| regions.iter().all(|new| new.id != one.region.id);
        let gone = self.all.extract_if(.., is_gone).flat_map(|one| {
            let calls = one.calls.into_iter();
            calls.map(move |(id, call)| (one.region.id, id, call))
        });
        let gone = gone.collect();
        for &region in regions {
            match self.find(region.id) {
                Some(known) => known.region = region,
                None => self.all.push(Neighbour {
                    region,
                    round_trip: Duration::ZERO,
                    heard_at: None,
                    reachable_since: now,
                    cut_off_at: now + CUT_OFF_TIME,
                    next_ping: Duration::ZERO,
                    calls: BTreeMap::new(),
                    expired: BTreeMap::new(),
                }),
            }
        }
        gone
    }

    /// Sends a call, and returns its number. It stays open if it has a subject.
    pub(crate) fn call(
        &mut self,
        to: RegionId,
        purpose: Purpose,
        open: Option<OpenCall>,
        links: &mut Links,
    ) -> u64 {
        self.last_id += 1;
        let id = self.last_id;
        if let Some(neighbour) = self.find(to) {
            neighbour.calls.extend(open.map(|open| (id, open)));
            links.outputs.push(Output::Call(to, Call { id, purpose }));
        }
        id
    }

    /// Sends the pings that are due.
    pub(crate) fn ping(&mut self, links: &mut Links, now: Duration) {
        self.all.sort_by_key(|one| one.round_trip);
        while let Some(due) = self.all.iter_mut().find(|one| one.next_ping <= now) {
            due.next_ping = now + PING_PERIOD;
            let to = due.region.id;
            let open = OpenCall {
                sent_at: now,
                subject: Subject::Ping,
            };
            self.call(to, Purpose::Ping, Some(open), links);
        }
    }

    /// Returns the key of an open call.
    pub(crate) fn key_of(&self, from: RegionId, id: u64) -> Option<Key> {
        let neighbour = self.iter().find(|one| one.region.id == from)?;
        let open = neighbour.calls.get(&id).and_then(|call| call.subject.key());
        open.or_else(|| Some(neighbour.expired.get(&id)?.charge.key))
    }

    /// Closes the call that a reply names, so that a repetition finds none.
    pub(crate) fn close(&mut self, from: RegionId, id: u64, now: Duration) -> Option<OpenCall> {
        let neighbour = self.find(from)?;
        let call = neighbour.calls.remove(&id)?;
        if matches!(call.subject, Subject::Ping) {
            neighbour.round_trip = now.saturating_sub(call.sent_at);
        }
        if !neighbour.is_reachable(now) {
            neighbour.reachable_since = now;
        }
        neighbour.heard_at = Some(now);
        neighbour.cut_off_at = now + CUT_OFF_TIME;
        Some(call)
    }

    /// Does so for a call that has timed out.
    pub(crate) fn close_expired(&mut self, from: RegionId, id: u64) -> Option<Expired> {
        self.find(from)?.expired.remove(&id)
    }

    /// Lets a region count as unreachable until its next reply.
    pub(crate) fn forget_replies(&mut self, region: RegionId) {
        if let Some(neighbour) = self.find(region) {
            neighbour.heard_at = None;
        }
    }

    /// Removes and returns the open calls to a region.
    pub(crate) fn take_calls(&mut self, region: RegionId) -> Vec<(RegionId, u64, OpenCall)> {
        let calls = self.find(region).map(|one| core::mem::take(&mut one.calls));
        let calls = calls.into_iter().flatten();
        calls.map(|(id, call)| (region, id, call)).collect()
    }

    /// Removes and returns the calls that have had no reply in time.
    pub(crate) fn take_expired(&mut self, now: Duration) -> Vec<(RegionId, u64, OpenCall)> {
        let mut expired = Vec::new();
        for neighbour in &mut self.all {
            while let Some(oldest) = neighbour.calls.first_entry()
                && oldest.get().sent_at + REGION_TIMEOUT <= now
            {
                let (id, call) = oldest.remove_entry();
                if let Some((charge, asked)) = call.subject.asked() {
                    let sent_at = call.sent_at;
                    neighbour.expired.insert(
                        id,
                        Expired {
                            charge,
                            asked,
                            sent_at,
                        },
                    );
                }
                expired.push((neighbour.region.id, id, call));
                if neighbour.expired.len() > MAX_OPEN_CALLS {
                    neighbour.expired.pop_first();
                }
            }
        }
        expired
    }

    /// Returns the places of the requests that wait for a charge in another region.
    pub(crate) fn requests(&mut self) -> impl Iterator<Item = &mut Option<(u64, Pending)>> {
        let calls = self.all.iter_mut().flat_map(|one| one.calls.values_mut());
        calls.filter_map(|call| match &mut call.subject {
            Subject::Take(take) => Some(&mut take.request),
            Subject::Ping | Subject::Loan(_) | Subject::Notice(..) | Subject::Check(_) => None,
        })
    }

    pub(super) fn has_open_keys(&self) -> bool {
        let mut calls = self.iter().flat_map(|one| one.calls.values());
        calls.any(|call| call.subject.key().is_some())
    }

    pub(super) fn waiting_request(&mut self, id: u64) -> Option<&mut Pending> {
        let found = self.requests().flatten().find(|(own, _)| *own == id);
        found.map(|(_, pending)| pending)
    }
}
