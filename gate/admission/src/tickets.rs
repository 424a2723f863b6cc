//! Tickets, which stand for the hits and slots of calls with `hold`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::sleep,
};
use tracing::warn;
use weir_counting::Reservation;

use crate::{
    call_figures::{Amount, CallCounters},
    figures::{Counters, Event},
    usage::Deferred,
    warning::Warning,
};

/// Maximum number of tickets of a gate. Further calls with `hold` are refused before anything is charged.
const MAX_TICKETS: usize = 100_000;
/// The time between two searches for expired tickets, whose slots return that much too late at most.
const SWEEP_INTERVAL: Duration = Duration::from_millis(20);

/// The position, the name and the figures of each limit that has counted tokens.
pub(crate) type TokenLimits = Vec<(usize, Arc<str>, Arc<Counters>)>;

/// The random name of a ticket.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(pub(crate) u128);

/// A ticket that is not issued yet, but counts against [`MAX_TICKETS`].
pub(crate) struct Blank {
    ticket: Ticket,
    hold: Duration,
    place: OwnedSemaphorePermit,
}

/// The open tickets of a gate. Clones share them.
#[derive(Clone)]
pub(crate) struct Tickets {
    places: Arc<Semaphore>,
    open: Arc<Mutex<Open>>,
}

/// Invariants: `ends` has exactly the tickets of `holdings`, and a task sweeps them unless there are none.
#[derive(Default)]
struct Open {
    holdings: BTreeMap<Ticket, Holding>,
    ends: BTreeSet<(Instant, Ticket)>,
    is_swept: bool,
    full: Warning,
}

/// The hits of one call. Dropping it frees the slots, leaves the rest charged, and records the usage.
pub(crate) struct HeldCall {
    pub(crate) counted: Reservation,
    pub(crate) token_limits: TokenLimits,
    pub(crate) usage: Option<Box<Deferred>>,
    pub(crate) action: Arc<CallCounters>,
    /// True if a limit of the action counts tokens.
    pub(crate) reads_tokens: bool,
    /// True if a limit of the action counts requests or credits.
    pub(crate) reads_cost: bool,
    /// A bit for the position of each such limit that has counted the call.
    pub(crate) cost_limits: u32,
}

struct Holding {
    call: HeldCall,
    ends_at: Instant,
    _place: OwnedSemaphorePermit,
}

