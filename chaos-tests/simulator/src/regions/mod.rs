//! Two to four fleets on one clock, each with a portion of worldwide limits (rule 25).
//!
//! | file | content |
//! | --- | --- |
//! | `files.rs` | names, identities and regions files |
//! | `links.rs` | the network between regions |
//! | `token_links.rs` | the streams between their gates, for loans of request limits |
//! | `operator.rs` | faults between regions, and changes of portions, numbers, members and source |
//! | `numbers.rs` | changes of request limits, and resets |
//! | `oracle.rs` | I1 and I7 over all regions; each fleet's own oracle runs too |
//! | `requests.rs`, `allowances.rs` | G2 to G4 and G13 over all regions, and the events that widen their bounds |
//! | `recovery.rs` | the repair, after which each region has and uses its portion |
//! | `directed.rs` | scripted runs |
//! | `packet_loans/` | loans of packet limits: their messages, scripted runs and figures |

mod allowances;
pub mod directed;
pub mod files;
mod links;
mod numbers;
mod operator;
mod oracle;
pub mod packet_loans;
mod recovery;
mod requests;
mod token_links;

use std::{ops::RangeInclusive, time::Duration};

use weir_coord_core::regions::RegionState;
use weir_model::{Nanos, regions::MIN_REGIONS, time::millis};

pub use self::oracle::RegionsTally;
use self::{
    files::{NAMES, fleet_id, founded},
    links::{Links, Message},
    oracle::PacketsOracle,
    requests::RequestsOracle,
};
use crate::{
    mutation::Defect,
    oracle::Violation,
    rng::Rng,
    settings::{START_TIME, STEP, Settings, TIMING},
    world::{
        World,
        gates::{limits::Customer, oracle::Finding},
    },
};

/// The numbers of regions that a run can have.
pub const COUNTS: RangeInclusive<usize> = MIN_REGIONS..=NAMES.len();
/// The time between two exchanges of a leader with another region, as in `weir-node`.
const EXCHANGE_PAUSE: Duration = Duration::from_millis(200);

/// The fleets of all regions, and the links between them.
#[derive(Debug)]
pub struct Regions {
    /// The fleets, in the order of [`NAMES`].
    pub fleets: Vec<World>,
    /// The first violation, in a fleet or between them. It ends the run.
    pub violation: Option<Violation>,
    /// The figures of the run.
    pub tally: RegionsTally,
    settings: Settings,
    now: Nanos,
    rng: Rng,
    links: Links,
    loan_news: packet_loans::InFlight,
    packets: PacketsOracle,
    requests: RequestsOracle,
    /// True if the latest requests file has the smaller numbers.
    is_lowered: bool,
    token_links: token_links::TokenLinks,
    /// The region that is gone for good.
    lost: Option<usize>,
    /// Customers that send a request to a region in every step.
    greedy: Vec<(usize, Customer)>,
}

impl Regions {
    /// Returns regions whose portions the seed chooses. Each has the hosts of `settings`, all with gates.
    #[must_use]
    pub fn new(settings: Settings, count: usize) -> Self {
        let percents =
            operator::random_percents(&Vec::from_iter(0..count), &mut Rng::new(!settings.seed));
        Self::with_portions(settings, &percents[..count])
    }

    fn with_portions(settings: Settings, percents: &[u32]) -> Self {
        let mut rng = Rng::new(settings.seed);
        let record = founded(percents);
        let fleets = (0..percents.len()).map(|region| {
            let state = RegionState::join(
                fleet_id(region),
                record.clone().into(),
                1,
                Defect::rules(settings.broken),
            );
            let own = Settings {
                seed: rng.below(u64::MAX),
                gates: settings.nodes,
                ..settings.clone()
            };
            let mut fleet = World::in_region(own, state);
            // A change needs all fleets to work, so together they get about the faults of one.
            fleet.faults.rarity *= percents.len() as u64;
            fleet
        });
        Self {
            fleets: fleets.collect(),
            violation: None,
            tally: RegionsTally::default(),
            now: START_TIME,
            // Regions count as linked only while no message is lost.
            links: Links::new(settings.faults && !settings.seed.is_multiple_of(3)),
            loan_news: packet_loans::InFlight::default(),
            packets: PacketsOracle::default(),
            requests: RequestsOracle::default(),
            is_lowered: false,
            token_links: token_links::TokenLinks::default(),
            lost: None,
            greedy: Vec::new(),
            rng,
            settings,
        }
    }

