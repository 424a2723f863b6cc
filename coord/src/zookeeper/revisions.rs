//! The one interface to the revisions of both documents. Their [rules](weir_coord_core::revision) are the same, but
//! the packet limits need the leader's fence and a phase of preparation, and the requests file needs neither.

use weir_coord_core::revision::DocumentState;
use weir_model::PolicyVersion;

use super::{
    origin::Author,
    policy::{PolicyEntry, PolicyError, Publication},
    store::DocumentKind,
};

/// The stored revisions of one document. After an error of a write, [`PolicyError`] tells if anything was changed.
pub trait Revisions: Sync {
    /// The document.
    const KIND: DocumentKind;

    /// Returns the state, after all earlier writes.
    fn state(&self) -> impl Future<Output = Result<DocumentState, PolicyError>> + Send;

    /// Returns the text of a revision; that of revision 0 has no limits.
    fn text(
        &self,
        version: PolicyVersion,
    ) -> impl Future<Output = Result<String, PolicyError>> + Send;

    /// Stores a revision, and returns its number. Packet limits come into force once hosts have prepared them.
    fn publish(
        &self,
        publication: Publication,
    ) -> impl Future<Output = Result<PolicyVersion, PolicyError>> + Send;

    /// Keeps the revision on trial, unless `version` names another one. Records its confirmer, and returns its number.
    fn confirm(
        &self,
        version: Option<PolicyVersion>,
        by: Option<Author>,
    ) -> impl Future<Output = Result<PolicyVersion, PolicyError>> + Send;

    /// Returns the last [`HISTORY_MAX`](super::HISTORY_MAX) revisions, latest first.
    fn history(&self) -> impl Future<Output = Result<Vec<PolicyEntry>, PolicyError>> + Send;
}
