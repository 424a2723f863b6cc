//! The kernel's side of a host: loads the programs and uses their maps.
//!
//! [`load`] needs privileges: it checks the host, mounts bpffs, and loads, attaches and pins the programs. The
//! returned [`Dataplane`] only holds descriptors and needs none: it activates policies, installs grants and
//! reads counters. Dropping it changes nothing in the kernel, which continues to enforce the limits; [`detach`]
//! removes them.

mod activate;
mod attachment;
mod ban_maps;
mod ban_queue;
mod bans;
mod batch;
mod calls;
mod chain;
mod compile;
mod counters;
mod dataplane;
mod error;
mod ethtool;
mod events;
mod handover;
mod hooks;
mod hot;
mod hot_keys;
mod index;
mod install;
mod kernel_types;
mod known;
mod loader;
mod maintenance;
mod management;
mod management_maps;
mod maps;
mod membership;
mod memory;
mod netlink;
mod object;
mod options;
mod pins;
mod ports;
mod prefix_sides;
mod prefixes;
mod preflight;
mod programs;
mod raw;
mod requests;
mod shape;
mod slots;
mod splits;
mod succession;
mod sys;
mod tries;
mod typed;
mod undo;

#[doc(hidden)]
pub use crate::handover::{Step, kill_after};
pub use crate::{
    activate::PreparedTables,
    ban_queue::BanEnds,
    counters::{Counters, LimitCount},
    dataplane::Dataplane,
    error::{DataplaneError, LoadError},
    events::Sample,
    hooks::{
        Condition, Coverage, InterfaceState, Plan, PlannedInterface, abandoned_interfaces,
        group_of_owner, plan, present_group,
    },
    install::{GrantRequest, InstallOutcome, KernelGrant},
    loader::{Preload, detach, detach_all, load, preload},
    management::{ManagementEntry, PeerEntry},
    options::{AttachMode, Chain, Clock, Cpus, Hook, Interfaces, LoadOptions, Sizes},
    prefixes::{Edition, Listed, check_prefixes},
    preflight::preflight,
    splits::SplitCounts,
    sys::now,
};
