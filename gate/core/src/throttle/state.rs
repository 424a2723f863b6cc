//! The decisions of a throttle.

use alloc::collections::VecDeque;
use core::time::Duration;

use super::{
    level::Level,
    limit::{AdaptiveLimit, Demand},
    overload::Overload,
    pauses::Pauses,
    queue::{Entry, MAX_QUEUED, Queue, Ticket},
    request::{Completion, Ended, Reason, Request},
    usage::Usage,
};

/// A wait that is too long if the queue keeps growing. Slow services get twice their latency.
const LONG_WAIT: Duration = Duration::from_millis(150);
/// A request waits at most this number of long waits, and at most half the time to its deadline.
const MAX_LONG_WAITS: u32 = 6;
/// The longest wait in an overload, so that the service gets requests whose clients still wait. Slow
/// services get their latency.
const SHORT_WAIT: Duration = Duration::from_millis(200);
/// In an overload the queue takes one of this number of parts of the time that clients can spare.
const SPARE_TIME_PARTS: u32 = 3;
/// A service may need this multiple of its longest recent pause to catch up.
const CATCH_UP_PAUSES: u32 = 4;
/// The latency that is assumed until the service has answered.
const UNKNOWN_LATENCY: Duration = Duration::from_millis(250);
/// The length of the queue in an overload, in addition to half the limit. It keeps the service busy,
/// and lets the requests of higher levels wait for a slot.
const SHORT_QUEUE: usize = 16;
/// The requests of a customer with all the traffic let those of others pass for this time.
const MAX_OVERTAKING: Duration = Duration::from_secs(3);
/// A level is in force for this number of ticks after a refusal.
const LEVEL_TICKS: usize = 3;

/// The answer to a new request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// It has a slot. Call [`Throttle::finish`] at its end.
    Passed,
    /// It waits for [`Throttle::next_decision`]. After `patience`, call [`Throttle::expire`].
    Queued {
        /// Its identity in the queue.
        ticket: Ticket,
        /// The longest time that it may wait.
        patience: Duration,
    },
    /// It is refused.
    Refused(Reason),
}

/// The present state of a throttle.
#[derive(Clone, Copy, Debug)]
pub struct Status {
    /// The limit of requests in flight.
    pub limit: u32,
    /// The requests that have a slot.
    pub in_flight: u32,
    /// The requests that wait for one.
    pub queued: usize,
    /// The mean latency of the service without load, once it is known.
    pub base_latency: Option<Duration>,
    /// The level below which the other gates are to refuse requests. Open unless this gate refuses some.
    pub level: Level,
    /// The highest level of the other gates.
    pub fleet_level: Level,
}

/// The other gates before the service.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fleet {
    /// Their highest level.
    pub level: Level,
    /// The most requests that one of them has in flight.
    pub in_flight: u32,
}

impl Fleet {
    /// Returns the fleet with one more gate.
    #[must_use]
    pub fn with(self, level: Level, in_flight: u32) -> Self {
        Self {
            level: self.level.max(level),
            in_flight: self.in_flight.max(in_flight),
        }
    }
}

/// The requests that were served and refused in one tick.
#[derive(Clone, Copy, Debug, Default)]
struct Served {
    lowest: Option<Level>,
    has_refused: bool,
}

/// The throttle of one service. `W` stands for a waiting request.
///
/// After every change, call [`Throttle::next_decision`] until it returns nothing. Then requests wait
/// only while all slots are taken, and at most [`MAX_QUEUED`] do.
#[derive(Debug)]
pub struct Throttle<W> {
    limit: AdaptiveLimit,
    in_flight: u32,
    /// The times at which the slots of abandoned requests become free. They count in `in_flight`.
    abandoned: VecDeque<Duration>,
    pauses: Pauses,
    queue: Queue<W>,
    usage: Usage,
    overload: Overload,
    /// The last ticks, from the present one back.
    served: [Served; LEVEL_TICKS],
    fleet_level: Level,
    ticked: Duration,
    /// The last tick with an empty queue.
    emptied: Duration,
}

