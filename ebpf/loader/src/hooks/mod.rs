//! The interfaces, and the hooks at which the programs run on them.

mod attach;
mod coverage;
mod drivers;
pub(crate) mod groups;
mod hooked;
mod marks;
mod neighbours;
mod plan;
mod sightings;
mod targets;
mod topology;
mod watch;

pub(crate) use self::{
    attach::{Attacher, check_removable},
    coverage::Interface,
    marks::mark_ipsec,
    sightings::Sightings,
    targets::{Targets, name_or_index},
};
pub use self::{
    coverage::{Condition, Coverage, InterfaceState},
    groups::{abandoned_interfaces, group_of_owner, present_group},
    plan::{Plan, PlannedInterface, plan},
};
