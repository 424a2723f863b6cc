//! The decision about an application's call.
//!
//! A call names an action, and takes the same step through its limits as a request on a route. A call with `hold`
//! gets a ticket, which stands for its hits until they are settled or cancelled.

mod call;
mod decision;
mod error;
mod fields;
mod limit_states;
mod preview;
mod reset;
mod rules;
mod settlement;
mod single;
mod stored;

pub use self::{
    decision::CallDecision,
    error::{CallError, Quoted},
    fields::{Field, WITH_LIMITS, may_leave_state},
    preview::CallPreview,
};
