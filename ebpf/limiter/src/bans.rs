//! Bans: sources whose packets are dropped until a time, before any limit is charged.

use weir_abi::{BanMap, BannedClient, Reason};

use crate::{
    clock::{ClockReading, MAX_AGE_NS},
    environment::Environment,
    essential::is_answer,
    packet::Family,
    packet_state::PacketState,
};

/// Returns the verdict for a packet from a banned source; `None` for any other. `maps` has a bit for each
/// [`BanMap`] with entries. A separate function in the kernel, so that the verifier checks the rest of the
/// program once for all of its paths.
#[inline(never)]
pub(crate) fn judge_by_bans<E: Environment>(
    environment: &E,
    maps: u32,
    state: &mut PacketState,
) -> Option<Reason> {
    let cause = cause(environment, maps, state)?;
    if is_answer(environment, state) {
        return Some(Reason::Answer);
    }
    if cause == Cause::Offence {
        environment.count_total(|totals| totals.offender_packets += 1);
    }
    Some(Reason::Banned)
}

/// The reason why a source is dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Ban,
    /// Only a request limit with `drop_for`.
    Offence,
}

#[inline(always)]
fn cause<E: Environment>(environment: &E, maps: u32, state: &mut PacketState) -> Option<Cause> {
    let source = &state.packet.source;
    let clock = &mut state.clock;
    let prefixes = match source.family {
        Family::V4 => BanMap::Prefixes4,
        Family::V6 => BanMap::Prefixes6,
    };
    if maps & prefixes as u32 != 0
        && let Some(ban) = environment.banned_prefix(source)
        && is_before(environment, clock, ban.end_ns)
    {
        return Some(Cause::Ban);
    }
    if maps & BanMap::Clients as u32 == 0 {
        return None;
    }
    let ban = environment.banned_client(&BannedClient {
        bits: [source.words[0], source.words[1]],
        family: source.family as u32,
    })?;
    let own_end_ns = ban.own_end_ns;
    is_before(environment, clock, ban.end_ns).then_some(if clock.now < own_end_ns {
        Cause::Ban
    } else {
        Cause::Offence
    })
}

/// Returns true if the present time is before `end_ns`. A recent reading is enough unless the end is near.
#[inline(always)]
fn is_before<E: Environment>(environment: &E, clock: &mut ClockReading, end_ns: u64) -> bool {
    if clock.now.wrapping_add(MAX_AGE_NS) < end_ns && clock.is_recent(environment) {
        return true;
    }
    clock.update(environment);
    clock.now < end_ns
}
