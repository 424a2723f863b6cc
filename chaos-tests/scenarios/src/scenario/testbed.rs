//! The fleet for declared scenarios, with applied limits. Successive scenarios reuse it while it fits their
//! needs.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, Result};

use super::{quotas::Quotas, recovery, resource_counts::ResourceCounts};
use crate::{
    clock,
    finding::Finding,
    fleet::{
        Fleet, Plan, Setup, Timing,
        plan::{FLOW_PORT, LIMITED_PORT, SOURCES},
    },
    interrupt,
    oracle::Budget,
    progress,
    stage::{self, HotSource, LimitUnderTest, Packets, Recording, Script, Settling, Stage},
};

/// Rate of the strict limit for the flood, in packets per second for the whole fleet.
pub(crate) const RATE: f64 = 12_000.0;
/// Rate of the strict limit for TCP flows.
pub(super) const FLOW_RATE: f64 = 3_000.0;
/// Floor of each host, as a part of the rate. It is large enough to distinguish it from no traffic.
const FLOOR: f64 = 0.02;
/// Rate of each source over all hosts, in keyed limits.
const KEY_RATE: f64 = 2_000.0;
/// Traffic of a hot source to each host, as a part of its rate. On each of four hosts this is below the share
/// of an elastic limit, but the sum is three times the rate.
const KEY_SPRAY: f64 = 0.75;
/// Traffic of all other sources to each host: a thousand of them, with very little each.
const OTHERS_RATE: f64 = 500.0;
/// Burst of all limits in seconds of rate: the default.
const BURST_SECONDS: f64 = 0.1;
const FRAME_BYTES: usize = 60;

/// Requirements of a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Needs {
    pub hosts: usize,
    /// Number of hosts whose daemons are not started at first.
    pub waiting: usize,
    pub servers: usize,
    /// True if daemons read settable wall clocks.
    pub wall_clocks: bool,
    pub flows: usize,
    /// True to add keyed limits and hot sources.
    pub keys: bool,
    /// The strict quota of each customer, if the hosts run gates.
    pub quota: Option<u64>,
    /// `forget_after`, if the fleet forgets members. It then has places for those that wait for their removal.
    pub forget_after: Option<Duration>,
    pub broken_rule: Option<String>,
    /// Daemon to begin with, if it is not this build's.
    pub former_daemon: Option<PathBuf>,
}

impl Needs {
    /// The ordinary fleet: three hosts and three servers.
    pub(crate) const ORDINARY: Self = Self {
        hosts: 3,
        waiting: 0,
        servers: 3,
        wall_clocks: false,
        flows: 0,
        keys: false,
        quota: None,
        forget_after: None,
        broken_rule: None,
        former_daemon: None,
    };
}

/// A fleet for scenarios. Dropping it removes it.
pub(crate) struct Testbed {
    needs: Needs,
    pub(super) fleet: Fleet,
    /// `None` without gates.
    pub(super) quotas: Option<Quotas>,
    /// True if no scenario has changed the fleet permanently.
    is_fresh: bool,
}

impl Testbed {
    /// Returns the existing testbed if it meets the needs, or creates one.
    pub(super) fn for_needs(found: Option<Self>, needs: &Needs) -> Result<Self> {
        if let Some(testbed) = found
            && testbed.is_fresh
            && testbed.needs == *needs
            // A scenario may have upgraded its daemons.
            && needs.former_daemon.is_none()
        {
            let settled = progress::step("settling", || testbed.fleet.settle());
            if settled.is_ok() {
                return Ok(testbed);
            }
            interrupt::check()?;
            progress::note("the fleet has changed; creating a new one");
        }
        // The old fleet was dropped already; two fleets would disturb each other.
        let setup = Setup {
            limits: Some(limits_file(needs)),
            waiting: needs.waiting,
            wall_clocks: needs.wall_clocks,
            has_gates: needs.quota.is_some(),
            broken_rule: needs.broken_rule.clone(),
            former_daemon: needs.former_daemon.clone(),
            ..Setup::new(Plan::of_this_process(
                "chaos",
                needs.hosts,
                1,
                needs.servers,
            )?)
        };
        let fleet = setup.build()?;
        let quotas = needs
            .quota
            .map(|quota| Quotas::apply(&fleet, quota))
            .transpose()?;
        progress::step("settling", || fleet.settle())?;
        let mut testbed = Self {
            needs: needs.clone(),
            fleet,
            quotas,
            is_fresh: true,
        };
        if testbed.quotas.is_some() {
            progress::step("gates", || testbed.check_recovery())?;
        }
        Ok(testbed)
    }

