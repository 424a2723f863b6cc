//! Exposures and outcomes on their way from a gate to the rows.

use alloc::vec::Vec;
use core::{mem, time::Duration};

use weir_model::experiment::{MAX_ARMS, MAX_OWN_METRICS, Record};

/// Maximum number of unsent events in a gate's memory, and of outcomes that wait for an exposure. Beyond it those with
/// the largest hashes are dropped, which affects all arms alike.
pub const MAX_UNMATCHED: usize = 262_144;

/// The number of unsent events that are dropped at once, since finding them takes a pass over all.
const DROPPED_AT_ONCE: usize = MAX_UNMATCHED / 16;

/// Maximum number of events in a batch, so that it fits a message.
const MAX_BATCH: usize = 8_192;

/// A value for each metric, in millionths of its cap.
pub type Values = [u32; MAX_OWN_METRICS];

/// The time since an experiment's start by the wall clock, in tenths of a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(pub u32);

impl Moment {
    /// The latest moment, after more than three years. It leaves room for an arm in the same word.
    pub const MAX: Self = Self(u32::MAX / MAX_ARMS as u32);

    /// Converts a time since 1970.
    #[must_use]
    pub fn new(record: &Record, unix: Duration) -> Self {
        let ms = (unix.as_millis() as i64).saturating_sub(record.started_at_ms);
        Self((ms / 100).clamp(0, Self::MAX.0.into()) as u32)
    }

    /// Returns a later moment.
    #[must_use]
    pub fn after(self, time: Duration) -> Self {
        let tenths = time
            .as_secs()
            .saturating_mul(10)
            .saturating_add((time.subsec_millis() / 100).into());
        Self(tenths.saturating_add(self.0.into()).min(Self::MAX.0.into()) as u32)
    }
}

/// An exposure or an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// The hash of the user's name.
    pub user: u64,
    /// The position of the user's arm.
    pub arm: u8,
    /// The time at the gate.
    pub at: Moment,
    /// The values of an outcome; `None` for an exposure.
    pub values: Option<Values>,
}

/// Events that a gate hands over together, and again if it gets no confirmation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// A random number, by which a repetition is recognised.
    pub id: u64,
    /// The events.
    pub events: Vec<Event>,
    /// The number of events that the gate has dropped since its last batch.
    pub dropped: u64,
}

/// The events of one experiment that are in no batch yet; at most [`MAX_UNMATCHED`].
#[derive(Debug, Default)]
pub struct Unsent {
    events: Vec<Event>,
    dropped: u64,
}

impl Unsent {
    /// Returns true if there are no events.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Adds an event.
    pub fn push(&mut self, event: Event) {
        if self.events.len() == MAX_UNMATCHED {
            let kept = MAX_UNMATCHED - DROPPED_AT_ONCE;
            let mut users: Vec<u64> = self.events.iter().map(|event| event.user).collect();
            let first_dropped = *users.select_nth_unstable(kept).1;
            self.events.retain(|event| event.user < first_dropped);
            self.dropped += (MAX_UNMATCHED - self.events.len()) as u64;
        }
        self.events.push(event);
    }

    /// Takes the oldest events, if there are any. The result is true if more remain.
    pub fn take(&mut self, id: u64) -> Option<(Batch, bool)> {
        let later = self.events.split_off(self.events.len().min(MAX_BATCH));
        let batch = Batch {
            id,
            events: mem::replace(&mut self.events, later),
            dropped: mem::take(&mut self.dropped),
        };
        (!batch.events.is_empty()).then_some((batch, !self.events.is_empty()))
    }
}
