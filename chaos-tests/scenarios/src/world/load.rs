//! Overload of every worldwide limit in every region, counted at the receivers and behind the gates.
//!
//! Each region is offered about as much as the whole world may admit, so any part that two regions use at once shows.

use std::{
    ops::Range,
    time::{Duration, Instant, UNIX_EPOCH},
};

use anyhow::{Context as _, Result};
use weir_model::time::millis;

use super::{
    limits::{BRIEF, DAILY, PACKETS, Quota, RATE_ROUTE, REQUESTS},
    region::{Portions, Region},
    running::{World, poll},
};
use crate::{
    clock,
    finding::{Finding, MORE, figure},
    fleet::plan::{GATE_PORT, LIMITED_PORT},
    oracle,
    series::{BINS_PER_SECOND, Bin, Series},
    shared::Shared,
    stage::{Packets, Stage},
    traffic::requests::{self, Worker},
};

/// Sources of the packets. Probes have other addresses.
const SOURCES: &str = "198.19.128.0/17";
/// Size of a frame in bytes.
const FRAME_BYTES: usize = 60;
/// The senders of a region, each with the routes that it requests in turn and the pause between them. The quotas have
/// their own, since their requests may wait for another region.
const SENDERS: [(&[&str], Duration); 2] = [
    (&[RATE_ROUTE], Duration::from_millis(40)),
    (
        &[BRIEF.route, BRIEF.route, DAILY.route],
        Duration::from_millis(65),
    ),
];
/// Pause between two readings of the receivers.
const READ_PAUSE: Duration = Duration::from_millis(100);
/// The newest bins, which may not have been read.
const UNREAD_BINS: Bin = 200;
/// The bins over which a current rate is taken.
const RECENT_BINS: Bin = 2_000;
/// The parts of a worldwide rate by which a current rate may differ from its portion.
const PACKET_TOLERANCE: f64 = 0.02;
const REQUEST_TOLERANCE: f64 = 0.04;
/// Time after which a raised rate of requests is in use: two fillings, the clocks' skew, and [`RECENT_BINS`].
const RAISED_AFTER: Duration = Duration::from_secs(15);

/// A request that the service has received.
struct Served {
    route: String,
    region: Region,
    /// The time from its departure until its arrival.
    bins: Range<Bin>,
}

impl Served {
    /// Parses the path `ROUTE/REGION/DEPARTURE` of a request that arrives now.
    fn arriving(path: &str) -> Option<Self> {
        let (route, rest) = path.split_once('/')?;
        let (name, departure) = rest.split_once('/')?;
        Some(Self {
            route: route.to_owned(),
            region: Region::ALL
                .into_iter()
                .find(|region| region.name() == name)?,
            bins: departure.parse().ok()?..clock::this_bin() + 1,
        })
    }
}

struct Counts {
    stage: Stage,
    served: Vec<Served>,
    /// The region and the departure of each request that got no decision.
    failed: Vec<(Region, Bin)>,
}

/// The senders, the receivers and the service. Dropping it ends them.
pub(crate) struct Load {
    // The senders end before the service.
    senders: Vec<Worker>,
    _receivers: [Worker; 2],
    counts: Shared<Counts>,
    hosts: [Range<usize>; 3],
    /// The packets per second for each host.
    rates: Vec<f64>,
}

impl Load {
    /// Starts to count, and overloads the regions that have a portion.
    pub(crate) fn start(world: &World, portions: Portions) -> Result<Self> {
        let plan = &world.fleet.plan;
        let client = &plan.clients[0];
        let packets = Packets {
            port: LIMITED_PORT,
            sources: SOURCES.parse()?,
            size: FRAME_BYTES,
        };
        let counts = Shared::new(Counts {
            stage: Stage::set(plan, &packets)?,
            served: Vec::new(),
            failed: Vec::new(),
        });
        let reader = Worker::start(client.namespace.clone(), READ_PAUSE, {
            let counts = counts.clone();
            // A failed reading loses nothing, or else the one in `judge` fails too.
            move || drop(counts.lock().stage.read())
        });
        let service = requests::listen(client.namespace.clone(), client.v4(), {
            let counts = counts.clone();
            move |path| counts.lock().served.extend(Served::arriving(path))
        })?;
        let mut load = Self {
            senders: Vec::new(),
            _receivers: [reader, service],
            counts,
            hosts: Region::ALL.map(|region| world.hosts(region)),
            rates: vec![0.0; plan.hosts.len()],
        };
        Region::members(portions).for_each(|region| load.add(world, region));
        Ok(load)
    }

