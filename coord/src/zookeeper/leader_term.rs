//! The term that this node leads. Each write in it checks the version of `term`.

use tokio::sync::watch;
use weir_coord_core::record::TermRecord;
use weir_model::{NodeId, Term};

/// Checks only that the znode exists.
pub(crate) const ANY_VERSION: i32 = -1;

/// The term that this node took over. Another node may have replaced it since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderTerm {
    pub(super) term: Term,
    /// The version of `term` after this node's last write.
    pub(super) term_version: i32,
}

/// Updates the version of `term` after a read by `node`, which may lack the result of its own last
/// write. Every write in its term checks this version.
pub(super) fn note_version(
    leader_term: &watch::Sender<Option<LeaderTerm>>,
    node: NodeId,
    record: &TermRecord,
    version: i32,
) {
    leader_term.send_if_modified(|leader_term| match leader_term {
        Some(leader_term) if leader_term.term == record.term && record.leader == Some(node) => {
            let is_newer = version.wrapping_sub(leader_term.term_version) > 0;
            if is_newer {
                leader_term.term_version = version;
            }
            is_newer
        }
        _ => false,
    });
}
