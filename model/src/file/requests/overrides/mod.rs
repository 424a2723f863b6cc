//! Overrides as operators write them, and as they are stored.

mod catalog;
mod edit;
mod record;

pub use catalog::Catalog;
pub use edit::Edit;
