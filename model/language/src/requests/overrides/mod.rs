//! Overrides as operators write them.

mod catalog;
mod edit;
mod record;

pub use catalog::Catalog;
pub use edit::Edit;
