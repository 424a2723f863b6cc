//! An open fleet of the last release is closed in two rounds, and then its secret is changed in three.
//!
//! Gates with peers on the same hosts go through the same rounds. Clients and the holders of locks must notice nothing.

use std::{fs, path::Path, process::Command};

use anyhow::{Context as _, Result};

use super::{
    BANNED, MARGIN,
    customers::{self, Customers},
    datagrams::{self, Datagrams},
    none,
    peers::{Peers, Protection},
    stranger::Stranger,
    wait_until_closed, wait_until_safe,
};
use crate::{
    clock,
    finding::Finding,
    process::Server,
    progress,
    traffic::probe::Probe,
    world::{Layout, Region, World, poll},
};

/// One fleet of three hosts, so that a majority of voters outlasts every restart.
pub(super) const LAYOUT: Layout = Layout {
    hosts: [3, 0, 0],
    protects_links: true,
};
const FLEET: Region = Region::Us;
/// The lock that a host keeps without a command.
const KEPT_LOCK: &str = "reboot";
/// The exit code of `weir lock --no-wait` for a lock that is held.
const BUSY: i32 = 75;

/// Closes the fleet, and changes its secret. The gates with peers write their logs to the directory `logs`.
pub(super) fn run(world: &mut World, logs: &Path, findings: &mut Vec<Finding>) -> Result<()> {
    fs::create_dir_all(logs)?;
    let customers = progress::step("data", || store_data(world))?;
    let locks = progress::step("locks", || Locks::take(world, logs))?;
    let peers = progress::step("peers", || {
        let start = |protection| Peers::start(&world.fleet, protection, logs);
        Ok([start(Protection::SecretFile)?, start(Protection::Seed)?])
    })?;
    let ports = Vec::from_iter(peers.iter().map(Peers::port));
    let stranger = progress::step("stranger", || Stranger::enter_open_fleet(world, &ports))?;
    let datagrams = Datagrams::start(&world.fleet.plan)?;

    let mut rounds = Rounds { world, peers };
    rounds.close()?;
    findings.extend(stranger.judge(rounds.world, "closed", None)?);
    rounds.customers_change(&customers, "closed")?;
    let old_secret = rounds.world.fleet.directory().join("old.secret");
    fs::copy(rounds.world.fleet.secret_file(), &old_secret)?;
    rounds.change_secret()?;
    findings.extend(stranger.judge(rounds.world, "changed", Some(&old_secret))?);
    rounds.customers_change(&customers, "changed")?;

    let Rounds { world, peers } = rounds;
    findings.extend(datagrams.judge()?);
    findings.extend(customers.judge(world)?);
    for group in peers {
        findings.extend(group.judge()?);
    }
    findings.push(none("lost locks", locks.count_lost(world)?));
    Ok(())
}

/// Stores both files, a ban and the customers' data with the programs of the last release.
fn store_data(world: &World) -> Result<Customers> {
    for (name, text) in [
        ("requests.toml", customers::REQUESTS),
        ("limits.toml", &datagrams::limit()),
    ] {
        world.write(name, &format!("version = 2\n{text}"))?;
        world.run(FLEET, &format!("apply {name}"))?;
    }
    let banned = Probe::new(&world.fleet.plan, BANNED)?;
    world.run(FLEET, &format!("ban {BANNED} --for 1day"))?;
    banned.wait_until_dropped()?;
    world.fleet.settle()?;
    Customers::start(world, &[FLEET])
}

/// The programs that the rounds restart.
struct Rounds<'a> {
    world: &'a mut World,
    peers: [Peers; 2],
}

