//! Limits from the files of a directory.

pub(super) mod directory;
mod document;
mod listing;
mod syntax;
pub(super) mod watch;
pub(super) mod yaml;

pub use directory::{Directory, Loaded};
