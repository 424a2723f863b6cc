//! One server's part of the shared counters: its state and inputs (`state.rs`), the path of a charge
//! (`charging.rs`), and decisions without an owner (`fallback.rs`). Without a leader it also receives copies
//! (`copying.rs`), and notes changes for its file (`changes.rs`). Threads decide in detached partitions (`detached.rs`).

mod changes;
mod charging;
mod copying;
mod detached;
mod fallback;
mod ownership;
mod state;

pub use charging::Decision;
pub use detached::{Detached, Scope};
pub use state::{Engine, Statistics};