    /// Checks guarantee 8, unless the daemons break a rule.
    pub(super) fn check_recovery(&mut self) -> Result<Option<Finding>> {
        let customers = self.quotas.as_mut().map(Quotas::new_customers);
        let check = || recovery::check(&self.fleet, &customers.unwrap_or_default());
        self.needs.broken_rule.is_none().then(check).transpose()
    }

    /// Waits until replaced hosts were forgotten, and compares the roster with the running hosts.
    pub(super) fn check_roster(&self) -> Option<Finding> {
        let hosts = self.needs.hosts as f64;
        let members = || Some(self.fleet.operator.status_of_any().ok()?.members.len() as f64);
        let is_over = || members().filter(|members| *members == hosts);
        let left = clock::wait_for("the removals", 2 * self.needs.forget_after?, is_over);
        let left = left.ok().or_else(members);
        Some(Finding::new(
            "members at the end",
            left,
            (hosts, hosts),
            "members",
        ))
    }

    /// Returns the maximum resources of the fleet.
    pub(crate) fn traces(&self) -> ResourceCounts {
        let plan = &self.fleet.plan;
        // Each server may have a start script as its parent.
        let servers = 2 * plan.servers.len();
        ResourceCounts {
            namespaces: plan.namespaces().count(),
            mounts: 2,
            directories: 1,
            processes: plan.hosts.len() * (1 + usize::from(self.quotas.is_some())) + servers,
            descriptors: 0,
        }
    }

    /// Plays a script. If settle intervals wait for the fleet, so does the end of the run.
    pub(super) fn play(&mut self, script: &Script, settling: Settling) -> Result<Recording> {
        self.is_fresh = false;
        let mut stage = Stage::set(&self.fleet.plan, &packets()?)?;
        if self.needs.flows > 0 {
            stage.add_flows(&self.fleet.plan, self.needs.flows)?;
        }
        if self.needs.keys {
            stage.add_keys(&self.fleet.plan, &hot_sources()?, FRAME_BYTES)?;
        }
        let timing = self.fleet.timing;
        let may_end = |recording: &Recording| {
            settling == Settling::InTime || stage::has_settled(recording, &limit(), &timing)
        };
        let recording = stage::perform(&mut self.fleet, &mut stage, script, |_| (), may_end)
            .with_context(|| self.fleet.logs())?;
        self.is_fresh = self.needs.waiting == 0 && !script.is_for_good();
        Ok(recording)
    }
}

/// Returns the packets of the flood.
pub(super) fn packets() -> Result<Packets> {
    Ok(Packets {
        port: LIMITED_PORT,
        sources: SOURCES.parse()?,
        size: FRAME_BYTES,
    })
}

