//! Errors of the data plane: one variant for each thing that an operator can do about it.

use std::{
    fmt, io,
    path::{Path, PathBuf},
};

use aya::maps::MapError;
use thiserror::Error;

/// An error while loading the programs. All changes of this run were undone.
#[derive(Debug, Error)]
pub enum LoadError {
    /// The process lacks privileges.
    #[error(
        "the loader lacks {}: run it as root, or give the service these capabilities \
         (AmbientCapabilities= in systemd)",
        missing.join(", ")
    )]
    Privileges {
        /// The missing capabilities.
        missing: Vec<&'static str>,
    },
    /// The kernel is too old.
    #[error("this kernel, {found}, lacks {}: Linux 6.1 and newer have it", missing.join(", "))]
    KernelTooOld {
        /// The kernel's release, as in `uname -r`.
        found: String,
        /// The missing kernel functions.
        missing: Vec<&'static str>,
    },
    /// The control group's memory limit is too small for the maps.
    #[error(
        "the BPF maps take {needed_mib} MiB on {cpus} CPUs, and the control group allows {allowed_mib} MiB: raise \
         memory.max (in Kubernetes `resources.limits.memory`) above {needed_mib} MiB plus the daemon's own memory"
    )]
    TooLittleMemory {
        /// Memory for the maps alone.
        needed_mib: u64,
        /// The number of CPUs that are online.
        cpus: usize,
        /// The control group's limit.
        allowed_mib: u64,
    },
    /// The kernel has no type information.
    #[error(
        "this kernel has no type information ({}): boot one that was built with \
         CONFIG_DEBUG_INFO_BTF=y, as those of all current distributions are",
        path.display()
    )]
    NoBtf {
        /// The expected path.
        path: PathBuf,
    },
    /// The process is in a time namespace with another boot clock.
    #[error(
        "this process is in a time namespace with a boot-time offset of {offset}: grants are \
         measured on the kernel's own boot clock; start the daemon in the initial time namespace"
    )]
    TimeNamespace {
        /// The offset in seconds and nanoseconds.
        offset: String,
    },
    /// The interface does not exist.
    #[error("there is no interface {name} here; the interfaces are: {}", present.join(", "))]
    NoInterface {
        /// The requested name.
        name: String,
        /// The existing interfaces.
        present: Vec<String>,
    },
    /// bpffs cannot be mounted.
    #[error(
        "{} is not a BPF file system and one cannot be mounted there: {source}; \
         mount it with `mount -t bpf bpf {}`",
        path.display(), path.display()
    )]
    BpfFileSystem {
        /// The mount point.
        path: PathBuf,
        /// The error of the system call.
        source: io::Error,
    },
    /// Another daemon holds the lock.
    #[error(
        "another process holds {}{}: only one daemon may run for an interface, so stop it first",
        path.display(),
        holder.as_ref().map(|holder| format!(" ({holder})")).unwrap_or_default()
    )]
    AlreadyRunning {
        /// The pin directory.
        path: PathBuf,
        /// Id and command of the other process, if they are known.
        holder: Option<String>,
    },
    /// The interface has a foreign XDP program.
    #[error(
        "interface {interface} already has the XDP program {program}, which Weir leaves alone; `--xdp-mode auto` \
         limits what that program passes, and `chain` in [xdp] of the node file lets it run after Weir"
    )]
    OtherProgram {
        /// The interface.
        interface: String,
        /// The program's name and id, as in `bpftool prog show`.
        program: String,
    },
    /// The interface has Weir's program, which is not pinned here.
    #[error(
        "interface {interface} already has Weir's XDP program (id {id}), but its pins are on another bpffs, or hidden \
         by a mount namespace; remove it first: `ip link set dev {interface} xdp off`, or, if a BPF link holds it, \
         `bpftool link detach id N` with its number from `bpftool link`"
    )]
    HiddenPins {
        /// The interface.
        interface: String,
        /// The program's id.
        id: u32,
    },
    /// The interface has Weir's program, but it is pinned for another group of interfaces.
    #[error(
        "the packets of interface {interface} are limited by Weir already, in the group {group}: detach that \
         first (`weir-node --detach` with the interfaces that it had, or `weir-node --detach-all`)"
    )]
    OtherGroup {
        /// The interface.
        interface: String,
        /// The name of the other group.
        group: String,
    },
    /// Two interfaces would each see some of the other's packets.
    #[error(
        "some packets pass both {one} and {other}, and would be charged twice, but neither receives all packets of the \
         other; name only the upper interface, or only those below it"
    )]
    Overlap {
        /// One interface.
        one: String,
        /// The other one.
        other: String,
    },
    /// XDP was requested for packets without an Ethernet header.
    #[error(
        "interface {interface} ({kind}) has no Ethernet header before its packets, which XDP needs; \
         `--xdp-mode auto` limits them at tc"
    )]
    NoEthernetHeader {
        /// The interface.
        interface: String,
        /// The kind of interface.
        kind: String,
    },
    /// In generic mode, the program would receive merged packets.
    #[error(
        "on interface {interface} ({kind}) generic mode would count many TCP packets as one, because the \
         kernel merges them on the interfaces below; `--xdp-mode auto` counts each"
    )]
    MergedBelow {
        /// The interface.
        interface: String,
        /// The kind of interface.
        kind: String,
    },
    /// The driver does not accept an XDP program.
    #[error(
        "interface {interface} refuses a native XDP program ({source}): {advice}; {WITHOUT_NATIVE}"
    )]
    NativeRefused {
        /// The interface.
        interface: String,
        /// The kernel's error.
        source: io::Error,
        /// The setting to change.
        advice: String,
    },
    /// The driver would not accept an XDP program, by its known demands.
    #[error(
        "interface {interface} cannot have a native XDP program: {obstacles}; {WITHOUT_NATIVE}"
    )]
    NativeUnsupported {
        /// The interface.
        interface: String,
        /// The settings to change.
        obstacles: String,
    },
    /// The kernel has neither of the tc hooks.
    #[error(
        "interface {interface} cannot get a tc hook: this kernel has no tcx, and lacks the clsact qdisc or its BPF \
         filter; load the modules sch_ingress and cls_bpf (CONFIG_NET_SCH_INGRESS, CONFIG_NET_CLS_BPF)"
    )]
    NoTc {
        /// The interface.
        interface: String,
    },
    /// The kernel refused generic mode or tc, or returned an unexpected error.
    #[error("interface {interface} refuses the program: {source}")]
    AttachRefused {
        /// The interface.
        interface: String,
        /// The kernel's error.
        source: io::Error,
    },
    /// The driver would go on with the program after its removal.
    #[error(
        "this kernel cannot remove an XDP program from interface {interface} while its MTU of {mtu} is above {most}, so \
         the limits stay in force; run `ip link set dev {interface} mtu {most}`, and then `weir-node --detach-all`"
    )]
    CannotDetach {
        /// The interface.
        interface: String,
        /// Its MTU.
        mtu: u32,
        /// The largest MTU at which the removal works.
        most: u32,
    },
    /// The path of `chain` holds no array for XDP programs like Weir's.
    #[error("`chain` cannot use {}: {reason}", path.display())]
    UnusableChain {
        /// The path.
        path: PathBuf,
        /// The cause, and the remedy.
        reason: String,
    },
    /// The pinned programs lack one that is needed now. [`load`](crate::load) loads all again, and does not return this.
    #[error("a program is not loaded")]
    NotLoaded,
    /// A pinned map has a shape that no version creates.
    #[error(
        "the pinned map {} has another shape ({found}; expected {expected}): no version of Weir creates such maps. Restore \
         the state directory (`state_dir` of the node file), which has the policy for new maps, or start again \
         after `weir-node --detach`, which interrupts the link of many network cards",
        path.display()
    )]
    OtherLayout {
        /// The path of the map.
        path: PathBuf,
        /// Its shape.
        found: String,
        /// The expected shape.
        expected: String,
    },
    /// Pins of another version, or of other sizes, whose state cannot be taken over.
    #[error(
        "the limits that are enforced here are pinned in {} and cannot be taken over ({reason}); \
         they stay in force. Start the version that created them, or remove them with \
         `weir-node --detach`",
        path.display()
    )]
    CannotTakeOver {
        /// The directory of the layout.
        path: PathBuf,
        /// The missing part.
        reason: String,
    },
    /// A policy is active in maps of another layout, but the saved state does not have it.
    #[error(
        "the policy that is in force here, pinned in {}, has to be compiled again for this version's \
         maps, but the state directory does not have it; it stays in force. Restore the state directory \
         (`state_dir` of the node file), or remove the policy with `weir-node --detach`",
        path.display()
    )]
    UnknownPolicy {
        /// The directory of the layout.
        path: PathBuf,
    },
    /// The active policy does not fit into the maps of this version, or of these sizes.
    #[error(
        "the policy that is in force here, pinned in {}, cannot be enforced in this version's maps \
         ({source}); it stays in force there",
        path.display()
    )]
    PolicyRefused {
        /// The directory of the layout.
        path: PathBuf,
        /// The reason.
        source: DataplaneError,
    },
    /// The new program decides already, but a part of the old state was not handed over.
    #[error(
        "the state of {from} was only partly handed over to {to} ({source}): limits whose bucket \
         was not handed over admit nothing. Start weir-node again to continue; if \
         that does not help, run `weir-node --detach`"
    )]
    HalfTakenOver {
        /// The former layout.
        from: String,
        /// The new layout.
        to: String,
        /// The error of the system call.
        source: io::Error,
    },
    /// The management allow-list does not fit into its maps.
    #[error("the management allow-list has {found} {what}, and at most {most} fit")]
    ManagementTooLarge {
        /// The kind of entries.
        what: &'static str,
        /// Their number.
        found: usize,
        /// The maximum.
        most: usize,
    },
    /// The kernel refused a program or map: a defect, or an untested kernel.
    #[error("the kernel refused {what}: {source}")]
    Refused {
        /// The program or map.
        what: String,
        /// The error of aya or the kernel; for a program, with the verifier's log.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A file or directory cannot be used.
    #[error("{}: {source}", path.display())]
    File {
        /// The path.
        path: PathBuf,
        /// The error of the system call.
        source: io::Error,
    },
}

