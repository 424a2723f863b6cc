//! The interfaces, and the hooks at which the programs run on them.

mod attach;
mod attachment;
mod coverage;
mod drivers;
mod hooked;
mod marks;
mod neighbours;
mod plan;
mod targets;
mod topology;
mod watch;

pub(crate) use self::{
    attach::{Attacher, check_removable},
    attachment::{Attachment, Place},
    coverage::Interface,
    targets::{Targets, interface_name},
};
pub use self::{
    coverage::{Condition, Coverage, InterfaceState},
    plan::{Plan, PlannedInterface, plan},
};
