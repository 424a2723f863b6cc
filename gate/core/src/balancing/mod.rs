//! The choice of an endpoint: weights, sticky clients, health, ejection, slow start, and the budget for retries.
//!
//! All cores share this state without a lock. Times are durations since any fixed start.

mod budget;
mod choice;
mod health;
mod rendezvous;

pub use budget::RetryBudget;
pub use choice::{Candidate, Choice};
pub use health::{EJECTION_TIME, EndpointHealth, Health, SLOW_START, record_answer};
