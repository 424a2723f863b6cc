//! The options of a data plane.

use std::path::PathBuf;

use weir_abi::{KeyLine, KnownLine, maps};
use weir_model::{Nanos, Policy, PolicyVersion};

use crate::management::{AllowList, ManagementEntry, PeerEntry};

/// The options of [`load`](crate::load).
#[derive(Clone, Debug)]
pub struct LoadOptions {
    /// The interfaces. All share one set of limits.
    pub interfaces: Interfaces,
    /// The name of the pin directory; by default [`Interfaces::group`].
    pub group: String,
    /// A name that only this daemon has on its host. With it, a start with other interfaces finds the former pins.
    pub owner: Option<String>,
    /// The mount point of bpffs, which is mounted if it is not yet.
    pub bpffs: PathBuf,
    /// The point in the packet's path at which the program runs.
    pub mode: AttachMode,
    /// The XDP programs that come after Weir.
    pub chain: Option<Chain>,
    /// Names of the interfaces behind which connections count as the host's own. A `*` at the end stands for any rest.
    pub inside: Vec<String>,
    /// False makes a kernel with tcx use `clsact`, as older ones do. That is for tests.
    pub may_use_tcx: bool,
    /// The CPUs, for the size of new counters and of prepayments.
    pub cpus: Cpus,
    /// Traffic that passes before any limit is checked. Only a load changes it.
    pub management: Vec<ManagementEntry>,
    /// Further entries of that list, for the fleet's own traffic.
    pub peers: Vec<PeerEntry>,
    /// The programs' clock.
    pub clock: Clock,
    /// The sizes of the maps.
    pub sizes: Sizes,
    /// The saved policy. It is only used, and then required, if the kernel's maps have another layout or other
    /// sizes, because it has to be compiled again.
    pub policy: Option<(Policy, PolicyVersion)>,
    /// The saved end of the membership lease, for maps that contain none.
    pub membership_end: Nanos,
}

/// The sizes of a data plane's maps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// Slots for limits: at least twice the number of limits in a policy, at most [`maps::MAX_SLOTS`]. Each
    /// takes 512 bytes, and 208 bytes for each CPU that is online. [`maps::HOT_SLOTS`] more are added for hot keys.
    pub limit_slots: u32,
    /// Slots of the key table: a power of two from [`maps::MIN_KEY_SLOTS`] to [`maps::MAX_KEY_SLOTS`]. Each
    /// takes 8 bytes.
    pub key_slots: u32,
    /// Lines of the table of known sources: [`KnownLine::lines_for`] their number. Each takes 64 bytes.
    pub known_lines: u32,
}

impl Default for Sizes {
    fn default() -> Self {
        Self {
            limit_slots: maps::DEFAULT_SLOTS as u32,
            key_slots: maps::DEFAULT_KEY_SLOTS as u32,
            known_lines: KnownLine::lines_for(maps::DEFAULT_KNOWN_SOURCES),
        }
    }
}

impl Sizes {
    pub(crate) fn key_lines(self) -> u32 {
        self.key_slots / KeyLine::SLOTS as u32
    }
}

impl LoadOptions {
    /// Creates the default options, without an allow-list and without a saved policy.
    #[must_use]
    pub fn new(interfaces: Interfaces, bpffs: PathBuf) -> Self {
        Self {
            group: interfaces.group(),
            interfaces,
            owner: None,
            bpffs,
            mode: AttachMode::Auto,
            chain: None,
            inside: Vec::new(),
            may_use_tcx: true,
            cpus: Cpus::of_this_host(),
            management: Vec::new(),
            peers: Vec::new(),
            clock: Clock::Boot,
            sizes: Sizes::default(),
            policy: None,
            membership_end: Nanos::NEVER,
        }
    }

    pub(crate) fn allow_list(&self) -> AllowList {
        AllowList {
            entries: self.management.clone(),
            peers: self.peers.clone(),
        }
    }

    /// Returns the hook that every interface must get; `None` if each gets the best one that works.
    pub(crate) const fn required_hook(&self) -> Option<Hook> {
        match self.mode {
            AttachMode::Auto if self.chain.is_none() => None,
            AttachMode::Auto | AttachMode::Native => Some(Hook::Native),
            AttachMode::Tc => Some(Hook::Tc),
            AttachMode::Generic => Some(Hook::Generic),
        }
    }
}

/// The interfaces to protect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interfaces {
    /// Those with these names. Missing ones are skipped, unless all are missing.
    Named(Vec<String>),
    /// Those that have had a next hop of a default route since the first start.
    DefaultRoute,
}

impl Interfaces {
    /// The word for [`Self::DefaultRoute`] in the configuration.
    pub const DEFAULT_ROUTE: &str = "default-route";

    /// Returns the default name of their pin directory.
    #[must_use]
    pub fn group(&self) -> String {
        match self {
            Self::Named(names) => names.join("+"),
            Self::DefaultRoute => Self::DEFAULT_ROUTE.to_owned(),
        }
    }

    /// Returns true for an empty list.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        matches!(self, Self::Named(names) if names.is_empty())
    }
}

/// The choice of a hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttachMode {
    /// The hook that an interface has, or else native XDP where that works, and tc otherwise. With a chain it is
    /// native XDP.
    Auto,
    /// [`Hook::Native`].
    Native,
    /// [`Hook::Tc`].
    Tc,
    /// [`Hook::Generic`].
    Generic,
}

impl AttachMode {
    /// Returns the name in the configuration.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Native => Hook::Native.name(),
            Self::Tc => Hook::Tc.name(),
            Self::Generic => Hook::Generic.name(),
        }
    }
}

/// The point in a packet's path at which the limiter runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    /// XDP in the driver, before the kernel does any work for the packet.
    Native,
    /// tc ingress, which every interface has.
    Tc,
    /// XDP in the network stack, which can only estimate the packets in a merged frame.
    Generic,
}

impl Hook {
    /// Returns its name in the configuration and in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Native => "native",
            Self::Tc => "tc",
            Self::Generic => "generic",
        }
    }
}

/// A pinned array of the XDP programs that come after Weir.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// Its path. It is created if it is missing, and never removed.
    pub path: PathBuf,
    /// True if its programs support frames in several buffers.
    pub has_frags: bool,
}

/// The numbers of a host's CPUs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cpus {
    /// Those that run now.
    pub online: u32,
    /// Those that could run before the next boot.
    pub possible: u32,
}

impl Cpus {
    /// Reads the numbers of this host.
    #[must_use]
    pub fn of_this_host() -> Self {
        /// Maximum number of CPUs that a kernel supports.
        const MOST: u32 = 8_192;
        let possible = aya::util::nr_cpus().map_or(MOST, u32::from);
        let online = aya::util::online_cpus().map_or(possible, |online| online.len() as u32);
        Self { online, possible }
    }
}

/// The clock of the kernel's programs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Clock {
    /// `CLOCK_BOOTTIME`.
    #[default]
    Boot,
    /// A clock for tests, which stands still until [`Dataplane::set_test_clock`](crate::Dataplane::set_test_clock).
    Test,
}
