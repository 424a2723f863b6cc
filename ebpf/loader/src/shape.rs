//! The shapes of the pinned maps.

use aya::maps::lpm_trie::Key;
use weir_abi::{
    Ban, BannedBits, BannedClient, Connection, ConnectionKey, CounterKey, GroupCounters, HotKey,
    Index, KeyLine, KnownLine, LimitCounters, LimitSlot, PolicyRecord, Rule, Service, Split,
    Totals, maps,
};

use crate::options::Sizes;

/// Returns the sizes of key and value in bytes, and the number of entries on a host whose CPUs are all online.
pub(crate) fn shape(name: &str, sizes: Sizes) -> (u32, u32, u32) {
    let index = size_of::<u32>();
    let connection_key = size_of::<ConnectionKey>();
    let slots = sizes.limit_slots as usize;
    let all_slots = slots + maps::HOT_SLOTS;
    let (key, value, entries) = match name {
        maps::LIMITS => (index, size_of::<LimitSlot>(), all_slots),
        maps::COUNTERS => (index, size_of::<LimitCounters>(), all_slots),
        // One policy inherits, which has at most half of the slots, and its hot keys. The kernel doubles the table of a hash
        // map just above a power of two.
        maps::INHERITED_COUNTERS => (
            index,
            size_of::<LimitCounters>(),
            slots.max(2 * maps::HOT_SLOTS),
        ),
        maps::MORE_COUNTERS => (size_of::<CounterKey>(), size_of::<LimitCounters>(), 1),
        maps::MORE_GROUP_COUNTERS => (size_of::<CounterKey>(), size_of::<GroupCounters>(), 1),
        maps::OWN_CONNECTIONS => (
            connection_key,
            size_of::<Connection>(),
            maps::MAX_OWN_CONNECTIONS,
        ),
        maps::INSIDE_CONNECTIONS => (
            connection_key,
            size_of::<Connection>(),
            maps::MAX_INSIDE_CONNECTIONS,
        ),
        maps::INSIDE | maps::MERGING => (index, size_of::<u32>(), maps::MAX_MARKED_INTERFACES),
        maps::HOT => (size_of::<HotKey>(), size_of::<u64>(), maps::HOT_SLOTS),
        maps::KEYS => (index, size_of::<KeyLine>(), sizes.key_lines() as usize),
        maps::KNOWN => (index, size_of::<KnownLine>(), sizes.known_lines as usize),
        maps::CANDIDATES => (0, 0, maps::CANDIDATE_RING_BYTES),
        maps::KEY_SEED => (index, size_of::<u64>(), 1),
        maps::BAN_FILTER => (index, size_of::<u64>(), maps::BAN_FILTER_WORDS),
        maps::BANNED_CLIENTS => (size_of::<BannedClient>(), size_of::<Ban>(), maps::BANS),
        maps::BANNED_PREFIXES4 | maps::BANNED_PREFIXES6 => {
            (size_of::<Key<BannedBits>>(), size_of::<Ban>(), maps::BANS)
        }
        maps::EVENTS => (0, 0, maps::EVENT_RING_BYTES),
        maps::TOTALS | maps::INHERITED_TOTALS => (index, size_of::<Totals>(), 1),
        maps::SIDE => (index, size_of::<u64>(), 1),
        maps::POLICIES => (index, size_of::<PolicyRecord>(), 2),
        maps::INDEX => (index, size_of::<Index>(), 1),
        maps::RULES => (index, size_of::<Rule>(), 2 * slots),
        maps::SERVICES => (index, size_of::<Service>(), 2 * maps::SERVICES_PER_SIDE),
        maps::SPLITS => (index, size_of::<Split>(), 2 * maps::SPLITS_PER_SIDE),
        maps::GROUP_COUNTERS => (
            index,
            size_of::<GroupCounters>(),
            maps::ARM_INDEXES * maps::GROUPS,
        ),
        maps::UNITS => (
            index,
            size_of::<[u64; maps::UNITS_PER_LINE]>(),
            maps::UNIT_LINES,
        ),
        maps::DESTINATIONS4 => (size_of::<maps::Key4>(), size_of::<u32>(), maps::PREFIXES),
        maps::DESTINATIONS6 => (size_of::<maps::Key6>(), size_of::<u32>(), maps::PREFIXES),
        maps::SOURCES4 => (size_of::<maps::Key4>(), size_of::<u64>(), maps::PREFIXES),
        maps::SOURCES6 => (size_of::<maps::Key6>(), size_of::<u64>(), maps::PREFIXES),
        _ => (0, 0, 0),
    };
    (key as u32, value as u32, entries as u32)
}
