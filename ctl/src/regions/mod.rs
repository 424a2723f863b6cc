//! The regions of a world, as parts of several commands.

mod asking;
mod spread;

pub(crate) use asking::{ask_each, members, survey};
pub(crate) use spread::Spread;
