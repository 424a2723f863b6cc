//! The delay between regions, made by Debian's `vde_switch` and `wirefilter`.
//!
//! The router has a TAP device for each region. A packet for another region leaves the router through the device of
//! its sender, and returns through that of its receiver. Each device is on a switch of its own, and a `wirefilter` with
//! the region's delay connects that to the core switch.

use std::{
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result};

use super::region::Region;
use crate::{clock, fleet::Plan, namespace::Namespace};

/// Routing table of the first region. The others follow it.
const FIRST_TABLE: usize = 1_100;
/// Time for a switch to open its socket.
const STARTED_WITHIN: Duration = Duration::from_secs(10);

/// The switches and wires. Dropping this ends them.
pub(super) struct Distance {
    router: Namespace,
    directory: PathBuf,
    programs: Vec<Child>,
}

impl Distance {
    /// Delays the packets between hosts of different regions. `regions` has the region of each host.
    pub(super) fn start(plan: &Plan, regions: &[Region], directory: &Path) -> Result<Self> {
        let mut distance = Self {
            router: plan.router.clone(),
            directory: directory.to_owned(),
            programs: Vec::new(),
        };
        let core = distance.start_switch("core", &[])?;
        for region in Region::ALL {
            plan.router.ip(&routes(plan, regions, region))?;
            let edge = distance.start_switch(region.name(), &["--tap", &uplink(region)])?;
            let mut wire = plan.router.command("wirefilter");
            wire.args(["-v", &format!("{}:{}", edge.display(), core.display())]);
            distance.spawn(wire.args(["-d", &region.delay_ms().to_string()]))?;
        }
        Ok(distance)
    }

    /// Starts a switch, and returns the directory of its sockets.
    fn start_switch(&mut self, name: &str, options: &[&str]) -> Result<PathBuf> {
        let sockets = self.directory.join(format!("switch-{name}"));
        let mut switch = self.router.command("vde_switch");
        self.spawn(switch.arg("--sock").arg(&sockets).args(options))?;
        clock::wait_for("the socket of vde_switch", STARTED_WITHIN, || {
            sockets.join("ctl").exists().then_some(())
        })
        .context("delays need /dev/net/tun, and the packages vde-switch and vde-wirefilter")?;
        Ok(sockets)
    }

    fn spawn(&mut self, command: &mut Command) -> Result<()> {
        // Both programs have a console on standard input, and exit at its end.
        command.process_group(0).stdin(Stdio::piped());
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        self.programs
            .push(child.with_context(|| format!("cannot run {command:?}"))?);
        Ok(())
    }
}

impl Drop for Distance {
    fn drop(&mut self) {
        for program in &mut self.programs {
            // A wire exits by itself when its switch has ended.
            let _killed = program.kill();
            let _status = program.wait();
        }
    }
}

fn uplink(region: Region) -> String {
    format!("uplink-{region}")
}

fn mac(region: Region) -> String {
    format!("02:00:00:01:00:{:02x}", region as u8)
}

/// Returns the commands of `ip` that create a region's uplink, and route its packets for other regions to it.
fn routes(plan: &Plan, regions: &[Region], own: Region) -> String {
    let device = uplink(own);
    let table = FIRST_TABLE + own as usize;
    let mut lines = format!(
        "tuntap add {device} mode tap\nlink set {device} address {} up\n",
        mac(own)
    );
    for (site, region) in plan.hosts.iter().zip(regions) {
        lines += &if *region == own {
            format!("rule add iif {} lookup {table}\n", site.router_interface)
        } else {
            format!(
                "route add {0} dev {device} table {table}\nneighbour add {0} lladdr {1} dev {device}\n",
                site.v4(),
                mac(*region)
            )
        };
    }
    lines
}
