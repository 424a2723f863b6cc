//! One request, from its head to the end of its answer. `decision` has the order of the steps.

pub(crate) mod answer;
mod authorize;
mod call;
mod cors;
pub(crate) mod decision;
pub(crate) mod explain;
mod forward;
pub(crate) mod head;
mod outcome;
mod prompt;
pub(crate) mod refusal;
mod release;
pub(crate) mod request;
mod respond;
mod slot;
pub(crate) mod state;
mod timeouts;
pub(crate) mod treatment;
pub(crate) mod unparsed;
mod upgrade;
mod usage;
