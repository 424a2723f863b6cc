//! The bounded queue of events. A state event replaces its predecessor; answers wait for room.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tokio::sync::Notify;

use super::event::{Event, Kind, Refusal};

/// Maximum number of unread answers. At the bound, commands wait until one is read.
pub const ANSWERS_MAX: usize = 64;

/// The receiving end of the queue.
#[derive(Debug)]
pub struct Events {
    shared: Arc<Shared>,
}

impl Events {
    /// Returns the next event, in the order of the last changes. Returns `None` after every
    /// `ZooKeeperHandle` was dropped and the session was closed. Cancel safe.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            let arrived = self.shared.arrived.notified();
            {
                let mut queue = self.shared.queue();
                if let Some(event) = queue.events.pop_front() {
                    if event.kind().is_none() {
                        queue.answers -= 1;
                        self.shared.room.notify_one();
                    }
                    return Some(event);
                }
                if queue.closed {
                    return None;
                }
            }
            arrived.await;
        }
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        self.shared.queue().closed = true;
        self.shared.room.notify_waiters();
    }
}

/// The sending end of the queue.
#[derive(Clone, Debug)]
pub(super) struct Outbox {
    shared: Arc<Shared>,
}

impl Outbox {
    /// Adds a state event, which replaces an unread one of its kind. The term before an unread roster stays.
    pub(super) fn publish(&self, event: Event) {
        let kind = event.kind();
        debug_assert!(kind.is_some(), "an answer must not be replaced: {event:?}");
        let mut queue = self.shared.queue();
        if !queue.closed {
            let needed = queue
                .term_before_roster()
                .filter(|_| kind == Some(Kind::Term));
            let mut indices = 0..;
            (queue.events).retain(|older| indices.next() == needed || older.kind() != kind);
            queue.events.push_back(event);
            self.shared.arrived.notify_one();
        }
    }

    /// Logs and reports a refusal.
    pub(super) fn refuse(&self, refusal: Refusal) {
        tracing::warn!("this host cannot join or lead the fleet: {refusal}");
        self.publish(Event::Refused(refusal));
    }

    /// Adds the answer to a command, as soon as there is room.
    pub(super) async fn answer(&self, event: Event) {
        debug_assert!(event.kind().is_none(), "a state must not wait: {event:?}");
        loop {
            let room = self.shared.room.notified();
            {
                let mut queue = self.shared.queue();
                if queue.closed {
                    return;
                }
                if queue.answers < ANSWERS_MAX {
                    queue.answers += 1;
                    queue.events.push_back(event);
                    self.shared.arrived.notify_one();
                    return;
                }
            }
            room.await;
        }
    }

    /// Closes the queue for new events.
    pub(super) fn close(&self) {
        self.shared.queue().closed = true;
        self.shared.arrived.notify_one();
    }
}

/// Creates a queue.
pub(super) fn mailbox() -> (Outbox, Events) {
    let shared = Arc::new(Shared::default());
    (
        Outbox {
            shared: Arc::clone(&shared),
        },
        Events { shared },
    )
}

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    arrived: Notify,
    room: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    events: VecDeque<Event>,
    answers: usize,
    closed: bool,
}

impl Queue {
    /// Returns the index of the last term before the roster.
    fn term_before_roster(&self) -> Option<usize> {
        let is_of = |kind| move |event: &Event| event.kind() == Some(kind);
        let roster = self.events.iter().position(is_of(Kind::Members))?;
        self.events.range(..roster).rposition(is_of(Kind::Term))
    }
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use weir_coord_core::record::{Roster, StoreOutcome, TermRecord};
    use weir_model::{Incarnation, NodeId, Term};

    use super::*;

    fn registered(number: u64) -> Event {
        Event::Registered {
            incarnation: Incarnation(number),
        }
    }

    fn removed(number: u64) -> Event {
        Event::Removed {
            term: Term(number),
            node: NodeId::from_u128(1),
            outcome: StoreOutcome::Committed,
        }
    }

    #[tokio::test]
    async fn state_events_replace_each_other_and_answers_stay() {
        let (outbox, mut events) = mailbox();
        outbox.publish(registered(1));
        outbox.answer(removed(1)).await;
        outbox.publish(Event::Connected);
        outbox.publish(registered(2));
        outbox.answer(removed(2)).await;
        outbox.publish(Event::Disconnected);
        outbox.close();
        let mut read = Vec::new();
        while let Some(event) = events.next().await {
            read.push(event);
        }
        assert_eq!(
            read,
            [removed(1), registered(2), removed(2), Event::Disconnected]
        );
    }

    #[tokio::test]
    async fn an_unread_roster_keeps_the_last_term_before_it() {
        let term = |version| Event::Term {
            record: TermRecord::NO_LEADER,
            version,
        };
        let roster = || Event::Members(Roster::default());
        let (outbox, _events) = mailbox();
        for event in [term(1), roster(), term(2), roster(), term(3), term(4)] {
            outbox.publish(event);
        }
        assert_eq!(outbox.shared.queue().events, [term(2), roster(), term(4)]);
    }

    #[tokio::test]
    async fn answers_wait_for_room_without_loss() {
        let (outbox, mut events) = mailbox();
        let total = 2 * ANSWERS_MAX as u64;
        let writer = tokio::spawn(async move {
            for number in 0..total {
                outbox.answer(removed(number)).await;
                assert!(outbox.shared.queue().answers <= ANSWERS_MAX);
            }
            outbox.close();
        });
        for number in 0..total {
            assert_eq!(events.next().await, Some(removed(number)));
        }
        assert_eq!(events.next().await, None);
        writer.await.unwrap();
    }
}
