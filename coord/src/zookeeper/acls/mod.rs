//! The ACLs of existing znodes. The leader corrects them, and any node audits them for `weir status`.
//!
//! The servers decide how a password is hashed, so no node computes an entry. Each registration has the entries of its
//! daemon's credentials, and the right ACL consists of the entries that all registrations have.

mod audit;
mod correction;
mod members;
mod tree;

pub(super) use audit::Auditor;
pub use audit::{Audit, Findings};
pub(super) use correction::keep_closed;
pub(crate) use tree::have_same_entries;
