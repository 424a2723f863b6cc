//! The states of one region, and the steps between them.

use std::collections::HashMap;

use weir_coord_core::{
    regions::{RegionState, records},
    rules::Rules,
};
use weir_model::{
    health::MAX_CLOCK_SKEW,
    regions::{Places, WorldNews},
    time::millis,
};
use weir_sim::regions::files::{NAMES, file, fleet_id};

use super::cases::REGIONS;
use crate::fingerprint::{ByFingerprint, Numbered, fingerprint};

/// The lead of each leader's clock, in steps. Rule 25 needs no bound on the difference between regions.
const LEADS: [u64; REGIONS] = [0, 0, 1];
/// The number of windows. One begins in the middle of each step, and no clock reaches the last.
pub(super) const WINDOWS: usize = 4;

/// The places that the hosts of a region may use.
#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Usage {
    pub(super) now: Places,
    /// A window that has begun keeps all places that it ever had, since their tokens may be spent.
    pub(super) windows: [Places; WINDOWS],
}

#[derive(Clone, Default, Hash)]
pub(super) struct Region {
    index: usize,
    /// The state and the number of its news; `None` until the fleet joins.
    pub(super) state: Option<(RegionState, usize)>,
    /// While the region is lowering its portion, the revision of the oldest one in use.
    enforced: u64,
    pub(super) usage: Usage,
}

/// An input of a region. News are given by number.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Input {
    Apply([u32; REGIONS]),
    Admit(usize),
    /// News arrive. A fleet outside the world joins with the first that admit it.
    Receive(usize),
    /// The last host gives up its older portions.
    Enforce,
    Confirm,
}

/// All states of regions and all news so far.
pub(super) struct Regions {
    rules: Rules,
    states: Numbered<Region>,
    news: Numbered<WorldNews>,
    steps: HashMap<(usize, Input, u64), usize, ByFingerprint>,
}

impl Regions {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            rules,
            states: Numbered::new(),
            news: Numbered::new(),
            steps: HashMap::default(),
        }
    }

    pub(super) fn at(&self, number: usize) -> &Region {
        &self.states.values[number]
    }

    /// Returns the state of a fleet outside the world.
    pub(super) fn outside(&mut self, index: usize) -> usize {
        let region = Region {
            index,
            ..Region::default()
        };
        self.states.number(fingerprint(&region), region)
    }

    pub(super) fn number_news(&mut self, news: WorldNews) -> usize {
        self.news.number(fingerprint(&news), news)
    }

    /// Returns the state after an input, at a time in steps.
    pub(super) fn after(&mut self, number: usize, input: Input, time: u64) -> usize {
        if let Some(&next) = self.steps.get(&(number, input, time)) {
            return next;
        }
        let next = self
            .step(self.at(number).clone(), input, time)
            .map_or(number, |region| {
                self.states.number(fingerprint(&region), region)
            });
        self.steps.insert((number, input, time), next);
        next
    }

    fn step(&mut self, mut region: Region, input: Input, time: u64) -> Option<Region> {
        let step_ms = millis(MAX_CLOCK_SKEW);
        let clock = time + LEADS[region.index];
        let now_ms = clock * step_ms;
        let nonce = region.index as u64;
        let mut state = region
            .state
            .take()
            .map(|(state, _)| state)
            .or_else(|| self.join(region.index, input))?;
        match input {
            Input::Apply(percents) => {
                let record =
                    records::revised(state.record(), &file(region.index, &percents), &[], nonce);
                state.receive(&record.into(), now_ms);
            }
            Input::Admit(other) => {
                let record = records::joined(state.record(), NAMES[other], fleet_id(other), nonce);
                state.receive(&record.into(), now_ms);
            }
            Input::Receive(news) => state.receive(&self.news.values[news], now_ms),
            Input::Enforce => {
                region.enforced = state.portion().revision;
                region.usage.now = Places::NONE;
                // A gate's clock may be one step ahead of its leader's.
                region.usage.windows[clock as usize + 1..].fill(Places::NONE);
            }
            Input::Confirm => state.confirm(region.enforced, now_ms),
        }
        if !state.is_lowering() {
            region.enforced = 0;
        }
        region.usage.now = region.usage.now | state.portion().places;
        for (places, window) in region.usage.windows.iter_mut().zip(0..) {
            *places = *places | state.portion().for_window(window * step_ms + step_ms / 2);
        }
        let news = self.number_news(state.news().clone());
        region.state = Some((state, news));
        Some(region)
    }

    fn join(&self, index: usize, input: Input) -> Option<RegionState> {
        let Input::Receive(news) = input else {
            return None;
        };
        let news = &self.news.values[news];
        let fleet = fleet_id(index);
        let is_admitted =
            news.record.region_of(fleet).is_some() || news.former.contains_key(&fleet);
        is_admitted.then(|| RegionState::join(fleet, news.clone(), 1, self.rules))
    }
}
