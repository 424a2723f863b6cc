//! Experiments in a gate: the arms of requests, and their counts.
//!
//! An [`Overlay`] is the requests document with the arms of all [`Live`] experiments laid over it. A
//! request on a route that an arm changes passes an `Entrance`, and its [`Enrolment`] then selects
//! its limits and its service, and counts its outcome. Other routes have no entrance.
//!
//! `flags` gives each user the values of their arms. Exposures and outcomes leave through the `outbox`: to the node, or
//! to the judge of a gate alone.
#![forbid(unsafe_code)]

mod arms;
mod enrolment;
mod entrance;
mod failures;
mod flags;
mod live;
mod outbox;
mod overlay;
mod spool;
mod users;

pub use self::{
    arms::{Condition, Scope},
    entrance::{Entrance, Moment},
    flags::{Evaluation, FlagArms, Flags},
    outbox::{FLUSH_PERIOD, Outbox, SPOOL_DIRECTORY},
    spool::{Spool, if_present},
};
pub use self::{enrolment::Enrolment, live::Live, overlay::Overlay};
