//! The addresses whose packets this host drops for a time, because a request limit has `drop_for`.
//!
//! The kernel has them in the maps of bans, so a drop lasts until its end also without the daemon. They never
//! reach the store of bans: a gate parses hostile input, and must not ban for the fleet.

use std::{collections::BTreeMap, net::IpAddr};

use weir_loader::Dataplane;
use weir_model::{Nanos, ban::client_prefix, prefix::Prefix};

use crate::{bans::Protection, rpc::Offender};

/// Maximum number of offenders. Further ones are only refused by the gate.
const MAX_OFFENDERS: usize = 4_096;
/// Stands for the limit of an offence from before the daemon's start, since the kernel has no names.
const UNKNOWN_LIMIT: &str = "(unknown)";

/// The reason and the end of a drop.
#[derive(Clone, Debug)]
pub(super) struct Offence {
    pub(super) limit: String,
    pub(super) until: Nanos,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Offenders {
    /// Some of them may have ended.
    known: BTreeMap<Prefix, Offence>,
    reports: ReportCounts,
}

/// The numbers of reported offenders, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ReportCounts {
    pub(super) accepted: u64,
    /// Offenders within `management` or `except`.
    pub(super) protected: u64,
    /// Offenders beyond [`MAX_OFFENDERS`].
    pub(super) too_many: u64,
}

/// Numbers for metrics.
#[derive(Clone, Copy, Debug)]
pub(super) struct OffenderCounts {
    /// Offenders that are dropped now.
    pub(super) current: usize,
    pub(super) reports: ReportCounts,
}

impl Offenders {
    /// Takes over the offenders that an earlier daemon has left in the kernel.
    pub(super) fn held_by(dataplane: &Dataplane) -> Self {
        let held = dataplane.bans().iter();
        let held = held.filter(|(_, ends)| ends.offence != Nanos::ZERO);
        let known = held.map(|(prefix, ends)| {
            let offence = Offence {
                limit: UNKNOWN_LIMIT.to_owned(),
                until: ends.offence,
            };
            (*prefix, offence)
        });
        Self {
            known: known.collect(),
            reports: ReportCounts::default(),
        }
    }

    /// Records an offender unless it is protected. Returns its prefix and its end if the kernel needs them.
    pub(super) fn add(
        &mut self,
        offender: Offender,
        protection: &Protection,
        now: Nanos,
    ) -> Option<(Prefix, Nanos)> {
        let prefix = client_prefix(offender.address);
        let known = self.known.get(&prefix);
        if protection.of(prefix).is_some() {
            self.reports.protected += 1;
            return None;
        }
        if known.is_none() && self.known.len() >= MAX_OFFENDERS {
            self.reports.too_many += 1;
            return None;
        }
        self.reports.accepted += 1;
        let until = now + offender.drop_for;
        // The longer one of two drops counts.
        if known.is_some_and(|known| known.until >= until) {
            return None;
        }
        let limit = offender.limit;
        self.known.insert(prefix, Offence { limit, until });
        Some((prefix, until))
    }

    /// Makes room for new offenders. The loader removes ended entries from the kernel by itself.
    pub(super) fn forget_ended(&mut self, now: Nanos) {
        self.known.retain(|_, offence| offence.until > now);
    }

    /// Ends the drops of some offenders, and returns them.
    pub(super) fn release(
        &mut self,
        is_selected: impl Fn(Prefix) -> bool,
        dataplane: &mut Dataplane,
    ) -> Vec<(Prefix, Offence)> {
        let released = Vec::from_iter(self.known.extract_if(.., |prefix, _| is_selected(*prefix)));
        for (prefix, _) in &released {
            dataplane.set_offence(*prefix, Nanos::ZERO);
        }
        released
    }

    /// Returns the prefix and the reason for which the kernel drops an address.
    pub(super) fn find(&self, address: IpAddr, now: Nanos) -> Option<(&Prefix, &Offence)> {
        let found = self.known.get_key_value(&client_prefix(address));
        found.filter(|(_, offence)| offence.until > now)
    }

    pub(super) fn counts(&self, now: Nanos) -> OffenderCounts {
        let lasting = self.known.values().filter(|offence| offence.until > now);
        OffenderCounts {
            current: lasting.count(),
            reports: self.reports,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::config::ManagementEntry;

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
        let protection = Protection::new(&[], &management);
        let mut offenders = Offenders::default();
        for address in [
            "192.0.2.7",
            "::ffff:192.0.2.7",
            "2001:db8::",
            "198.51.100.7",
            "2001:db8:0:1::9",
        ] {
            offenders.add(offender(address.parse().unwrap()), &protection, Nanos::ZERO);
        }
        let known: Vec<String> = offenders.known.keys().map(Prefix::to_string).collect();
        assert_eq!(known, ["198.51.100.7/32", "2001:db8:0:1::/64"]);
        assert_eq!(
            (offenders.reports.accepted, offenders.reports.protected),
            (2, 3)
        );
    }

    #[test]
    fn offenders_are_bounded() {
        let mut offenders = Offenders::default();
        for number in (0..=MAX_OFFENDERS as u32).chain([0]) {
            offenders.add(
                offender(IpAddr::V4(number.into())),
                &Protection::default(),
                Nanos::ZERO,
            );
        }
        assert_eq!(
            (offenders.known.len(), offenders.reports.too_many),
            (MAX_OFFENDERS, 1)
        );
    }
}
