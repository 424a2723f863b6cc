//! Experiments: arms that change limits, routes or flags for some users, and the assignment of users to arms.
//!
//! An [`Experiment`] is the content of an experiment file. Starting it makes a [`Record`], which the fleet
//! stores and every host reads. The record and the unit determine the arm, so no host asks another.

mod admission;
mod definition;
mod edit;
mod listed;
mod metric;
mod record;
mod summary;

pub use crate::policy::assignment::{
    Assigned, Assignment, GROUPS, SLOTS, Salts, Seeds, arm_ranges, mix, text_slot,
};
pub use admission::{MAX_FINISHED, Start};
pub use definition::{ADDRESS_KEY, Arm, Decide, DescriptorRate, Experiment, Guard, MAX_ARMS, Unit};
pub use edit::{Edit, Keys, Section};
pub use listed::{ListedUsers, Listing, user_identity};
pub use metric::{MAX_NAME_BYTES, MAX_OWN_METRICS, Metric, OwnMetric};
pub use record::{End, ExperimentId, MAX_LIVE, Phase, Record, ResultPart};
pub use summary::{ArmSummary, Summary};
