//! The file in which a gate keeps marks and quotas.

pub(crate) mod alone;
mod format;
pub(crate) mod orphans;
pub(crate) mod store;
#[cfg(test)]
mod tests;
pub(crate) mod writer;
