//! The throttle of one service at one gate.
//!
//! An adaptive limit bounds the requests in flight, and the others wait in a queue. During an overload
//! the queue is short, and the requests with the lowest [`Level`] are refused.
//!
//! | part | file | after |
//! | --- | --- | --- |
//! | limit | `limit.rs`, `base.rs`, `window.rs` | Netflix's Gradient2; slow start of TCP (RFC 5681) |
//! | overload | `overload.rs` | Maurer, "Fail at Scale" (ACM Queue, 2015) |
//! | levels | `level.rs` | Zhou et al., "Overload Control for Scaling WeChat Microservices" (SoCC 2018) |
//! | fairness | `usage.rs`, `queue.rs` | Zhang, "VirtualClock" (SIGCOMM 1990) |
//!
//! `departures.rs` and `ceiling.rs` deal with clients that leave, and `pauses.rs` with blocked workers.
//! A service with `slots` has no adaptive limit, and only the queue of `turns.rs`.

mod base;
mod ceiling;
mod departures;
mod level;
mod limit;
mod overload;
mod pauses;
mod queue;
mod request;
mod state;
mod turns;
mod usage;
mod window;

pub use level::Level;
pub use limit::{MAX_LIMIT, MIN_LIMIT};
pub use queue::{MAX_QUEUED, Ticket};
pub use request::{Completion, Ended, Reason, Request};
pub use state::{Arrival, Fleet, Status, Throttle};
pub use turns::Turns;
