//! The comparison of a gate with the others of its fleet, for load balancers.

use core::time::Duration;

use crate::links::Links;

/// The time for which a gate may lack a lease that others have. Leases do not begin or end at the same moment.
const MAX_LEASE_LAG: Duration = Duration::from_secs(1);

/// The reason why a gate serves worse than the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Impairment {
    /// It is outside the largest group of gates that reach each other.
    CutOff,
    /// It has no lease, although another gate has one.
    WithoutLease,
    /// The responses of its host keep arriving late at the leader, unlike those of most others.
    Lossy,
}

/// The facts of the latest lease and the latest tick.
#[derive(Debug, Default)]
pub(crate) struct Readiness {
    pub(crate) is_cut_off: bool,
    pub(crate) is_lossy: bool,
    /// The time since which only other gates have had a lease.
    lags_since: Option<Duration>,
    has_had_lease: bool,
    has_direct_link: bool,
}

impl Readiness {
    pub(crate) fn tick(&mut self, has_lease: bool, links: &Links, now: Duration) {
        let mut peers = links.peers.values();
        let lags = !has_lease && peers.any(|peer| peer.has_lease(now));
        self.has_had_lease |= has_lease;
        self.lags_since = lags.then(|| self.lags_since.unwrap_or(now));
        self.has_direct_link = links.peers.values().any(|peer| !peer.is_tunnelled);
    }

    /// Returns `None` also while no gate has a lease, since no other gate would serve better then.
    pub(crate) fn impairment(&self, has_lease: bool, now: Duration) -> Option<Impairment> {
        // Without a lease, only a link can show that the cut has ended.
        if self.is_cut_off && (has_lease || !self.has_direct_link) {
            return Some(Impairment::CutOff);
        }
        if self.is_lossy && has_lease {
            return Some(Impairment::Lossy);
        }
        let since = self.lags_since.filter(|_| !has_lease)?;
        (!self.has_had_lease || now >= since + MAX_LEASE_LAG).then_some(Impairment::WithoutLease)
    }
}