fn limits_file(needs: &Needs) -> String {
    // The floors of several absent members stay unused until they are forgotten.
    let floor = needs.forget_after.map_or(FLOOR, |_| FLOOR / 4.0);
    let limit = |name: &str, proto: &str, port: u16, rate: f64| {
        format!(
            "\n[[limit]]\nname  = \"{name}\"\nproto = \"{proto}\"\nports = [{port}]\n\
             rate  = \"{} packets/s\"\nburst = \"{} packets\"\nfloor = \"{}%\"\n\
             promise = \"strict\"\n",
            rate as u64,
            (rate * BURST_SECONDS) as u64,
            floor * 100.0,
        )
    };
    let head = match needs.forget_after {
        None => format!("version = 1\n\n[fleet]\nmax_members = {}\n", needs.hosts),
        Some(time) => format!(
            "version = 1\n\n[fleet]\nmax_members = {}\nforget_after = \"{}s\"\n",
            3 * needs.hosts,
            time.as_secs()
        ),
    };
    let keyed = |(key, promise): (&KeyedLimit, &str)| {
        format!(
            "\n[[limit]]\nname  = \"{promise}-sources\"\nproto = \"udp\"\nports = [{}, {}]\n\
             per   = {{ source_v4 = 32 }}\nrate  = \"{KEY_RATE} packets/s\"\n\
             burst = \"{} packets\"\npromise = \"{promise}\"\n",
            key.port,
            key.others_port,
            KEY_RATE * BURST_SECONDS,
        )
    };
    let keys = KEYED.iter().zip(["strict", "elastic"]).map(keyed);
    let keys: String = keys.filter(|_| needs.keys).collect();
    let head = head
        + &limit("flood", "udp", LIMITED_PORT, RATE)
        + &limit("flows", "tcp", FLOW_PORT, FLOW_RATE);
    head + &keys
}

/// A keyed limit: port and address of the hot source, and of the others.
struct KeyedLimit {
    port: u16,
    source: &'static str,
    others_port: u16,
    others: &'static str,
}

/// The strict and the elastic keyed limit.
const KEYED: [KeyedLimit; 2] = [
    KeyedLimit {
        port: 5_410,
        source: "198.19.240.1/32",
        others_port: 5_411,
        others: "198.19.244.0/22",
    },
    KeyedLimit {
        port: 5_412,
        source: "198.19.240.2/32",
        others_port: 5_413,
        others: "198.19.248.0/22",
    },
];

fn hot_sources() -> Result<Vec<HotSource>> {
    let source = |key: &KeyedLimit| {
        Ok(HotSource {
            source: key.source.parse()?,
            port: key.port,
            rate: KEY_RATE * KEY_SPRAY,
            others: key.others.parse()?,
            others_port: key.others_port,
            others_rate: OTHERS_RATE,
        })
    };
    KEYED.iter().map(source).collect()
}

/// Returns the budget of a hot source without the excess of an elastic limit.
pub(super) fn key_budget() -> Budget {
    Budget {
        burst: KEY_RATE * BURST_SECONDS,
        ..budget(KEY_RATE)
    }
}

/// Returns the budget of a strict limit with this rate.
pub(super) fn budget(rate: f64) -> Budget {
    Budget {
        rate,
        burst: RATE.max(rate) * BURST_SECONDS,
        drift: Timing::DRIFT,
    }
}

/// Returns the flood's limit for the oracle.
pub(super) fn limit() -> LimitUnderTest {
    LimitUnderTest {
        budget: budget(RATE),
        floor: RATE * FLOOR,
    }
}

/// Returns the budget of the TCP flows.
pub(super) fn flow_budget() -> Budget {
    Budget {
        burst: FLOW_RATE * BURST_SECONDS,
        ..budget(FLOW_RATE)
    }
}

/// Returns the same rate for each host.
pub(super) fn even(hosts: usize, overload: f64) -> Vec<f64> {
    vec![RATE * overload / hosts as f64; hosts]
}

/// Returns rates that send all traffic to one host.
pub(super) fn alone(hosts: usize, host: usize, overload: f64) -> Vec<f64> {
    let mut rates = vec![0.0; hosts];
    rates[host % hosts] = RATE * overload;
    rates
}

/// Returns a duration in milliseconds.
pub(super) const fn ms(time: u64) -> Duration {
    Duration::from_millis(time)
}
