//! Calls that are charged at the same time, and get the verdicts that they would get one after the other.
//!
//! A call that one limit refuses holds hits of its other limits until their owners have answered, and so may cause the
//! refusal of a later call. All calls therefore make their first attempt at once, and then accept its result in their
//! order. A call makes a second attempt only if it would have fitted without the hits that others have given back.

use std::{
    collections::BTreeMap,
    future::poll_fn,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Poll, Waker},
    time::{Duration, Instant},
};

use weir_gate_core::{Charge, Key, Outcome, Verdict};

use super::Reservation;

/// Maximum time for which second attempts run one after the other. The remaining ones then run at the same time.
const MAX_ORDERED_TIME: Duration = Duration::from_secs(2);

/// The undecided calls of one connection.
#[derive(Default)]
pub struct Pipeline {
    state: Mutex<State>,
    /// True while `state` has entries.
    is_busy: AtomicBool,
}

/// Invariant: `first` is the position of the first entry that is not done. If all are done, the state is empty.
#[derive(Default)]
struct State {
    entries: Vec<Entry>,
    first: usize,
    /// The position behind the latest barrier. New calls start once `first` has reached it.
    behind_barrier: usize,
    /// The number of first attempts that wait for an owner.
    attempts: usize,
    returned: Returned,
    repeats_since: Option<Instant>,
}

#[derive(Default)]
struct Entry {
    is_barrier: bool,
    is_attempting: bool,
    is_done: bool,
    /// The result of the first attempt, if that was admitted. An earlier call takes it away if it needs the hits.
    admitted: Option<Box<Reservation>>,
    waker: Option<Waker>,
}

/// The hits that calls have held and given back, and that no second attempt has taken since, by their counters.
#[derive(Default)]
struct Returned(BTreeMap<Key, u64>);

/// The place of one call. Dropping it gives the next call its turn.
struct Place<'a> {
    pipeline: &'a Pipeline,
    position: usize,
}

impl Pipeline {
    /// Returns true if a call is undecided.
    #[inline]
    pub fn is_busy(&self) -> bool {
        self.is_busy.load(Relaxed)
    }

    /// Waits until all earlier calls are decided. Later ones start only afterwards.
    pub async fn barrier(&self) {
        if self.is_busy() {
            let (place, _) = self.enter(true);
            place.wait_for_turn().await;
        }
    }

    /// Makes one or two attempts at `charges`, and returns the one that counts.
    pub async fn admit<F: Future<Output = Reservation>>(
        &self,
        charges: &[Charge],
        attempt: impl Fn() -> F,
    ) -> Reservation {
        let (place, start) = self.enter(false);
        place.wait_until(|state| state.first >= start).await;
        self.lock().set_attempting(place.position, true);
        if let Some(counted) = place.review(attempt().await, charges).await {
            return counted;
        }
        if !self.lock().make_room(charges) {
            drop(place);
            return attempt().await;
        }
        let counted = attempt().await;
        if counted.is_admitted() {
            self.lock().returned.remove(counted.held(charges));
        }
        counted
    }

