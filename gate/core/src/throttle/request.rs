//! A request, and its possible ends.

use core::time::Duration;

use weir_model::requests::Priority;

/// A request for the service.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    /// The priority of its route.
    pub priority: Priority,
    /// A hash of its customer and the hour, equal at all gates. With the hour, the customers that are
    /// refused first change.
    pub customer: u64,
    /// The time until its deadline.
    pub time_left: Duration,
}

/// A request that had a slot.
#[derive(Clone, Copy, Debug)]
pub struct Ended {
    /// The way in which it ended.
    pub outcome: Completion,
    /// Its [`Request::customer`].
    pub customer: u64,
    /// The time for which it waited for the slot.
    pub waited: Duration,
    /// The time for which it held the slot.
    pub latency: Duration,
}

impl Ended {
    /// Returns the time for which the client has waited.
    pub(super) fn total(&self) -> Duration {
        self.waited + self.latency
    }
}

/// The end of a request that passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion {
    /// The service did the work.
    Answered,
    /// The request timed out, or the service answered that it is overloaded.
    Overloaded,
    /// The request failed in another way. Its latency says nothing about the load.
    Failed,
    /// The client left before the answer.
    Abandoned,
}

/// The reason of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The service is overloaded, and requests with a higher level fill the queue.
    /// Or the customer is held back, because its clients keep leaving.
    Overload,
    /// Another gate refuses requests of this level.
    FleetLevel,
    /// The request waited as long as it may.
    QueueTimeout,
}

impl Reason {
    /// All reasons, in the order of their numbers.
    pub const ALL: [Self; 3] = [Self::Overload, Self::FleetLevel, Self::QueueTimeout];

    /// Returns the name for metrics, logs and answers.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Overload => "overload",
            Self::FleetLevel => "fleet_level",
            Self::QueueTimeout => "queue_timeout",
        }
    }
}