const WITHOUT_NATIVE: &str = "`--xdp-mode auto` without `chain` uses the tc hook instead";

impl LoadError {
    /// Returns true if another start would fail in the same way, unless an operator changes something.
    #[must_use]
    pub fn needs_operator(&self) -> bool {
        match self {
            Self::NoInterface { .. }
            | Self::AlreadyRunning { .. }
            | Self::HalfTakenOver { .. }
            | Self::File { .. } => false,
            Self::NativeRefused { source, .. } | Self::AttachRefused { source, .. } => !matches!(
                source.raw_os_error(),
                Some(libc::ENODEV | libc::EAGAIN | libc::EINTR)
            ),
            _ => true,
        }
    }

    /// Returns true if the other interfaces can still get their hooks.
    pub(crate) const fn concerns_one_interface(&self) -> bool {
        matches!(
            self,
            Self::OtherProgram { .. }
                | Self::HiddenPins { .. }
                | Self::OtherGroup { .. }
                | Self::Overlap { .. }
                | Self::NoEthernetHeader { .. }
                | Self::MergedBelow { .. }
                | Self::NativeRefused { .. }
                | Self::NativeUnsupported { .. }
                | Self::NoTc { .. }
                | Self::AttachRefused { .. }
                | Self::CannotDetach { .. }
        )
    }
}

