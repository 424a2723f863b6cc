//! The sums of the rows whose window has closed, by arm and group.

use alloc::{vec, vec::Vec};

use serde::{Deserialize, Serialize};
use weir_model::experiment::{GROUPS, MAX_OWN_METRICS, OwnMetric};

use super::{events::Values, facts::Losses};

/// The input of one look at the metrics of an application. Methods panic if an arm does not exist.
#[derive(Clone, Debug, PartialEq)]
pub struct Sums {
    arms: Vec<[Group; GROUPS]>,
    /// The number of users of each arm whose window is open.
    pub(super) in_window: Vec<u64>,
    pub(super) losses: Losses,
    /// The part of all users that has rows.
    pub(super) sampled_share: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Group {
    users: u64,
    values: [u64; MAX_OWN_METRICS],
}

impl Sums {
    /// Creates sums without users.
    #[must_use]
    pub fn new(arms: usize) -> Self {
        Self {
            arms: vec![[Group::default(); GROUPS]; arms],
            in_window: vec![0; arms],
            losses: Losses::default(),
            sampled_share: 1.0,
        }
    }

    /// Adds a user whose window has closed.
    #[inline]
    pub fn add(&mut self, arm: usize, user: u64, values: Values) {
        let group = &mut self.arms[arm][user as usize % GROUPS];
        group.users += 1;
        for (sum, value) in group.values.iter_mut().zip(values) {
            *sum += u64::from(value);
        }
    }

    /// Returns the numbers of users.
    #[must_use]
    pub fn users(&self) -> Users {
        let compared = self
            .arms
            .iter()
            .map(|groups| groups.iter().map(|group| group.users).sum());
        Users {
            compared: compared.collect(),
            in_window: self.in_window.clone(),
            sampled_share: self.sampled_share,
            missing: 0,
            losses: self.losses,
        }
    }

    /// Returns the number of users in each group of an arm.
    pub(crate) fn sizes(&self, arm: usize) -> [f64; GROUPS] {
        self.arms[arm].each_ref().map(|group| group.users as f64)
    }

    /// Returns the sum of a metric in each group of an arm, in caps.
    #[must_use]
    pub fn values(&self, arm: usize, metric: usize) -> [f64; GROUPS] {
        self.arms[arm]
            .each_ref()
            .map(|group| group.values[metric] as f64 / f64::from(OwnMetric::FULL))
    }
}

/// The users who have rows. Lists have a number for each arm, including the first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Users {
    /// The users whose window has closed.
    pub compared: Vec<u64>,
    /// The other exposed users.
    pub in_window: Vec<u64>,
    /// The part of all exposed users that these are.
    pub sampled_share: f64,
    /// The estimated number of exposed users whose rows are lost; 0 if they are too few to tell.
    #[serde(default)]
    pub missing: u64,
    /// The events that were not counted.
    #[serde(flatten)]
    pub losses: Losses,
}
