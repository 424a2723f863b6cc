//! Faults between regions, and the operators' changes. Unlike `weir apply`, these also go ahead during a cut.

use weir_coord_core::regions::{RegionState, records};
use weir_model::{
    PolicyVersion,
    regions::{MIN_REGIONS, Places, Region},
};

use super::{
    Regions,
    files::{NAMES, file, fleet_id},
};
use crate::{mutation::Defect, rng::Rng};

/// The smallest portion, which still has a packet of each limit's burst.
const MIN_PERCENT: u32 = 10;
/// Maximum length of a cut, and of a region's loss of power.
const MAX_FAULT_MS: u64 = 8_000;

/// Returns portions for these regions, and 0 for the others.
pub(super) fn random_percents(members: &[usize], rng: &mut Rng) -> [u32; NAMES.len()] {
    let mut percents = [0; NAMES.len()];
    members
        .iter()
        .for_each(|&region| percents[region] = MIN_PERCENT);
    while let rest @ 1.. = Places::COUNT - percents.iter().sum::<u32>() {
        percents[members[rng.index(members.len())]] += 1 + rng.below(rest.into()) as u32;
    }
    percents
}

impl Regions {
    /// Draws the faults and changes of one tick.
    pub(super) fn disturb(&mut self) {
        let living = Vec::from_iter(self.living());
        let region = living[self.rng.index(living.len())];
        if self.settings.faults && self.rng.one_in(100) {
            self.inject_fault(region);
        }
        self.change_requests();
        let is_source = self.state(region).is_source();
        if self.rng.one_in(if is_source { 25 } else { 200 }) {
            self.apply_random_file(region);
        }
        if is_source && self.settings.policies && self.rng.one_in(60) {
            let source = self.fleets[region].region_mut();
            source.numbers = PolicyVersion(source.numbers.0 + 1).min(source.whole.last());
        }
    }

    fn inject_fault(&mut self, region: usize) {
        let others = Vec::from_iter(self.living().filter(|other| *other != region));
        let other = others[self.rng.index(others.len())];
        let duration = self.rng.up_to_ms(MAX_FAULT_MS);
        let both_ways = |&other: &usize| [(region, other), (other, region)];
        let directions = match self.rng.below(12) {
            0..=3 => others.iter().flat_map(both_ways).collect(),
            4..=6 => both_ways(&other).to_vec(),
            7..=9 => vec![(region, other)],
            10 if self.lost.is_none() && others.len() >= MIN_REGIONS => {
                return self.lose(region);
            }
            _ => {
                return (0..self.settings.nodes)
                    .for_each(|host| self.fleets[region].kill(host, true, duration));
            }
        };
        self.fleets[region]
            .note(|| format!("cut between regions for {duration:?}: {directions:?}"));
        self.tally.cuts_between_regions += 1;
        for (from, to) in directions {
            self.links.cut(from, to, self.now + duration);
        }
    }

    pub(super) fn lose(&mut self, region: usize) {
        self.fleets[region].note(|| "the region is gone for good".to_owned());
        self.tally.lost_regions += 1;
        self.lost = Some(region);
    }

    /// Applies a file with new portions for all living regions, or for all but one.
    pub(super) fn apply_random_file(&mut self, source: usize) {
        let mut members = Vec::from_iter(self.living());
        if members.len() > MIN_REGIONS && self.rng.one_in(3) {
            let removed = members[self.rng.index(members.len())];
            members.retain(|&region| region == source || region != removed);
        }
        let percents = random_percents(&members, &mut self.rng);
        self.apply(source, &percents);
    }

    /// Applies a file in a member that has a leader, which becomes the source. Regions that the file adds join at once.
    pub(super) fn apply(&mut self, source: usize, percents: &[u32]) {
        let Some(host) = self
            .leader(source)
            .filter(|_| self.state(source).own().is_some())
        else {
            return;
        };
        let gone = self.lost.map(|lost| Region {
            name: NAMES[lost].to_owned(),
            nodes: Vec::new(),
            fleet: Some(fleet_id(lost)),
            places: Places::NONE,
            founding_places: Places::NONE,
        });
        let before = self.fleets[source].region().state.record();
        let record = records::revised(
            before,
            &file(source, percents),
            &Vec::from_iter(&gone),
            self.rng.below(u64::MAX),
        );
        let is_added =
            |region: &usize| percents[*region] > 0 && record.region_of(fleet_id(*region)).is_none();
        let added = Vec::from_iter(self.living().filter(is_added));
        self.tally.changes_of_portions += 1;
        self.tally.changes_of_source += record.era - before.era;
        self.tally.changes_of_members +=
            u64::from(!added.is_empty() || record.regions.len() < before.regions.len());
        self.fleets[source].note(|| {
            format!(
                "{host}: makes the record {:?} with {percents:?}",
                record.position()
            )
        });
        self.fleets[source].store_news(host, &record.into());
        for region in added {
            let nonce = self.rng.below(u64::MAX);
            let record = records::joined(
                self.state(source).record(),
                NAMES[region],
                fleet_id(region),
                nonce,
            );
            self.fleets[source].store_news(host, &record.into());
            self.join(region, source);
        }
    }

    /// Gives a fleet the state of a new member. One that has missed its removal follows the news instead.
    fn join(&mut self, region: usize, source: usize) {
        let news = self.state(source).news().clone();
        let state = &mut self.fleets[region].region_mut().state;
        if state.own().is_none() && state.record().position() < news.record.position() {
            *state = RegionState::join(
                fleet_id(region),
                news,
                state.portion().revision + 1,
                Defect::rules(self.settings.broken),
            );
        }
    }
}
