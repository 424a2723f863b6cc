//! Experiments in a gate: the arms of requests, and their counts.
//!
//! An [`Overlay`] is the requests document with the arms of all [`Live`] experiments laid over it. A
//! request on a route that an arm changes passes an `Entrance`, and its [`Enrolment`] then selects
//! its limits and its service, and counts its outcome. Other routes have no entrance.

mod arms;
mod enrolment;
mod entrance;
mod failures;
mod live;
mod overlay;

pub(crate) use self::{
    arms::{Condition, Scope},
    entrance::{Entrance, Moment},
};
pub use self::{enrolment::Enrolment, live::Live, overlay::Overlay};
