//! Brings one of this region's documents to the source's edition, with the commands of an operator.

use std::time::Duration;

use tokio::sync::oneshot;
use tonic::Status;
use weir_coord::zookeeper::{DocumentKind, Edition, Mark, Revisions as _};
use weir_model::{PolicyVersion, time::millis};
use weir_proto::{
    admin::v1,
    regions::v1::{CopiedAuthor, CopiedDocument, Deviation},
};

use super::receiving::Offer;
use crate::{
    regions::editions::Document,
    requests::{LocalCopy, status},
    rpc::{DaemonRequest, Reply, RequestSender, ask, author, versions::trial_time},
};

/// Maximum number of steps to an edition: the end of an earlier trial, the new version, and a look at the result.
const MAX_STEPS: usize = 3;
/// The author of a version that has none at the source, such as the end of an unconfirmed trial.
const AUTHOR: &str = "weir regions";

/// The ways to this fleet's two documents.
#[derive(Clone, Debug)]
pub(super) struct Files {
    pub(super) copy: LocalCopy,
    pub(super) daemon: RequestSender,
}

/// The next step towards an edition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Done,
    Apply,
    Confirm,
    /// End a trial of another text, by a return to this version.
    RollBack(PolicyVersion),
}

/// `copied` is the last edition that this region has taken.
fn next_step(own: &Document, copied: &Edition, offered: &Edition) -> Step {
    let is_new = (copied.number(), copied.mark.digest) != (offered.number(), offered.mark.digest);
    let has_text = own.digest == offered.mark.digest;
    let is_missing = !has_text && own.state.version.0 <= copied.mark.revision;
    let is_confirmed = copied.mark.is_on_trial && !offered.mark.is_on_trial;
    if !(is_new || is_missing || is_confirmed && deviation(own, copied) != Deviation::OwnFile) {
        return Step::Done;
    }
    match own.state.trial {
        trial if has_text && trial.is_some() == offered.mark.is_on_trial => Step::Done,
        Some(_) if has_text => Step::Confirm,
        Some(trial) => Step::RollBack(trial.fallback),
        None => Step::Apply,
    }
}

/// Returns the reason why this region has replaced the edition that it took last.
pub(super) fn deviation(own: &Document, copied: &Edition) -> Deviation {
    let origin = &own.origin;
    let is_automatic =
        origin.author.is_none() && (origin.restores.is_some() || origin.is_recovered);
    let is_replaced =
        own.digest != copied.mark.digest && own.state.version.0 > copied.mark.revision;
    if copied.number() == 0 || !is_replaced {
        Deviation::None
    } else if copied.mark.is_on_trial && is_automatic {
        Deviation::Undone
    } else {
        Deviation::OwnFile
    }
}

impl Files {
    /// Takes an offer, and returns its mark in this fleet; `None` if its trial is about to end.
    pub(super) async fn store(
        &self,
        kind: DocumentKind,
        copied: &Edition,
        offer: &Offer,
        file: &CopiedDocument,
    ) -> Result<Option<Mark>, Status> {
        let mark = offer.edition.mark;
        for _ in 0..MAX_STEPS {
            let own = self.copy.editions().document(kind).await.map_err(status)?;
            if own.state.is_being_replaced() {
                break;
            }
            match next_step(&own, copied, &offer.edition) {
                Step::Done if own.digest == mark.digest => {
                    return Ok(Some(Mark {
                        revision: own.state.version.0,
                        ..mark
                    }));
                }
                Step::Done => {
                    return Ok(Some(Mark {
                        revision: copied.mark.revision,
                        ..mark
                    }));
                }
                Step::Confirm => self.confirm(&own, file).await?,
                Step::RollBack(version) => self.roll_back(kind, version, file).await?,
                Step::Apply => {
                    let left_ms = file
                        .confirm_within_ms
                        .unwrap_or(0)
                        .saturating_sub(millis(offer.received_at.elapsed()));
                    let Ok(trial) = trial_time(mark.is_on_trial.then_some(left_ms)) else {
                        return Ok(None);
                    };
                    self.apply(&own, file, trial).await?;
                }
            }
        }
        Err(Status::unavailable("another revision is coming into force"))
    }

    /// Returns the rest of a document's trial. The stored time is updated only ten times during a trial.
    pub(super) async fn trial_left_ms(&self, document: &Document) -> Result<Option<u64>, Status> {
        let Some(trial) = document.state.trial else {
            return Ok(None);
        };
        let history = match document.kind {
            DocumentKind::Limits => self.ask(DaemonRequest::History).await?,
            DocumentKind::Requests => self.copy.history().await?,
        };
        let entry = history
            .versions
            .iter()
            .find(|entry| entry.version == trial.version.0);
        Ok(entry
            .and_then(|entry| entry.confirm_within_ms)
            .or(Some(trial.left_ms)))
    }

