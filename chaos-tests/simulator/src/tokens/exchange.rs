//! Regions on one clock. The caller decides when, and how often, each message between them arrives.

use std::{collections::BTreeMap, num::NonZeroU32, time::Duration};

use weir_gate_core::{
    Call, Caller, Charge, Decision, Engine, Family, Key, Limit, Mutation, Notice, OtherRegion,
    Outcome, Output, Purpose, RegionId, Reply, Ticket, Time, Verdict,
};
use weir_model::regions::{Places, Portion, WorldSeed};

use super::site::{GATES, Site};

/// The wall clock at the start: the start of a day.
const START_UNIX: Duration = Duration::from_hours(24 * 20_000);
/// The monotonic clocks at the start.
const START: Duration = Duration::from_hours(1);

/// The content of an [`Envelope`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Letter {
    /// From the borrower.
    Call(Call),
    /// From the lender, with the time at which it has decided.
    Reply(Reply, Duration),
}

/// A message between a gate of the borrower and the lender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The region that calls.
    pub borrower: usize,
    /// Its gate.
    pub gate: usize,
    /// The region that is called.
    pub lender: usize,
    /// The content.
    pub letter: Letter,
}

/// A request with its outcome.
#[derive(Clone, Copy, Debug)]
pub struct Decided {
    /// The region at which it has arrived.
    pub region: usize,
    /// Its charge.
    pub charge: Charge,
    /// Its outcome.
    pub outcome: Outcome,
    /// The time of its arrival.
    pub asked_at: Duration,
    /// The time at which some region has counted it.
    pub counted_at: Duration,
    /// The time of the response.
    pub decided_at: Duration,
}

impl Decided {
    /// Returns true if the request was admitted.
    #[must_use]
    pub fn is_admitted(&self) -> bool {
        self.outcome.verdict == Verdict::Within
    }
}

/// The gates of several regions, whose messages to each other arrive when the caller delivers them.
#[derive(Debug)]
pub struct Exchange {
    /// The time since the start.
    pub now: Duration,
    /// The messages that were sent, and that the caller has not taken yet.
    pub sent: Vec<Envelope>,
    /// The requests that have an outcome, in the order of their responses.
    pub decided: Vec<Decided>,
    /// The charge of a request, with the whole numbers.
    pub charge: Charge,
    /// The family of its key.
    pub family: Family,
    /// The lead of each region's wall clock.
    pub skews: Vec<Duration>,
    sites: Vec<Site>,
    waiting: BTreeMap<(usize, Ticket), (Charge, Duration)>,
}

impl Exchange {
    /// Returns regions with these portions of a strict limit. They reach each other once their pings have returned.
    #[must_use]
    pub fn new(percents: &[u32], limit: Limit, broken: Option<Mutation>) -> Self {
        let places = Places::divide(percents);
        let mut exchange = Self {
            now: Duration::ZERO,
            sent: Vec::new(),
            decided: Vec::new(),
            charge: Charge {
                is_strict: true,
                ..Charge::new(Self::key(0), limit, 1)
            },
            family: Family::of("limit").with_member(true),
            skews: vec![Duration::ZERO; places.len()],
            sites: Vec::new(),
            waiting: BTreeMap::new(),
        };
        let now = exchange.time(0);
        for (region, &own) in places.iter().enumerate() {
            let mut site = Site::new(Portion::new(1, WorldSeed([1, 2]), own), broken, now);
            for other in (0..places.len()).filter(|&other| other != region) {
                for gate in 0..GATES {
                    site.gates[0].add_caller(caller(other, gate), region_id(other));
                }
            }
            exchange.sites.push(site);
        }
        for region in 0..places.len() {
            exchange.set_lenders(region, |_| true);
            exchange.change_owner(region);
        }
        exchange
    }

    /// Returns one of the keys. The tokens of each begin at another place.
    #[must_use]
    pub const fn key(number: u64) -> Key {
        Key([number, number << 12])
    }

    /// Returns the number of regions.
    #[must_use]
    pub const fn regions(&self) -> usize {
        self.sites.len()
    }

