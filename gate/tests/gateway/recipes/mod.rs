//! The files of `docs/recipes.md` and `docs/migration.md`, and the claims that those pages make about them.

mod crawlers;
mod login;
mod migration;
mod model;
mod plans;
pub(super) mod site;
