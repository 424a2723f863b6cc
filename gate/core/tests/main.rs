//! Tests of counting, balancing and throttling.

mod balancing;
mod counting;
mod throttle;
