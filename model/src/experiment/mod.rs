//! Experiments: arms that change limits or routes for some users, and the assignment of users to arms.
//!
//! An [`Experiment`] is the content of an experiment file. Starting it makes a [`Record`], which the fleet
//! stores and every host reads. The record and the unit determine the arm, so no host asks another.

mod admission;
pub(crate) mod assignment;
mod definition;
mod edit;
mod metric;
mod record;
mod summary;

pub use admission::{MAX_FINISHED, Start};
pub use assignment::{Assigned, Assignment, GROUPS, SLOTS, Seeds, arm_ranges, text_slot};
pub use definition::{ADDRESS_KEY, Arm, Decide, DescriptorRate, Experiment, Guard, MAX_ARMS, Unit};
pub use edit::{Edit, Keys, Section};
pub use metric::Metric;
pub use record::{End, ExperimentId, LEVEL, MAX_LIVE, Phase, Record};
pub use summary::{ArmSummary, Summary};
