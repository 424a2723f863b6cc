//! The file in which a gate keeps marks and quotas.

mod format;
pub(crate) mod keeper;
mod marks;
pub(crate) mod orphans;
pub(crate) mod store;
#[cfg(test)]
mod tests;
mod unlabelled;
pub(crate) mod writer;
