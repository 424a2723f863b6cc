//! The file in which a gate of a fleet keeps marks and quotas.

mod format;
pub(crate) mod orphans;
pub(crate) mod store;
#[cfg(test)]
mod tests;
pub(crate) mod writer;
