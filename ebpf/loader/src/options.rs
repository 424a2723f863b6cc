//! The options of a data plane.

use std::path::PathBuf;

use weir_abi::{KeyLine, KnownLine, maps};
use weir_model::{Nanos, Policy, PolicyVersion};

use crate::management::ManagementEntry;

/// The options of [`load`](crate::load).
#[derive(Clone, Debug)]
pub struct LoadOptions {
    /// The names of the interfaces. All share one set of limits. Missing ones are skipped, unless all are
    /// missing.
    pub interfaces: Vec<String>,
    /// The name of the pin directory; by default [`LoadOptions::group_of`] the interfaces.
    pub group: String,
    /// The mount point of bpffs, which is mounted if it is not yet.
    pub bpffs: PathBuf,
    /// The point in the packet's path at which the program runs.
    pub mode: AttachMode,
    /// Traffic that passes before any limit is checked. It cannot be changed while the program runs.
    pub management: Vec<ManagementEntry>,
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
    /// takes 512 bytes, and 208 bytes for each CPU. [`maps::HOT_SLOTS`] more are added for hot keys.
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
    /// Returns the name of a group: the interfaces' names, joined.
    #[must_use]
    pub fn group_of(interfaces: &[String]) -> String {
        interfaces.join("+")
    }
}

/// The point in a packet's path at which an XDP program runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttachMode {
    /// In the driver, before the kernel does any work for the packet.
    Native,
    /// In the network stack. Works on any interface, at several times the cost.
    Generic,
}

impl AttachMode {
    /// Returns the name in the configuration.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Native => "native",
            Self::Generic => "generic",
        }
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