    /// Returns a place at the end, and the position that `first` must have reached before its call starts.
    fn enter(&self, is_barrier: bool) -> (Place<'_>, usize) {
        let mut state = self.lock();
        let place = Place {
            pipeline: self,
            position: state.entries.len(),
        };
        state.entries.push(Entry {
            is_barrier,
            ..Entry::default()
        });
        if is_barrier {
            state.behind_barrier = state.entries.len();
        }
        self.is_busy.store(true, Relaxed);
        (place, state.behind_barrier)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Place<'_> {
    /// Returns the result of the first attempt when the call has its turn; `None` if it needs a second one.
    async fn review(&self, mut counted: Reservation, charges: &[Charge]) -> Option<Reservation> {
        let position = self.position;
        let refused = {
            let mut state = self.pipeline.lock();
            state.set_attempting(position, false);
            if state.entries.len() == 1 || counted.is_admitted() && state.first == position {
                return Some(counted);
            } else if counted.is_admitted() {
                state.entries[position].admitted = Some(Box::new(counted));
                None
            } else {
                state.returned.add(counted.held(charges));
                Some(counted)
            }
        };
        self.wait_for_turn().await;
        let Some(refusal) = refused else {
            let admitted = self.pipeline.lock().entries[position].admitted.take();
            return admitted.map(|counted| *counted);
        };
        counted = refusal;
        // A charge that follows the bucket of a minimum may have been overtaken by a later call.
        self.wait_until(|state| state.attempts == 0).await;
        let is_certain = counted.reconsider(charges, &self.pipeline.lock().returned);
        is_certain.then_some(counted)
    }

    async fn wait_for_turn(&self) {
        self.wait_until(|state| state.first == self.position).await;
    }

    async fn wait_until(&self, condition: impl Fn(&State) -> bool) {
        poll_fn(|cx| {
            let mut state = self.pipeline.lock();
            if condition(&state) {
                return Poll::Ready(());
            }
            state.entries[self.position].waker = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut state = self.pipeline.lock();
        state.leave(self.position);
        let is_busy = !state.entries.is_empty();
        self.pipeline.is_busy.store(is_busy, Relaxed);
    }
}

impl State {
    fn set_attempting(&mut self, position: usize, is_attempting: bool) {
        let entry = &mut self.entries[position];
        self.attempts += usize::from(is_attempting);
        self.attempts -= usize::from(entry.is_attempting);
        entry.is_attempting = is_attempting;
        if self.attempts == 0 {
            self.entries[self.first].wake();
        }
    }

    /// Prepares a second attempt: later calls give back the hits that it needs, and so have to repeat theirs. Returns
    /// false after [`MAX_ORDERED_TIME`].
    fn make_room(&mut self, charges: &[Charge]) -> bool {
        if self
            .repeats_since
            .get_or_insert_with(Instant::now)
            .elapsed()
            > MAX_ORDERED_TIME
        {
            return false;
        }
        for entry in &mut self.entries[self.first..] {
            if let Some(mut later) = entry.admitted.take_if(|later| later.displaces(charges)) {
                self.returned.add(later.held(&later.charges));
                later.refund();
            }
        }
        true
    }

    fn leave(&mut self, position: usize) {
        self.set_attempting(position, false);
        let entry = &mut self.entries[position];
        entry.is_done = true;
        entry.admitted = None;
        if entry.is_barrier {
            let later = self.entries[position + 1..].iter_mut();
            later
                .take_while(|entry| !entry.is_barrier)
                .for_each(Entry::wake);
        }
        while let Some(entry) = self.entries.get_mut(self.first) {
            if !entry.is_done {
                return entry.wake();
            }
            self.first += 1;
        }
        // The list keeps its memory for the next calls.
        self.entries.clear();
        *self = Self {
            entries: std::mem::take(&mut self.entries),
            ..Self::default()
        };
    }
}

impl Entry {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl Returned {
    fn add(&mut self, charges: impl Iterator<Item = Charge>) {
        for charge in charges {
            *self.0.entry(charge.scoped().key).or_default() += charge.hits.unsigned_abs();
        }
    }

    fn remove(&mut self, charges: impl Iterator<Item = Charge>) {
        for charge in charges {
            if let Some(hits) = self.0.get_mut(&charge.scoped().key) {
                *hits = hits.saturating_sub(charge.hits.unsigned_abs());
            }
        }
    }

    /// Returns the outcome that a refused charge would have had without these hits, if they may have caused the refusal.
    fn excuse(&self, charge: Charge, outcome: Outcome) -> Option<Outcome> {
        let hits = self.0.get(&charge.scoped().key);
        let hits = hits.filter(|&&hits| hits > 0 && outcome.verdict.is_over())?;
        let count = outcome.before.saturating_sub(*hits);
        (!charge.exceeds(count)).then(|| Outcome::at(charge, count, outcome.reset))
    }
}

impl Reservation {
    /// Returns the charges that were counted, if only for a moment. `asked` has their hits.
    fn held<'a>(&'a self, asked: &'a [Charge]) -> impl Iterator<Item = Charge> + 'a {
        let limits = asked.iter().enumerate().filter(|&(index, _)| {
            self.outcomes[index].verdict == Verdict::Within || self.is_overruled(index)
        });
        let holders = self.holders.iter();
        let holders = holders.filter(|holder| holder.outcome.verdict == Verdict::Within);
        (limits.map(|(_, &charge)| charge)).chain(holders.map(|holder| holder.charge))
    }

    /// Returns true if it has left too little of a counter for one of these charges.
    fn displaces(&self, charges: &[Charge]) -> bool {
        let mut own = self.charges.iter().zip(&self.outcomes);
        own.any(|(own, outcome)| {
            (charges.iter()).any(|other| other.key == own.key && other.exceeds(outcome.after))
        })
    }

    /// Withdraws the refusals that `returned` hits may have caused. Returns true if another refusal remains.
    fn reconsider(&mut self, asked: &[Charge], returned: &Returned) -> bool {
        let mut is_certain = false;
        for (index, asked) in asked.iter().enumerate() {
            if self.is_overruled(index) {
                is_certain |= index < self.enforced;
                continue;
            }
            let charge = Charge {
                hits: asked.hits,
                ..self.charges[index]
            };
            let holder = self.holder(index);
            let may_have_minimum = holder
                .is_some_and(|holder| returned.excuse(holder.charge, holder.outcome).is_some());
            let outcome = &mut self.outcomes[index];
            *outcome = returned.excuse(charge, *outcome).unwrap_or(*outcome);
            is_certain |=
                index < self.enforced && outcome.verdict != Verdict::Within && !may_have_minimum;
        }
        is_certain
    }
}
