//! The versions of the `requests` document, API keys, and the records of experiments.
//!
//! Gates need no preparation for a new version, and no budget depends on it. So, unlike the limits
//! on packets, these change without a leader: each write is one transaction that checks the version
//! of the record which it replaces. The first write creates the directories, and older nodes never
//! read them.

mod changes;
mod documents;
mod experiments;
mod keys;
mod mirror;
mod results;
mod store;
mod trial;

pub use documents::{RequestsState, StoredRequests};
pub use experiments::{Experiments, InForce};
pub use results::ResultPart;
pub use store::RequestsStore;
