//! The upgrade of two regions from the last release, host by host and as the manual describes it.
//!
//! The programs of that release store all data. Meanwhile the worldwide strict limits are overloaded, and clients
//! within their limits must notice nothing.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result};

use super::{
    BANNED, MARGIN,
    customers::{self, Customers},
    datagrams::{self, Datagrams},
    none, wait_until_closed,
};
use crate::{
    clock,
    finding::Finding,
    progress,
    traffic::probe::Probe,
    world::{
        Layout, Load, Portions,
        Region::{self, Eu, Us},
        World, limits,
    },
};

/// Three hosts in each of two regions, so that a majority of voters outlasts every restart.
pub(super) const LAYOUT: Layout = Layout {
    hosts: [3, 3, 0],
    protects_links: true,
};
const REGIONS: [Region; 2] = [Us, Eu];
const PORTIONS: Portions = [60, 40, 0];
/// The packets that each region is offered, as parts of the worldwide rate.
const OFFERED_PACKETS: [f64; 3] = [0.8, 0.6, 0.0];

/// Upgrades a world whose regions have not joined yet.
pub(super) fn run(world: &mut World, findings: &mut Vec<Finding>) -> Result<()> {
    progress::step("joining", || world.join(PORTIONS))?;
    let banned = Probe::new(&world.fleet.plan, BANNED)?;
    let customers = progress::step("data", || {
        let service = world.fleet.plan.clients[0].v4();
        let requests = limits::requests_file(service) + customers::REQUESTS;
        world.write("requests.toml", &requests)?;
        world.run(Eu, "apply requests.toml")?;
        apply_packets(world, Eu, limits::packets_file())?;
        world.run(Us, &format!("ban {BANNED} --for 1day"))?;
        banned.wait_until_dropped()?;
        world.wait_until_settled(PORTIONS)?;
        Customers::start(world, &REGIONS)
    })?;
    let load = Load::start(world, PORTIONS)?;
    load.offer_packets(OFFERED_PACKETS);
    progress::step("traffic", || load.wait_for(PORTIONS, false))?;
    let datagrams = Datagrams::start(&world.fleet.plan)?;
    let begun = clock::this_bin();

    let mut upgrade = Upgrade {
        world,
        customers,
        probes: Vec::new(),
    };
    upgrade.replace_all_hosts()?;
    progress::step("second round", || upgrade.close_all_hosts())?;
    // Each region must use its portions again.
    progress::step("traffic", || load.wait_for(PORTIONS, false))?;

    let bins = Load::since(begun);
    let undecided = REGIONS.map(|region| load.failures(region, &bins));
    findings.extend(load.judge()?);
    findings.push(none("overload without a decision", undecided.iter().sum()));
    findings.extend(datagrams.judge()?);
    findings.extend(upgrade.customers.judge(upgrade.world)?);
    let mut lost = 0;
    for probe in &upgrade.probes {
        lost += usize::from(!probe.is_dropped_by_all()?);
    }
    findings.push(none("lost bans of the mixed fleet", lost));
    Ok(())
}

/// An upgrade in progress.
struct Upgrade<'a> {
    world: &'a mut World,
    customers: Customers,
    /// The sources that were banned while the releases differed.
    probes: Vec<Probe>,
}

impl Upgrade<'_> {
    /// Upgrades the hosts in an order in which each release leads the other.
    fn replace_all_hosts(&mut self) -> Result<()> {
        let [us, eu] = REGIONS.map(|region| self.order(region));
        let (us, eu) = (us?, eu?);
        let [firsts, leaders, lasts] = [0, 1, 2].map(|turn| [us[turn], eu[turn]]);
        self.replace(firsts)?;
        // A restart moves the last old hosts behind the upgraded ones in the queue of candidates.
        progress::step("restart", || {
            for host in lasts {
                self.world.fleet.restart(host)?;
            }
            self.settle()
        })?;
        // Commands of each release thus reach a leader of the other.
        self.change_data(firsts)?;
        self.replace(leaders)?;
        self.change_data(lasts)?;
        self.replace(lasts)?;
        self.change_data(lasts)
    }

    /// Takes `WEIR_INSECURE` from one host of each region at a time, and waits until the znodes of both are closed.
    fn close_all_hosts(&mut self) -> Result<()> {
        let [us, eu] = REGIONS.map(|region| self.world.hosts(region));
        for (us, eu) in us.zip(eu) {
            self.world.fleet.close(us)?;
            self.world.fleet.close(eu)?;
            self.settle()?;
        }
        REGIONS
            .into_iter()
            .try_for_each(|region| wait_until_closed(self.world, region))
    }

    /// Returns the hosts of a region, with the leader in the middle.
    fn order(&self, region: Region) -> Result<Vec<usize>> {
        let leader = self.world.leader(region)?;
        let mut hosts = Vec::from_iter(self.world.hosts(region).filter(|host| *host != leader));
        hosts.insert(1, leader);
        Ok(hosts)
    }

    /// Upgrades one host of each region.
    fn replace(&mut self, hosts: [usize; 2]) -> Result<()> {
        for host in hosts {
            let name = self.world.fleet.plan.hosts[host].name.clone();
            progress::step(&name, || self.world.fleet.upgrade_by_manual(host))?;
        }
        progress::step("settling", || self.settle())?;
        for region in REGIONS {
            let leader = &self.world.fleet.plan.hosts[self.world.leader(region)?];
            progress::note(&format!("{} leads", leader.name));
        }
        Ok(())
    }

    fn settle(&self) -> Result<()> {
        clock::wait_until(clock::boot_time() + self.world.abstention() + MARGIN)?;
        self.world.wait_until_settled(PORTIONS)
    }

    /// Adds a ban, a limit, an API key and an override on one host of each region, and waits until all enforce them.
    fn change_data(&mut self, hosts: [usize; 2]) -> Result<()> {
        for host in hosts {
            self.world.run_commands_on(host);
        }
        progress::step("changes", || {
            REGIONS.into_iter().try_for_each(|region| {
                let (world, number) = (&*self.world, u8::try_from(self.probes.len())?);
                let probe =
                    |net| Probe::new(&world.fleet.plan, Ipv4Addr::new(198, 19, net, number));
                let (banned, blocked) = (probe(4)?, probe(5)?);
                world.run(region, &format!("ban {} --for 1day", banned.address))?;
                apply_packets(
                    world,
                    region,
                    limits::packets_file_blocking(blocked.address),
                )?;
                banned.wait_until_dropped()?;
                blocked.wait_until_dropped()?;
                self.probes.push(banned);
                let added = self.customers.add(world, region, &format!("late-{number}"));
                added.with_context(|| format!("a new customer in {region}"))
            })
        })
    }
}

/// Applies a packet limits file, together with the limit of the datagrams that must all arrive.
fn apply_packets(world: &World, region: Region, file: String) -> Result<()> {
    world.write("limits.toml", &(file + &datagrams::limit()))?;
    world.run(region, "apply limits.toml").map(drop)
}