    async fn apply(
        &self,
        own: &Document,
        file: &CopiedDocument,
        trial: Option<Duration>,
    ) -> Result<(), Status> {
        let request = v1::ApplyRequest {
            document: file.text.clone(),
            dry_run: false,
            is_stored: true,
            // The source has decided about the losses.
            force: true,
            expected_version: Some(own.state.version.0),
            confirm_within_ms: trial.map(millis),
            author: Some(author_of(file.author.as_ref())),
        };
        match own.kind {
            DocumentKind::Limits => self
                .ask(|reply_to| DaemonRequest::Apply(request, reply_to))
                .await
                .map(drop),
            DocumentKind::Requests => self.copy.apply(request).await.map(drop),
        }
    }

    async fn confirm(&self, own: &Document, file: &CopiedDocument) -> Result<(), Status> {
        let version = own.state.version;
        let by = author_of(file.confirmed_by.as_ref().or(file.author.as_ref()));
        match own.kind {
            DocumentKind::Limits => {
                let request = v1::ConfirmRequest {
                    version: Some(version.0),
                    author: Some(by),
                };
                self.ask(|reply_to| DaemonRequest::Confirm(request, reply_to))
                    .await
                    .map(drop)
            }
            DocumentKind::Requests => {
                let revisions = self.copy.store().requests();
                let confirmed = revisions.confirm(Some(version), author::from_proto(by));
                confirmed.await.map(drop).map_err(status)
            }
        }
    }

    async fn roll_back(
        &self,
        kind: DocumentKind,
        version: PolicyVersion,
        file: &CopiedDocument,
    ) -> Result<(), Status> {
        let request = v1::RollbackRequest {
            version: Some(version.0),
            author: Some(author_of(file.author.as_ref())),
        };
        match kind {
            DocumentKind::Limits => self
                .ask(|reply_to| DaemonRequest::Rollback(request, reply_to))
                .await
                .map(drop),
            DocumentKind::Requests => self.copy.roll_back(request).await.map(drop),
        }
    }

    async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<Reply<T>>) -> DaemonRequest,
    ) -> Result<T, Status> {
        match ask(self.daemon.clone(), request).await {
            Some(Reply::Complete(reply)) => Ok(reply),
            Some(Reply::Refused(status)) => Err(status),
            _ => Err(Status::unavailable("the leader is changing")),
        }
    }
}

fn author_of(author: Option<&CopiedAuthor>) -> v1::Author {
    v1::Author {
        name: author.map_or(AUTHOR, |author| &author.name).to_owned(),
        certified: author.is_some_and(|author| author.certified),
    }
}

#[cfg(test)]
mod tests {
    use weir_coord::zookeeper::Origin;
    use weir_coord_core::revision::DocumentState;
    use weir_coord_core::trial::Trial;

    use super::*;

    const FALLBACK: PolicyVersion = PolicyVersion(2);

    fn edition(number: u64, digest: u64, is_on_trial: bool) -> Edition {
        let mark = Mark {
            digest,
            revision: 3,
            is_on_trial,
            ..Mark::default()
        };
        Edition {
            writers: vec![(1, number)],
            mark,
            ..Edition::default()
        }
    }

    fn document(version: u64, digest: u64, is_on_trial: bool) -> Document {
        let version = PolicyVersion(version);
        let trial = is_on_trial.then_some(Trial {
            version,
            fallback: FALLBACK,
            left_ms: 9_000,
        });
        let state = DocumentState {
            version,
            before: FALLBACK,
            trial,
            next: None,
        };
        Document {
            kind: DocumentKind::Limits,
            state,
            text: String::new(),
            digest,
            origin: Origin::default(),
        }
    }

    #[test]
    fn a_region_acts_on_new_editions_confirmations_and_its_own_losses() {
        let [tried, confirmed] = [true, false].map(|is_on_trial| edition(5, 50, is_on_trial));
        let on_trial = document(3, 50, true);
        let own_file = document(4, 77, false);
        let mut undone = document(4, 40, false);
        undone.origin.restores = Some(FALLBACK);
        for (own, copied, offered, expected) in [
            (&on_trial, &tried, &tried, Step::Done),
            (&on_trial, &tried, &confirmed, Step::Confirm),
            (
                &on_trial,
                &tried,
                &edition(6, 40, false),
                Step::RollBack(FALLBACK),
            ),
            (&on_trial, &edition(4, 40, false), &tried, Step::Done),
            (&undone, &tried, &tried, Step::Done),
            (&undone, &tried, &confirmed, Step::Apply),
            (&undone, &tried, &edition(6, 40, false), Step::Done),
            (&own_file, &tried, &confirmed, Step::Done),
            (&own_file, &confirmed, &confirmed, Step::Done),
            (&own_file, &confirmed, &edition(6, 50, false), Step::Apply),
            (&document(0, 0, false), &confirmed, &confirmed, Step::Apply),
        ] {
            assert_eq!(
                next_step(own, copied, offered),
                expected,
                "{own:?} {copied:?} {offered:?}"
            );
        }
    }
}
