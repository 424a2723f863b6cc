//! A policy as the manual recommends it for a host at the edge, in Weir and in nftables.
//!
//! A DNS service has a limit for all clients and one for each, and another port has a limit in shadow mode. There are
//! a block list and bans. Only Weir also prefers known sources, has a hot key, and spares management traffic and
//! the replies to the host's own connections.

use std::{
    fmt::Write as _,
    net::Ipv4Addr,
    sync::{Arc, Mutex, mpsc},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow};
use weir_abi::Reason;
use weir_chaos::{command, namespace::Namespace};
use weir_loader::{AttachMode, Cpus, Dataplane, Interfaces, LoadOptions, ManagementEntry};
use weir_model::{HotKey, Nanos, Policy, PolicyVersion, policy::PortRange, prefix::Prefix};

use super::{allowance::TABLE_ENTRIES, banning::bpffs, installed::Installed, netfilter::Nft};
use crate::{
    frame::PORT,
    testbed::{Counters, RECEIVER_V4, Site},
    traffic::scramble,
};

/// Number of prefixes in the block list, and number of bans.
const ENTRIES: u32 = 10_000;
/// One ban in this many is of a /24.
const BANS_PER_NETWORK: u32 = 10;
const SHADOW_PORT: u16 = 123;
const CLIENT_RATE: u32 = 500;
/// The ports that a daemon of a fleet exempts by default.
const MANAGEMENT_PORTS: [u16; 9] = [22, 179, 2_181, 3_784, 3_785, 4_784, 6_784, 7_946, 7_947];
/// The sampling interval that a daemon chooses at the rate of the benchmark's sender.
const SAMPLING: u32 = 32;
const TICK: Duration = Duration::from_millis(100);

/// The policy in one tool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Edge {
    pub tool: Tool,
    /// The packets per second of all clients together.
    pub budget: u32,
    /// True if nearly all packets are expected to pass.
    pub passes: bool,
}

/// A tool that enforces the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tool {
    /// Weir at native XDP.
    Weir,
    /// The same, with the maps and rules of a host that has this many CPUs.
    WeirForCpus(u32),
    /// Weir at tc ingress.
    WeirAtTc,
    /// nftables at netdev ingress.
    Nft,
}

impl Edge {
    /// Returns its name in reports.
    pub(crate) const fn name(self) -> &'static str {
        match self.tool {
            Tool::Weir | Tool::WeirForCpus(_) => "weir-edge",
            Tool::WeirAtTc => "weir-edge-tc",
            Tool::Nft => "nft-edge",
        }
    }

    pub(super) fn install(self, site: &Site) -> Result<Box<dyn Installed>> {
        let (mode, cpus) = match self.tool {
            Tool::Nft => return Ok(Box::new(NftEdge::set_up(self, site)?)),
            Tool::Weir => (AttachMode::Native, Cpus::of_this_host()),
            Tool::WeirAtTc => (AttachMode::Tc, Cpus::of_this_host()),
            Tool::WeirForCpus(online) => {
                let possible = online;
                (AttachMode::Native, Cpus { online, possible })
            }
        };
        let ports = MANAGEMENT_PORTS.map(|first| PortRange { first, last: first });
        let interfaces = Interfaces::Named(vec![site.interface.clone()]);
        let options = LoadOptions {
            mode,
            cpus,
            management: vec![ManagementEntry {
                ports: ports.into(),
                ..ManagementEntry::default()
            }],
            ..LoadOptions::new(interfaces, bpffs(site)?)
        };
        let dataplane = site.namespace.inside(|| weir_loader::load(&options))??;
        Ok(Box::new(WeirEdge::start(self, dataplane)?))
    }

    fn policy(self) -> Result<Policy> {
        let service = format!("to = [\"{RECEIVER_V4}/32\"]\nproto = \"udp\"\npromise = \"local\"");
        let text = format!(
            "version = 2\n\
             [[limit]]\nname = \"dns-per-client\"\n{service}\nports = [{PORT}]\n\
             per = {{ source_v4 = 32, source_v6 = 64 }}\nrate = \"{CLIENT_RATE} packets/s\"\n\
             [[limit]]\nname = \"dns\"\n{service}\nports = [{PORT}]\n\
             rate = \"{budget} packets/s\"\nprefer = \"known\"\n\
             [[limit]]\nname = \"ntp\"\n{service}\nports = [{SHADOW_PORT}]\n\
             rate = \"1000 packets/s\"\nmode = \"shadow\"\n\
             [[limit]]\nname = \"block-list\"\nfrom = [\"192.0.2.0/24\"]\nreplies = \"pass\"\nblock = true\n",
            budget = self.budget
        );
        let mut policy = weir_language::parse(&text).map_err(|problems| anyhow!("{problems:?}"))?;
        // A file could name so many prefixes only in a list of their own.
        let mut limits = policy.limits.to_vec();
        let blocking = limits.last_mut().context("there is no limit")?;
        blocking.matches.from = blocked().collect();
        blocking.matches.from.sort_unstable();
        policy.limits = limits.into();
        Ok(policy)
    }
}

/// Returns the prefixes of the block list, which have 22 to 32 bits.
fn blocked() -> impl Iterator<Item = Prefix> {
    (0..ENTRIES).map(|number| random_prefix(u32::MAX - number, 22 + (number % 11) as u8))
}

fn banned() -> impl Iterator<Item = Prefix> {
    (0..ENTRIES).map(|number| {
        let is_network = number % BANS_PER_NETWORK == 0;
        random_prefix(
            u32::MAX - ENTRIES - number,
            if is_network { 24 } else { 32 },
        )
    })
}

