//! The floods that the simulator plays. R is the rate of the limit.

use std::time::Duration;

/// Packets per second of each established client.
const CLIENT_RATE: f64 = 3.0;
/// Packets per second of each newcomer.
const NEWCOMER_RATE: f64 = 10.0;
/// One newcomer arrives for this many packets per second of R.
const RATE_PER_NEWCOMER: u64 = 200;
/// Numbers of the first newcomer and of the first bot. Clients begin at 0.
const FIRST_NEWCOMER: u64 = 1 << 33;
const FIRST_BOT: u64 = 1 << 34;

/// A class of sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Client,
    Newcomer,
    Flood,
}

/// The sources of a flow. A number stands for an IPv4 address, and those of neighbours are far apart.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sources {
    /// These sources, at equal rates.
    Even { first: u64, count: u64 },
    /// These sources, at lognormal rates with σ = 1.
    Uneven { first: u64, count: u64 },
    /// Any IPv4 address.
    Random,
    /// Any /64 of one /48.
    OneNetwork,
}

/// Packets at a constant rate. Times count from the first packet of the run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flow {
    pub(super) role: Role,
    pub(super) sources: Sources,
    /// Packets per second of all sources together.
    pub(super) rate: f64,
    pub(super) from: Duration,
    until: Duration,
    /// The length and the period of its pulses, if it has pauses.
    pub(super) pulse: Option<(Duration, Duration)>,
    /// The part of the sources that always reach the first host. The others reach any host.
    pub(super) on_first_host: f64,
}

impl Flow {
    const fn new(role: Role, sources: Sources, rate: f64, from: Duration) -> Self {
        Self {
            role,
            sources,
            rate,
            from,
            until: Duration::MAX,
            pulse: None,
            on_first_host: 0.0,
        }
    }

    pub(super) fn sends_at(&self, time: Duration) -> bool {
        let is_in_pulse = |(length, period): (Duration, Duration)| {
            (time - self.from).as_nanos() % period.as_nanos() < length.as_nanos()
        };
        (self.from..self.until).contains(&time) && self.pulse.is_none_or(is_in_pulse)
    }
}

/// A fault during a flood.
#[derive(Clone, Copy, Debug)]
pub enum Outage {
    /// The leader's daemon is killed.
    Leader,
    /// The first host reboots.
    BusiestHost,
}

/// A limit, a calm time with clients, and a flood after it.
#[derive(Clone, Debug)]
pub struct FloodCase {
    /// R, in packets per second. The burst is a tenth of a second of it.
    pub rate: u64,
    /// Number of sources for which each host has room.
    pub capacity: u32,
    /// Time before the flood.
    pub calm: Duration,
    /// Duration of the flood.
    pub flood: Duration,
    /// True if the clients have to keep their packets: they are the oldest sources, and keep their rates.
    pub guarantees_clients: bool,
    pub(super) hosts: usize,
    pub(super) outage: Option<Outage>,
    pub(super) flows: Vec<Flow>,
}

impl FloodCase {
    /// Returns one host without traffic.
    #[must_use]
    pub const fn new(rate: u64, capacity: u32, calm_s: u64, flood_s: u64) -> Self {
        Self {
            rate,
            capacity,
            calm: Duration::from_secs(calm_s),
            flood: Duration::from_secs(flood_s),
            guarantees_clients: true,
            hosts: 1,
            outage: None,
            flows: Vec::new(),
        }
    }

    fn with(mut self, flow: Flow) -> Self {
        self.flows.push(flow);
        self
    }

    const fn lasting(mut self, flood: Duration) -> Self {
        self.flood = flood;
        self
    }

    /// Changes each flow of clients.
    fn change_clients(mut self, change: impl FnMut(&mut Flow)) -> Self {
        let flows = self.flows.iter_mut();
        flows.filter(|f| f.role == Role::Client).for_each(change);
        self
    }

    fn client_count(&self) -> u64 {
        let clients = self.flows.iter().find(|flow| flow.role == Role::Client);
        clients.map_or(0, |flow| (flow.rate / CLIENT_RATE).round() as u64)
    }

    /// Adds clients that send this multiple of R from the start.
    #[must_use]
    pub fn clients(self, load: f64) -> Self {
        let rate = load * self.rate as f64;
        let count = (rate / CLIENT_RATE).round() as u64;
        let sources = Sources::Even { first: 0, count };
        self.with(Flow::new(Role::Client, sources, rate, Duration::ZERO))
    }

