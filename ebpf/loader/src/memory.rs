//! The memory of the maps. The kernel charges it to the daemon's control group, and kills the daemon if the
//! group exceeds its limit.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use weir_abi::maps;

use crate::{error::LoadError, object::shape, options::Sizes};

/// Environment variable with the control group's directory, instead of the one in `/proc`.
const DIRECTORY: &str = "WEIR_CGROUP";
const CONTROL_GROUPS: &str = "/sys/fs/cgroup";
/// Size of a bucket of a hash map: a list and a lock.
const HASH_BUCKET_BYTES: u64 = 16;
const MIB: u64 = 1 << 20;

/// Returns an error if the control group has too little memory for the maps.
pub(crate) fn check(sizes: Sizes) -> Result<(), LoadError> {
    let cpus = aya::util::nr_cpus().unwrap_or(1);
    let directory = env::var_os(DIRECTORY).map(PathBuf::from);
    let Some(allowed) = directory
        .or_else(control_group)
        .and_then(|path| allowed(&path))
    else {
        return Ok(());
    };
    let needed = needed(sizes, cpus);
    if needed <= allowed {
        return Ok(());
    }
    Err(LoadError::TooLittleMemory {
        needed_mib: needed.div_ceil(MIB),
        cpus,
        allowed_mib: allowed / MIB,
    })
}

/// Returns the bytes of all maps that are allocated at creation. Prefixes and bans need more later.
fn needed(sizes: Sizes, cpus: usize) -> u64 {
    let bytes = maps::PINNED.into_iter().map(|name| {
        let (_, value, entries) = shape(name, sizes);
        let copies = match name {
            maps::COUNTERS | maps::GROUP_COUNTERS | maps::TOTALS => cpus as u64,
            maps::EVENTS | maps::CANDIDATES => return u64::from(entries),
            maps::BANNED_CLIENTS => {
                return HASH_BUCKET_BYTES * u64::from(entries.next_power_of_two());
            }
            maps::DESTINATIONS4 | maps::DESTINATIONS6 | maps::SOURCES4 | maps::SOURCES6 => 0,
            maps::BANNED_PREFIXES4 | maps::BANNED_PREFIXES6 => 0,
            _ => 1,
        };
        u64::from(value.next_multiple_of(8)) * u64::from(entries) * copies
    });
    bytes.sum()
}

/// Returns the directory of this process's control group; `None` with version 1, which has no single place for
/// the limit.
fn control_group() -> Option<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let own = groups.lines().find_map(|line| line.strip_prefix("0::/"))?;
    Some(Path::new(CONTROL_GROUPS).join(own))
}

/// Returns the lowest limit of a group and its parents; `None` if there is none.
fn allowed(directory: &Path) -> Option<u64> {
    let limits = directory.ancestors().filter_map(|group| {
        let limit = fs::read_to_string(group.join("memory.max")).ok()?;
        limit.trim().parse().ok()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_grow_with_cpus_and_slots() {
        let sizes = Sizes::default();
        let more_slots = Sizes {
            limit_slots: 2 * sizes.limit_slots,
            ..sizes
        };
        let of_a_cpu = needed(sizes, 2) - needed(sizes, 1);
        // A slot's counters have 208 bytes.
        assert!((3 * MIB / 2..3 * MIB).contains(&of_a_cpu), "{of_a_cpu}");
        assert!(needed(more_slots, 300) > needed(sizes, 300) + 300 * MIB);
    }
}
