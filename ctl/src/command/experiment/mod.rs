//! `weir experiment`, and `weir apply --to`.

mod commands;
mod shown;

pub(super) use commands::{roll_out, run};
pub(super) use shown::described;
