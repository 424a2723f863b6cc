//! One server's part of the shared counters: its state and inputs (`state.rs`), and the path of a charge
//! (`charging.rs`).

mod changes;
mod charging;
mod ownership;
mod state;

pub use charging::Decision;
pub use state::{Engine, Statistics};