    /// Overloads a further region, evenly over its hosts.
    pub(crate) fn add(&mut self, world: &World, region: Region) {
        let plan = &world.fleet.plan;
        let hosts = world.hosts(region).len() as u32;
        for host in world.hosts(region) {
            self.rates[host] = PACKETS.rate / f64::from(hosts);
            let gate = (plan.hosts[host].v4(), GATE_PORT).into();
            for (routes, pause) in SENDERS {
                let counts = self.counts.clone();
                let mut turn = host;
                let send = move || {
                    turn = (turn + 1) % routes.len();
                    let departure = clock::this_bin();
                    let path = format!("/{}/{region}/{departure}", routes[turn]);
                    match requests::fetch(gate, &path, "") {
                        Ok(200 | 429) => {}
                        // The rest of a quota may be in a region that is unreachable.
                        Ok(503) if routes[turn] != RATE_ROUTE => {}
                        _ => counts.lock().failed.push((region, departure)),
                    }
                };
                let client = plan.clients[0].namespace.clone();
                self.senders
                    .push(Worker::start(client, pause * hosts, send));
            }
        }
        self.counts.lock().stage.shape(&self.rates);
    }

    /// Offers each region a part of the worldwide rate of packets, evenly over its hosts.
    pub(crate) fn offer_packets(&self, parts: [f64; 3]) {
        self.packet_offerer()(parts);
    }

    /// Returns [`Self::offer_packets`] for another thread.
    pub(super) fn packet_offerer(&self) -> impl Fn([f64; 3]) + Send + use<> {
        let counts = self.counts.clone();
        let hosts = self.hosts.clone();
        move |parts| {
            let rates = hosts.iter().zip(parts).flat_map(|(hosts, part)| {
                vec![part * PACKETS.rate / hosts.len() as f64; hosts.len()]
            });
            counts.lock().stage.shape(&Vec::from_iter(rates));
        }
    }

    /// Waits until these bins have been counted.
    pub(super) fn wait_until_counted(bins: &Range<Bin>) -> Result<()> {
        clock::wait_until(Duration::from_millis(bins.end + UNREAD_BINS))
    }

    /// Returns the bins from `first` on that have been counted.
    pub(crate) fn since(first: Bin) -> Range<Bin> {
        first..clock::this_bin() - UNREAD_BINS
    }

    /// Returns the bins of a current rate.
    pub(crate) fn recent() -> Range<Bin> {
        Self::since(clock::this_bin() - UNREAD_BINS - RECENT_BINS)
    }

    /// Returns the packets per second that a region has admitted.
    pub(crate) fn packet_rate(&self, region: Region, bins: &Range<Bin>) -> f64 {
        self.rate_in(region, self.counts.lock().stage.admitted(), bins)
    }

