//! Installs grants through the kernel's program.

use std::os::fd::AsFd as _;

use weir_abi::{InstallRequest, InstallStatus, LimitSlot, maps};
use weir_bucket::{entitlement_at, level_at};
use weir_model::{Amount, LimitId, Nanos, Units, UnitsPerSecond};

use crate::{
    dataplane::Dataplane,
    error::{DataplaneError, map_error},
    requests::{self, Target, not_decided},
};

/// A grant for one limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrantRequest {
    /// The limit of the active policy, or the [hot key](weir_model::HotKey::id).
    pub limit: LimitId,
    /// The amount until `expires`.
    pub amount: Amount,
    /// The amount after that.
    pub floor: Amount,
    /// The end of the grant. A grant that has already ended is refused, unless it is [`Amount::ZERO`]: then the
    /// floor applies at once.
    pub expires: Nanos,
}

/// The result of a [`GrantRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InstallOutcome {
    /// The grant is active.
    Installed {
        /// The time of the installation, on the kernel's clock.
        at: Nanos,
        /// True if only its end was changed, or nothing at all.
        renewed: bool,
    },
    /// The grant had already ended; the limit is unchanged.
    Expired {
        /// The time of the check, on the kernel's clock.
        at: Nanos,
    },
    /// The active policy does not have the limit.
    UnknownLimit,
    /// Packets changed the bucket during every attempt; the limit is unchanged. Try again.
    Contended,
}

/// A limit's state in the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KernelGrant {
    /// The amount until `expires`.
    pub amount: Amount,
    /// The amount after that.
    pub floor: Amount,
    /// The end of the grant.
    pub expires: Nanos,
    /// The units that are left in the bucket now.
    pub unspent: Units,
}

impl Dataplane {
    /// Returns the kernel's state of an active limit or hot key; `None` if it does not exist.
    ///
    /// # Errors
    ///
    /// If the map cannot be read.
    pub fn held(&self, limit: LimitId) -> Result<Option<KernelGrant>, DataplaneError> {
        let Some(bucket) = self.bucket(limit) else {
            return Ok(None);
        };
        let slot = self
            .maps
            .limits
            .get(&bucket.slot, 0)
            .map_err(map_error(maps::LIMITS))?;
        Ok(Some(held(&slot.0, self.clock()?)))
    }

    /// Installs grants in order, with the kernel's program and clock. Returns the result of each.
    ///
    /// # Errors
    ///
    /// If the kernel does not run the program; some grants may be active then.
    pub fn install(
        &mut self,
        grants: &[GrantRequest],
    ) -> Result<Vec<InstallOutcome>, DataplaneError> {
        let known: Vec<Option<InstallRequest>> = grants
            .iter()
            .map(|grant| {
                let Some(bucket) = self.bucket(grant.limit) else {
                    return Ok(None);
                };
                Target::of(grant.limit, bucket)
                    .grant(grant.amount, grant.floor, grant.expires)
                    .map(Some)
            })
            .collect::<Result<_, DataplaneError>>()?;
        let requests: Vec<InstallRequest> = known.iter().flatten().copied().collect();
        let mut decided = self.run_install(&requests)?.into_iter();
        known
            .iter()
            .map(|request| match request {
                None => Ok(InstallOutcome::UnknownLimit),
                Some(_) => match decided.next() {
                    Some(decided) => outcome(&decided),
                    None => Err(not_decided("fewer requests than it got")),
                },
            })
            .collect()
    }

    /// Runs the requests, and returns them with their status.
    pub(crate) fn run_install(
        &self,
        requests: &[InstallRequest],
    ) -> Result<Vec<InstallRequest>, DataplaneError> {
        requests::run(self.programs.install.as_fd(), requests)
    }
}

fn outcome(decided: &InstallRequest) -> Result<InstallOutcome, DataplaneError> {
    let at = Nanos(decided.decided_ns);
    match InstallStatus::from_number(decided.status) {
        Some(InstallStatus::Installed) => Ok(InstallOutcome::Installed { at, renewed: false }),
        Some(InstallStatus::Renewed) => Ok(InstallOutcome::Installed { at, renewed: true }),
        Some(InstallStatus::Expired) => Ok(InstallOutcome::Expired { at }),
        Some(InstallStatus::Contended) => Ok(InstallOutcome::Contended),
        other => Err(not_decided(&format!("{other:?} for slot {}", decided.slot))),
    }
}

/// Converts a slot to the domain's types.
fn held(slot: &LimitSlot, now: Nanos) -> KernelGrant {
    let grant = &slot.grants[(slot.sequence & 1) as usize];
    let entitlement = entitlement_at(grant, now.0);
    let unspent = entitlement
        .position
        .wrapping_sub(level_at(slot.level, entitlement));
    KernelGrant {
        amount: Amount {
            rate: rate(grant.rate_multiplier),
            burst: Units(grant.burst),
        },
        floor: Amount {
            rate: rate(grant.floor_multiplier),
            burst: Units(grant.floor_burst),
        },
        expires: Nanos(grant.expires_ns),
        // The bucket is ahead of this clock by the difference between CPU clocks: nothing is left.
        unspent: Units(if unspent > entitlement.burst {
            0
        } else {
            unspent
        }),
    }
}

/// Returns the rate with this multiplier. The result is exact, since the multiplier grows by four for each unit
/// a second.
fn rate(multiplier: u64) -> UnitsPerSecond {
    let scaled = u128::from(multiplier) * 1_000_000_000;
    UnitsPerSecond(scaled.div_ceil(1 << 32) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use weir_bucket::multiplier;

    proptest! {
        #[test]
        fn a_rate_survives_its_multiplier(units in 0..=UnitsPerSecond::MAX.0) {
            prop_assert_eq!(rate(multiplier(units)).0, units);
        }
    }
}
