//! The state of this region's copies, for other regions and for operators.

use std::sync::{Mutex, PoisonError};

use tracing::{info, warn};
use weir_coord::zookeeper::Edition;
use weir_model::names::clipped;
use weir_proto::regions::v1::{CopyState, Deviation, Progress};

use crate::regions::{
    editions::{REMEDY_OF_LOSS, Subject},
    world::World,
};

/// Maximum length of the cause of a failure, which is part of every exchange between regions. The rest is cut off.
const MAX_CAUSE_LENGTH: usize = 400;

/// Returns the state of a region that has this edition.
pub(super) fn state_of(subject: Subject, era: u64, edition: &Edition) -> CopyState {
    let mut state = CopyState {
        subject: subject.to_wire().into(),
        era,
        restored_at_ms: edition.restored_at_ms,
        number: edition.number(),
        is_on_trial: edition.mark.is_on_trial,
        digest: edition.mark.digest,
        ..CopyState::default()
    };
    if edition.is_lost {
        state.set_deviation(Deviation::Lost);
        state.reason = loss_of(subject);
    }
    state
}

fn loss_of(subject: Subject) -> String {
    format!(
        "the source has lost changes of {}, so the other regions keep their copies; {REMEDY_OF_LOSS}",
        subject.title()
    )
}

/// The reports of one leader under one record.
pub(super) struct Reports {
    world: World,
    era: u64,
    copies: Mutex<[CopyState; Subject::ALL.len()]>,
}

impl Reports {
    /// Begins with the stored editions.
    pub(super) fn start(world: World, era: u64) -> Self {
        let copies = Subject::ALL.map(|subject| stored_state(&world, subject, era));
        for subject in Subject::ALL {
            world.set_problem(subject.name(), None);
        }
        let is_region = world.stored().source().is_some();
        world.set_progress(Progress {
            copies: if is_region {
                copies.to_vec()
            } else {
                Vec::new()
            },
        });
        Self {
            world,
            era,
            copies: Mutex::new(copies),
        }
    }

    /// Reports the stored edition of a subject. `cause` explains a refusal.
    pub(super) fn set(&self, subject: Subject, deviation: Deviation, cause: &str) {
        let title = subject.title();
        let problem = match deviation {
            Deviation::None => None,
            Deviation::OwnFile => Some(format!(
                "it has its own version of {title}, until the next `weir apply` without --region"
            )),
            Deviation::Undone => Some(format!(
                "it has undone {title}, whose trial goes on at the source"
            )),
            Deviation::Refused => Some(format!(
                "it cannot copy {title}: {}",
                clipped(cause, MAX_CAUSE_LENGTH)
            )),
            Deviation::Lost => Some(loss_of(subject)),
        };
        let state = CopyState {
            deviation: deviation.into(),
            reason: problem.clone().unwrap_or_default(),
            ..stored_state(&self.world, subject, self.era)
        };
        let mut copies = self.copies.lock().unwrap_or_else(PoisonError::into_inner);
        let known = &mut copies[subject as usize];
        match &problem {
            _ if *known == state => {}
            Some(problem) => warn!(problem, "this region differs from the others"),
            None => info!(
                edition = state.number,
                "this region has the source's edition of {title}"
            ),
        }
        *known = state;
        self.world.set_problem(subject.name(), problem);
        self.world.set_progress(Progress {
            copies: copies.to_vec(),
        });
    }
}

/// Returns a state without a reason, so that a new leader logs a problem that it inherits.
fn stored_state(world: &World, subject: Subject, era: u64) -> CopyState {
    let edition = world
        .stored()
        .editions
        .get(subject.name())
        .cloned()
        .unwrap_or_default();
    CopyState {
        reason: String::new(),
        ..state_of(subject, era, &edition)
    }
}