    /// Lets a region borrow only from some of the others.
    pub fn set_lenders(&mut self, region: usize, can_lend: impl Fn(usize) -> bool) {
        let others = (0..self.regions()).filter(|&other| other != region && can_lend(other));
        let others = Vec::from_iter(others.map(|other| OtherRegion {
            id: region_id(other),
            places: self.sites[other].portion.places,
        }));
        for gate in 0..GATES {
            self.input((region, gate), |engine, now| {
                engine.set_regions(&others, now)
            });
        }
    }

    /// Lets a region estimate another one by these places, as after a new record.
    pub fn misname(&mut self, region: usize, other: usize, places: Places) {
        let id = region_id(other);
        self.input((region, self.sites[region].owner()), |engine, now| {
            engine.set_regions(&[OtherRegion { id, places }], now);
        });
    }

    /// Tells a region's owner that a new stream to another region has replaced the last one.
    pub fn reconnect(&mut self, region: usize, other: usize) {
        self.input((region, self.sites[region].owner()), |engine, now| {
            engine.reconnect_region(region_id(other), now);
        });
    }

    /// Returns the engine of a region's owner.
    #[must_use]
    pub fn owner(&self, region: usize) -> &Engine {
        let site = &self.sites[region];
        &site.gates[site.owner()]
    }

    /// Returns the engines of all regions.
    pub fn engines(&self) -> impl Iterator<Item = &Engine> {
        self.sites.iter().flat_map(|site| &site.gates)
    }

    /// Returns the clocks of a region.
    #[must_use]
    pub fn time(&self, region: usize) -> Time {
        Time {
            monotonic: START + self.now,
            unix: START_UNIX + self.now + self.skews[region],
        }
    }

    /// Sends a region a request with these hits.
    pub fn request(&mut self, region: usize, hits: i64) {
        let charge = self.apportioned(region, hits);
        let now = self.time(region);
        match self.sites[region].gates[0].charge(charge, now) {
            Decision::Now(outcome) => self.conclude(region, (charge, self.now), outcome, self.now),
            Decision::Later(ticket) => {
                self.waiting.insert((region, ticket), (charge, self.now));
            }
        }
        self.settle(region, self.now);
    }

    /// Counts further hits of an admitted request, also beyond the limit.
    pub fn charge_afterwards(&mut self, region: usize, hits: i64) {
        let charge = self.apportioned(region, hits);
        self.input((region, 0), |engine, now| {
            engine.charge_afterwards(charge, now)
        });
    }

    /// Returns the outcome of a read in a region.
    ///
    /// # Panics
    ///
    /// If the read is not decided at once.
    pub fn read(&mut self, region: usize) -> Outcome {
        self.request(region, 0);
        let read = self.decided.pop().filter(|read| read.charge.hits == 0);
        read.expect("a read waits for no other region").outcome
    }

    /// Returns the whole tokens that a region holds.
    pub fn tokens(&mut self, region: usize) -> u64 {
        let part = self.apportioned(region, 0).limit.capacity();
        part.saturating_sub(self.read(region).before)
    }

    /// Gives hits of an admitted request back, and takes them out of [`Self::decided`].
    pub fn refund(&mut self, index: usize, hits: i64) {
        let decided = &mut self.decided[index];
        decided.charge.hits -= hits;
        let charge = decided.charge.with_hits(hits);
        let (region, receipt) = (decided.region, decided.outcome.receipt);
        self.input((region, 0), |engine, now| {
            engine.refund(charge, receipt, now)
        });
    }

    /// Lets the other gate of a region own the keys, in a new epoch.
    pub fn change_owner(&mut self, region: usize) {
        let now = self.time(region);
        self.sites[region].appoint(now);
        self.settle(region, self.now);
    }

    /// Lets all engines do their periodic work.
    pub fn tick(&mut self) {
        for region in 0..self.regions() {
            (0..GATES).for_each(|gate| self.input((region, gate), Engine::tick));
        }
    }

