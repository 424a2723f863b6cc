//! The files of `docs/guides/recipes.md` and `docs/guides/migration.md`, and the claims that those pages make about them.

mod crawlers;
mod login;
mod migration;
mod model;
mod plans;
pub(super) mod site;
