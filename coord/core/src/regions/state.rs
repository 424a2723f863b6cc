//! Rule 25, portions: a region gives up places at once, and takes new ones when all others have confirmed the record.

use alloc::collections::BTreeMap;
use core::mem;

use serde::{Deserialize, Serialize};
use weir_model::{
    FleetId,
    health::MAX_CLOCK_SKEW,
    regions::{Places, Portion, Region, WorldNews, WorldRecord},
    time::millis,
};

use crate::rules::{Mutation, Rules};

/// The state of one fleet in a world. It is stored before anything of it is enforced or sent.
///
/// Invariant: the portion has no place that the record does not give to this fleet. All times are wall times in
/// milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RegionState {
    fleet: FleetId,
    news: WorldNews,
    portion: Portion,
    /// True while a host or gate may still use places that the portion has lost.
    is_lowering: bool,
    /// The latest confirmation of a fleet that has left, which confirms no later record.
    last_departure_ms: u64,
    #[serde(skip)]
    rules: Rules,
}

impl RegionState {
    /// Returns the state of a fleet that the record has just admitted. `revision` is above that of its earlier portions.
    #[must_use]
    pub fn join(fleet: FleetId, mut news: WorldNews, revision: u64, rules: Rules) -> Self {
        let own = news.record.region_of(fleet);
        let places = match own {
            Some(region) if rules.breaks(Mutation::JoinWithPortion) => region.places,
            Some(region) => region.founding_places,
            None => Places::NONE,
        };
        news.confirmations.clear();
        Self {
            fleet,
            portion: Portion::new(revision, news.record.seed, places),
            news,
            is_lowering: true,
            last_departure_ms: 0,
            rules,
        }
    }

    /// Returns the state of a fleet that has a record from a backup. It has no places, since they may have moved.
    #[must_use]
    pub fn restored(fleet: FleetId, record: WorldRecord, revision: u64) -> Self {
        Self {
            portion: Portion::new(revision, record.seed, Places::NONE),
            ..Self::join(fleet, record.into(), revision, Rules::ALL)
        }
    }

    /// Returns the identity of this fleet.
    #[must_use]
    pub const fn fleet(&self) -> FleetId {
        self.fleet
    }

    /// Returns the newest record that this fleet has.
    #[must_use]
    pub const fn record(&self) -> &WorldRecord {
        &self.news.record
    }

    /// Returns the message for other regions.
    #[must_use]
    pub const fn news(&self) -> &WorldNews {
        &self.news
    }

    /// Returns the part of the worldwide limits that this fleet may use.
    #[must_use]
    pub const fn portion(&self) -> &Portion {
        &self.portion
    }

    /// Returns this fleet's region; `None` if it was removed, or another fleet has its name.
    #[must_use]
    pub fn own(&self) -> Option<&Region> {
        self.record().region_of(self.fleet)
    }

    /// Returns true if this fleet is the source.
    #[must_use]
    pub fn is_source(&self) -> bool {
        self.record().source_fleet() == Some(self.fleet)
    }

    /// Returns true until [`Self::confirm`] has learned that the last lowered portion is enforced.
    #[must_use]
    pub const fn is_lowering(&self) -> bool {
        self.is_lowering
    }

    /// Returns the other regions of the record, and the removed ones that have not confirmed it.
    pub fn others(&self) -> impl Iterator<Item = &Region> {
        let leaving = self
            .news
            .former
            .values()
            .filter(|region| self.is_awaited(region));
        let all = self.record().regions.iter().chain(leaving);
        all.filter(|region| region.fleet != Some(self.fleet))
    }

    /// Returns the fleets with which this one exchanges loans, each with its per cent; none if it was removed.
    #[must_use]
    pub fn partners(&self) -> BTreeMap<FleetId, u32> {
        let regions = self.record().regions.iter();
        let joined = regions.filter_map(|region| Some((region.fleet?, region.places.percent())));
        joined
            .filter(|(fleet, _)| *fleet != self.fleet && self.own().is_some())
            .collect()
    }

    /// Returns the other regions that may still use places which the record gives to this one.
    pub fn awaited(&self) -> impl Iterator<Item = &Region> {
        self.others().filter(|region| self.is_awaited(region))
    }

