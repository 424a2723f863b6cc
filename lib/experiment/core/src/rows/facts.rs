//! The parts of rows that copies exchange.
//!
//! Of two exposures of a user the earlier one holds. Each copy adds outcomes only to totals with its own *origin*, so
//! of two such totals the larger one holds. These are a minimum register and a grow-only counter (Shapiro et al.,
//! "Conflict-free Replicated Data Types", 2011), and no repetition can count anything twice.

use alloc::{vec, vec::Vec};

use serde::{Deserialize, Serialize};

use super::events::{Moment, Values};

/// The number of parts of the rows, by the lowest bits of a user's hash. A part is compared and sent as a whole.
pub const SHARDS: usize = 4_096;

/// A user's first exposure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exposure {
    /// The hash of the user's name.
    pub user: u64,
    /// The position of the arm.
    pub arm: u8,
    /// The time.
    pub at: Moment,
}

/// The outcomes of a user that one copy has taken from its gates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Total {
    /// The hash of the user's name.
    pub user: u64,
    /// The random number of that copy.
    pub origin: u32,
    /// Their sums, each at most its cap.
    pub values: Values,
}

/// The numbers of events that were not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses {
    /// Outcomes of users who had not been exposed.
    pub never_exposed: u64,
    /// Outcomes after the user's window.
    pub late: u64,
    /// Events for which there was no room.
    pub dropped: u64,
}

impl Losses {
    pub(super) fn combined(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self {
            never_exposed: combine(self.never_exposed, other.never_exposed),
            late: combine(self.late, other.late),
            dropped: combine(self.dropped, other.dropped),
        }
    }
}

/// Facts that another copy may lack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The number of hashes, from the largest down, whose users are not kept.
    pub excluded: u64,
    /// First exposures.
    pub exposures: Vec<Exposure>,
    /// Totals. The exposure of each has been sent by now.
    pub totals: Vec<Total>,
    /// The losses of origins.
    pub losses: Vec<(u32, Losses)>,
}

/// The versions of one copy's facts that a receiver has. The default is none.
#[derive(Clone, Debug)]
pub struct Cursor {
    /// One for each shard.
    pub(super) shards: Vec<u32>,
    pub(super) losses: u64,
    /// The shard with which the next changes begin, so that none is starved.
    pub(super) next: usize,
}

impl Default for Cursor {
    fn default() -> Self {
        Self {
            shards: vec![0; SHARDS],
            losses: 0,
            next: 0,
        }
    }
}
