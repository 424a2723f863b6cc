//! The term that this node leads. Each write in it checks the version of `term`.

use tokio::sync::watch;
use weir_coord_core::record::TermRecord;
use weir_model::{NodeId, Term};
use zookeeper_client::{Error, MultiWriteResult, MultiWriter};

use super::{
    link::{Access, parse},
    outcome::Failure,
    path,
};

/// Checks only that the znode exists.
pub(crate) const ANY_VERSION: i32 = -1;

/// The term that this node took over. Another node may have replaced it since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderTerm {
    pub(super) term: Term,
    pub(super) leader: NodeId,
    /// The version of `term` after this node's last write.
    pub(super) term_version: i32,
}

impl LeaderTerm {
    /// Sends a transaction whose operation 0 checks that this term still lasts.
    ///
    /// A leader changes `term` once within its own term, to remove the former voters. A transaction that only this
    /// change has refused is sent again.
    pub(super) async fn write(
        self,
        access: &mut Access,
        operations: impl Fn(&mut MultiWriter<'_>) -> Result<(), Error>,
    ) -> Result<Vec<MultiWriteResult>, Failure> {
        let checked = |writer: &mut MultiWriter<'_>, version| {
            writer.add_check_version(path::TERM, version)?;
            operations(writer)
        };
        let written = (access.write(|writer| checked(writer, self.term_version))).await;
        if let Err(Failure::Refused {
            index: 0,
            reason: Error::BadVersion,
        }) = written
            && let Some(version) = self.newer_version(access).await
        {
            return access.write(|writer| checked(writer, version)).await;
        }
        written
    }

    /// Returns the version of `term`, if it has changed within this term.
    async fn newer_version(self, access: &mut Access) -> Option<i32> {
        let read = access.read_latest(|client| async move { client.get_data(path::TERM).await });
        let (data, stat) = read.await.ok()?;
        let record = parse(&data).ok()?;
        self.is_continued_by(&record, stat.version)
            .then_some(stat.version)
    }

    /// Returns true for a later record of this term.
    fn is_continued_by(self, record: &TermRecord, version: i32) -> bool {
        self.is_named_in(record) && version.wrapping_sub(self.term_version) > 0
    }

    /// Returns true if a record has this term and its leader.
    pub(super) fn is_named_in(self, record: &TermRecord) -> bool {
        record.term == self.term && record.leader == Some(self.leader)
    }
}

/// Updates the version of `term` after a read, since this node may lack the result of its own last
/// write. Every write in its term checks this version.
pub(super) fn note_version(
    leader_term: &watch::Sender<Option<LeaderTerm>>,
    record: &TermRecord,
    version: i32,
) {
    leader_term.send_if_modified(|leader_term| match leader_term {
        Some(leader_term) if leader_term.is_continued_by(record, version) => {
            leader_term.term_version = version;
            true
        }
        _ => false,
    });
}
