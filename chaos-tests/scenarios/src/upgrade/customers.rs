//! Requests whose responses depend on stored data: API keys, overrides, a ban, an experiment and counters.

use std::{
    collections::BTreeMap,
    io,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};

use super::{BANNED, none};
use crate::{
    finding::{Finding, MORE},
    fleet::plan::{GATE_PORT, Site},
    progress,
    shared::Shared,
    traffic::requests::{self, Worker},
    world::{Region, World, poll},
};

/// Their part of the requests file. All limits are regional.
pub(super) const REQUESTS: &str = r#"
[[auth]]
name = "partners"
api_keys = {}

[[route]]
name = "api"
path = "/api"
auth = "partners"
respond.status = 200

[[route]]
name = "export"
path = "/export"
auth = "partners"
respond.status = 200

[[route]]
name = "beta"
path = "/beta"
auth = []
respond.status = 200

[[route]]
name = "login"
path = "/login"
auth = []
respond.status = 200

[[limit]]
name = "login"
routes = ["login"]
per = ["address"]
rate = "6 requests/min"
burst = "1 request"
block_for = "1h"
promise = "strict"

[[limit]]
name = "api"
routes = ["api"]
per = ["customer"]
rate = "1000 requests/s"

[[limit]]
name = "exports"
routes = ["export"]
per = ["customer"]
quota = "100 requests/month"
promise = "strict"

[[limit]]
name = "beta"
routes = ["beta"]
per = ["header:x-user"]
rate = "1 request/day"
"#;
const EXPERIMENT: &str = r#"version = 2
experiment = { name = "beta", unit = "header:x-user", length = "1day", warm_up = "0s" }
arm = [{ name = "now" }, { name = "open", limit.beta = { rate = "1000 requests/s", burst = "1000 requests" } }]
"#;
/// The customers of the strict quota, with their overrides of it. One runs out during the upgrade, and one after it.
const QUOTAS: [(&str, usize); 2] = [("small", 60), ("large", 500)];
/// The region whose commands store the first data.
const SOURCE: Region = Region::Us;
/// Pause between two requests to one gate. Six unoptimised hosts leave little time on two CPUs.
const PAUSE: Duration = Duration::from_millis(200);
/// Number of users among whom each arm has one, unless the assignment is broken.
const MAX_USERS: usize = 64;
/// Maximum number of wrong responses that are shown.
const MAX_SHOWN: usize = 10;

/// A request that is sent again and again.
#[derive(Clone)]
struct Case {
    name: String,
    path: &'static str,
    header: String,
    expected: Expected,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Status(u16),
    /// Each region admits exactly this many, and refuses the rest.
    Quota(usize),
}

impl Case {
    /// Returns the requests of a customer, with a new API key.
    fn with_key(world: &World, region: Region, name: &str, status: u16) -> Result<Self> {
        let key = world.run(region, &format!("key add partners {name}"))?;
        Ok(Self {
            name: name.to_owned(),
            path: "/api",
            header: format!("x-api-key: {}\r\n", key.trim()),
            expected: Expected::Status(status),
        })
    }

    /// Returns the requests of a user in an arm of the experiment.
    fn in_arm(world: &World, arm: &str, status: u16) -> Result<Self> {
        for user in 0..MAX_USERS {
            if world.report(SOURCE, &format!("experiment arm beta u{user}"))?["arm"] == arm {
                return Ok(Self {
                    name: format!("a user of the arm {arm}"),
                    path: "/beta",
                    header: format!("x-user: u{user}\r\n"),
                    expected: Expected::Status(status),
                });
            }
        }
        anyhow::bail!("none of {MAX_USERS} users has the arm {arm}")
    }

    /// Sends the request from the current namespace.
    fn send(&self, host: &Site) -> io::Result<u16> {
        requests::fetch((host.v4(), GATE_PORT).into(), self.path, &self.header)
    }

    /// Waits until all gates respond with this status.
    fn wait_for(&self, world: &World, status: u16) -> Result<()> {
        let plan = &world.fleet.plan;
        let responds = |host| self.send(host).is_ok_and(|found| found == status);
        plan.clients[0].namespace.inside(|| {
            poll(&format!("{status} for {}", self.name), || {
                plan.hosts.iter().all(responds).then_some(())
            })
        })?
    }
}

#[derive(Default)]
struct Tally {
    cases: Vec<Case>,
    sent: usize,
    wrong: usize,
    /// The admitted requests under the strict quota, by region and customer.
    admitted: BTreeMap<(Region, String), usize>,
}

impl Tally {
    fn record(
        &mut self,
        case: &Case,
        region: Region,
        host: &Site,
        response: &io::Result<u16>,
        took: Duration,
    ) {
        self.sent += 1;
        match (case.expected, response) {
            (Expected::Status(expected), Ok(status)) if *status == expected => {}
            (Expected::Quota(_), Ok(200)) => {
                *self
                    .admitted
                    .entry((region, case.name.clone()))
                    .or_default() += 1;
            }
            (Expected::Quota(_), Ok(429)) => {}
            _ => {
                self.wrong += 1;
                if self.wrong <= MAX_SHOWN {
                    progress::note(&format!(
                        "{} at {}: {response:?} after {took:.0?}",
                        case.name, host.name
                    ));
                }
            }
        }
    }
}

/// Steady requests of all customers to every gate.
pub(super) struct Customers {
    regions: &'static [Region],
    senders: Vec<Worker>,
    tally: Shared<Tally>,
}