impl<W> Default for Throttle<W> {
    fn default() -> Self {
        Self {
            limit: AdaptiveLimit::new(),
            in_flight: 0,
            abandoned: VecDeque::new(),
            pauses: Pauses::default(),
            queue: Queue::new(),
            usage: Usage::new(),
            overload: Overload::default(),
            served: Default::default(),
            fleet_level: Level::OPEN,
            ticked: Duration::ZERO,
            emptied: Duration::ZERO,
        }
    }
}

impl<W> Throttle<W> {
    /// Decides about a new request. `waiter` is called if it has to wait.
    pub fn arrive(
        &mut self,
        request: &Request,
        waiter: impl FnOnce() -> W,
        now: Duration,
    ) -> Arrival {
        let level = self.level_of(request);
        let must_wait = match self.must_wait(request) {
            Ok(must_wait) => must_wait,
            Err(reason) => {
                // The service may be healthy although a customer is held back.
                if reason == Reason::Overload && !self.is_held_back(request) {
                    self.note_refusal(now);
                }
                return Arrival::Refused(reason);
            }
        };
        self.usage.charge(request.customer);
        self.limit.note_request(request.customer, now);
        if !must_wait {
            self.take_slot(level);
            return Arrival::Passed;
        }
        let ticket = self.queue.push(Entry {
            waiter: waiter(),
            customer: request.customer,
            level,
            arrived: now,
            turn: now + MAX_OVERTAKING.mul_f32(self.usage.share(request.customer)),
        });
        let patience = (MAX_LONG_WAITS * self.long_wait()).min(request.time_left / 2);
        Arrival::Queued { ticket, patience }
    }

    /// Returns true if a request would have to wait now, and changes nothing.
    ///
    /// # Errors
    ///
    /// The reason for which it would be refused.
    pub fn must_wait(&self, request: &Request) -> Result<bool, Reason> {
        let level = self.level_of(request);
        let is_full = self.queue.len() >= self.max_queued();
        if level < self.fleet_level {
            Err(Reason::FleetLevel)
        } else if self.is_held_back(request)
            || (is_full && Some(level) <= self.queue.lowest_level())
        {
            Err(Reason::Overload)
        } else {
            Ok(self.in_flight >= self.limit.value())
        }
    }

    /// Returns a waiting request that has got a slot, or is refused.
    pub fn next_decision(&mut self, now: Duration) -> Option<(W, Result<(), Reason>)> {
        while self.abandoned.pop_front_if(|free| *free <= now).is_some() {
            self.in_flight -= 1;
        }
        let (entry, reason) = if self.overload.is_on()
            && let Some(late) = self
                .queue
                .pop_older_than(now.saturating_sub(self.short_wait()))
        {
            (late, Reason::QueueTimeout)
        } else if self.in_flight < self.limit.value() {
            let entry = self.queue.pop_next()?;
            self.take_slot(entry.level);
            return Some((entry.waiter, Ok(())));
        } else if self.queue.len() > self.max_queued() {
            (self.queue.pop_lowest()?, Reason::Overload)
        } else {
            return None;
        };
        self.usage.refund(entry.customer);
        self.note_refusal(now);
        Some((entry.waiter, Err(reason)))
    }

    /// Removes a waiting request whose client has left. Returns nothing if it is decided already.
    pub fn cancel(&mut self, ticket: Ticket) -> Option<W> {
        let entry = self.queue.remove(ticket)?;
        self.usage.refund(entry.customer);
        // Clients that leave before they can be refused must not end an overload.
        if self.overload.is_on() {
            self.overload.note_refusal(self.ticked);
        }
        Some(entry.waiter)
    }

    /// Removes a request at the end of its patience. Returns nothing if it is decided already.
    pub fn expire(&mut self, ticket: Ticket, now: Duration) -> Option<W> {
        // One request with a short deadline is no overload.
        let is_wait_long = self.queue.longest_wait(now) > self.long_wait();
        let waiter = self.cancel(ticket)?;
        if is_wait_long {
            self.note_refusal(now);
        }
        Some(waiter)
    }

