//! `fleet`: creates a fleet for manual tests.

use std::{fs, os::unix::process::CommandExt as _, path::PathBuf};

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};
use weir_chaos_arguments::fleet::{Exec, Fleet, Up, Which};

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

pub(super) fn run(command: Fleet) -> Result<bool> {
    match command {
        Fleet::Up(arguments) => up(&arguments),
        Fleet::Exec(arguments) => exec(&arguments),
        Fleet::Traffic(arguments) => traffic::run(arguments),
        Fleet::Status(which) => show(&which, &Footprint::existing(&which.name)?),
        Fleet::Down(which) => down(&which),
    }
}

fn up(up: &Up) -> Result<bool> {
    let plan = Plan::new(&up.which.name, up.nodes, up.clients, up.zookeeper)?;
    let read = |path: &PathBuf| {
        let name = path.display();
        let text = fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        Operator::check(&text).with_context(|| format!("{name} has errors"))?;
        anyhow::Ok(text)
    };
    let setup = Setup {
        limits: up.limits.as_ref().map(read).transpose()?,
        ..Setup::new(plan)
    };
    let footprint = setup.build()?.stay()?;
    show(&up.which, &footprint)
}

/// Replaces this process with the command.
fn exec(exec: &Exec) -> Result<bool> {
    let footprint = Footprint::existing(&exec.name)?;
    let plan = footprint.plan()?;
    let namespace = if exec.node == "router" {
        plan.router.clone()
    } else {
        site(&plan, &exec.node)?.namespace.clone()
    };
    let (program, arguments) = exec
        .command
        .split_first()
        .context("a command is required")?;
    let mut command = namespace.command(program);
    let sockets = plan.hosts.iter().map(|site| socket(&footprint, site));
    // Without an address, `weir` would reach a real daemon of this machine.
    let host = plan.hosts.iter().position(|site| site.name == exec.node);
    Operator::new(sockets.collect())?.equip(&mut command, host.unwrap_or(0))?;
    Err(command.args(arguments).exec().into())
}

fn down(which: &Which) -> Result<bool> {
    let found = Footprint::find(&which.name)?;
    if let Some(footprint) = &found {
        footprint.remove()?;
    }
    if which.json {
        println!(
            "{}",
            json!({ "name": which.name, "removed": found.is_some() })
        );
    } else if found.is_some() {
        println!("removed the fleet '{}'", which.name);
    } else {
        println!("no fleet '{}': nothing to remove", which.name);
    }
    Ok(true)
}

fn show(which: &Which, footprint: &Footprint) -> Result<bool> {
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
            "name": site.name,
            "netns": site.namespace.name(),
            "iface": INTERFACE,
            "address_v4": site.v4(),
        })
    };
    let nodes = plan.hosts.iter().map(host).collect::<Result<Vec<_>>>()?;
    let clients: Vec<Value> = plan.clients.iter().map(client).collect();
    if which.json {
        println!(
            "{}",
            json!({ "name": which.name, "nodes": nodes, "clients": clients })
        );
        return Ok(true);
    }
    println!(
        "fleet '{}', files in {}",
        which.name,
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
            "  {:<8} {:<14} {}",
            text(&client["name"]),
            text(&client["address_v4"]),
            text(&client["netns"])
        );
    }
    Ok(true)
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
        "no '{name}' in the fleet '{}'; choose one of {}, router",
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
