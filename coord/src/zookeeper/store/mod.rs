//! The data that changes without a leader: the requests file, API keys, experiments and the record of the world.
//! [`Store`] is the handle, and gives a type for each kind of data.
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
mod experiments;
mod handle;
mod keys;
mod registrations;
mod requests;
mod world;
mod znode_state;

pub use documents::{DocumentKind, Documents, InForce};
pub use edition::{Edition, Mark};
pub use experiments::{Experiments, StoredExperiments};
pub use handle::Store;
pub use keys::{KeySet, Keys};
pub use registrations::{Registration, Registrations};
pub use requests::{RequestsRevisions, RequestsState, StoredRequests};
pub use world::{StoredWorld, WorldStore};
pub use znode_state::ZnodeState;

pub(super) use copies::Copies;
pub(super) use experiments::catch_up;
pub(super) use handle::{contended, if_present};
pub(super) use keys::time_of_keys;
