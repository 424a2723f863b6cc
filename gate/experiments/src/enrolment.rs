//! The experiments in which one request takes part.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, Hash},
    sync::Arc,
    time::Duration,
};

use foldhash::quality::FixedState;
use smallvec::SmallVec;
use weir_experiment::Outcome;
use weir_model::{experiment::Assigned, requests::Route};

use crate::{
    arms::{Arms, Condition},
    entrance::Entrance,
    live::Live,
};

/// The arms of a request. Without any it is an empty pointer, and each method is one test.
#[derive(Default)]
pub struct Enrolment(Option<Box<Enrolled>>);

#[derive(Default)]
struct Enrolled {
    arms: Arms,
    route: Option<Arc<Route>>,
    places: SmallVec<[Place; 1]>,
    /// True once the request has been counted as an error.
    has_failed: bool,
}

/// A request in one experiment.
struct Place {
    live: Arc<Live>,
    unit: Assigned,
    /// The hash of the unit and of what it asks for.
    request: u64,
    is_retry: bool,
}

impl Enrolment {
    /// Gives the request the limits and the route of its unit's arm.
    pub fn enter(&mut self, entrance: &Entrance, unit: Assigned) {
        self.join(&entrance.live, unit);
        let enrolled = self.0.get_or_insert_default();
        enrolled.arms = enrolled.arms.with(entrance.position, unit.arm);
        if let Some(route) = &entrance.routes[unit.arm] {
            enrolled.route = Some(route.clone());
        }
    }

    /// Lets the request count for a unit, once.
    #[inline]
    pub fn join(&mut self, live: &Arc<Live>, unit: Assigned) {
        let place = || Place {
            live: live.clone(),
            unit,
            request: unit.unit_hash,
            is_retry: false,
        };
        let is_same = |place: &Place| place.unit == unit && Arc::ptr_eq(&place.live, live);
        match &mut self.0 {
            Some(enrolled) if enrolled.places.iter().any(is_same) => {}
            Some(enrolled) => enrolled.places.push(place()),
            none => {
                *none = Some(Box::new(Enrolled {
                    places: SmallVec::from_buf([place()]),
                    ..Enrolled::default()
                }))
            }
        }
    }

    /// Returns true if the request is in an experiment.
    #[inline]
    pub const fn takes_part(&self) -> bool {
        self.0.is_some()
    }

    /// Returns true if the request's arms satisfy a condition.
    #[inline]
    pub fn meets(&self, condition: Condition) -> bool {
        match &self.0 {
            Some(enrolled) => condition.holds(enrolled.arms),
            None => !condition.is_inside,
        }
    }

    /// Returns the route as the request's arm has it, if that differs from the one in force.
    #[inline]
    pub fn route(&self) -> Option<&Arc<Route>> {
        self.0.as_ref()?.route.as_ref()
    }

    /// Returns the position of the request's arm in an experiment.
    #[inline]
    pub(crate) fn arm_in(&self, live: &Arc<Live>) -> Option<usize> {
        let mut places = self.0.as_ref()?.places.iter();
        places
            .find(|place| Arc::ptr_eq(&place.live, live))
            .map(|place| place.unit.arm)
    }

    /// Returns the name of the arm by the name of each experiment.
    pub fn names(&self) -> BTreeMap<String, String> {
        let places = self.0.iter().flat_map(|enrolled| &enrolled.places);
        let names = places.map(|Place { live, unit, .. }| {
            let experiment = &live.record.experiment;
            let arm = &experiment.arms[unit.arm];
            (experiment.name.clone(), arm.name.clone())
        });
        names.collect()
    }

    /// Exposes the units, and notes what the request asks for. It is a retry if the same has failed for its unit lately.
    pub fn set_target(&mut self, target: impl Hash) {
        let Some(enrolled) = &mut self.0 else { return };
        let target = FixedState::default().hash_one(target);
        for place in &mut enrolled.places {
            place.live.expose(place.unit);
            place.request = place.unit.unit_hash ^ target;
            place.is_retry = place.live.has_failed(place.request);
        }
    }

    /// Counts the request, with the time that it has waited. This adds `is_slow` and `is_retry` to
    /// `outcome`; a slow request is not good.
    pub fn count(&mut self, outcome: Outcome, waited: Duration) {
        let Some(enrolled) = &mut self.0 else { return };
        enrolled.has_failed = outcome.is_error;
        for place in &enrolled.places {
            let is_slow = waited > place.live.record.experiment.slow;
            let outcome = Outcome {
                is_slow,
                is_good: outcome.is_good && !is_slow,
                is_retry: place.is_retry,
                ..outcome
            };
            place.live.count(place.unit, place.request, outcome);
        }
    }

    /// Counts the error of a request whose answer has failed after its head.
    pub fn count_late_error(&mut self) {
        if let Some(enrolled) = self.0.as_mut().filter(|enrolled| !enrolled.has_failed) {
            enrolled.has_failed = true;
            for place in &enrolled.places {
                place.live.count_error(place.unit, place.request);
            }
        }
    }
}