    fn is_awaited(&self, region: &Region) -> bool {
        match region.fleet {
            Some(fleet) => !self.news.confirmations.contains_key(&fleet),
            // A competing record may have admitted it.
            None => region.founding_places != Places::NONE,
        }
    }

    /// Takes the news of another region, or a record that this fleet has made. News may be late or repeated.
    pub fn receive(&mut self, news: &WorldNews, now_ms: u64) {
        if news.record.seed != self.record().seed
            || news.record.position() < self.record().position()
        {
            return;
        }
        if news.record.position() > self.record().position() {
            self.accept(news.record.clone(), now_ms);
        }
        for (fleet, region) in &news.former {
            self.news
                .former
                .entry(*fleet)
                .or_insert_with(|| region.clone());
        }
        for (fleet, at_ms) in &news.confirmations {
            let known_ms = self.news.confirmations.entry(*fleet).or_default();
            *known_ms = *at_ms.max(known_ms);
        }
        // A repeated raise changes nothing, unless the clock of the host that made the first was ahead.
        if self.awaited().next().is_none() || self.rules.breaks(Mutation::RaiseUnconfirmed) {
            self.portion
                .raise(self.places(), self.raised_from_ms(now_ms));
        }
    }

    /// Confirms the record if that is possible. No host or gate of this fleet can still use an older portion than the
    /// one with the revision `enforced`.
    pub fn confirm(&mut self, enforced: u64, now_ms: u64) {
        self.is_lowering &= enforced < self.portion.revision;
        if self.news.confirmations.contains_key(&self.fleet) {
            return;
        }
        let at_ms = self.earliest_ms(now_ms);
        if self.portion.confined_since_ms(self.places()) > at_ms {
            // The clock of the host that stored the record was ahead. All regions would wait for that time.
            self.is_lowering |= self.portion.lower(self.places(), now_ms);
        }
        if !self.is_lowering || self.rules.breaks(Mutation::ConfirmBeforeEnforced) {
            self.news.confirmations.insert(self.fleet, at_ms);
        }
    }

    fn accept(&mut self, record: WorldRecord, now_ms: u64) {
        let mut before = mem::replace(&mut self.news, record.into());
        if self.rules.breaks(Mutation::StaleConfirmation) {
            self.news.confirmations.clone_from(&before.confirmations);
        }
        for (fleet, at_ms) in before.confirmations {
            if before.former.remove(&fleet).is_some()
                && !self.rules.breaks(Mutation::DepartureForgotten)
            {
                self.last_departure_ms = self.last_departure_ms.max(at_ms);
            }
        }
        let members = before
            .record
            .regions
            .into_iter()
            .filter_map(|region| Some((region.fleet?, region)));
        let record = &self.news.record;
        self.news.former = (before.former.into_iter().chain(members))
            .filter(|(fleet, _)| {
                record.region_of(*fleet).is_none() && !record.powered_off.contains(fleet)
            })
            .collect();
        if self.rules.breaks(Mutation::RemovedRegionIgnored) {
            self.news.former.clear();
        }
        self.is_lowering |= self.portion.lower(self.places(), now_ms);
    }

    /// Returns the places that the record gives to this fleet.
    fn places(&self) -> Places {
        self.own().map_or(Places::NONE, |region| region.places)
    }

    /// Returns the time from which no other region begins a window with places that the record gives to this fleet.
    fn raised_from_ms(&self, now_ms: u64) -> u64 {
        if self.rules.breaks(Mutation::RaiseBackdated) {
            return 0;
        }
        let confirmations = self.news.confirmations.values().copied();
        confirmations
            .filter(|_| !self.rules.breaks(Mutation::OtherClocksIgnored))
            .fold(self.earliest_ms(now_ms), u64::max)
    }

    /// Returns a time that no gate of this fleet has reached, and from which the fleets that have left use nothing.
    fn earliest_ms(&self, now_ms: u64) -> u64 {
        let skew_ms = if self.rules.breaks(Mutation::GateClocksIgnored) {
            0
        } else {
            millis(MAX_CLOCK_SKEW)
        };
        now_ms.saturating_add(skew_ms).max(self.last_departure_ms)
    }
}
