//! The engine behind a lock, with its clocks, links and waiting callers.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, RandomState},
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Instant, SystemTime},
};

use tokio::sync::{mpsc, oneshot};
use tracing::warn;
use weir_gate_core::{
    Charge, Decision, Engine, Member, Message, Outcome, Output, Phase, Statistics, Ticket, Time,
};
use weir_proto::gate::v1::Frame;

use super::wire;

/// A charge that waits for its owner.
pub(crate) struct Waiting {
    /// Its position in the request.
    pub(crate) index: usize,
    pub(crate) ticket: Ticket,
    pub(crate) outcome: oneshot::Receiver<Outcome>,
}

/// One link to a member. A member may have had others before.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkId {
    member: Member,
    number: u64,
}

/// Connects the engine to tasks. Its outputs are queued under the lock, which keeps their order.
pub(crate) struct Hub {
    me: Member,
    started: Instant,
    state: Mutex<State>,
}

/// Invariant: the engine has a link to exactly the members in `links`.
struct State {
    engine: Engine,
    links: BTreeMap<Member, (u64, mpsc::Sender<Frame>)>,
    last_link: u64,
    callers: BTreeMap<Ticket, oneshot::Sender<Outcome>>,
    is_closed: bool,
}

impl Hub {
    pub(super) fn new(max_keys: usize) -> Self {
        // The standard library seeds this state from the system's random numbers.
        let me = Member(RandomState::new().hash_one(()));
        let state = Mutex::new(State {
            engine: Engine::new(me, max_keys),
            links: BTreeMap::new(),
            last_link: 0,
            callers: BTreeMap::new(),
            is_closed: false,
        });
        let started = Instant::now();
        Self { me, started, state }
    }

    pub(super) const fn me(&self) -> Member {
        self.me
    }

    /// Returns the outcomes of the charges that are decided at once, and the other charges.
    pub(crate) fn charge(&self, charges: &[Charge]) -> (Vec<Outcome>, Vec<Waiting>) {
        let (mut outcomes, mut waiting) = (Vec::with_capacity(charges.len()), Vec::new());
        self.change(|state, now| {
            for (index, &charge) in charges.iter().enumerate() {
                match state.engine.charge(charge, now) {
                    Decision::Now(outcome) => outcomes.push(outcome),
                    Decision::Later(ticket) => {
                        let (caller, outcome) = oneshot::channel();
                        state.callers.insert(ticket, caller);
                        waiting.push(Waiting {
                            index,
                            ticket,
                            outcome,
                        });
                    }
                }
            }
        });
        (outcomes, waiting)
    }

    /// Decides a charge without its owner. Returns `None` if its outcome was passed on meanwhile.
    pub(crate) fn give_up(&self, ticket: Ticket) -> Option<Outcome> {
        self.change(|state, now| {
            state.callers.remove(&ticket);
            state.engine.give_up(ticket, now)
        })
    }

    pub(crate) fn statistics(&self) -> Statistics {
        self.read(Engine::statistics)
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Engine) -> T) -> T {
        read(&self.lock().engine)
    }

    pub(super) fn tick(&self) {
        self.change(|state, now| state.engine.tick(now));
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.change(|state, now| state.engine.enter(phase, now));
    }

    pub(super) fn is_linked(&self, member: Member) -> bool {
        self.lock().links.contains_key(&member)
    }

    /// Adds a link. If the member has one already, the server with the lower number keeps the old
    /// link, and the other server follows its choice.
    pub(super) fn link(&self, member: Member, frames: mpsc::Sender<Frame>) -> Option<LinkId> {
        self.change(|state, now| {
            if state.is_closed || (self.me < member && state.links.contains_key(&member)) {
                return None;
            }
            state.unlink(member, now);
            state.flush(now);
            state.last_link += 1;
            let number = state.last_link;
            state.links.insert(member, (number, frames));
            state.engine.link(member, now);
            Some(LinkId { member, number })
        })
    }

    /// Passes a message to the engine. Returns false if the link is not in use any more.
    pub(super) fn receive(&self, link: LinkId, message: Message) -> bool {
        self.change(|state, now| {
            let is_in_use = state.is_in_use(link);
            if is_in_use {
                state.engine.receive(link.member, message, now);
            }
            is_in_use
        })
    }

    pub(super) fn unlink(&self, link: LinkId) {
        self.change(|state, now| {
            if state.is_in_use(link) {
                state.unlink(link.member, now);
            }
        });
    }

    /// Ends all links, and accepts no new ones.
    pub(super) fn close(&self) {
        self.change(|state, now| {
            state.is_closed = true;
            while let Some(&member) = state.links.keys().next() {
                state.unlink(member, now);
            }
        });
    }

    fn change<T>(&self, change: impl FnOnce(&mut State, Time) -> T) -> T {
        let mut state = self.lock();
        // Read under the lock, so that the engine never sees time go back.
        let now = Time {
            monotonic: self.started.elapsed(),
            unix: SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default(),
        };
        let result = change(&mut state, now);
        state.flush(now);
        result
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn is_in_use(&self, link: LinkId) -> bool {
        let present = self.links.get(&link.member);
        present.is_some_and(|(number, _)| *number == link.number)
    }

    fn unlink(&mut self, member: Member, now: Time) {
        self.links.remove(&member);
        self.engine.unlink(member, now);
    }

    /// Carries out the engine's outputs. A link that cannot take a message is broken.
    fn flush(&mut self, now: Time) {
        let mut broken = Vec::new();
        for output in self.engine.outputs() {
            match output {
                Output::Decided(ticket, outcome) => {
                    if let Some(caller) = self.callers.remove(&ticket) {
                        // The caller may have cancelled its request.
                        let _ = caller.send(outcome);
                    }
                }
                Output::Send(to, message) => {
                    if let Some((_, frames)) = self.links.get(&to)
                        && let Err(error) = frames.try_send(wire::encode(message))
                    {
                        if matches!(error, mpsc::error::TrySendError::Full(_)) {
                            warn!("closing the link to a server that does not read its messages");
                        }
                        self.links.remove(&to);
                        broken.push(to);
                    }
                }
            }
        }
        for member in broken {
            self.unlink(member, now);
            self.flush(now);
        }
    }
}