    /// Runs to the end or to the first violation. Faults are then repaired, and the regions have to recover.
    pub fn run(&mut self) {
        for _ in 0..self.settings.ticks {
            self.run_for(TIMING.tick);
            if self.violation.is_some() {
                return;
            }
            self.disturb();
        }
        if let Err(details) = self.recover() {
            self.report(("P2", details));
        }
    }

    fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end && self.violation.is_none() {
            self.step();
        }
    }

    fn step(&mut self) {
        for region in self.living() {
            let fleet = &mut self.fleets[region];
            fleet.run_until(self.now);
            if let Some(Violation { what, details, .. }) = fleet.oracle.violation.clone() {
                return self.report((what, format!("in {}: {details}", NAMES[region])));
            }
        }
        self.send_greedy_requests();
        self.exchange_tokens();
        let links = (self.now, self.are_linked());
        let packets = self.packets.check_step(&self.fleets, self.lost);
        let requests = (self.requests).check_step(&mut self.fleets, links, &mut self.tally);
        if let Err(finding) = packets.and(requests) {
            return self.report(finding);
        }
        self.exchange_loan_news();
        while let Some(message) = self.links.next_arrival(self.now) {
            self.deliver(&message);
        }
        if millis(self.now - START_TIME).is_multiple_of(millis(EXCHANGE_PAUSE)) {
            self.living()
                .for_each(|region| self.begin_exchanges(region));
            self.name_lenders();
        }
        self.now = self.now + STEP;
    }

    fn living(&self) -> impl Iterator<Item = usize> + use<> {
        let lost = self.lost;
        (0..self.fleets.len()).filter(move |region| lost != Some(*region))
    }

    /// Returns true if all regions are members, and their gates reach each other.
    fn are_linked(&self) -> bool {
        let all = 0..self.fleets.len();
        let names_all = |region| {
            let record = self.state(region).record();
            all.clone()
                .all(|other| record.region_of(fleet_id(other)).is_some())
        };
        self.lost.is_none()
            && !self.token_links.are_missing
            && self.links.are_sound(self.now)
            && all.clone().all(names_all)
    }

    fn state(&self, region: usize) -> &RegionState {
        &self.fleets[region].region().state
    }

    /// Returns the host that leads a region and reaches its ZooKeeper.
    fn leader(&self, region: usize) -> Option<usize> {
        let fleet = &self.fleets[region];
        fleet.leader().filter(|host| fleet.can_store(*host))
    }

    fn begin_exchanges(&mut self, from: usize) {
        for to in self.living() {
            if self.leader(from).is_some()
                && self
                    .state(from)
                    .others()
                    .any(|other| other.name == NAMES[to])
            {
                self.send(from, to, false);
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, is_response: bool) {
        let region = self.fleets[from].region();
        let message = Message {
            from,
            to,
            is_response,
            news: region.state.news().clone(),
            numbers: region.state.is_source().then_some(region.numbers),
        };
        self.links.send(message, self.now, &mut self.rng);
    }

    /// Passes a request to any node of a region, and a response to its leader.
    fn deliver(&mut self, message: &Message) {
        let host = match message.is_response {
            true => self.leader(message.to),
            false => Some(self.rng.index(self.settings.nodes)),
        };
        let fleet = &mut self.fleets[message.to];
        let Some(host) =
            host.filter(|host| self.lost != Some(message.to) && fleet.can_store(*host))
        else {
            return;
        };
        let before = fleet.region().state.portion().places;
        fleet.store_news(host, &message.news);
        let region = fleet.region_mut();
        region.numbers = region.numbers.max(message.numbers.unwrap_or_default());
        if !before.includes(region.state.portion().places) {
            self.tally.raises += 1;
            self.tally.raises_during_faults += u64::from(fleet.settings.faults);
        }
        if !message.is_response {
            self.send(message.to, message.from, true);
        }
    }

    fn send_greedy_requests(&mut self) {
        for &(region, customer) in &self.greedy {
            let fleet = &mut self.fleets[region];
            if let Some(&gate) = fleet.owners(customer.partition).first() {
                fleet.ask_gate(gate, customer, 1, 1);
            }
        }
    }

    fn report(&mut self, (what, details): Finding) {
        let at_ms = millis(self.now - START_TIME);
        self.violation.get_or_insert(Violation {
            what,
            at_ms,
            details,
        });
    }
}