fn random_prefix(number: u32, length: u8) -> Prefix {
    let address = Ipv4Addr::from_bits(scramble(number));
    Prefix::containing(address.into(), length).expect("the length is at most 32")
}

/// Weir's programs, with a thread in place of the daemon, since a daemon without a fleet has no hot keys. The thread
/// reads the samples and sweeps the table of keys, until this is dropped.
struct WeirEdge {
    dataplane: Arc<Mutex<Dataplane>>,
    /// Closing the channel ends the thread.
    ticks: Option<(mpsc::Sender<()>, thread::JoinHandle<()>)>,
}

impl WeirEdge {
    fn start(edge: Edge, mut dataplane: Dataplane) -> Result<Self> {
        let policy = edge.policy()?;
        dataplane.activate(&policy, PolicyVersion(1))?;
        let heavy = random_prefix(u32::MAX - 2 * ENTRIES, 32);
        dataplane.set_hot_keys(&[HotKey::new(&policy.limits[0], heavy)])?;
        dataplane.hot_keys().next().context("no key is hot")?;
        banned().for_each(|prefix| dataplane.set_ban(prefix, Nanos::NEVER));
        while dataplane.write_bans(weir_loader::now())? > 0 {}
        dataplane.set_sampling(SAMPLING);

        let dataplane = Arc::new(Mutex::new(dataplane));
        let shared = Arc::clone(&dataplane);
        let (running, stop) = mpsc::channel();
        let thread = thread::spawn(move || {
            while stop.recv_timeout(TICK) == Err(mpsc::RecvTimeoutError::Timeout) {
                let mut dataplane = shared.lock().expect("no holder panics");
                dataplane.samples(usize::MAX);
                if let Err(error) = dataplane.run_maintenance() {
                    eprintln!("error: {error}");
                }
            }
        });
        Ok(Self {
            dataplane,
            ticks: Some((running, thread)),
        })
    }
}

impl Installed for WeirEdge {
    fn dropped(&mut self) -> Result<u64> {
        let totals = self.dataplane.lock().expect("no holder panics").totals()?;
        let dropping = Reason::ALL.into_iter().filter(|reason| !reason.passes());
        Ok(dropping
            .map(|reason| totals.by_reason[reason as usize].packets)
            .sum())
    }
}

impl Drop for WeirEdge {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.ticks.take() {
            drop(running);
            let _ = thread.join();
        }
    }
}

/// The rules of nftables. The last one counts and drops the packets that have passed all others.
struct NftEdge {
    namespace: Namespace,
    received: Counters,
    passes: bool,
}

impl NftEdge {
    fn set_up(edge: Edge, site: &Site) -> Result<Self> {
        let (clients, networks): (Vec<_>, _) = banned().partition(|prefix| prefix.length() == 32);
        let mut sets = format!(
            "counter passed {{ }}\n\
             set clients {{ type ipv4_addr; size {TABLE_ENTRIES}; flags dynamic, timeout; timeout 5m; }}\n"
        );
        // All banned networks have one length, so they need no set of intervals.
        let addresses = |prefixes: Vec<Prefix>| {
            prefixes
                .iter()
                .map(|prefix| prefix.address().to_string())
                .collect()
        };
        let intervals: Vec<String> = blocked().map(|prefix| prefix.to_string()).collect();
        for (name, options, elements) in [
            ("banned", "flags timeout; timeout 1d", addresses(clients)),
            ("networks", "flags timeout; timeout 1d", addresses(networks)),
            ("blocked", "flags interval; auto-merge", intervals),
        ] {
            let elements = elements.join(",\n");
            writeln!(
                sets,
                "set {name} {{ type ipv4_addr; {options}; elements = {{ {elements} }} }}"
            )?;
        }
        // A burst is a tenth of a second, as in Weir.
        let above =
            |rate: u32| format!("limit rate over {rate}/second burst {} packets", rate / 10);
        writeln!(
            sets,
            "chain dns {{\nupdate @clients {{ ip saddr {each} }} drop\n{all} drop\n}}\n\
             chain ntp {{\n{shadow} counter\n}}",
            each = above(CLIENT_RATE),
            all = above(edge.budget),
            shadow = above(1_000),
        )?;
        let rules = format!(
            "ip saddr @banned drop\nip saddr & 255.255.255.0 @networks drop\nip saddr @blocked drop\n\
             ip daddr {RECEIVER_V4} udp dport vmap {{ {PORT}: jump dns, {SHADOW_PORT}: jump ntp }}\n\
             counter name passed drop"
        );
        Nft::set_up(site, &sets, &rules)?;
        Ok(Self {
            namespace: site.namespace.clone(),
            received: site.counters()?,
            passes: edge.passes,
        })
    }
}

impl Installed for NftEdge {
    /// Returns the packets that the last rule has dropped if packets are to pass, and otherwise those of the others.
    fn dropped(&mut self) -> Result<u64> {
        let mut nft = self.namespace.command("nft");
        let text =
            command::run(nft.args("--json --terse list counter netdev bench passed".split(' ')))?;
        let listed: serde_json::Value = serde_json::from_str(&text)?;
        let passed = listed["nftables"][1]["counter"]["packets"].as_u64();
        let passed = passed.with_context(|| format!("no counter in {text}"))?;
        Ok(match self.passes {
            true => passed,
            false => self.received.read()?.saturating_sub(passed),
        })
    }
}
