//! The rows of users: each user's first exposure, and the outcomes that the application reports.
//!
//! Gates collect [`Event`]s in [`Unsent`], and hand them to one copy of the [`Rows`] in [`Batch`]es. Copies exchange
//! [`Changes`], which may arrive twice and in any order. The judge gets the [`Sums`] of one copy.

mod events;
mod facts;
mod shard;
mod sums;
mod table;

pub use self::{
    events::{Batch, Event, MAX_UNMATCHED, Moment, Unsent, Values},
    facts::{Changes, Cursor, Exposure, Losses, SHARDS, Total},
    sums::{Sums, Users},
    table::{Intake, MAX_USERS, Rows, Step},
};
