//! The addresses whose packets this host drops for a time, because a request limit has `drop_for`.
//!
//! The kernel has them as the sources of one more limit, after those of the policy. Its grant is empty, and it fails
//! open when that ends. So no packet pays for it while there are no offenders, and the drops end without the daemon.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use tracing::{error, info};
use weir_loader::{Dataplane, DataplaneError, GrantRequest};
use weir_model::{
    Amount, Limit, LimitId, Nanos, Policy, Scale,
    policy::{Match, OnExpiry},
    prefix::Prefix,
};

use crate::{config::ManagementEntry, serve::Offender};

/// The name of the kernel's limit. No limit of a file can have it.
const LIMIT_NAME: &str = "drop_for";
/// Maximum number of offenders. Further ones are only refused by the gate.
const MAX_OFFENDERS: usize = 4_096;
/// Time for which the drops outlive the daemon.
const LEASE: Duration = Duration::from_secs(3);
/// Each change writes the whole policy. The pause before the next one is this many times as long as that took.
const PAUSE_FACTOR: u32 = 20;
/// Maximum length of that pause. One stall of the host must not keep new offenders out for long.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// The pause after a change that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// The reason and the end of a drop.
#[derive(Clone, Debug)]
pub(super) struct Offence {
    pub(super) limit: String,
    pub(super) until: Nanos,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Offenders {
    known: BTreeMap<Prefix, Offence>,
    /// The sources of the kernel's limit, as long as it has one.
    loaded: Vec<Prefix>,
    next_change: Nanos,
    /// The kernel's count of dropped packets at the latest reading.
    reading: u64,
    pub(super) counts: OffenderCounts,
}

/// Numbers for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct OffenderCounts {
    /// Offenders that are dropped now.
    pub(super) current: usize,
    pub(super) accepted: u64,
    /// Offenders within `management`.
    pub(super) protected: u64,
    /// Offenders beyond [`MAX_OFFENDERS`].
    pub(super) too_many: u64,
    pub(super) packets: u64,
}

impl Offenders {
    /// Records an offender, unless its prefix overlaps one of `management`.
    pub(super) fn add(&mut self, offender: Offender, management: &[ManagementEntry], now: Nanos) {
        let prefix = prefix_of(offender.address);
        // An entry for all sources protects its ports only.
        let mut protected = management
            .iter()
            .flat_map(|entry| &entry.from)
            .filter(|from| from.length() > 0);
        if protected.any(|from| from.contains(prefix) || prefix.contains(*from)) {
            self.counts.protected += 1;
        } else if self.known.len() >= MAX_OFFENDERS && !self.known.contains_key(&prefix) {
            self.counts.too_many += 1;
        } else {
            self.counts.accepted += 1;
            let until = now + offender.drop_for;
            // The longer one of two drops counts.
            if self
                .known
                .get(&prefix)
                .is_none_or(|known| known.until < until)
            {
                self.known.insert(
                    prefix,
                    Offence {
                        limit: offender.limit,
                        until,
                    },
                );
            }
        }
    }

    /// Returns the prefix and the reason for which the kernel drops an address.
    pub(super) fn find(&self, address: IpAddr) -> Option<(&Prefix, &Offence)> {
        let found = self.known.get_key_value(&prefix_of(address));
        found.filter(|(prefix, _)| self.loaded.binary_search(prefix).is_ok())
    }

    /// Brings the kernel up to date. Call it about once a second. Returns true if it has written the policy, which
    /// `active` returns with the prefixes of its lists.
    pub(super) fn enforce(
        &mut self,
        dataplane: &mut Dataplane,
        active: impl FnOnce() -> Option<Policy>,
        now: Nanos,
    ) -> bool {
        self.known.retain(|_, offence| offence.until > now);
        let reading = dropped_packets(dataplane);
        self.counts.packets += reading.unwrap_or_default().saturating_sub(self.reading);
        // A new policy removes the limit, and an earlier daemon may have left one.
        if reading.is_none() {
            self.loaded.clear();
        }
        let is_current =
            self.known.keys().eq(&self.loaded) && reading.is_none() == self.known.is_empty();
        let policy = (!is_current && now >= self.next_change)
            .then(active)
            .flatten();
        let is_written = policy.is_some();
        if let Some(policy) = policy {
            let pause = match self.load(dataplane, policy) {
                Ok(()) => MAX_PAUSE.min((weir_loader::now() - now) * PAUSE_FACTOR),
                Err(error) => {
                    error!(%error, "cannot change the addresses that `drop_for` drops; will retry");
                    RETRY_PAUSE
                }
            };
            self.next_change = now + pause;
        }
        self.reading = dropped_packets(dataplane).unwrap_or_default();
        self.counts.current = self.loaded.len();
        self.renew(dataplane);
        is_written
    }