    /// Passes a message to its receiver.
    pub fn deliver(&mut self, envelope: Envelope) {
        let Envelope {
            borrower,
            gate,
            lender,
            letter,
        } = envelope;
        match letter {
            Letter::Call(call) => self.input((lender, 0), |engine, now| {
                engine.receive_call(caller(borrower, gate), call, now);
            }),
            Letter::Reply(reply, counted_at) => {
                let now = self.time(borrower);
                self.sites[borrower].gates[gate].receive_reply(region_id(lender), reply, now);
                self.settle(borrower, counted_at);
            }
        }
    }

    /// Delivers the pings that were sent, and their replies. Other messages stay.
    pub fn deliver_pings(&mut self) {
        let is_ping = |one: &mut Envelope| matches!(one.letter, Letter::Call(call) if call.purpose == Purpose::Ping);
        self.deliver_with_replies(is_ping);
    }

    /// Does so for the notices of ceilings.
    pub fn deliver_notices(&mut self) {
        self.deliver_with_replies(|one| {
            matches!(one.letter, Letter::Call(Call { purpose: Purpose::Ask(_, demand), .. }) if demand.notice == Some(Notice::Ceiling))
        });
    }

    fn deliver_with_replies(&mut self, is_chosen: impl FnMut(&mut Envelope) -> bool) {
        for call in Vec::from_iter(self.sent.extract_if(.., is_chosen)) {
            let others = self.sent.len();
            self.deliver(call);
            (self.sent.split_off(others).into_iter()).for_each(|reply| self.deliver(reply));
        }
    }

    /// Delivers all messages, and those that they cause.
    pub fn deliver_all(&mut self) {
        while !self.sent.is_empty() {
            (std::mem::take(&mut self.sent).into_iter()).for_each(|one| self.deliver(one));
        }
    }

    /// Returns the number of requests without an outcome.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    fn apportioned(&self, region: usize, hits: i64) -> Charge {
        let portion = &self.sites[region].portion;
        Charge {
            hits,
            ..self.charge
        }
        .apportioned(Some(portion), self.time(region).unix)
        .in_family(self.family)
    }

    fn input<T>(
        &mut self,
        (region, gate): (usize, usize),
        call: impl FnOnce(&mut Engine, Time) -> T,
    ) {
        let now = self.time(region);
        call(&mut self.sites[region].gates[gate], now);
        self.settle(region, self.now);
    }

    /// Carries out a region's outputs. Another region has counted any request that it admits at `counted_at`.
    fn settle(&mut self, region: usize, counted_at: Duration) {
        let now = self.time(region);
        for (gate, output) in self.sites[region].settle(now) {
            match output {
                Output::Call(RegionId(to), call) => self.sent.push(Envelope {
                    borrower: region,
                    gate,
                    lender: to.get() as usize - 1,
                    letter: Letter::Call(call),
                }),
                Output::Reply(Caller(to), reply) => self.sent.push(Envelope {
                    borrower: to as usize / GATES,
                    gate: to as usize % GATES,
                    lender: region,
                    letter: Letter::Reply(reply, self.now),
                }),
                Output::Decided(ticket, outcome) => {
                    if let Some(request) = self.waiting.remove(&(region, ticket)) {
                        self.conclude(region, request, outcome, counted_at);
                    }
                }
                Output::Send(..) | Output::Store(_) | Output::Report => {}
            }
        }
    }

    fn conclude(
        &mut self,
        region: usize,
        (charge, asked_at): (Charge, Duration),
        outcome: Outcome,
        counted_at: Duration,
    ) {
        self.decided.push(Decided {
            region,
            charge,
            outcome,
            asked_at,
            counted_at: outcome.receipt.region.map_or(self.now, |_| counted_at),
            decided_at: self.now,
        });
    }
}

/// Returns the identity by which gates name a region.
pub(crate) const fn region_id(region: usize) -> RegionId {
    RegionId(NonZeroU32::MIN.saturating_add(region as u32))
}

const fn caller(region: usize, gate: usize) -> Caller {
    Caller((region * GATES + gate) as u64)
}
