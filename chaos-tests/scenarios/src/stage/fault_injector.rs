//! Injection of faults, and their end.

use std::{collections::BTreeSet, fs, io, net::Ipv4Addr, path::Path};

use anyhow::{Context as _, Result};

use super::fault::{Fault, Party, Server, TargetHost};
use crate::fleet::{Fleet, NetworkFault, NetworkFaultKind, PacketDelay, plan::PEERS_PORT};

/// Seed of the jitter.
const DETOUR_SEED: u64 = 1;

/// An active fault.
#[derive(Clone, Debug, Default)]
pub(super) struct ActiveFault {
    pub(super) hosts: Vec<usize>,
    pub(super) servers: Vec<usize>,
    ticket: Option<usize>,
}

/// Active faults, so that no daemon gets two of them.
#[derive(Debug, Default)]
pub(super) struct FaultInjector {
    /// Hosts whose daemon or link has a fault.
    held: BTreeSet<usize>,
    servers_held: BTreeSet<usize>,
}

impl FaultInjector {
    /// Injects `fault`. Returns `None` if its targets have another fault.
    pub(super) fn begin(
        &mut self,
        fault: &Fault,
        leader: Option<usize>,
        fleet: &mut Fleet,
    ) -> Result<Option<ActiveFault>> {
        let mut active = ActiveFault::default();
        if let Fault::Killed(who)
        | Fault::Paused(who)
        | Fault::Upgraded(who)
        | Fault::LinkDown(who)
        | Fault::PoweredOff(who)
        | Fault::Rebooted(who)
        | Fault::ShutDown(who)
        | Fault::Replaced { who, .. }
        | Fault::StateCut(who)
        | Fault::StateDeleted(who)
        | Fault::GateCut(who)
        | Fault::WallClock(who, _)
        | Fault::NoDescriptors(who)
        | Fault::Drained(who)
        | Fault::Removed(who) = fault
        {
            let Some(host) = self.find(*who, leader, fleet) else {
                return Ok(None);
            };
            active.hosts.push(host);
        }
        let host = active.hosts.first().copied().unwrap_or(0);
        match fault {
            Fault::Killed(_) => fleet.kill(host)?,
            Fault::Paused(_) => fleet.pause(host)?,
            Fault::Upgraded(_) => fleet.upgrade(host)?,
            Fault::LinkDown(_) => fleet.link(host, false)?,
            Fault::PoweredOff(_)
            | Fault::Replaced {
                is_orderly: false, ..
            } => fleet.power_off(host)?,
            Fault::ShutDown(_)
            | Fault::Replaced {
                is_orderly: true, ..
            } => fleet.shut_down(host)?,
            Fault::AllRestarted => fleet.stop_all()?,
            Fault::StateCut(_) => fleet.damage_state(host, cut_in_half)?,
            Fault::StateDeleted(_) => fleet.damage_state(host, |path| fs::remove_file(path))?,
            Fault::GateCut(_) => {
                let (one, all) = (vec![fleet.plan.hosts[host].v4()], everybody(fleet));
                let closed =
                    [(one.clone(), all.clone()), (all, one)].map(|(from, to)| NetworkFault {
                        from,
                        to,
                        how: NetworkFaultKind::ClosePort(PEERS_PORT),
                    });
                active.ticket = Some(fleet.network.add_faults(closed.to_vec())?);
            }
            Fault::Copied => fleet.ensemble.copy_data()?,
            Fault::DataLost { is_empty } => {
                active.servers = (0..fleet.ensemble.len()).collect();
                for &server in &active.servers {
                    fleet.ensemble.kill(server)?;
                    fleet.ensemble.lose_data(server, *is_empty)?;
                }
            }
            Fault::Rebooted(_) => {
                let lock = [
                    "lock",
                    "reboot",
                    "--keep",
                    "--drain",
                    "--no-wait",
                    "--",
                    "true",
                ];
                fleet.operator.run(host, &lock)?;
                fleet.shut_down(host)?;
            }
            Fault::NoDescriptors(_) => fleet.limit_descriptors(host, true)?,
            Fault::WallClock(_, ahead) => wall_clock(fleet, host, *ahead)?,
            Fault::Drained(_) => drain(fleet, self, host, false)?,
            Fault::Removed(_) => remove(fleet, self, host)?,
            Fault::Cut { from, to, both } => {
                let Some((hosts, disturbances)) = self.cut(*from, *to, *both, leader, fleet) else {
                    return Ok(None);
                };
                active.hosts = hosts;
                active.ticket = Some(fleet.network.add_faults(disturbances)?);
            }
            Fault::Rough {
                lost,
                repeated,
                reset,
            } => {
                let all = everybody(fleet);
                let how = [
                    NetworkFaultKind::Lose(*lost),
                    NetworkFaultKind::Repeat(*repeated),
                    NetworkFaultKind::Reset(*reset),
                ];
                let disturbances = how.map(|how| NetworkFault {
                    from: all.clone(),
                    to: all.clone(),
                    how,
                });
                active.ticket = Some(fleet.network.add_faults(disturbances.to_vec())?);
            }
            Fault::Slow { delay, jitter } => {
                if fleet.packet_delay.is_some() {
                    return Ok(None);
                }
                let packet_delay = PacketDelay::begin(&fleet.plan, *delay, *jitter, DETOUR_SEED)?;
                fleet.packet_delay = Some(packet_delay);
            }
            Fault::ServersKilled(which) | Fault::ServersPaused(which) => {
                active.servers = self.servers(*which, fleet);
                for &server in &active.servers {
                    match fault {
                        Fault::ServersKilled(_) => fleet.ensemble.kill(server)?,
                        _ => fleet.ensemble.pause(server)?,
                    }
                    self.servers_held.insert(server);
                }
            }
            Fault::Joined => {
                let waiting = fleet.pids().into_iter().enumerate();
                active.hosts = waiting
                    .filter(|(host, pid)| pid.is_none() && !self.held.contains(host))
                    .map(|(host, _)| host)
                    .collect();
                for &host in &active.hosts {
                    fleet.start(host)?;
                }
            }
            Fault::Rate(rate) => apply(fleet, self, *rate, None)?,
            Fault::Trial { rate, within } => {
                apply(
                    fleet,
                    self,
                    *rate,
                    Some(format!("{}ms", within.as_millis())),
                )?;
            }
        }
        if holds(fault) {
            self.held.extend(&active.hosts);
        }
        Ok(Some(active))
    }

