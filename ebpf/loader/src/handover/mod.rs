//! Replaces a data plane with another layout of maps, while packets arrive.
//!
//! No version needs to know the maps of another. The old layout's `install` program, which is pinned with it,
//! exports each bucket, and the new one imports it. Counters are words that can be added. Key lines, hot-key
//! entries and bans have the same form in every layout that has such a map. So any version can finish a handover
//! that another one began.
//!
//! Nothing that was spent is granted again: once the new program decides, the old buckets no longer change, and
//! a limit admits nothing until its bucket was transferred. What accrues meanwhile goes to the old bucket, so
//! only what exceeds a burst is lost.
//!
//! | killed after | state | next start |
//! | --- | --- | --- |
//! | [`Step::Prepared`], or earlier | the old layout, active; `next` | removes `next` and begins again |
//! | [`Step::Committed`] | both, the new one with `predecessor` | continues from here |
//! | [`Step::FirstLink`] | both programs in use; the new one admits nothing | replaces the others |
//! | [`Step::Links`] | the new program on all interfaces; limits admit nothing | transfers the buckets |
//! | [`Step::FirstBuckets`] | some buckets transferred | transfers those that are still closed |
//! | [`Step::Buckets`] | all buckets transferred; a key table of another size is closed | copies the key table |
//! | [`Step::Keys`] | as above | copies the table again |
//! | [`Step::Opened`] | all limits as before, but no counters | transfers the counters |
//! | [`Step::Counters`] | everything transferred | only cleans up |
//! | [`Step::Renamed`] | `predecessor` without a target; `former` | removes both |
//! | [`Step::Forgotten`] | `former` | removes it |
//!
//! An error is undone as long as no bucket was transferred. After that it leaves the same state as a kill.

mod buckets;
mod closed_buckets;
mod inherit;
mod predecessor;
mod rekey;
mod step;
mod transfer;

#[doc(hidden)]
pub use self::step::{Step, kill_after};
pub(crate) use self::{predecessor::Predecessor, transfer::resume};
