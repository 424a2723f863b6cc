//! The second part of the demonstration: clients send within the budget, and then a flood from random sources begins.

use std::{fs, ops::Range, time::Duration};

use anyhow::Result;

use super::limit::{RATE, limit, preferring_limits_file};
use crate::{
    clock,
    fleet::{Fleet, Plan, plan::INTERFACE},
    interrupt,
    oracle::over_admission,
    progress,
    series::{Bin, Series},
    stage::ClassReceivers,
    traffic::{Class, Mix, Path, Senders, Stream},
};

/// Number of clients, which the hosts share evenly.
pub(super) const CLIENTS: u32 = 900;
/// Rate of each client, in packets per second.
const CLIENT_RATE: f64 = 10.0;
/// Rate of the flood, in packets per second. Together with the clients it is three times the budget.
const FLOOD_RATE: f64 = 3.0 * RATE - CLIENTS as f64 * CLIENT_RATE;
/// Time in which the hosts learn the rates of their clients.
const CALM: Bin = 3_000;
/// Duration of the flood.
const FLOOD: Bin = 4_000;
/// Time for the shares to follow the flood. The use of the budget is judged after it.
const ONSET: Bin = 500;
/// Interval between two views.
const TICK: Bin = 100;
/// Delay of the view, since the newest bins may still change.
const LAG: Bin = 30;

/// A value for the clients, and one for the flood.
#[derive(Clone, Copy, Debug)]
pub(super) struct ByClass<T> {
    pub clients: T,
    pub flood: T,
}

/// Rates of the whole fleet over the last tick, in packets per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub elapsed: Duration,
    pub length: Duration,
    pub is_flooded: bool,
    pub offered: ByClass<f64>,
    pub admitted: ByClass<f64>,
}

/// Packets of the whole fleet before and behind the limiters.
#[derive(Clone, Debug)]
pub(super) struct Recording {
    /// Time at which the clients began.
    pub begin: Bin,
    pub flooded: Range<Bin>,
    pub offered: ByClass<Series>,
    pub admitted: ByClass<Series>,
}

/// Figures of the flood. Rates are in packets per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Judgement {
    pub offered: ByClass<f64>,
    pub admitted: ByClass<f64>,
    /// Largest excess, in seconds of budget.
    pub over_admission: f64,
    /// Admitted part of the budget after the onset.
    pub utilisation: f64,
    /// Sent part of the requested traffic.
    pub pace: f64,
}

/// Applies the limit with `prefer`, plays the traffic, and passes each tick to `view`. No other receivers may be
/// attached.
pub(super) fn perform(fleet: &Fleet, mut view: impl FnMut(&Moment)) -> Result<Recording> {
    let mut receivers = progress::step("new limits", || {
        fs::write(fleet.limits_file(), preferring_limits_file())?;
        fleet.operator.apply(0, &fleet.limits_file())?;
        fleet.wait_for_grants()?;
        ClassReceivers::attach(&fleet.plan, &[Class::Established, Class::Flood])
    })?;
    let hosts = fleet.plan.hosts.len();
    let clients_of = |host: usize| {
        let first = |host: usize| CLIENTS * host as u32 / hosts as u32;
        Senders::established(first(host)..first(host + 1))
    };
    let clients = start(&fleet.plan, 0, clients_of)?;
    let flood = start(&fleet.plan, 1, |_| Senders::random())?;

    let begin = clock::this_bin();
    let flooded = begin + CALM..begin + CALM + FLOOD;
    let rate_of = |host| CLIENT_RATE * f64::from(clients_of(host).count());
    clients.set_rates(&Vec::from_iter((0..hosts).map(rate_of)));
    for now in (begin + TICK..=flooded.end).step_by(TICK as usize) {
        clock::sleep_until(now);
        interrupt::check()?;
        if now == flooded.start {
            flood.set_rates(&vec![FLOOD_RATE / hosts as f64; hosts]);
        }
        receivers.read()?;
        let window = now - LAG - TICK..now - LAG;
        view(&Moment {
            elapsed: Duration::from_millis(now - begin),
            length: Duration::from_millis(CALM + FLOOD),
            is_flooded: now > flooded.start,
            offered: offered(&receivers).rates(&window),
            admitted: admitted(&receivers).rates(&window),
        });
    }
    drop((clients, flood));
    clock::sleep_until(flooded.end + 2 * LAG);
    receivers.read()?;
    Ok(Recording {
        begin,
        flooded,
        offered: offered(&receivers),
        admitted: admitted(&receivers),
    })
}

/// Starts a generator on one of the plan's clients, with a stream to each host.
fn start(plan: &Plan, client: usize, senders_of: impl Fn(usize) -> Senders) -> Result<Mix> {
    let site = &plan.clients[client];
    let streams = plan.hosts.iter().enumerate().map(|(number, host)| Stream {
        path: Path::from_client(site, host),
        senders: senders_of(number),
    });
    let streams = Vec::from_iter(streams);
    Mix::start(&site.namespace, INTERFACE, &streams, client as u64)
}

fn offered(receivers: &ClassReceivers) -> ByClass<Series> {
    ByClass::of(|wanted| receivers.offered(|class, _| class == wanted))
}

fn admitted(receivers: &ClassReceivers) -> ByClass<Series> {
    ByClass::of(|wanted| receivers.admitted(|class, _| class == wanted))
}

impl ByClass<Series> {
    fn of(series: impl Fn(Class) -> Series) -> Self {
        Self {
            clients: series(Class::Established),
            flood: series(Class::Flood),
        }
    }

    fn rates(&self, bins: &Range<Bin>) -> ByClass<f64> {
        ByClass {
            clients: self.clients.rate(bins.clone()),
            flood: self.flood.rate(bins.clone()),
        }
    }
}

impl ByClass<f64> {
    pub(super) fn total(self) -> f64 {
        self.clients + self.flood
    }
}

impl Recording {
    /// Evaluates the counts.
    pub(super) fn judge(&self) -> Judgement {
        let all = Series::total([&self.admitted.clients, &self.admitted.flood]);
        let offered = self.offered.rates(&self.flooded);
        Judgement {
            offered,
            admitted: self.admitted.rates(&self.flooded),
            over_admission: over_admission(&all, &limit().budget),
            utilisation: all.rate(self.flooded.start + ONSET..self.flooded.end) / RATE,
            pace: offered.total() / (FLOOD_RATE + f64::from(CLIENTS) * CLIENT_RATE),
        }
    }
}

impl Judgement {
    /// Returns the parts of their packets that passed during the flood.
    pub(super) fn passed(&self) -> ByClass<f64> {
        ByClass {
            clients: self.admitted.clients / self.offered.clients.max(1.0),
            flood: self.admitted.flood / self.offered.flood.max(1.0),
        }
    }
}
