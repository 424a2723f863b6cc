//! Creation of a fleet, step by step.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, bail};

use super::{
    daemon::Daemon,
    footprint::Footprint,
    gate::Gate,
    network::Network,
    operator::Operator,
    plan::{INTERFACE, Plan, SOURCES, Site, WIDE_SOURCES},
    running::Fleet,
    timing::Timing,
    wall_clock::WallClocks,
    zookeeper::Ensemble,
};
use crate::{clock, priority, process::Process, progress, resources};

/// Environment variable with the rule that a daemon breaks. Only special builds read it.
const BROKEN_RULE: &str = "WEIR_BROKEN_RULE";
/// Time until all daemons are members of one fleet with a leader.
const ASSEMBLED_WITHIN: Duration = Duration::from_secs(30);
/// Time until all nodes enforce the limits.
const IN_FORCE_WITHIN: Duration = Duration::from_secs(15);

/// A fleet to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// Layout.
    pub plan: Plan,
    /// Configured times of the daemons.
    pub timing: Timing,
    /// Content of the limits file, if any.
    pub limits: Option<String>,
    /// Number of hosts at the end of the list whose daemons are not started.
    pub waiting: usize,
    /// True if daemons read wall clocks that tests can set.
    pub wall_clocks: bool,
    /// True if each host runs a gate.
    pub has_gates: bool,
    /// Rule that the daemons break.
    pub broken_rule: Option<String>,
    /// Daemon to begin with, if it is not this build's. The fleet then stays open until it is closed.
    pub former_daemon: Option<PathBuf>,
}

impl Setup {
    /// Returns a fleet with default settings and no limits.
    pub fn new(plan: Plan) -> Self {
        Self {
            plan,
            timing: Timing::default(),
            limits: None,
            waiting: 0,
            wall_clocks: false,
            has_gates: false,
            broken_rule: None,
            former_daemon: None,
        }
    }

    /// Creates the fleet, and waits until it has a leader and enforces the limits. On failure all parts are
    /// removed, and the error has the ends of the logs.
    pub fn build(self) -> Result<Fleet> {
        build(&self)
    }

    /// Creates only the namespaces and links of the fleet, for hosts with another limiter.
    pub(crate) fn build_network(self) -> Result<Fleet> {
        build_network(&self)
    }
}

fn build_network(setup: &Setup) -> Result<Fleet> {
    require_root()?;
    priority::raise_priority()?;
    for name in Footprint::remove_left_overs()? {
        progress::note(&format!("removed leftovers of the fleet '{name}'"));
    }
    let plan = setup.plan.clone();
    let footprint = Footprint::of(&plan, Some(Process::current()));
    let mut daemons: Vec<Daemon> = plan
        .hosts
        .iter()
        .map(|site| Daemon::of(&footprint, site))
        .collect();
    let ensemble = Ensemble::of(&plan, &footprint.directory());
    let network = Network::of(plan.router.clone());
    let operator = Operator::new(daemons.iter().map(Daemon::socket).collect())?;
    let mut program = operator.daemon().to_owned();
    if let Some(rule) = &setup.broken_rule {
        program = operator.broken_daemon()?;
        for daemon in &mut daemons {
            daemon.set_environment(BROKEN_RULE, rule.clone());
        }
    }
    for daemon in &mut daemons {
        if let Some(former) = &setup.former_daemon {
            daemon.begin_with(former, &footprint.secret_file());
        }
    }
    footprint.claim()?;
    let wall_clocks = if setup.wall_clocks {
        Some(WallClocks::give(&mut daemons)?)
    } else {
        None
    };
    // From here on, dropping the fleet removes all parts.
    let fleet = Fleet {
        plan,
        timing: setup.timing,
        operator,
        ensemble,
        network,
        packet_delay: None,
        wall_clocks,
        program,
        footprint,
        daemons,
        gates: Vec::new(),
    };
    fleet.operator.create_secret(&fleet.secret_file())?;
    progress::step("network", || connect(&fleet.plan))?;
    Ok(fleet)
}

fn build(setup: &Setup) -> Result<Fleet> {
    let mut fleet = build_network(setup)?;
    let started = fleet.plan.hosts.len() - setup.waiting;
    start_zookeeper(&mut fleet)?;
    progress::step("daemons", || {
        start_daemons(&mut fleet, started)?;
        wait_until_assembled(&mut fleet, started)
    })?;
    if let Some(limits) = &setup.limits {
        fs::write(fleet.limits_file(), limits)?;
        progress::step("limits", || put_in_force(&fleet, started))?;
    }
    if setup.has_gates {
        start_gates(&mut fleet)?;
    }
    Ok(fleet)
}