    /// Adds newcomers. They arrive one by one in the first half of the flood, and stay.
    #[must_use]
    pub fn newcomers(self) -> Self {
        let count = self.rate / RATE_PER_NEWCOMER;
        (0..count).fold(self, |case, number| {
            let sources = Sources::Even {
                first: FIRST_NEWCOMER + number,
                count: 1,
            };
            let from = case.calm + case.flood / 2 * number as u32 / count as u32;
            case.with(Flow::new(Role::Newcomer, sources, NEWCOMER_RATE, from))
        })
    }

    fn flood_from(self, sources: Sources, load: f64) -> Self {
        let flow = Flow::new(Role::Flood, sources, load * self.rate as f64, self.calm);
        self.with(flow)
    }

    /// Adds a flood of this multiple of R from random addresses.
    #[must_use]
    pub fn random(self, load: f64) -> Self {
        self.flood_from(Sources::Random, load)
    }

    /// Adds a flood of 100 R from random addresses of one /48.
    #[must_use]
    pub fn one_network(self) -> Self {
        self.flood_from(Sources::OneNetwork, 100.0)
    }

    /// Adds a flood of 10 R from this many addresses.
    #[must_use]
    pub fn addresses(self, count: u64) -> Self {
        let first = FIRST_BOT;
        self.flood_from(Sources::Even { first, count }, 10.0)
    }

    /// Adds a flood of 10 R from bots that send 5 packets/s each.
    #[must_use]
    pub fn bots(self) -> Self {
        let count = 2 * self.rate;
        self.addresses(count)
    }

    /// Adds [bots](Self::bots) that send 0.4 R from this time until their flood.
    #[must_use]
    pub fn learned_bots(self, from: Duration) -> Self {
        let sources = Sources::Even {
            first: FIRST_BOT,
            count: 2 * self.rate,
        };
        let slow = Flow {
            until: self.calm,
            ..Flow::new(Role::Flood, sources, 0.4 * self.rate as f64, from)
        };
        self.with(slow).bots()
    }

    /// Lets the last flow send in pulses of this length and period.
    #[must_use]
    pub fn pulsing(mut self, length: Duration, period: Duration) -> Self {
        if let Some(flow) = self.flows.last_mut() {
            flow.pulse = Some((length, period));
        }
        self
    }

    /// Adds a flood of 10 R with the addresses of a tenth of the clients. Only the others count as clients.
    #[must_use]
    pub fn forging(self) -> Self {
        let all = self.client_count();
        let count = all / 10;
        let forged = Sources::Even { first: 0, count };
        let own_rate = count as f64 * CLIENT_RATE;
        let case = self.change_clients(|flow| {
            flow.rate -= own_rate;
            flow.sources = Sources::Even {
                first: count,
                count: all - count,
            };
        });
        case.with(Flow::new(Role::Flood, forged, own_rate, Duration::ZERO))
            .flood_from(forged, 10.0)
    }

    /// Lets the clients begin later.
    #[must_use]
    pub fn late_clients(mut self, from: Duration) -> Self {
        self.guarantees_clients = false;
        self.change_clients(|flow| flow.from = from)
    }

    /// Stops the clients when the flood begins, and lets them continue as `change` says.
    fn continue_clients(mut self, change: impl Fn(Flow) -> Flow) -> Self {
        let from = self.calm;
        let clients = self.flows.iter().filter(|flow| flow.role == Role::Client);
        let later: Vec<Flow> = clients.map(|flow| change(Flow { from, ..*flow })).collect();
        self = self.change_clients(|flow| flow.until = from);
        self.flows.extend(later);
        self
    }

    /// Gives the clients lognormal rates with the same sum when the flood begins.
    #[must_use]
    pub fn shifting_clients(mut self) -> Self {
        self.guarantees_clients = false;
        let count = self.client_count();
        let sources = Sources::Uneven { first: 0, count };
        self.continue_clients(|flow| Flow { sources, ..flow })
    }

    /// Lets the clients be silent for this first part of the flood.
    #[must_use]
    pub fn pausing_clients(self, pause: Duration) -> Self {
        let from = self.calm + pause;
        self.continue_clients(|flow| Flow { from, ..flow })
    }

    /// Spreads the traffic over three hosts.
    #[must_use]
    pub const fn fleet(mut self) -> Self {
        self.hosts = 3;
        self
    }

