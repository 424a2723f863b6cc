//! `fleet`: creates a fleet for manual tests.

use std::{fs, os::unix::process::CommandExt as _, path::PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::traffic;
use crate::{
    command,
    fleet::{
        Daemon, Footprint, Operator, Plan, Setup,
        plan::{INTERFACE, Site},
    },
};

/// Process name of a daemon.
const DAEMON: &str = "weir-node";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a fleet; it runs until `fleet down`
    ///
    /// Example: fleet up --nodes 3 --limits limits.toml
    Up(Up),
    /// Run a command on a host
    ///
    /// `weir` is on the path, and talks to the daemon of that host. Elsewhere it talks to the first host.
    ///
    /// Example: fleet exec host1 -- weir status
    Exec(Exec),
    /// Send UDP packets to a host, and count them before and behind its limiter
    ///
    /// Example: fleet traffic --to host1 --rate 90k --seconds 5
    Traffic(traffic::Traffic),
    /// Show the fleet: hosts, clients, leader, members
    Status(Which),
    /// Remove the fleet with all its processes
    Down(Which),
}

#[derive(Debug, Args)]
pub(crate) struct Which {
    /// Name of the fleet; several can run at a time
    #[arg(long, default_value = "lab")]
    name: String,
    /// Print one JSON object on standard output
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Up {
    /// Number of hosts
    #[arg(long, default_value_t = 3)]
    nodes: usize,
    /// Number of clients
    #[arg(long, default_value_t = 1)]
    clients: usize,
    /// Number of ZooKeeper servers
    #[arg(long, default_value_t = 1)]
    zookeeper: usize,
    /// Limits file to apply
    #[arg(long)]
    limits: Option<PathBuf>,
    #[command(flatten)]
    which: Which,
}

#[derive(Debug, Args)]
pub(crate) struct Exec {
    /// A host, a client, a ZooKeeper server, or `router`
    node: String,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<String>,
    /// Name of the fleet
    #[arg(long, default_value = "lab")]
    name: String,
}

impl Command {
    pub(crate) fn run(self) -> Result<bool> {
        match self {
            Self::Up(up) => up.run(),
            Self::Exec(exec) => exec.run(),
            Self::Traffic(traffic) => traffic.run(),
            Self::Status(which) => which.status(),
            Self::Down(which) => which.down(),
        }
    }
}

impl Up {
    fn run(self) -> Result<bool> {
        let plan = Plan::new(&self.which.name, self.nodes, self.clients, self.zookeeper)?;
        let read = |path: &PathBuf| {
            fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
        };
        let setup = Setup {
            limits: self.limits.as_ref().map(read).transpose()?,
            ..Setup::new(plan)
        };
        let footprint = setup.build()?.stay()?;
        self.which.show(&footprint)
    }
}

impl Exec {
    /// Replaces this process with the command.
    fn run(self) -> Result<bool> {
        let footprint = Footprint::existing(&self.name)?;
        let plan = footprint.plan()?;
        let namespace = if self.node == "router" {
            plan.router.clone()
        } else {
            site(&plan, &self.node)?.namespace.clone()
        };
        let (program, arguments) = self
            .command
            .split_first()
            .context("a command is required")?;
        let mut command = namespace.command(program);
        let sockets = plan.hosts.iter().map(|site| socket(&footprint, site));
        // Without an address, `weir` would reach a real daemon of this machine.
        let host = plan.hosts.iter().position(|site| site.name == self.node);
        Operator::new(sockets.collect())?.equip(&mut command, host.unwrap_or(0))?;
        Err(command.args(arguments).exec().into())
    }
}

impl Which {
    fn status(&self) -> Result<bool> {
        self.show(&Footprint::existing(&self.name)?)
    }

    fn down(&self) -> Result<bool> {
        let found = Footprint::find(&self.name)?;
        if let Some(footprint) = &found {
            footprint.remove()?;
        }
        if self.json {
            println!(
                "{}",
                json!({ "name": self.name, "removed": found.is_some() })
            );
        } else if found.is_some() {
            println!("removed the fleet '{}'", self.name);
        } else {
            println!("no fleet '{}': nothing to remove", self.name);
        }
        Ok(true)
    }

    fn show(&self, footprint: &Footprint) -> Result<bool> {
        let plan = footprint.plan()?;
        let host = |site: &Site| -> Result<Value> {
            Ok(json!({
                "name": site.name,
                "netns": site.namespace.name(),
                "address_v4": site.v4(),
                "address_v6": site.v6(),
                "iface": INTERFACE,
                "pid": daemon_pid(site)?,
                "socket": socket(footprint, site),
            }))
        };
        let client = |site: &Site| {
            json!({
                "netns": site.namespace.name(),
                "iface": INTERFACE,
                "address_v4": site.v4(),
            })
        };
        let nodes = plan.hosts.iter().map(host).collect::<Result<Vec<_>>>()?;
        let clients: Vec<Value> = plan.clients.iter().map(client).collect();
        if self.json {
            println!(
                "{}",
                json!({ "name": self.name, "nodes": nodes, "clients": clients })
            );
            return Ok(true);
        }
        println!(
            "fleet '{}', files in {}",
            self.name,
            footprint.directory().display()
        );
        for node in &nodes {
            println!(
                "  {:<8} {:<14} {:<18} pid {:<8} weir --address unix:{}",
                text(&node["name"]),
                text(&node["address_v4"]),
                text(&node["address_v6"]),
                node["pid"],
                text(&node["socket"]),
            );
        }
        for client in &clients {
            println!(
                "  client   {:<14} {}",
                text(&client["address_v4"]),
                text(&client["netns"])
            );
        }
        Ok(true)
    }
}

fn socket(footprint: &Footprint, host: &Site) -> PathBuf {
    Daemon::of(footprint, host).socket()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("-")
}

/// Returns the site with this name.
fn site<'a>(plan: &'a Plan, name: &str) -> Result<&'a Site> {
    if let Some(site) = plan.sites().find(|site| site.name == name) {
        return Ok(site);
    }
    let names: Vec<&str> = plan.sites().map(|site| site.name.as_str()).collect();
    bail!(
        "no '{name}' in the fleet '{}'; choose one of {}",
        plan.name,
        names.join(", ")
    )
}

/// Returns the process number of a host's daemon, if it runs.
fn daemon_pid(site: &Site) -> Result<Option<u32>> {
    let mut list = std::process::Command::new("ip");
    let pids = command::run(list.args(["netns", "pids", site.namespace.name()]))?;
    let is_daemon = |pid: &u32| {
        let name = std::fs::read_to_string(format!("/proc/{pid}/comm"));
        name.is_ok_and(|name| name.trim_end() == DAEMON)
    };
    Ok(pids
        .lines()
        .filter_map(|pid| pid.trim().parse().ok())
        .find(is_daemon))
}
