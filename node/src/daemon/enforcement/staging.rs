//! The use of the kernel's second side, on which a thread builds lists while the ticks go on.
//!
//! Three things need that side: a new revision, a new edition of a list, and the copy of the lists in force. They have
//! priority in this order, and a newer revision has it over an older one.

use std::time::{Duration, Instant};

use thiserror::Error;
use tracing::warn;
use weir_loader::{Dataplane, DataplaneError, PreparedTables};
use weir_model::{PolicyDocument, PolicyVersion};

use crate::daemon::lists::{Lists, listed_paths};

/// Time for which a revision keeps the side after its last use of it. Afterwards a revision that never comes into force
/// no longer holds back the editions of the lists in force.
const CLAIM_TIME: Duration = Duration::from_secs(15);
/// Pause before a revision with lists that the kernel has refused is built again.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The reason why a revision was not written.
#[derive(Debug, Error)]
pub(super) enum StagingError {
    #[error(transparent)]
    Refused(#[from] DataplaneError),
    /// The reason of a recent refusal.
    #[error("{0}")]
    RefusedBefore(String),
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Staging {
    /// True once the daemon ticks. Before that, lists are built in the caller's thread.
    is_ticking: bool,
    /// The revision that has the side, and the time of its last use of it.
    claim: Option<(PolicyVersion, Instant)>,
    /// The latest refused revision with lists, the reason and the time.
    refusal: Option<(PolicyDocument, String, Instant)>,
    /// True if the side may lack the lists in force.
    needs_mirror: bool,
}

impl Staging {
    /// Builds lists in the background from now on.
    pub(super) const fn stop_waiting(&mut self) {
        self.is_ticking = true;
    }

    /// Returns true if a newer revision than this one has the side.
    pub(super) fn is_taken(&self, version: PolicyVersion) -> bool {
        (self.claim).is_some_and(|(owner, at)| owner > version && at.elapsed() < CLAIM_TIME)
    }

    /// Writes a revision to the side. Returns `None` while its lists are not ready: then call it again.
    pub(super) fn write(
        &mut self,
        document: &PolicyDocument,
        lists: &mut Lists,
        dataplane: &mut Dataplane,
    ) -> Result<Option<PreparedTables>, StagingError> {
        let PolicyDocument {
            version, policy, ..
        } = document;
        // Clones of a document share its text.
        if let Some((refused, reason, at)) = &self.refusal
            && refused.text.as_ptr() == document.text.as_ptr()
            && at.elapsed() < RETRY_PAUSE
        {
            return Err(StagingError::RefusedBefore(reason.clone()));
        }
        if !self.is_ticking {
            lists.read_now(policy);
        }
        let put = |lists: &Lists| {
            let listed = |limit: &_| lists.of_limit(limit);
            if self.is_ticking && !dataplane.stage_prefixes(policy, listed)? {
                return Ok(None);
            }
            dataplane
                .prepare_with_lists(policy, listed, *version)
                .map(Some)
        };
        let written = match lists.are_known(policy) {
            true => lists.load_policy(policy, put),
            false => Ok(None),
        };
        let has_lists = listed_paths(policy).next().is_some();
        self.needs_mirror = true;
        self.claim = match &written {
            Ok(prepared) if has_lists || prepared.is_none() => Some((*version, Instant::now())),
            _ => None,
        };
        if let Some(error) = written.as_ref().err().filter(|_| has_lists) {
            self.refusal = Some((document.clone(), error.to_string(), Instant::now()));
        }
        Ok(written?)
    }

    /// Records that the sides have changed places.
    pub(super) const fn activated(&mut self) {
        self.claim = None;
        self.needs_mirror = true;
    }

    /// Copies the lists in force to the side, unless it has them or is in use. Call it in each tick.
    pub(super) fn mirror(&mut self, dataplane: &mut Dataplane) {
        if !self.needs_mirror || self.is_taken(PolicyVersion(0)) {
            return;
        }
        let mirrored = dataplane.mirror_prefixes();
        self.needs_mirror = matches!(mirrored, Ok(false));
        if let Err(error) = mirrored {
            warn!(%error, "could not copy the lists in force; the next change of the limits will take longer");
        }
    }
}
