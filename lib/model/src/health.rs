//! The condition of hosts and gates, as they report it to the leader.

use alloc::{collections::BTreeMap, string::String};
use core::time::Duration;

use crate::exposition::{Exposition, Kind};

/// The assumed bound on the difference of two hosts' wall clocks. A clock that is further from the median is wrong.
pub const MAX_CLOCK_SKEW: Duration = Duration::from_secs(2);

/// The fewest clocks of which a median shows the wrong one.
pub const MIN_COMPARED_CLOCKS: usize = 3;

/// The condition of a node's host. It changes rarely, so that most reports leave it out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HostHealth {
    /// Its wall clock at the zero of its boot clock, in milliseconds since 1970.
    pub boot_unix_ms: Option<i64>,
    /// A hash of its address, which tells it from a copy with the same identity.
    pub machine: u64,
    /// True if writes to its state directory fail, hang or are slow.
    pub has_bad_disk: bool,
    /// True if it has just given up its term, because most members responded late.
    pub has_doubted_its_link: bool,
    /// True if the daemon has rejected the latest edit of a file that it follows.
    pub has_rejected_file: bool,
    /// The condition of the daemon's process.
    pub process: ProcessHealth,
}

/// The condition of a gate, beside that of its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct GateHealth {
    /// True if its latest writes took so long that strict requests would time out.
    pub has_slow_disk: bool,
    /// True if it was sick within the last minute.
    pub is_recovering: bool,
    /// The condition of its process.
    pub process: ProcessHealth,
}

/// The facts that nodes and gates report alike.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ProcessHealth {
    /// True if its log is not being read.
    pub has_blocked_log: bool,
    /// The earliest end of the certificates that it has loaded, in seconds since 1970.
    pub certificate_end_s: Option<u64>,
}

/// Adds the files that a process follows to its metrics, if there are any. A rejected one has `true`.
pub fn write_followed_files(files: &BTreeMap<String, bool>, page: &mut Exposition) {
    if files.is_empty() {
        return;
    }
    let help = "1 while the latest edit of a followed file cannot be used.";
    let mut family = page.family("weir_file_rejected", Kind::Gauge, help);
    for (file, is_rejected) in files {
        family.sample(&[("file", file)], u8::from(*is_rejected));
    }
}