pub(super) fn start_zookeeper(fleet: &mut Fleet) -> Result<()> {
    progress::step("ZooKeeper", || {
        resources::mount_bpffs(&fleet.footprint.bpffs())?;
        fleet.ensemble.begin(&fleet.plan)?;
        fleet.ensemble.wait_until_serving()
    })
}

fn start_gates(fleet: &mut Fleet) -> Result<()> {
    for (site, daemon) in fleet.plan.hosts.iter().zip(&fleet.daemons) {
        let gate = Gate::configure(daemon.directory(), site, &fleet.plan.clients[0])?;
        fleet.gates.push(gate);
    }
    (0..fleet.gates.len()).try_for_each(|host| fleet.start_gate(host))
}

fn require_root() -> Result<()> {
    if nix::unistd::geteuid().is_root() {
        return Ok(());
    }
    bail!("network namespaces and XDP need root: run this as root, or with sudo")
}

/// Creates namespaces, links, addresses and routes. No route leaves the machine.
fn connect(plan: &Plan) -> Result<()> {
    for namespace in plan.namespaces() {
        namespace.create()?;
    }
    plan.router.configure("net/ipv4/ip_forward", "1")?;
    plan.router.configure("net/ipv6/conf/all/forwarding", "1")?;
    // Replies to test traffic are discarded.
    plan.router.ip(&format!(
        "route add blackhole {SOURCES}\nroute add blackhole {WIDE_SOURCES}\n"
    ))?;
    for site in plan.sites() {
        plan.router.ip(&router_side(site))?;
        site.namespace.ip(&site_side(site))?;
        // Without this a host whose link returns would wait up to a second for ARP.
        let ends = [
            (&plan.router, site.router_interface.as_str()),
            (&site.namespace, INTERFACE),
        ];
        for (namespace, interface) in ends {
            let setting = format!("net/ipv4/neigh/{interface}/retrans_time_ms");
            namespace.configure(&setting, "100")?;
        }
    }
    Ok(())
}

fn router_side(site: &Site) -> String {
    format!(
        "link add {link} address {mac} mtu 1500 type veth \
         peer name {INTERFACE} address {peer} mtu 1500 netns {namespace}\n\
         address add {v4}/24 dev {link}\n\
         address add {v6}/64 dev {link} nodad\n\
         link set {link} up\n",
        link = site.router_interface,
        mac = colons(site.router_mac()),
        peer = colons(site.mac()),
        namespace = site.namespace.name(),
        v4 = site.router_v4(),
        v6 = site.router_v6(),
    )
}

fn site_side(site: &Site) -> String {
    format!(
        "address add {v4}/24 dev {INTERFACE}\n\
         address add {v6}/64 dev {INTERFACE} nodad\n\
         link set {INTERFACE} up\n\
         route add default via {router_v4}\n\
         route add default via inet6 {router_v6}\n",
        v4 = site.v4(),
        v6 = site.v6(),
        router_v4 = site.router_v4(),
        router_v6 = site.router_v6(),
    )
}

fn colons(mac: [u8; 6]) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}

fn start_daemons(fleet: &mut Fleet, started: usize) -> Result<()> {
    for host in 0..fleet.plan.hosts.len() {
        let site = &fleet.plan.hosts[host];
        fleet.daemons[host].configure(&fleet.plan, &fleet.footprint, site, &fleet.timing)?;
        if host < started {
            fleet.start(host)?;
        }
    }
    Ok(())
}

/// Waits until a daemon leads and all members are live.
fn wait_until_assembled(fleet: &mut Fleet, hosts: usize) -> Result<()> {
    let what = format!("a leader and {hosts} members");
    let mut seen = String::from("no daemon answered");
    let assembled = clock::wait_for(&what, ASSEMBLED_WITHIN, || {
        if let Some(how) = fleet.exited_daemon() {
            return Some(Err(anyhow::anyhow!(how)));
        }
        match fleet.operator.status_of_any() {
            Ok(status) if status.leader.is_some() && status.live() == hosts => Some(Ok(())),
            Ok(status) => {
                seen = format!("{status:?}");
                None
            }
            Err(error) => {
                seen = format!("{error:#}");
                None
            }
        }
    });
    assembled.with_context(|| format!("last status: {seen}\n{}", fleet.logs()))?
}

/// Applies limits, and waits until each daemon reports that all hosts enforce them.
fn put_in_force(fleet: &Fleet, hosts: usize) -> Result<()> {
    fleet.operator.apply(0, &fleet.limits_file())?;
    let in_force = |host: usize| {
        fleet
            .operator
            .status(host)
            .is_ok_and(|status| status.is_in_force())
    };
    clock::wait_for("the limits in force on every host", IN_FORCE_WITHIN, || {
        (0..hosts).all(in_force).then_some(())
    })
    .with_context(|| fleet.logs())
}
