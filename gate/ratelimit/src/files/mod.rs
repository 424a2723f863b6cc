//! Limits from the files of a directory.

pub(crate) mod directory;
mod document;
mod listing;
mod syntax;
pub(crate) mod watch;
pub(crate) mod yaml;

pub use directory::{Directory, Loaded};
