//! The memory of the maps. The kernel charges it to the daemon's control group, and kills the daemon if the
//! group exceeds its limit.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use weir_abi::maps;

use crate::{
    error::LoadError,
    options::{Cpus, Sizes},
    shape::shape,
};

/// Environment variable with the control group's directory, instead of the one in `/proc`.
const DIRECTORY: &str = "WEIR_CGROUP";
const CONTROL_GROUPS: &str = "/sys/fs/cgroup";
/// Size of a bucket of a hash map: a list and a lock.
const HASH_BUCKET_BYTES: u64 = 16;
/// Size of an entry of a hash map, without its key and value.
const HASH_ENTRY_BYTES: u64 = 48;
const MIB: u64 = 1 << 20;

/// The maps whose number of entries depends on the CPUs that were online at their creation.
pub(crate) const DEPEND_ON_CPUS: [&str; 4] = [
    maps::COUNTERS,
    maps::MORE_COUNTERS,
    maps::GROUP_COUNTERS,
    maps::MORE_GROUP_COUNTERS,
];
/// The per-CPU arrays of counters take as much memory as this many times the online CPUs would need. So a host with
/// its second threads switched off still has all counters there.
const ARRAY_FACTOR: u64 = 2;
/// The hash maps of counters have room for all slots on this many times the online CPUs, and at least on
/// [`MIN_COUNTING_CPUS`]. Beyond that room, a CPU still enforces a limit, but does not count for it.
const HASH_FACTOR: u64 = 4;
const MIN_COUNTING_CPUS: u64 = 15;

/// Returns the number of entries of a new map.
pub(crate) fn entries(name: &str, sizes: Sizes, cpus: Cpus) -> u32 {
    let (online, possible) = (u64::from(cpus.online), u64::from(cpus.possible.max(1)));
    let all = |name| u64::from(shape(name, sizes).2);
    let in_array = |name| (all(name) * ARRAY_FACTOR * online / possible).clamp(1, all(name));
    let in_hash = |name| {
        (all(name) - in_array(name)) * (HASH_FACTOR * online).max(MIN_COUNTING_CPUS).min(possible)
    };
    let entries = match name {
        maps::COUNTERS | maps::GROUP_COUNTERS => in_array(name),
        maps::MORE_COUNTERS => in_hash(maps::COUNTERS).max(1),
        maps::MORE_GROUP_COUNTERS => in_hash(maps::GROUP_COUNTERS).max(1),
        _ => all(name),
    };
    u32::try_from(entries).unwrap_or(u32::MAX)
}

/// Returns an error if the control group has too little memory for the maps.
pub(crate) fn check(sizes: Sizes, cpus: Cpus) -> Result<(), LoadError> {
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
        cpus: cpus.online as usize,
        allowed_mib: allowed / MIB,
    })
}

/// Returns the bytes of all maps that are allocated at creation. Prefixes and bans need more later.
fn needed(sizes: Sizes, cpus: Cpus) -> u64 {
    let bytes = maps::PINNED.into_iter().map(|name| {
        let (key, value, _) = shape(name, sizes);
        let entries = entries(name, sizes, cpus);
        let copies = match name {
            maps::COUNTERS | maps::GROUP_COUNTERS | maps::TOTALS => cpus.possible.into(),
            maps::OWN_CONNECTIONS | maps::INSIDE_CONNECTIONS => {
                return (HASH_BUCKET_BYTES + HASH_ENTRY_BYTES + u64::from(key + value))
                    * u64::from(entries);
            }
            maps::EVENTS | maps::CANDIDATES => return u64::from(entries),
            maps::BANNED_CLIENTS | maps::MORE_COUNTERS | maps::MORE_GROUP_COUNTERS => {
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

    fn needed(sizes: Sizes, online: u32) -> u64 {
        super::needed(
            sizes,
            Cpus {
                online,
                possible: online,
            },
        )
    }

    #[test]
    fn cpus_that_are_offline_take_little_memory() {
        let sizes = Sizes::default();
        let on_hypervisor = super::needed(
            sizes,
            Cpus {
                online: 2,
                possible: 240,
            },
        );
        assert!(
            on_hypervisor < needed(sizes, 2) + 8 * MIB,
            "{on_hypervisor}"
        );
        let without_threads = Cpus {
            online: 32,
            possible: 64,
        };
        assert_eq!(
            entries(maps::COUNTERS, sizes, without_threads),
            shape(maps::COUNTERS, sizes).2
        );
    }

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