    fn load(
        &mut self,
        dataplane: &mut Dataplane,
        mut policy: Policy,
    ) -> Result<(), DataplaneError> {
        let sources: Vec<Prefix> = self.known.keys().copied().collect();
        // Without sources it would match every packet.
        let limit = (!sources.is_empty()).then(|| Limit {
            matches: Match {
                from: sources.clone(),
                ..Match::default()
            },
            on_expiry: OnExpiry::Open,
            ..Limit::strict(LIMIT_NAME, Scale { fraction_bits: 0 }, Amount::ZERO)
        });
        policy.limits = policy.limits.into_iter().chain(limit).collect();
        dataplane.activate(&policy, dataplane.active_policy())?;
        info!(
            offenders = sources.len(),
            "changed the addresses that `drop_for` drops"
        );
        self.loaded = sources;
        Ok(())
    }

    fn renew(&self, dataplane: &mut Dataplane) {
        let ends = self
            .loaded
            .iter()
            .filter_map(|prefix| self.known.get(prefix));
        let Some(last) = ends.map(|offence| offence.until).max() else {
            return;
        };
        let nothing = GrantRequest {
            limit: LimitId::of(LIMIT_NAME),
            amount: Amount::ZERO,
            floor: Amount::ZERO,
            expires: last.min(weir_loader::now() + LEASE),
        };
        if let Err(error) = dataplane.install(&[nothing]) {
            error!(%error, "could not renew the drops of `drop_for`");
        }
    }
}

/// Returns the number of packets that the kernel's limit has dropped; `None` if there is no such limit.
fn dropped_packets(dataplane: &Dataplane) -> Option<u64> {
    let counted = dataplane.count(LimitId::of(LIMIT_NAME)).ok()??;
    Some(counted.counters.over_limit.packets)
}

/// Returns the prefix that gates count as one address.
fn prefix_of(address: IpAddr) -> Prefix {
    let address = address.to_canonical();
    let length = if address.is_ipv4() { 32 } else { 64 };
    Prefix::containing(address, length).expect("the length fits the family")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offender(address: IpAddr) -> Offender {
        Offender {
            address,
            limit: "address".to_owned(),
            drop_for: Duration::from_secs(60),
        }
    }

    #[test]
    fn management_prefixes_are_never_dropped() {
        let from =
            ["192.0.2.0/24", "2001:db8::7/128", "0.0.0.0/0"].map(|text| text.parse().unwrap());
        let management = [ManagementEntry {
            ports: Vec::new(),
            protocols: Vec::new(),
            from: from.into(),
        }];
        let mut offenders = Offenders::default();
        for address in [
            "192.0.2.7",
            "::ffff:192.0.2.7",
            "2001:db8::",
            "198.51.100.7",
            "2001:db8:0:1::9",
        ] {
            offenders.add(offender(address.parse().unwrap()), &management, Nanos::ZERO);
        }
        let known: Vec<String> = offenders.known.keys().map(Prefix::to_string).collect();
        assert_eq!(known, ["198.51.100.7/32", "2001:db8:0:1::/64"]);
        assert_eq!(
            (offenders.counts.accepted, offenders.counts.protected),
            (2, 3)
        );
    }

    #[test]
    fn offenders_are_bounded() {
        let mut offenders = Offenders::default();
        for number in (0..=MAX_OFFENDERS as u32).chain([0]) {
            offenders.add(offender(IpAddr::V4(number.into())), &[], Nanos::ZERO);
        }
        assert_eq!(
            (offenders.known.len(), offenders.counts.too_many),
            (MAX_OFFENDERS, 1)
        );
    }
}