impl Tickets {
    pub(crate) fn new() -> Self {
        Self {
            places: Arc::new(Semaphore::new(MAX_TICKETS)),
            open: Arc::default(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        MAX_TICKETS - self.places.available_permits()
    }

    pub(crate) fn are_exhausted(&self) -> bool {
        self.count() == MAX_TICKETS
    }

    /// Returns `None` if no further ticket can be issued.
    pub(crate) fn reserve(&self, hold: Duration) -> Option<Blank> {
        let mut random = [0; size_of::<Ticket>()];
        aws_lc_rs::rand::fill(&mut random).ok()?;
        self.reserve_as(Ticket(u128::from_ne_bytes(random)), hold)
    }

    /// Like [`Self::reserve`], for a ticket that has its name already.
    pub(crate) fn reserve_as(&self, ticket: Ticket, hold: Duration) -> Option<Blank> {
        let Ok(place) = self.places.clone().try_acquire_owned() else {
            if self.lock().full.claim(Instant::now()) {
                warn!(
                    "no room for more than {MAX_TICKETS} tickets, so calls with `hold` are refused; settle or cancel each ticket, or shorten `hold`"
                );
            }
            return None;
        };
        Some(Blank {
            ticket,
            hold,
            place,
        })
    }

    /// Keeps the hits of an admitted call until its ticket is used or expires.
    pub(crate) fn issue(
        &self,
        Blank {
            ticket,
            hold,
            place,
        }: Blank,
        call: HeldCall,
    ) -> Ticket {
        let holding = Holding {
            call,
            ends_at: Instant::now() + hold,
            _place: place,
        };
        let mut open = self.lock();
        open.ends.insert((holding.ends_at, ticket));
        open.holdings.insert(ticket, holding);
        if !mem::replace(&mut open.is_swept, true) {
            tokio::spawn(self.clone().sweep());
        }
        ticket
    }

    /// Sets the amounts of a ticket, and returns its hits. Returns `None` if it is not open.
    pub(crate) fn settle(
        &self,
        ticket: &[u8],
        cost: Option<u32>,
        tokens: Option<u32>,
    ) -> Option<Reservation> {
        let mut holding = self.redeem(ticket)?;
        if let Some(usage) = &mut holding.usage {
            usage.settle(cost.map(u64::from), tokens.map(u64::from));
        }
        if let Some(cost) = cost {
            holding.settle_cost(cost, tokens.is_some());
        }
        if let Some(tokens) = tokens {
            if !holding.reads_tokens {
                holding.action.count_unread(Amount::Tokens);
            }
            for (index, _, counters) in &holding.token_limits {
                counters.add(Event::CostRead, tokens.into());
                holding.counted.settle(*index, tokens.into());
            }
        }
        Some(holding.counted)
    }

    /// Gives back all that the call of a ticket has taken. Returns `None` if it is not open.
    pub(crate) fn cancel(&self, ticket: &[u8]) -> Option<Reservation> {
        let mut holding = self.redeem(ticket)?;
        holding.counted.refund();
        if let Some(usage) = &mut holding.usage {
            usage.cancel();
        }
        Some(holding.counted)
    }

    /// Lets all tickets expire.
    pub(crate) fn close(&self) {
        let mut open = self.lock();
        open.ends.clear();
        open.holdings.clear();
    }

    /// Removes all tickets, and returns each with its end.
    pub(crate) fn take_all(&self) -> Vec<(Ticket, Instant, HeldCall)> {
        let mut open = self.lock();
        open.ends.clear();
        let all = mem::take(&mut open.holdings).into_iter();
        all.map(|(ticket, holding)| (ticket, holding.ends_at, holding.call))
            .collect()
    }

    fn redeem(&self, text: &[u8]) -> Option<HeldCall> {
        let ticket = Ticket::parse(text)?;
        let holding = self.lock().remove(ticket);
        holding
            .filter(|holding| Instant::now() < holding.ends_at)
            .map(|holding| holding.call)
    }

    /// Drops expired tickets until none is open.
    async fn sweep(self) {
        loop {
            sleep(SWEEP_INTERVAL).await;
            let now = Instant::now();
            let mut open = self.lock();
            while let Some(&(_, ticket)) = open.ends.first().filter(|(end, _)| *end <= now) {
                open.remove(ticket);
            }
            if open.ends.is_empty() {
                open.is_swept = false;
                return;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl HeldCall {
    /// Corrects the limits in requests, and those in credits unless the settlement `has_tokens` for them.
    fn settle_cost(&mut self, cost: u32, has_tokens: bool) {
        if !self.reads_cost {
            self.action.count_unread(Amount::Cost);
        }
        for (index, bit) in (0..self.counted.outcomes().len()).zip(0..u32::BITS) {
            let takes_tokens = has_tokens && self.token_limits.iter().any(|limit| limit.0 == index);
            if self.cost_limits & (1 << bit) != 0 && !takes_tokens {
                self.counted.settle(index, cost.into());
            }
        }
    }
}

impl Open {
    fn remove(&mut self, ticket: Ticket) -> Option<Holding> {
        let holding = self.holdings.remove(&ticket)?;
        self.ends.remove(&(holding.ends_at, ticket));
        Some(holding)
    }
}

impl Ticket {
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let digits: &[u8; 2 * size_of::<Self>()] = text.try_into().ok()?;
        let append =
            |number: u128, &digit| Some(number << 4 | u128::from(char::from(digit).to_digit(16)?));
        digits.iter().try_fold(0, append).map(Self)
    }
}

/// Writes what `{:032x}` would, with fewer instructions.
impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digit = |value: u8| b"0123456789abcdef"[usize::from(value & 0xf)];
        let digits = self
            .0
            .to_be_bytes()
            .map(|byte| [digit(byte >> 4), digit(byte)]);
        f.write_str(str::from_utf8(digits.as_flattened()).map_err(|_| fmt::Error)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ticket_is_32_hexadecimal_digits() {
        for seed in 0..1_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let ticket = Ticket(random.u128(..) >> random.u32(..128));
            let mut text = ticket.to_string().into_bytes();
            assert_eq!(text, format!("{:032x}", ticket.0).as_bytes(), "seed {seed}");
            assert!(Ticket::parse(&text) == Some(ticket), "seed {seed}");
            text[random.usize(..32)] = random.u8(b'g'..);
            assert!(Ticket::parse(&text).is_none(), "seed {seed}");
        }
    }

    #[test]
    fn tickets_are_distinct_and_bounded() {
        let tickets = Tickets::new();
        let reserve = || tickets.reserve(Duration::ZERO);
        let mut blanks: Vec<_> = (0..=MAX_TICKETS).filter_map(|_| reserve()).collect();
        let names: BTreeSet<_> = blanks.iter().map(|blank| blank.ticket).collect();
        assert_eq!([blanks.len(), names.len()], [MAX_TICKETS; 2]);
        blanks.pop();
        assert!(reserve().is_some());
    }
}
