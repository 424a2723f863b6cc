//! The versions of the `requests` document, API keys, and the records of experiments.
//!
//! Gates need no preparation for a new version, and no budget depends on it. So, unlike the limits
//! on packets, these change without a leader: each write is one transaction that checks the version
//! of the record which it replaces. The first write creates the directories.
//!
//! ZooKeeper may come back empty, or from an older copy. Each node then keeps its own copies, and stores them
//! again. The newest copy prevails, and reads for operators wait until ZooKeeper has it. A host that lacks that copy may
//! make a change first. Keys and experiments then keep both, and of two documents the later one stays.

mod changes;
mod copies;
mod documents;
mod edition;
mod either;
mod experiments;
mod keys;
mod lost_experiments;
mod mirror;
mod registrations;
mod results;
mod revision;
mod store;
mod trial;
mod world;

pub use documents::{RequestsState, StoredRequests};
pub use edition::{Edition, Mark};
pub use either::{DocumentKind, DocumentState};
pub use experiments::{Experiments, InForce};
pub use keys::KeySet;
pub use registrations::Registration;

pub use revision::Revision;
pub use store::RequestsStore;
pub use world::{StoredWorld, WorldStore};

pub(super) use copies::Copies;
pub(super) use keys::time_of_keys;
pub(super) use lost_experiments::catch_up;
pub(super) use store::{contended, if_present};