    /// Ends a fault.
    pub(super) fn end(
        &mut self,
        fault: &Fault,
        active: &ActiveFault,
        fleet: &mut Fleet,
    ) -> Result<()> {
        for &host in &active.hosts {
            match fault {
                Fault::Killed(_) => fleet.start(host)?,
                Fault::Paused(_) => fleet.resume(host)?,
                Fault::LinkDown(_) => fleet.link(host, true)?,
                Fault::PoweredOff(_) | Fault::ShutDown(_) => fleet.boot(host)?,
                Fault::Replaced { .. } => fleet.boot_successor(host)?,
                Fault::StateCut(_) | Fault::StateDeleted(_) => fleet.start_with_gate(host)?,
                Fault::Rebooted(_) => {
                    fleet.boot(host)?;
                    fleet
                        .operator
                        .run(host, &["unlock", "reboot", "--after-boot"])?;
                }
                Fault::NoDescriptors(_) => fleet.limit_descriptors(host, false)?,
                Fault::WallClock(..) => wall_clock(fleet, host, 0)?,
                Fault::Drained(_) => drain(fleet, self, host, true)?,
                _ => {}
            }
            if holds(fault) && !fault.is_for_good() {
                self.held.remove(&host);
            }
        }
        if *fault == Fault::AllRestarted {
            fleet.start_all()?;
        }
        if matches!(fault, Fault::Slow { .. }) {
            drop(fleet.packet_delay.take());
        }
        for &server in &active.servers {
            match fault {
                Fault::ServersKilled(_) | Fault::DataLost { .. } => fleet.ensemble.start(server)?,
                _ => fleet.ensemble.resume(server)?,
            }
            self.servers_held.remove(&server);
        }
        active
            .ticket
            .map_or(Ok(()), |ticket| fleet.network.remove_faults(ticket))
    }

    fn find(&self, who: TargetHost, leader: Option<usize>, fleet: &Fleet) -> Option<usize> {
        let runs: Vec<bool> = fleet.pids().iter().map(Option::is_some).collect();
        let is_free = |host: &usize| !self.held.contains(host) && runs[*host];
        match who {
            TargetHost::Host(host) => Some(host).filter(is_free),
            TargetHost::Leader => leader.filter(is_free),
            TargetHost::Follower(number) => (0..runs.len())
                .filter(|host| is_free(host) && Some(*host) != leader)
                .nth(number),
        }
    }

    /// Returns a host without a fault, to run the operator's commands.
    fn healthy(&self, fleet: &Fleet) -> Result<usize> {
        let pids = fleet.pids();
        (0..pids.len())
            .find(|host| !self.held.contains(host) && pids[*host].is_some())
            .context("no host is left to ask")
    }

