//! One request, from its head to the end of its answer. `decision` has the order of the steps.

pub(super) mod answer;
mod authorize;
mod call;
mod cors;
pub(super) mod decision;
pub(super) mod explain;
mod forward;
pub(super) mod head;
pub(super) mod headers;
pub(super) mod hints;
mod outcome;
mod prompt;
pub(super) mod refusal;
pub(super) mod request;
mod respond;
mod slot;
pub(super) mod state;
pub(super) mod templates;
mod timeouts;
pub(super) mod treatment;
pub(super) mod unparsed;
mod upgrade;
