//! The choice of an endpoint: health, ejection, slow start, and the budget for retries.
//!
//! All cores share this state without a lock. Times are durations since any fixed start.

mod budget;
mod choice;
mod health;

pub use budget::RetryBudget;
pub use choice::choose;
pub use health::{EJECTION_TIME, Health, SLOW_START, Standing, record_answer};