    /// Returns the sum of the rates of a region's hosts. `all` has a series for each host of the world.
    fn rate_in<'a>(
        &self,
        region: Region,
        all: impl Iterator<Item = &'a Series>,
        bins: &Range<Bin>,
    ) -> f64 {
        let hosts = &self.hosts[region as usize];
        let own = all.skip(hosts.start).take(hosts.len());
        own.map(|series| series.rate(bins.clone())).sum()
    }

    /// Returns the requests per second that a region has admitted under the worldwide rate.
    pub(crate) fn request_rate(&self, region: Region, bins: &Range<Bin>) -> f64 {
        let is_counted = |served: &&Served| {
            served.region == region && served.route == RATE_ROUTE && bins.contains(&served.bins.end)
        };
        let count = self.counts.lock().served.iter().filter(is_counted).count();
        count as f64 * BINS_PER_SECOND / (bins.end - bins.start) as f64
    }

    /// Returns the number of requests that a region could not decide.
    pub(crate) fn failures(&self, region: Region, bins: &Range<Bin>) -> usize {
        let is_counted =
            |(other, departure): &&(Region, Bin)| *other == region && bins.contains(departure);
        self.counts.lock().failed.iter().filter(is_counted).count()
    }

    /// Returns the part of a region's packets that the sender got out. It is below 1 on a busy machine.
    pub(crate) fn pace(&self, region: Region, bins: &Range<Bin>) -> f64 {
        self.rate_in(region, self.counts.lock().stage.offered(), bins) / PACKETS.rate
    }

    /// Waits until each region admits its portion of the packets and of the rate of requests. A busy machine offers too
    /// little for that, so without `judges_use` a part of each portion is enough after [`RAISED_AFTER`].
    pub(crate) fn wait_for(&self, portions: Portions, judges_use: bool) -> Result<()> {
        let begun = Instant::now();
        let parts = |region| {
            let bins = Self::recent();
            (
                self.packet_rate(region, &bins) / PACKETS.rate,
                self.request_rate(region, &bins) / REQUESTS.rate,
            )
        };
        let has_portion = |region: Region| {
            let (packets, requests) = parts(region);
            let portion = region.part(portions);
            if !judges_use && portion > 0.0 && begun.elapsed() >= RAISED_AFTER {
                // A slow sender may also need a minute to spend the burst of requests.
                return requests > 0.0 && packets > 0.0 && packets <= portion + PACKET_TOLERANCE;
            }
            (packets - portion).abs() <= PACKET_TOLERANCE
                && (requests - portion).abs() <= REQUEST_TOLERANCE
        };
        let what = format!("traffic in the portions {portions:?}");
        poll(&what, || {
            Region::ALL.into_iter().all(has_portion).then_some(())
        })
        .with_context(|| {
            format!(
                "the parts of packets and requests are {:.2?}",
                Region::ALL.map(parts)
            )
        })
    }

    /// Ends the traffic, and returns the excess of all regions together over each limit.
    pub(crate) fn judge(mut self) -> Result<Vec<Finding>> {
        self.senders.clear();
        let mut counts = self.counts.lock();
        counts.stage.read()?;
        let packets = oracle::over_admission(&Series::total(counts.stage.admitted()), &PACKETS);
        let of_route = |route: &str| {
            let served = counts.served.iter().filter(|served| served.route == route);
            Vec::from_iter(served.map(|served| served.bins.clone()))
        };
        let requests = oracle::above_rate(&of_route(RATE_ROUTE), &REQUESTS);
        let mut findings = vec![
            Finding::excess(figure::OVER_ADMISSION, packets),
            Finding::new("requests above the rate", requests, (0.0, 0.0), "requests"),
        ];
        for quota in [BRIEF, DAILY] {
            findings.extend(judge_quota(&quota, &of_route(quota.route))?);
        }
        Ok(findings)
    }
}

fn judge_quota(quota: &Quota, served: &[Range<Bin>]) -> Result<[Finding; 2]> {
    // The thread may pause between its readings of the two clocks, so the time of the boot is a range.
    let before = clock::boot_time();
    let now = UNIX_EPOCH.elapsed()?;
    let booted_ms = millis(now - clock::boot_time())..millis(now - before) + 1;
    let times = Vec::from_iter(
        served
            .iter()
            .map(|bins| booted_ms.start + bins.start..booted_ms.end + bins.end),
    );
    let excess = oracle::above_quota(&times, quota.requests, quota.window_seconds * 1_000);
    let name = quota.route;
    Ok([
        Finding::new(
            format!("requests under the {name} quota"),
            served.len() as f64,
            (1.0, MORE),
            "",
        ),
        Finding::new(
            format!("requests above the {name} quota"),
            excess as f64,
            (0.0, 0.0),
            "",
        ),
    ])
}
