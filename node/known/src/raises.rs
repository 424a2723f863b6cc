//! Temporary allowances for sources that the kernel reports under pressure.

use core::time::Duration;

use weir_bucket::Allowance;
use weir_model::Nanos;

use crate::{
    arena::Id,
    queue::Kind,
    rooms::Room,
    source::{Address, Since, Source},
    store::{Fill, Kernel, Store},
};

/// The first temporary allowance, in packets per second.
const FIRST_PACKETS: f64 = 16.0;
/// Packets in the bucket after a raise. With full buckets the protected traffic would oscillate.
const STARTING_PACKETS: u8 = 4;
/// Shortest time between two raises of a source, in tenths of a second. The kernel reports a source once a
/// second, and the ticks that receive two such reports can be one tick closer.
const RAISE_INTERVAL: u16 = 9;
/// Time without a protected packet after which temporary allowances end.
const UNUSED_AFTER_NS: i64 = 60_000_000_000;

/// Temporary allowances may take this part of what the usual traffic leaves of the share.
const ROOM: f64 = 0.5;
/// Newcomers may take this part of that room. So a botnet leaves some to established sources that speed up.
const NEWCOMERS_ROOM: f64 = 0.5;
/// Temporary allowances in one /24 or /48 may take this part of the share.
const NETWORK_ROOM: f64 = 1.0 / 16.0;
/// Each room has at least this many packets per second.
const MIN_ROOM_PACKETS: f64 = 32.0;

/// Gives a reported source its first allowance, or doubles it, if there is room.
pub(crate) fn raise(store: &mut Store, limit_id: Id, address: Address, kernel: Kernel) {
    let limit = &store.limits[limit_id];
    // The entry would have to wait. The kernel reports the source again.
    if limit.queue.first_suspended().is_some() {
        return;
    }
    let known = store.find(limit_id, address);
    let source = match known {
        Some(id) => store.sources()[id],
        None => {
            let since = Since::new(Duration::ZERO, kernel.now);
            Source::new(limit_id, address, None, since)
        }
    };
    let now = tenths(kernel.now);
    if let Some(id) = known {
        let is_early = store.has_temporary(id) && now.wrapping_sub(source.raised) < RAISE_INTERVAL;
        if is_early || !store.has_room_for_raise() {
            return;
        }
    }
    let first = Allowance::at_least(limit.tokens_of(FIRST_PACKETS));
    let allowance = source.allowance.doubled().max(first);
    let added = allowance.rate() - source.allowance.rate();
    if allowance == source.allowance || !fits(store, &source, added) {
        return;
    }
    if let Some(id) = known.or_else(|| store.insert(source, kernel.table)) {
        store.push(id, allowance, Kind::Temporary);
        store.set_raised(id, now);
        store.write(id, Fill::Packets(STARTING_PACKETS), kernel);
    }
}

/// Returns true if all rooms of a source can take this many more tokens per second.
fn fits(store: &Store, source: &Source, added: f64) -> bool {
    let limit = &store.limits[source.limit];
    let room_of_all = (limit.share - limit.usual_rate()) * ROOM;
    let has_space = |room| {
        let size = match room {
            Room::All => room_of_all,
            Room::Newcomers => room_of_all * NEWCOMERS_ROOM,
            Room::Network(_) => limit.share * NETWORK_ROOM,
        };
        let size = size.max(limit.tokens_of(MIN_ROOM_PACKETS));
        store.rooms().taken(source.limit, room) + added <= size
    };
    !store.rooms().is_full() && Room::all_of(source).all(has_space)
}

/// Ends the temporary allowances of a source that has not used them for a minute.
pub(crate) fn expire(store: &mut Store, id: Id, idle_ns: i64, kernel: Kernel) {
    if idle_ns < UNUSED_AFTER_NS || !store.has_temporary(id) {
        return;
    }
    if store.sources()[id].is_established {
        store.pop_temporary(id);
        store.publish(id, Fill::Full, kernel);
    } else {
        store.remove(id, kernel.table);
    }
}

const fn tenths(now: Nanos) -> u16 {
    (now.0 / 100_000_000) as u16
}
