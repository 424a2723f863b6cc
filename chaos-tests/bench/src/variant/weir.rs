//! Weir as users run it: `weir-node run` on one host with a limits file.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail};
use nix::sys::signal::Signal;
use weir_chaos::{
    clock,
    process::{self, Process},
    resources,
};

use super::{
    allowance::Allowance,
    installed::Installed,
    kernel::{IngressDrops, XdpDrops},
};
use crate::{
    footprint::DIRECTORY,
    frame::PORT,
    testbed::{RECEIVER_V4, RECEIVER_V6, Site},
};

/// Time until it enforces the limits, even on a busy machine.
const IN_FORCE_WITHIN: Duration = Duration::from_secs(60);
/// Time for the daemon to exit.
const ENDED_WITHIN: Duration = Duration::from_secs(10);

/// Contents of the limits file, and options of the daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Weir {
    pub name: &'static str,
    /// Allowance of the limit with one bucket for each source.
    pub keyed: Option<Bucket>,
    /// Allowance of the limit with one bucket for all sources.
    pub aggregate: Option<Bucket>,
    /// True if that limit prefers known sources.
    pub prefers_known: bool,
    /// Number of limits for another port of the same destination, which match no packet.
    pub other_rules: usize,
    /// True if both limits name source prefixes, which contain all sources.
    pub source_list: bool,
    /// True if limits only count, and all packets pass.
    pub shadow: bool,
    /// Slots in the table of keyed buckets; `None` for the default.
    pub table_slots: Option<u32>,
    /// True for the tc hook instead of native XDP.
    pub is_at_tc: bool,
}

/// Allowance of a limit in the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bucket {
    /// Almost nothing: it drops the flood.
    Narrow,
    /// 100 packets a second: almost nothing too, but so fast that each packet must read the clock.
    Ticking,
    /// A higher rate than that of the flood.
    Wide,
}

impl Weir {
    /// Default number of slots in the table of keyed buckets.
    const DEFAULT_SLOTS: u32 = 1 << 20;
    /// Settings without any limit.
    pub(crate) const NOTHING: Self = Self {
        name: "weir-no-limits",
        keyed: None,
        aggregate: None,
        prefers_known: false,
        other_rules: 0,
        source_list: false,
        shadow: false,
        table_slots: None,
        is_at_tc: false,
    };
    /// Settings with an aggregate limit that drops.
    pub(crate) const AGGREGATE: Self = Self {
        name: "weir-aggregate",
        aggregate: Some(Bucket::Narrow),
        ..Self::NOTHING
    };
    /// Settings with a keyed limit that drops.
    pub(crate) const KEYED: Self = Self {
        name: "weir-keyed",
        keyed: Some(Bucket::Narrow),
        ..Self::NOTHING
    };
    /// The whole path: parser, management list, service, keyed limit, aggregate limit, counters. The keyed
    /// limit drops.
    pub(crate) const WHOLE: Self = Self {
        name: "weir",
        keyed: Some(Bucket::Narrow),
        aggregate: Some(Bucket::Wide),
        ..Self::NOTHING
    };
    /// The whole path with rates that are too high for a drop without a clock reading.
    pub(crate) const WHOLE_TICKING: Self = Self {
        name: "weir-ticking",
        keyed: Some(Bucket::Ticking),
        ..Self::WHOLE
    };
    /// The whole path; each source keeps to its limit, but the aggregate limit drops.
    pub(crate) const WHOLE_AGGREGATE_DROPS: Self = Self {
        name: "weir-aggregate-drops",
        keyed: Some(Bucket::Wide),
        aggregate: Some(Bucket::Narrow),
        ..Self::NOTHING
    };

    /// Returns the same settings with a table for this number of sources, filled to a quarter as recommended.
    pub(crate) fn with_room_for(self, sources: u32) -> Self {
        let table_slots =
            (sources > Self::DEFAULT_SLOTS / 4).then(|| (4 * sources).next_power_of_two());
        Self {
            table_slots,
            ..self
        }
    }

    /// Returns the limits file.
    pub(crate) fn limits(&self, allowance: Allowance) -> String {
        let period = if allowance.hourly { "h" } else { "s" };
        let mut text = String::from("version = 1\n");
        let mut limit = |name: &str, port: u16, bucket: Bucket, further: &str| {
            let (rate, burst) = match bucket {
                Bucket::Narrow => (
                    format!("{} packets/{period}", allowance.packets),
                    allowance.burst,
                ),
                Bucket::Ticking => ("100 packets/s".to_owned(), 1),
                Bucket::Wide if further.is_empty() => ("100M packets/s".to_owned(), 10_000_000),
                // The highest rate of a key, with a burst for one measurement.
                Bucket::Wide => ("1M packets/s".to_owned(), 4_000_000),
            };
            let from = match self.source_list {
                true => "from = [\"10.0.0.0/8\", \"2001:db8::/32\"]\n",
                false => "",
            };
            let mode = if self.shadow {
                "mode = \"shadow\"\n"
            } else {
                ""
            };
            text.push_str(&format!(
                "\n[[limit]]\nname = \"{name}\"\nto = [\"{RECEIVER_V4}/32\", \
                 \"{RECEIVER_V6}/128\"]\nproto = \"udp\"\nports = [{port}]\nrate = \"{rate}\"\n\
                 burst = \"{burst} packets\"\npromise = \"local\"\n{further}{from}{mode}"
            ));
        };
        for (number, port) in (0..self.other_rules).zip(PORT + 1..) {
            limit(&format!("other-{number}"), port, Bucket::Narrow, "");
        }
        if let Some(bucket) = self.keyed {
            let per = "per = { source_v4 = 32, source_v6 = 64 }\n";
            limit("per-source", PORT, bucket, per);
        }
        if let Some(bucket) = self.aggregate {
            limit("all-sources", PORT, bucket, "");
            if self.prefers_known {
                text.push_str("prefer = \"known\"\n");
            }
        }
        text
    }

