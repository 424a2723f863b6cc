//! The language of experiment files, and the documents that arms enforce.
//!
//! `root`, `arm`, `users` and `metrics` read a file, and `rollout` makes the same [`Experiment`](weir_model::experiment::Experiment)
//! from the differences between two documents. An arm replaces whole entries of an `outline`. The result
//! is checked like any other document, and then by the rules in `splittable`.

mod arm;
mod documents;
mod metrics;
mod outline;
mod rollout;
mod root;
mod splittable;
mod users;

pub use arm::no_such;
pub use documents::{Comparability, Documents, edited_requests, with_arms};
pub use rollout::rollout;
pub use root::{LENGTHS, check, is_experiment_file, length, share};