impl Rounds<'_> {
    fn close(&mut self) -> Result<()> {
        self.each_host("new release", |rounds, host| {
            rounds.world.fleet.upgrade_by_manual(host)?;
            let gate = rounds.world.fleet.program_of(host, "weir-gate");
            let mut groups = rounds.peers.iter_mut();
            groups.try_for_each(|group| group.upgrade(host, &gate))
        })?;
        wait_until_safe(self.world, FLEET, |security| security["is_closed"] == false)?;
        self.each_host("no WEIR_INSECURE", |rounds, host| {
            rounds.world.fleet.close(host)?;
            let mut groups = rounds.peers.iter_mut();
            groups.try_for_each(|group| group.close(host))
        })?;
        wait_until_closed(self.world, FLEET)
    }

    fn change_secret(&mut self) -> Result<()> {
        let file = self.world.fleet.secret_file();
        let next = file.with_file_name("new.secret");
        self.world.fleet.operator.create_secret(&next)?;
        let (old, new) = (fs::read_to_string(&file)?, fs::read_to_string(&next)?);
        let (old, new) = (old.trim(), new.trim());
        for (name, lines) in [
            ("add", format!("{old}\n{new}\n")),
            ("swap", format!("{new}\n{old}\n")),
            ("remove", format!("{new}\n")),
        ] {
            fs::write(&file, lines)?;
            self.each_host(name, |rounds, host| {
                rounds.world.fleet.restart(host)?;
                let mut groups = rounds.peers.iter_mut();
                groups.try_for_each(|group| group.read_secret_again(host))
            })?;
            wait_until_closed(self.world, FLEET)?;
        }
        Ok(())
    }

    /// Changes one host after the other, and waits after each until it votes again and the status is good.
    fn each_host(&mut self, name: &str, change: fn(&mut Self, usize) -> Result<()>) -> Result<()> {
        progress::step(name, || {
            for host in self.world.hosts(FLEET) {
                change(self, host)?;
                self.world.fleet.wait_for_grants()?;
                clock::wait_until(
                    clock::boot_time() + self.world.fleet.timing.wait_out() + MARGIN,
                )?;
            }
            Ok(())
        })
    }

    /// Checks that the fleet still stores changes, and that all gates receive them.
    fn customers_change(&self, customers: &Customers, name: &str) -> Result<()> {
        let added = customers.add(self.world, FLEET, name);
        added.with_context(|| format!("a new customer of the {name} fleet"))
    }
}

/// A command under a lock of its own on each host, and a lock that a host keeps.
struct Locks {
    holders: Vec<Server>,
}

impl Locks {
    fn take(world: &World, logs: &Path) -> Result<Self> {
        world.run(FLEET, &format!("lock {KEPT_LOCK} --keep -- true"))?;
        let hold = |host| {
            let mut weir = Command::new(world.fleet.program_of(host, "weir"));
            weir.env("WEIR_ADDRESS", world.fleet.operator.address(host));
            // The short time to stop leaves an unoptimised daemon more for its restart.
            weir.args([
                "lock",
                &format!("job-{host}"),
                "--kill-after",
                "1s",
                "--",
                "sleep",
                "1h",
            ]);
            Server::start(&mut weir, &logs.join(format!("job-{host}.log")))
        };
        let holders = world.hosts(FLEET).map(hold).collect::<Result<_>>()?;
        let locks = Self { holders };
        poll("the holders of all locks", || {
            let listed = world.run(FLEET, "locks").ok()?;
            locks
                .names()
                .all(|name| listed.contains(&name))
                .then_some(())
        })?;
        Ok(locks)
    }

    fn names(&self) -> impl Iterator<Item = String> {
        let jobs = (0..self.holders.len()).map(|host| format!("job-{host}"));
        jobs.chain([KEPT_LOCK.to_owned()])
    }

    /// Returns the number of locks that another command can take now. No holder takes its lock a second time.
    fn count_lost(&self, world: &World) -> Result<usize> {
        let mut lost = 0;
        // The first host keeps a lock, which its own commands may take.
        let other = world.hosts(FLEET).end - 1;
        for name in self.names() {
            let mut weir = world.fleet.operator.weir(other);
            let status = weir
                .args(["lock", &name, "--no-wait", "--", "true"])
                .output()?
                .status;
            lost += usize::from(status.code() != Some(BUSY));
        }
        Ok(lost)
    }
}
