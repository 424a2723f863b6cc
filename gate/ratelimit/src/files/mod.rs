//! Limits from the files of a directory.

pub(crate) mod directory;
mod document;
pub(crate) mod listing;
mod syntax;
pub(crate) mod yaml;

pub use directory::{Directory, Loaded};
