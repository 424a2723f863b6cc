//! Compares the source's content with its last edition, and numbers the next one.

use tokio::time::Instant;
use tonic::{Code, Status};
use weir_coord::zookeeper::{Edition, Mark, PolicyError, StoredWorld};
use weir_coord_core::regions::RegionState;
use weir_model::PolicyVersion;

use super::{Content, Document, Editions, REMEDY_OF_LOSS, Subject, digest};
use crate::rpc::versions::policy_status;

/// Number of attempts at a review while other nodes number editions.
const MAX_ATTEMPTS: usize = 8;

/// The result of a review.
#[derive(Clone, Debug)]
pub(crate) struct Review {
    started_at: Instant,
    pub(crate) era: u64,
    pub(crate) edition: Edition,
    /// The content of the edition, unless that is lost.
    pub(crate) content: Content,
}

/// The relation of a content to the last edition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    Same,
    Successor,
    Unrelated,
}

impl Editions {
    /// Returns an edition that includes all earlier changes. Callers that wait for their turn share one review.
    pub(crate) async fn review(&self, subject: Subject) -> Result<Review, Status> {
        let asked_at = Instant::now();
        let mut last = self.reviews[subject as usize].lock().await;
        match &*last {
            Some(review) if review.started_at > asked_at => Ok(review.clone()),
            _ => Ok(last.insert(self.number(subject, false).await?).clone()),
        }
    }

    /// Reviews a table before an operator changes it at the source. Afterwards a table that the nodes have stored again
    /// could not be told from one that was lost.
    pub(crate) async fn prepare_change(&self, subject: Subject) -> Result<(), Status> {
        if is_source(&self.world.stored())
            && let Err(status) = self.review(subject).await
            && status.code() != Code::Aborted
        {
            return Err(status);
        }
        Ok(())
    }

    /// Lets all regions take the contents of the source after a forced restore. Returns a warning after another one.
    pub(crate) async fn finish_restore(&self, is_forced: bool) -> Result<Option<String>, Status> {
        if !is_source(&self.world.stored()) {
            return Ok(None);
        }
        for subject in Subject::ALL {
            self.number(subject, is_forced).await?;
        }
        Ok((!is_forced).then(|| format!("regions with newer data keep them, which `weir status` shows; in that case {REMEDY_OF_LOSS}")))
    }

    /// Fails with [`Code::Aborted`] for causes that need not keep an operator from a change.
    async fn number(&self, subject: Subject, is_restored: bool) -> Result<Review, Status> {
        let failed = |error| policy_status(&error);
        for _ in 0..MAX_ATTEMPTS {
            let started_at = Instant::now();
            // In this order the content is at least as new as the edition.
            let stored = self.world.store().latest().await.map_err(failed)?;
            let Some((era, _)) = stored.source().filter(|_| is_source(&stored)) else {
                return Err(Status::failed_precondition(format!(
                    "{} is not the source now",
                    self.world.name()
                )));
            };
            let (content, mark) = self.read(subject).await.map_err(failed)?;
            if subject == Subject::Overrides && self.overrides.copy().borrow().unreadable > 0 {
                return Err(Status::aborted(
                    "a znode of the overrides is unreadable; the node's log names it",
                ));
            }
            let last = stored
                .editions
                .get(subject.name())
                .cloned()
                .unwrap_or_default();
            let edition = self
                .next(last, &content, mark, is_restored)
                .await
                .map_err(failed)?;
            if self
                .world
                .store()
                .set_edition(&stored, subject.name(), &edition)
                .await
                .map_err(failed)?
            {
                return Ok(Review {
                    started_at,
                    era,
                    edition,
                    content,
                });
            }
        }
        Err(Status::aborted("other changes came first, again and again"))
    }

    /// Returns the last edition, brought up to date with a content.
    async fn next(
        &self,
        mut edition: Edition,
        content: &Content,
        mut mark: Mark,
        is_restored: bool,
    ) -> Result<Edition, PolicyError> {
        let relation = match content {
            _ if edition.number() == 0 => Relation::Successor,
            Content::Document(document) => self.relate_document(edition.mark, document).await?,
            Content::Keys(_) | Content::Overrides(_) => {
                relate_table(&edition, mark, weir_clock::passed_ms())
            }
        };
        edition.is_lost = relation == Relation::Unrelated && !is_restored;
        if edition.is_lost {
            return Ok(edition);
        }
        // A rollback ends a trial before it replaces the version, which must not look like a confirmation.
        if matches!(content, Content::Document(document) if document.state.is_being_replaced()) {
            mark.is_on_trial = relation != Relation::Same || edition.mark.is_on_trial;
        }
        if relation != Relation::Same {
            edition.advance(self.process);
        }
        if is_restored {
            edition.restored_at_ms = weir_clock::latest_ms().max(edition.restored_at_ms + 1);
        }
        Ok(Edition { mark, ..edition })
    }

    async fn relate_document(
        &self,
        last: Mark,
        document: &Document,
    ) -> Result<Relation, PolicyError> {
        let known = PolicyVersion(last.revision);
        let is_later = document.state.version > known;
        if document.digest == last.digest {
            let is_applied_again = is_later && (1..=document.state.before.0).contains(&known.0);
            return Ok(if is_applied_again {
                Relation::Successor
            } else {
                Relation::Same
            });
        }
        let has_same_history = match self.version(document.kind, known).await? {
            Some((text, _)) => digest(text) == last.digest,
            None => document.origin.is_recovered,
        };
        Ok(if is_later && has_same_history {
            Relation::Successor
        } else {
            Relation::Unrelated
        })
    }
}

fn is_source(stored: &StoredWorld) -> bool {
    stored.state.as_ref().is_some_and(RegionState::is_source)
}

/// A lost table stays lost until it has its former content, since further changes would raise its revision.
fn relate_table(last: &Edition, found: Mark, now_ms: u64) -> Relation {
    let is_later = match found.created_at_ms == last.mark.created_at_ms {
        // The rows of a review may be newer than its revision.
        true => found.revision >= last.mark.revision,
        false => last.mark.ends_at_ms <= now_ms,
    };
    if found.digest == last.mark.digest {
        Relation::Same
    } else if is_later && !last.is_lost {
        Relation::Successor
    } else {
        Relation::Unrelated
    }
}

#[cfg(test)]
mod tests {
    use super::{Relation::*, *};

    #[test]
    fn a_table_succeeds_an_edition_only_without_a_loss_in_between() {
        let mark = |digest, created_at_ms, revision| Mark {
            digest,
            revision,
            created_at_ms,
            ends_at_ms: 100,
            is_on_trial: false,
        };
        for (case, is_lost, found, now_ms, expected) in [
            ("a change", false, mark(2, 10, 6), 50, Successor),
            ("stored again by the nodes", true, mark(1, 20, 1), 50, Same),
            ("an older copy", false, mark(2, 10, 4), 50, Unrelated),
            (
                "changes of an older copy",
                true,
                mark(2, 10, 9),
                50,
                Unrelated,
            ),
            ("another table", false, mark(2, 20, 9), 50, Unrelated),
            ("a loss of ended rows", false, mark(2, 0, 0), 100, Successor),
        ] {
            let last = Edition {
                mark: mark(1, 10, 5),
                is_lost,
                ..Edition::default()
            };
            assert_eq!(relate_table(&last, found, now_ms), expected, "{case}");
        }
    }
}
