//! The daemon's state for operators, the console and Prometheus. Nothing here changes that state.
//!
//! `replies` has the entry points. Most replies are made by the methods of a [`View`](view::View).

mod audit;
mod conditions;
mod explain;
mod gateway_metrics;
mod hot;
mod leader;
mod metrics;
mod overview;
mod replies;
mod sums;
mod traffic_replies;
mod unmatched;
mod view;

pub(super) use audit::audit;
pub(super) use metrics::TickTimes;
