//! Overrides as operators write them, and the checks of overrides and API keys against a document.

mod catalog;
mod edit;
mod import;
mod mismatches;
mod record;

pub use catalog::Catalog;
pub use edit::Edit;
