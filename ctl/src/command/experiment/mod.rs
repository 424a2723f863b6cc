//! `weir experiment`, and `weir apply --to`.

mod commands;
mod plan;
pub(super) mod shown;

pub(super) use commands::{roll_out, run};