    /// Spreads the traffic over three hosts, and sends nine of ten clients to the first.
    #[must_use]
    pub fn skewed_fleet(self) -> Self {
        self.fleet()
            .change_clients(|flow| flow.on_first_host = 0.85)
    }

    /// Adds a fault after five seconds of the flood.
    #[must_use]
    pub const fn outage(mut self, outage: Outage) -> Self {
        self.outage = Some(outage);
        self
    }
}

/// Returns the cases with the times of `base`, and their names. All have newcomers, and clients of 0.3 R unless the
/// name says otherwise.
#[must_use]
pub fn catalogue(base: &FloodCase) -> Vec<(&'static str, FloodCase)> {
    let with_clients = |load| base.clone().clients(load).newcomers();
    let case = || with_clients(0.3);
    let learned = || case().learned_bots(base.calm / 2);
    let pulse = Duration::from_millis(500);
    let skewed = || with_clients(0.5).skewed_fleet().random(10.0);
    vec![
        ("random, 10 R", case().random(10.0)),
        ("random, 100 R", case().random(100.0)),
        (
            "random, 10 R; clients send 0.7 R",
            with_clients(0.7).random(10.0),
        ),
        ("one /48, 100 R", case().one_network()),
        ("bots, 10 R", case().bots()),
        (
            "bots; the clients' rates shift",
            case().shifting_clients().bots(),
        ),
        ("bots that sent 0.4 R before", learned()),
        (
            "the same in pulses of 0.5 s every 4 s",
            learned().pulsing(pulse, 8 * pulse),
        ),
        (
            "bots that sent 0.4 R before, and began with the clients",
            case()
                .late_clients(Duration::ZERO)
                .learned_bots(Duration::ZERO),
        ),
        (
            "bots that sent 0.4 R before, and are older than the clients",
            case()
                .late_clients(base.calm / 2)
                .learned_bots(Duration::ZERO),
        ),
        (
            "a tenth of the clients is forged; the others",
            case().forging(),
        ),
        ("three hosts; random, 100 R", case().fleet().random(100.0)),
        (
            "three hosts; bots that sent 0.4 R before",
            learned().fleet(),
        ),
        (
            "three hosts; one has most of 0.5 R of clients; random, 10 R",
            skewed(),
        ),
        (
            "the same, and the leader is away for 3 s",
            skewed().outage(Outage::Leader),
        ),
        (
            "the same, and that host reboots",
            skewed().outage(Outage::BusiestHost),
        ),
    ]
}

/// Returns the cases whose floods last an hour.
#[must_use]
pub fn hours(base: &FloodCase) -> [(&'static str, FloodCase); 2] {
    let hour = base.clone().lasting(Duration::from_hours(1));
    let case = || hour.clone().clients(0.3).newcomers();
    [
        ("random, 10 R, one hour", case().random(10.0)),
        ("random, 100 R, one hour", case().random(100.0)),
    ]
}

/// Returns a case whose flood has so many addresses that each repeats only every ten seconds.
#[must_use]
pub fn slow_repeats(base: &FloodCase) -> (&'static str, FloodCase) {
    let case = base.clone().lasting(Duration::from_mins(20));
    let case = case.clients(0.3).newcomers().addresses(100 * base.rate);
    ("bots that send every 10 s, 10 R, 20 minutes", case)
}

/// Returns the cases in which a client of 10 packets/s has only four seconds beside one heavy source, before a
/// random flood of 1,500 packets/s. R is 200 packets/s.
#[must_use]
pub fn short_histories(capacity: u32) -> [(&'static str, FloodCase); 2] {
    let beside = |heavy_rate| {
        let case = FloodCase::new(200, capacity, 4, 4);
        let one = |first| Sources::Even { first, count: 1 };
        let client = Flow::new(Role::Client, one(0), NEWCOMER_RATE, Duration::ZERO);
        let heavy = Flow {
            until: case.calm,
            ..Flow::new(Role::Flood, one(FIRST_BOT), heavy_rate, Duration::ZERO)
        };
        case.with(client).with(heavy).random(7.5)
    };
    // This source causes pressure from the start, so the client is only a newcomer.
    let unlimited = FloodCase {
        guarantees_clients: false,
        ..beside(1_500.0)
    };
    [
        (
            "4 s beside a source that a keyed limit holds at 50/s",
            beside(50.0),
        ),
        ("4 s beside a source of 1,500/s", unlimited),
    ]
}
