//! Evaluation of a run from the receivers' counts, without I/O.
//!
//! It shares no code with the limiter or the allocator, so it cannot repeat their mistakes.

mod bucket;
mod convergence;
mod possible;
mod requests;
mod utilisation;

pub(crate) use bucket::{Budget, over_admission};
pub(crate) use convergence::{Shift, convergence_ticks, recovery_bins, shift_seen};
pub(crate) use possible::{possible_by_host, possible_without_burst};
pub(crate) use requests::{above_quota, above_rate};
pub(crate) use utilisation::{Utilised, utilisation};
pub(crate) use weir_reference::fairness::{jain_index, max_min};