impl Customers {
    /// Stores keys, overrides and the experiment, waits until all gates have them, and starts the requests.
    pub(super) fn start(world: &World, regions: &'static [Region]) -> Result<Self> {
        let mut customers = Self {
            regions,
            senders: Vec::new(),
            tally: Shared::default(),
        };
        customers.store_quotas(world)?;
        // Gates receive changes in order, so they have the quotas once they have these.
        customers.add(world, SOURCE, "early")?;
        customers.store_refusals(world)?;
        customers.start_experiment(world)?;
        for &region in regions {
            for host in world.hosts(region) {
                let sender = customers.sender(world, region, host);
                customers.senders.push(sender);
            }
        }
        Ok(customers)
    }

    fn store_quotas(&self, world: &World) -> Result<()> {
        for (name, quota) in QUOTAS {
            let case = Case::with_key(world, SOURCE, name, 200)?;
            let limit = format!("exports={quota}requests/month");
            world.run(
                SOURCE,
                &format!("customer set partners/{name} --limit {limit}"),
            )?;
            self.tally.lock().cases.push(Case {
                path: "/export",
                expected: Expected::Quota(quota),
                ..case
            });
        }
        Ok(())
    }

    fn store_refusals(&self, world: &World) -> Result<()> {
        let mut banned = Case::with_key(world, SOURCE, "banned", 403)?;
        banned.header += &format!("x-forwarded-for: {BANNED}\r\n");
        let revoked = Case::with_key(world, SOURCE, "revoked", 401)?;
        revoked.wait_for(world, 200)?;
        let keys = world.report(SOURCE, "key list")?;
        let mut keys = keys["keys"].as_array().into_iter().flatten();
        let id = keys.find_map(|key| key["id"].as_str().filter(|_| key["customer"] == "revoked"));
        world.run(
            SOURCE,
            &format!("key revoke {}", id.context("no key is listed")?),
        )?;
        // The bucket refills long before the end, so only the block refuses these requests.
        let blocked = Case {
            name: "a blocked client".to_owned(),
            path: "/login",
            header: String::new(),
            expected: Expected::Status(429),
        };
        self.expect(world, blocked)?;
        self.expect(world, banned)?;
        self.expect(world, revoked)
    }

    fn start_experiment(&self, world: &World) -> Result<()> {
        world.write("beta.toml", EXPERIMENT)?;
        for &region in self.regions {
            world.run(region, "experiment start beta.toml")?;
        }
        self.expect(world, Case::in_arm(world, "open", 200)?)?;
        // This user spends the day's request, so its counter must outlast the upgrade.
        self.expect(world, Case::in_arm(world, "now", 429)?)
    }

    /// Adds a customer whose requests must pass, and one who is suspended, with the commands of a region.
    pub(super) fn add(&self, world: &World, region: Region, name: &str) -> Result<()> {
        let welcome = Case::with_key(world, region, name, 200)?;
        let suspended = Case::with_key(world, region, &format!("{name}-suspended"), 403)?;
        let words = format!("customer set partners/{} --suspend", suspended.name);
        world.run(region, &words)?;
        self.expect(world, welcome)?;
        self.expect(world, suspended)
    }

    /// Waits until all gates respond as expected. From then on, they always must.
    fn expect(&self, world: &World, case: Case) -> Result<()> {
        if let Expected::Status(status) = case.expected {
            case.wait_for(world, status)?;
        }
        self.tally.lock().cases.push(case);
        Ok(())
    }

    fn sender(&self, world: &World, region: Region, host: usize) -> Worker {
        let plan = &world.fleet.plan;
        let site = plan.hosts[host].clone();
        let tally = self.tally.clone();
        let mut turn = host;
        Worker::start(plan.clients[0].namespace.clone(), PAUSE, move || {
            let case = {
                let cases = &tally.lock().cases;
                turn = (turn + 1) % cases.len();
                cases[turn].clone()
            };
            let begun = Instant::now();
            let response = case.send(&site);
            tally
                .lock()
                .record(&case, region, &site, &response, begun.elapsed());
        })
    }

    /// Ends the traffic, uses up the quotas, and returns the figures.
    pub(super) fn judge(mut self, world: &World) -> Result<Vec<Finding>> {
        self.senders.clear();
        let mut tally = self.tally.lock();
        let (mut above, mut lost) = (0, 0);
        for &region in self.regions {
            for case in tally.cases.clone() {
                let Expected::Quota(quota) = case.expected else {
                    continue;
                };
                let key = (region, case.name.clone());
                let earlier = tally.admitted.remove(&key).unwrap_or_default();
                let admitted = earlier + use_up(world, region, &case, quota)?;
                above += admitted.saturating_sub(quota);
                lost += quota.saturating_sub(admitted);
            }
            let state = &world.report(region, "experiment beta")?["state"];
            ensure!(state == "running", "the experiment in {region} is {state}");
        }
        Ok(vec![
            Finding::new("requests of customers", tally.sent as f64, (1.0, MORE), ""),
            none("of these, failed or wrongly decided", tally.wrong),
            none("admitted above the customers' quotas", above),
            none("lost from the customers' quotas", lost),
        ])
    }
}

/// Sends requests until one is refused, or more than the quota have passed. Returns the number that have passed.
fn use_up(world: &World, region: Region, case: &Case, quota: usize) -> Result<usize> {
    let host = world.site(region);
    world.fleet.plan.clients[0].namespace.inside(|| {
        for admitted in 0..=quota {
            match case.send(host)? {
                429 => return Ok(admitted),
                status => ensure!(status == 200, "{} has responded with {status}", host.name),
            }
        }
        Ok(quota + 1)
    })?
}