    fn servers(&self, which: Server, fleet: &Fleet) -> Vec<usize> {
        let leader = fleet.ensemble.leader();
        let free = (0..fleet.ensemble.len()).filter(|server| !self.servers_held.contains(server));
        let mut free: Vec<usize> = free.collect();
        free.sort_by_key(|server| Some(*server) != leader);
        match which {
            Server::Leader => free.into_iter().filter(|s| Some(*s) == leader).collect(),
            Server::Follower => free
                .into_iter()
                .filter(|s| Some(*s) != leader)
                .take(1)
                .collect(),
            Server::Majority => {
                free.truncate(fleet.ensemble.len() / 2 + 1);
                free
            }
        }
    }

    /// Returns the isolated hosts and the rules that isolate them.
    fn cut(
        &self,
        from: Party,
        to: Party,
        both: bool,
        leader: Option<usize>,
        fleet: &Fleet,
    ) -> Option<(Vec<usize>, Vec<NetworkFault>)> {
        let single = |party: Party| match party {
            Party::Host(who) => self.find(who, leader, fleet).map(|host| vec![host]),
            _ => Some(Vec::new()),
        };
        let (from_hosts, to_hosts) = (single(from)?, single(to)?);
        let hosts = [from_hosts.clone(), to_hosts.clone()].concat();
        let address = |host: usize| fleet.plan.hosts[host].v4();
        let others = || {
            let others = (0..fleet.plan.hosts.len()).filter(|host| !hosts.contains(host));
            others.map(address).collect::<Vec<Ipv4Addr>>()
        };
        let addresses = |party: Party, own: &[usize]| match party {
            Party::Host(_) => own.iter().copied().map(address).collect(),
            Party::OtherHosts => others(),
            Party::Servers => fleet.plan.zookeeper_addresses().collect(),
            Party::Everybody => [others(), fleet.plan.zookeeper_addresses().collect()].concat(),
        };
        let (from, to) = (addresses(from, &from_hosts), addresses(to, &to_hosts));
        let lost = |from: &[Ipv4Addr], to: &[Ipv4Addr]| NetworkFault {
            from: from.to_vec(),
            to: to.to_vec(),
            how: NetworkFaultKind::Lose(100),
        };
        let mut disturbances = vec![lost(&from, &to)];
        if both {
            disturbances.push(lost(&to, &from));
        }
        Some((hosts, disturbances))
    }
}

/// Returns whether the fault excludes other faults of the same host.
const fn holds(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Killed(_)
            | Fault::Paused(_)
            | Fault::LinkDown(_)
            | Fault::PoweredOff(_)
            | Fault::Rebooted(_)
            | Fault::ShutDown(_)
            | Fault::Replaced { .. }
            | Fault::StateCut(_)
            | Fault::StateDeleted(_)
            | Fault::NoDescriptors(_)
            | Fault::Removed(_)
            | Fault::Cut { .. }
    )
}

fn everybody(fleet: &Fleet) -> Vec<Ipv4Addr> {
    let hosts = fleet.plan.hosts.iter().map(|site| site.v4());
    hosts.chain(fleet.plan.zookeeper_addresses()).collect()
}

fn wall_clock(fleet: &Fleet, host: usize, ahead_s: i64) -> Result<()> {
    let clocks = fleet.wall_clocks.as_ref();
    clocks
        .context("the fleet has no settable wall clocks")?
        .set(host, ahead_s)
}

fn cut_in_half(path: &Path) -> io::Result<()> {
    let file = fs::OpenOptions::new().write(true).open(path)?;
    file.set_len(file.metadata()?.len() / 2)
}

fn drain(fleet: &Fleet, injector: &FaultInjector, host: usize, undo: bool) -> Result<()> {
    let name = fleet.plan.hosts[host].name.as_str();
    let mut arguments = vec!["drain", name];
    if undo {
        arguments.push("--undo");
    }
    let asked = injector.healthy(fleet)?;
    fleet.operator.change(asked, &arguments).map(drop)
}

/// Removes a member through another host, which keeps running.
fn remove(fleet: &Fleet, injector: &FaultInjector, host: usize) -> Result<()> {
    let name = fleet.plan.hosts[host].name.as_str();
    let asked =
        (0..fleet.plan.hosts.len()).find(|other| *other != host && !injector.held.contains(other));
    let asked = asked.context("no other host is left to ask")?;
    fleet.operator.change(asked, &["remove", name]).map(drop)
}

/// Applies the current limits with another rate for the first limit.
fn apply(
    fleet: &Fleet,
    injector: &FaultInjector,
    rate: u64,
    confirm_within: Option<String>,
) -> Result<()> {
    let changed = fleet.limits_with_rate(rate)?;
    let mut arguments = vec!["apply", &changed];
    if let Some(within) = &confirm_within {
        arguments.extend(["--confirm-within", within]);
    }
    let asked = injector.healthy(fleet)?;
    fleet.operator.change(asked, &arguments).map(drop)
}
