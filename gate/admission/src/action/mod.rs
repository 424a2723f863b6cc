//! The decision about an application's call.
//!
//! A call names an action, and takes the same step through its limits as a request on a route. A call with `hold`
//! gets a ticket, which stands for its hits until they are settled or cancelled.

mod call;
mod decision;
mod error;
mod fields;
mod preview;
mod rules;
mod settlement;

pub use self::{
    decision::CallDecision,
    error::{CallError, Quoted},
    fields::Field,
    preview::CallPreview,
};
