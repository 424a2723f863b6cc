//! P2: after the repair of all faults, each region has the portion of the highest record, and uses it.

use std::{collections::BTreeMap, time::Duration};

use weir_gate_core::Limit;
use weir_model::{loans::loan_length, regions::Places};

use super::{
    Regions,
    files::{NAMES, fleet_id},
    links::Links,
};
use crate::{
    limit::FINEST,
    load::{Load, Pattern},
    settings::{RECOVERY_TICKS, TIMING},
    world::gates::limits::Customer,
};

/// Ticks by which a region recovers later than another fleet. Its three waits last for a loan instead of a lease: the
/// abstention of a voter that has restarted, a campaign that times out, and the wait for a voter that is powered off.
const LOAN_TICKS: u64 = (3 * (loan_length(TIMING.lease).as_millis() - TIMING.lease.as_millis())
    / TIMING.tick.as_millis()) as u64;
/// Ticks in which the regions have to settle: the fleets recover, and then complete a change.
const SETTLING_TICKS: u64 = 2 * RECOVERY_TICKS + LOAN_TICKS;
/// The time after a raise from which its places count for a bucket: twice the clocks' skew, and two fillings.
const RAISE_DELAY: Duration = Duration::from_secs(8);
/// The time in which all loans return. A change of voters after their abstention begins the wait for a lost borrower anew.
const RETURN_DELAY: Duration = loan_length(TIMING.lease)
    .saturating_mul(2)
    .saturating_add(TIMING.lease);
/// The time for which the use is measured. It includes the start of one window in all regions, whose clocks may be 2 s
/// apart, and the time to spend its quota.
const MEASURED: Duration = Duration::from_secs(6);
/// The least part of its packets that a region has to admit.
const MIN_USE: f64 = 0.98;
/// A demand above every budget, in tokens a second.
const FLOOD: u64 = 100_000;

impl Regions {
    /// Repairs all faults. Returns what is missing if the regions do not recover.
    pub(super) fn recover(&mut self) -> Result<(), String> {
        self.links = Links::new(false);
        for region in self.living() {
            let fleet = &mut self.fleets[region];
            fleet.repair_faults();
            fleet.faults.calm_from_tick = Some(fleet.tick_number() + LOAN_TICKS);
            fleet.loads[0] = Load::new(Pattern::Steady, fleet.hosts.len(), FLOOD);
        }
        self.set_lowered(false);
        self.settle()?;
        let end = self.now + RAISE_DELAY.max(RETURN_DELAY);
        self.downgrade();
        self.run_for(end - self.now.min(end));
        self.check_use()
    }

    /// Lets one region spend up to twice the smaller quota of some keys, which then get that quota.
    fn downgrade(&mut self) {
        let living = Vec::from_iter(self.living());
        let region = living[self.rng.index(living.len())];
        let time = self.rng.up_to_ms(2_000);
        self.spend(&[region], time);
        self.spend_lowered_quotas();
    }

    fn settle(&mut self) -> Result<(), String> {
        for _ in 0..SETTLING_TICKS {
            self.run_for(TIMING.tick);
            if self.violation.is_some() || self.unsettled().is_none() {
                break;
            }
            self.declare_lost_region();
        }
        self.unsettled().map_or(Ok(()), |region| {
            Err(format!(
                "{} has not settled: {:?}",
                NAMES[region],
                self.state(region)
            ))
        })
    }

    /// Applies a file with `--powered-off` if the highest record lacks that, as an operator has to.
    fn declare_lost_region(&mut self) {
        let members = self
            .living()
            .filter(|region| self.state(*region).own().is_some());
        let ahead = members.max_by_key(|region| self.state(*region).record().position());
        if let Some(region) = ahead.filter(|region| self.expects_lost_region(*region)) {
            self.apply_random_file(region);
        }
    }

    fn expects_lost_region(&self, region: usize) -> bool {
        let mut others = self.state(region).others();
        self.lost
            .is_some_and(|lost| others.any(|other| other.fleet == Some(fleet_id(lost))))
    }

    /// Returns a region that lacks a leader or an owner, or has other places than those of the highest record.
    fn unsettled(&self) -> Option<usize> {
        let records = self.living().map(|region| self.state(region).record());
        let highest = records.max_by_key(|record| record.position())?;
        self.living().find(|&region| {
            let state = self.state(region);
            let own = highest.region_of(fleet_id(region));
            let fleet = &self.fleets[region];
            // The last member of a fleet cannot be removed.
            let is_shrinking =
                !fleet.removals.is_empty() && fleet.zookeeper.roster.members.len() > 1;
            self.leader(region).is_none()
                || fleet.owners(0).is_empty()
                || is_shrinking
                || state.is_lowering()
                || state.portion().places != own.map_or(Places::NONE, |own| own.places)
                || (own.is_some() && self.expects_lost_region(region))
        })
    }

    /// Floods all regions, and checks that each admits its part of a packet limit, a quota and a rate.
    fn check_use(&mut self) -> Result<(), String> {
        let customers = ["world window", "world rate"].map(|name| Customer::of(name, 0));
        for region in self.living() {
            self.fleets[region].gates.requests_per_step = 0;
            self.greedy
                .extend(customers.map(|customer| (region, customer)));
        }
        self.requests.used.clear();
        let before = Vec::from_iter(
            self.fleets
                .iter()
                .map(|fleet| fleet.oracle.receivers[0].total),
        );
        self.run_for(MEASURED);
        if self.violation.is_some() {
            return Ok(());
        }
        for region in self.living() {
            self.check_packet_use(region, before[region])?;
        }
        customers
            .into_iter()
            .try_for_each(|customer| self.check_request_use(customer))
    }

    fn check_packet_use(&self, region: usize, admitted_before: u64) -> Result<(), String> {
        let fleet = &self.fleets[region];
        let whole = fleet
            .region()
            .whole
            .budget(fleet.region().numbers, 0)
            .rate
            .0;
        let rate = whole * u64::from(self.state(region).portion().places.percent()) / 100;
        let usable = fleet.usable_rate(rate) as f64 / f64::from(1_u32 << FINEST.fraction_bits);
        let due = usable * MEASURED.as_secs_f64();
        let admitted = fleet.oracle.receivers[0].total - admitted_before;
        if (admitted as f64) < due * MIN_USE {
            return Err(format!(
                "{} admits {admitted} of its {due:.0} packets",
                NAMES[region]
            ));
        }
        Ok(())
    }

    /// Checks that the living regions together admit their parts of a request limit. Loans may move tokens between them.
    fn check_request_use(&self, customer: Customer) -> Result<(), String> {
        let limit = customer.limit();
        let due = self.living().map(|region| {
            let places = self.state(region).portion().places;
            let part = u64::from(places.part_of(limit.larger.size(), customer.first_place()));
            match limit.larger {
                // The last token may be incomplete.
                Limit::Bucket { tokens, burst, .. } => {
                    (part * tokens.get() * MEASURED.as_secs() / u64::from(burst)).saturating_sub(1)
                }
                _ => part,
            }
        });
        let due: u64 = due.sum();
        let mut windows = BTreeMap::<u64, u64>::new();
        for (&(_, of, end_s), hits) in &self.requests.used {
            *windows.entry(end_s).or_default() += if of == customer { *hits } else { 0 };
        }
        let admitted = windows.into_values().max().unwrap_or(0);
        if admitted < due {
            let portions = self.living().map(|region| self.state(region).portion());
            return Err(format!(
                "{}: the regions admit {admitted} of their {due} hits, with {:?}",
                limit.name,
                Vec::from_iter(portions)
            ));
        }
        Ok(())
    }
}
