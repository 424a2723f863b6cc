//! Tests of counting, routing, balancing and throttling.

mod counting;
mod proxy;
mod throttle;
