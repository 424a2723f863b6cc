//! The oracle over all regions. It adds up what their kernels and gates admit, and uses nothing of their portions.

use std::{collections::BTreeMap, ops::Add};

use serde::Serialize;
use weir_gate_core::Limit;
use weir_model::{Amount, Nanos};

use crate::{
    limit::FINEST,
    settings::STEP,
    world::{
        World,
        gates::{
            accounts::Account,
            limits::Customer,
            oracle::{Answer, CLOCK_SPEED, Finding},
        },
    },
};

/// The events of runs with several regions.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct RegionsTally {
    /// Admitted requests that were judged against a worldwide limit.
    pub worldwide_admissions: u64,
    /// Further ones, in partitions to which an exception of their own fleet applies.
    pub excused_admissions: u64,
    /// Regions files that were applied.
    pub changes_of_portions: u64,
    /// Those of them that added or removed a region.
    pub changes_of_members: u64,
    /// Those of them that named another source.
    pub changes_of_source: u64,
    /// Times that a region took further places.
    pub raises: u64,
    /// Those of them before the repair.
    pub raises_during_faults: u64,
    /// Cuts of a region, a pair or one direction.
    pub cuts_between_regions: u64,
    /// Regions that were lost for good.
    pub lost_regions: u64,
    /// Runs in which the use of request limits was not checked, since a leader had a wrong clock and no median.
    pub excused_by_wrong_clock: u64,
}

impl Add for RegionsTally {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            worldwide_admissions: self.worldwide_admissions + other.worldwide_admissions,
            excused_admissions: self.excused_admissions + other.excused_admissions,
            changes_of_portions: self.changes_of_portions + other.changes_of_portions,
            changes_of_members: self.changes_of_members + other.changes_of_members,
            changes_of_source: self.changes_of_source + other.changes_of_source,
            raises: self.raises + other.raises,
            raises_during_faults: self.raises_during_faults + other.raises_during_faults,
            cuts_between_regions: self.cuts_between_regions + other.cuts_between_regions,
            lost_regions: self.lost_regions + other.lost_regions,
            excused_by_wrong_clock: self.excused_by_wrong_clock + other.excused_by_wrong_clock,
        }
    }
}

/// The bucket of one packet limit behind all regions. A lower budget begins a new one, as in one fleet.
#[derive(Debug, Default)]
struct Receiver {
    budget: Amount,
    level: f64,
    total: u64,
}

#[derive(Debug, Default)]
pub(super) struct RegionsOracle {
    receivers: BTreeMap<usize, Receiver>,
    accounts: BTreeMap<Customer, Account>,
    /// The admitted hits by region, customer and end of the window, which is 0 for a bucket.
    pub(super) used: BTreeMap<(usize, Customer, u64), u64>,
}

impl RegionsOracle {
    /// Judges the packets and requests of one step.
    pub(super) fn check_step(
        &mut self,
        fleets: &mut [World],
        lost: Option<usize>,
        tally: &mut RegionsTally,
    ) -> Result<(), Finding> {
        for number in 0..fleets[0].policy.limits.len() {
            self.check_packets(number, fleets, lost)?;
        }
        let mut admissions = Vec::new();
        for (region, fleet) in fleets.iter_mut().enumerate() {
            admissions.extend(
                fleet
                    .region_mut()
                    .admissions
                    .drain(..)
                    .map(|admission| (region, admission)),
            );
        }
        admissions.sort_by_key(|(_, (answer, _))| answer.at);
        for (region, (answer, is_excused)) in admissions {
            let customer = answer.request.customer;
            let end_s = match customer.limit().larger {
                Limit::Quota { .. } => answer.outcome.receipt.position,
                _ => 0,
            };
            *self.used.entry((region, customer, end_s)).or_default() += answer.request.kept();
            if is_excused {
                tally.excused_admissions += 1;
            } else {
                tally.worldwide_admissions += 1;
                self.check_request(&answer, fleets.len())?;
            }
        }
        Ok(())
    }

    /// Checks I1 and I7, with the largest numbers that any region has.
    fn check_packets(
        &mut self,
        number: usize,
        fleets: &[World],
        lost: Option<usize>,
    ) -> Result<(), Finding> {
        let name = &fleets[0].policy.limits[number].name;
        let living = (0..fleets.len())
            .filter(|region| lost != Some(*region))
            .map(|region| &fleets[region]);
        let budget = living
            .clone()
            .map(|fleet| fleet.largest_whole(number))
            .fold(Amount::ZERO, Amount::max);
        let held: Amount = living
            .map(|fleet| {
                fleet.oracle.receivers[number]
                    .held
                    .saturating_sub(fleet.rounding_of_portion())
            })
            .sum();
        if !held.fits(budget) {
            return Err((
                "I1",
                format!("{name}: the kernels of all regions hold {held:?} of {budget:?}"),
            ));
        }
        let total = fleets
            .iter()
            .map(|fleet| fleet.oracle.receivers[number].total)
            .sum();
        let unit = f64::from(1_u32 << FINEST.fraction_bits);
        let before = self.receivers.entry(number).or_default();
        let drained = budget.rate.0 as f64 / unit * STEP.as_secs_f64() * CLOCK_SPEED;
        let kept = if before.budget.fits(budget) {
            before.level
        } else {
            0.0
        };
        let level = (kept - drained).max(0.0) + (total - before.total) as f64;
        *before = Receiver {
            budget,
            level,
            total,
        };
        let burst = budget.burst.0 as f64 / unit;
        if level > burst + 1e-6 {
            return Err((
                "I7",
                format!("{name}: {level:.1} of all regions in the bucket of {burst}"),
            ));
        }
        Ok(())
    }

    /// Checks G2 and G3, with the larger numbers.
    fn check_request(&mut self, answer: &Answer, regions: usize) -> Result<(), Finding> {
        let Answer {
            request,
            outcome,
            at: now,
            ..
        } = answer;
        let limit = request.customer.limit();
        let account = self.accounts.entry(request.customer).or_default();
        let size = limit.larger.size();
        let excess = if let Limit::Bucket { tokens, .. } = limit.larger {
            let mut rate = f64::from(tokens.get()) * CLOCK_SPEED;
            if limit.smaller.size() != size {
                // Different bursts are dealt with different roundings, which may add R/B in each region.
                rate += rate / f64::from(limit.smaller.size()) * regions as f64;
            }
            let allowed = |start: Nanos| f64::from(size) + rate * (*now - start).as_secs_f64();
            let found = account.add_to_bucket(request, *now, allowed);
            found.map(|(span, hits)| ("G2", format!("{hits} hits in {span:?}")))
        } else {
            let end_s = outcome.receipt.position;
            let hits = account.add_to_window(end_s, request.kept());
            (hits > size.into()).then(|| ("G3", format!("{hits} hits in the window until {end_s}")))
        };
        match excess {
            Some((check, hits)) => Err((
                check,
                format!("{}: all regions admit {hits}; {answer:?}", limit.name),
            )),
            None => Ok(()),
        }
    }
}
