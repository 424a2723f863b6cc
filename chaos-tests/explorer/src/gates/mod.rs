//! The scope `hand-over`: one row of the partition table, three gates and two leaders. Invariant G1: one owner.
//!
//! Gates are engines of `weir-gate-core`, and leaders are the partition tables of `weir-coord-core`. Votes are left
//! out, since the other scopes check them: a commit is one step, and none follows the next take-over.

mod engines;
mod search;
mod world;

pub use search::explore_hand_over;
pub use world::HandOverScope;