/// A failed change of a policy or grant. The previous one stays active.
#[derive(Debug, Error)]
pub enum DataplaneError {
    /// More limits apply to a packet than can be checked.
    #[error(
        "{} limits apply to {prefix}, and at most {most} can: {}; give them narrower prefixes, or \
         merge some",
        limits.len(), limits.join(", ")
    )]
    TooManyRules {
        /// The destination.
        prefix: String,
        /// The names of the limits.
        limits: Vec<String>,
        /// The maximum.
        most: usize,
    },
    /// A limit has more port ranges than a rule can hold.
    #[error("limit {limit} has {found} port ranges, and at most {most} fit; merge some")]
    TooManyPortRanges {
        /// The limit's name.
        limit: String,
        /// The number of port ranges.
        found: usize,
        /// The maximum.
        most: usize,
    },
    /// The policy does not fit into the maps.
    #[error("the policy has {found} {what}, and at most {most} fit")]
    TooLarge {
        /// The kind of entries.
        what: &'static str,
        /// Their number.
        found: usize,
        /// The maximum.
        most: usize,
    },
    /// An amount is outside the range in which the arithmetic is exact.
    #[error(
        "a grant of limit {limit} is out of range: rates go to 2^40 units a second, bursts to 2^60 \
         units"
    )]
    AmountOutOfRange {
        /// The limit.
        limit: weir_model::LimitId,
    },
    /// The kernel's program did not process a request.
    #[error("the install program did not decide: {what}; the pins may be of another version")]
    NotDecided {
        /// Its response.
        what: String,
    },
    /// Access to a map failed.
    #[error("map {map}: {source}")]
    Map {
        /// The map.
        map: &'static str,
        /// aya's error.
        source: MapError,
    },
    /// A system call failed.
    #[error("{what}: {source}")]
    System {
        /// The operation.
        what: &'static str,
        /// The error of the system call.
        source: io::Error,
    },
}

/// Names in a sentence: `eth0, eth1 and eth2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Names(pub(crate) Vec<String>);

impl fmt::Display for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_slice() {
            [] => Ok(()),
            [one] => f.write_str(one),
            [first @ .., last] => write!(f, "{} and {last}", first.join(", ")),
        }
    }
}

/// Creates an error about a file.
pub(crate) fn file_error(path: &Path, source: io::Error) -> LoadError {
    LoadError::File {
        path: path.to_owned(),
        source,
    }
}

/// Creates an error about a program or map that the kernel refused.
pub(crate) fn refused(
    what: &str,
    source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> LoadError {
    LoadError::Refused {
        what: what.to_owned(),
        source: source.into(),
    }
}

/// Creates an error with the map's name.
pub(crate) fn map_error(map: &'static str) -> impl Fn(MapError) -> DataplaneError {
    move |source| DataplaneError::Map { map, source }
}