    pub(super) fn start(
        &self,
        site: &Site,
        allowance: Allowance,
        weir_node: &Path,
    ) -> Result<Daemon> {
        let limits = self.limits(allowance);
        Daemon::start(self, &limits, site, weir_node)
    }
}

/// A running `weir-node run`, which is stopped when this is dropped.
pub(crate) struct Daemon {
    child: Child,
    bpffs: PathBuf,
    log: PathBuf,
    drops: Box<dyn Installed>,
}

impl Daemon {
    /// Starts a daemon with the text of a limits file in place of the limits of `weir`, and waits until that is in force.
    pub(crate) fn start(weir: &Weir, text: &str, site: &Site, weir_node: &Path) -> Result<Self> {
        let name = format!("{}-{}", weir.name, site.interface);
        let file = |ending: &str| Path::new(DIRECTORY).join(format!("{name}.{ending}"));
        let bpffs = file("bpf");
        resources::mount_bpffs(&bpffs)?;
        let limits = file("toml");
        fs::write(&limits, text)?;
        let log = file("log");
        let mut command = site.namespace.command(weir_node);
        command
            .args(["run", "--json", "--iface", &site.interface, "--limits"])
            .arg(&limits)
            .arg("--bpffs")
            .arg(&bpffs)
            .arg("--admin-socket")
            .arg(file("sock"))
            .env_remove("RUST_LOG")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log)?);
        command.args(["--xdp-mode", if weir.is_at_tc { "tc" } else { "native" }]);
        if let Some(slots) = weir.table_slots {
            command.arg("--table-slots").arg(slots.to_string());
        }
        let child = command
            .spawn()
            .with_context(|| format!("cannot start {}", weir_node.display()))?;
        let mut daemon = Self {
            child,
            bpffs,
            log,
            drops: match weir.is_at_tc {
                true => Box::new(IngressDrops::at(site)?),
                false => Box::new(XdpDrops::at(site)?),
            },
        };
        daemon.wait_until_in_force()?;
        Ok(daemon)
    }

    /// Returns the peak of the resident memory in KiB, of the larger of its two processes.
    pub(crate) fn peak_kib(&self) -> Result<u64> {
        let parent = Process::of(self.child.id()).context("weir-node ended")?;
        let child = parent.child().context("weir-node has no child")?;
        let peak = |process: Process| process::memory_kib(process.pid, "VmHWM");
        Ok(peak(parent)?.max(peak(child)?))
    }

    /// Waits until the daemon has activated its limits. The program is attached earlier, and passes all packets until then.
    fn wait_until_in_force(&mut self) -> Result<()> {
        let log = || fs::read_to_string(&self.log).unwrap_or_default();
        let in_force = clock::wait_for("Weir in force", IN_FORCE_WITHIN, || {
            match self.child.try_wait() {
                Ok(Some(status)) => Some(Err(anyhow!("weir-node ended: {status}"))),
                _ => log().contains("policy in force").then_some(Ok(())),
            }
        });
        in_force.flatten().with_context(log)
    }
}

impl Installed for Daemon {
    fn dropped(&mut self) -> Result<u64> {
        if let Some(status) = self.child.try_wait()? {
            bail!("weir-node ended: {status}");
        }
        self.drops.dropped()
    }

    /// An idle daemon samples every packet. It adapts to a flood within two ticks, and in a development build
    /// those samples can double the length of a tick.
    fn settling_time(&self) -> Duration {
        Duration::from_millis(450)
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if !process::end(&mut self.child, Signal::SIGINT, ENDED_WITHIN) {
            eprintln!("error: weir-node did not stop within {ENDED_WITHIN:?} and was killed");
        }
        // The pinned tables need much memory.
        if let Err(error) = resources::remove(&[], &self.bpffs) {
            eprintln!("error: {error:#}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_grow_with_the_pool() {
        let slots = |sources| Weir::WHOLE.with_room_for(sources).table_slots;
        assert_eq!(slots(100_000), None);
        assert_eq!(slots(1_000_000), Some(1 << 22));
    }
}