    /// Frees a slot. Most services go on working for a client that has left, so such a slot
    /// stays taken for as long as a response takes.
    pub fn finish(&mut self, ended: &Ended, now: Duration) {
        self.limit.record(ended, now);
        self.pauses.note_end();
        if ended.outcome == Completion::Abandoned
            && let Some(work) = self.limit.abandoned_work(ended)
        {
            self.abandoned.push_back(now + work);
        } else {
            self.in_flight -= 1;
        }
    }

    /// Adapts to the last tick. Call it every [`TICK`](crate::TICK).
    pub fn tick(&mut self, fleet: Fleet, now: Duration) {
        self.usage.fade(now.saturating_sub(self.ticked));
        self.ticked = now;
        self.fleet_level = fleet.level;
        if self.queue.len() == 0 {
            self.emptied = now;
        }
        let backlog = self.in_flight as usize + self.queue.len();
        let is_wait_long = self.queue.longest_wait(now) > self.long_wait();
        let latency = self.limit.base_latency().unwrap_or_default();
        self.overload.tick(backlog, is_wait_long, latency, now);
        let is_queue_lasting = now.saturating_sub(self.emptied) > MAX_LONG_WAITS * self.long_wait();
        let is_fleet_refusing = fleet.level != Level::OPEN;
        if self.overload.is_on() || is_fleet_refusing {
            self.pauses.note_overload();
        }
        self.pauses.tick(self.in_flight);
        let demand = Demand {
            in_flight: self.in_flight,
            abandoned: self.abandoned.len() as u32,
            is_congested: self.overload.is_on() || is_fleet_refusing || is_queue_lasting,
            is_fleet_refusing,
            fleet_in_flight: fleet.in_flight,
        };
        self.limit.tick(demand, now);
        if self.limit.is_failing() && backlog > self.limit.value() as usize {
            self.overload.note_refusal(now);
        }
        self.served.rotate_right(1);
        self.served[0] = Served::default();
    }

    /// Returns the present state.
    #[must_use]
    pub fn status(&self) -> Status {
        let has_refused = self.served.iter().any(|tick| tick.has_refused);
        let lowest = self.served.iter().filter_map(|tick| tick.lowest).min();
        Status {
            limit: self.limit.value(),
            in_flight: self.in_flight,
            queued: self.queue.len(),
            base_latency: self.limit.base_latency(),
            level: lowest
                .filter(|_| has_refused)
                .map_or(Level::OPEN, Level::for_fleet),
            fleet_level: self.fleet_level,
        }
    }

    fn is_held_back(&self, request: &Request) -> bool {
        self.limit.holds_back(request.customer, self.ticked)
    }

    fn level_of(&self, request: &Request) -> Level {
        Level::of(request, self.usage.of(request.customer))
    }

    fn long_wait(&self) -> Duration {
        let latency = self.limit.base_latency().unwrap_or(UNKNOWN_LATENCY);
        let pause = self.pauses.longest().saturating_sub(latency);
        LONG_WAIT.max(2 * latency).max(CATCH_UP_PAUSES * pause)
    }

    fn short_wait(&self) -> Duration {
        let wait = SHORT_WAIT.max(self.limit.base_latency().unwrap_or_default());
        self.limit
            .spare_time()
            .map_or(wait, |spare| wait.min(spare / SPARE_TIME_PARTS))
    }

    fn max_queued(&self) -> usize {
        if self.overload.is_on() {
            SHORT_QUEUE + self.limit.value() as usize / 2
        } else {
            MAX_QUEUED
        }
    }

    fn take_slot(&mut self, level: Level) {
        self.in_flight += 1;
        self.limit.note_in_flight(self.in_flight);
        let lowest = &mut self.served[0].lowest;
        *lowest = Some(lowest.map_or(level, |lowest| lowest.min(level)));
    }

    fn note_refusal(&mut self, now: Duration) {
        self.overload.note_refusal(now);
        self.served[0].has_refused = true;
    }
}
