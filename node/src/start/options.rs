//! The data plane's options, from the node file.

use weir_abi::maps;
use weir_language::Scope;
use weir_loader::{AttachMode, LoadOptions, Sizes};
use weir_model::{Nanos, Policy, PolicyVersion};

use crate::{
    config::{self, Coordinator, NodeConfig, XdpMode},
    slots::SLOTS_PER_LIMIT,
};

/// Returns the kind of fleet that this node's limits are for.
pub(super) const fn scope(config: &NodeConfig) -> Scope {
    match config.coordinator {
        Coordinator::ZooKeeper(_) => Scope::Fleet,
        Coordinator::Embedded => Scope::OneHost,
    }
}

/// Returns the data plane's options. `policy` is the saved policy; if it is no longer valid, the daemon reports
/// that later.
pub(super) fn load_options(
    config: &NodeConfig,
    policy: Option<(Policy, PolicyVersion)>,
    membership_end: Nanos,
) -> LoadOptions {
    LoadOptions {
        owner: Some(owner(config)),
        mode: attach_mode(config.xdp.mode),
        chain: config.xdp.chain.clone(),
        inside: config.xdp.inside.clone(),
        management: management(&config.management, config.has_default_management),
        sizes: sizes(config.xdp.sizes, policy.as_ref().map(|(policy, _)| policy)),
        policy,
        membership_end,
        ..LoadOptions::new(config.interfaces.clone(), config.xdp.bpffs.clone())
    }
}

/// Returns a name that no other daemon of the host has. Two that run at once never share a state directory.
pub(super) fn owner(config: &NodeConfig) -> String {
    format!(
        "{}:{}:{}",
        config.fleet,
        config.node.id,
        config.state_dir.display()
    )
}

/// Returns the configured sizes, increased if necessary so that this policy and another of the same size fit.
pub(super) fn sizes(configured: Sizes, policy: Option<&Policy>) -> Sizes {
    let limits = policy.map_or(0, |policy| policy.limits.len());
    let needed = u32::try_from(SLOTS_PER_LIMIT * limits).unwrap_or(u32::MAX);
    Sizes {
        limit_slots: configured
            .limit_slots
            .max(needed.next_power_of_two())
            .min(maps::MAX_SLOTS as u32),
        ..configured
    }
}

pub(super) const fn attach_mode(mode: XdpMode) -> AttachMode {
    match mode {
        XdpMode::Auto => AttachMode::Auto,
        XdpMode::Tc => AttachMode::Tc,
        XdpMode::Native => AttachMode::Native,
        XdpMode::Generic => AttachMode::Generic,
    }
}

/// Returns the allow-list. Only the default one yields to limits and bans.
pub(super) fn management(
    entries: &[config::ManagementEntry],
    is_default: bool,
) -> Vec<weir_loader::ManagementEntry> {
    entries
        .iter()
        .map(|entry| weir_loader::ManagementEntry {
            ports: entry.ports.clone(),
            protocols: entry.protocols.clone(),
            from: entry.from.clone(),
            yields: is_default,
        })
        .collect()
}
