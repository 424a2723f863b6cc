//! The keys of `[[service]]`.
