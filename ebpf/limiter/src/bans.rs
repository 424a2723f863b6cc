//! Bans: sources whose packets are dropped until a time, before any limit is charged.

use weir_abi::{Ban, BanMap, BannedClient, Marks, Reason, Switches};

use crate::{
    clock::{ClockReading, MAX_AGE_NS},
    connections::reply_to,
    counting::send_sample,
    environment::Environment,
    essential::is_answer,
    packet::{Address, Family},
    packet_state::PacketState,
};

/// Returns the verdict for a packet from a banned source; `None` for any other. `maps` has a bit for each
/// [`BanMap`] with entries. A separate function in the kernel, so that the verifier checks the rest of the
/// program once for all of its paths.
///
/// The daemon has to see whether the excess behind a ban by `ban_for` goes on, so a sample of such a packet names
/// its limits. For that packet this returns `None` too, and sets [`PacketState::is_banned`].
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
    if maps & Switches::BANS_PASS_REPLIES != 0 && reply_to(environment, &state.packet).is_some() {
        return None;
    }
    match cause {
        Cause::Ban => Some(Reason::Banned),
        Cause::Offence => {
            environment.count_total(|totals| totals.offender_packets += 1);
            Some(Reason::Banned)
        }
        Cause::Excess if state.sampler.count() => {
            state.is_banned.set(true);
            None
        }
        Cause::Excess => Some(Reason::BannedByLimit),
    }
}

/// Returns true if a ban other than those of `ban_for` and `drop_for` covers the source. A forger can cause those two.
/// A separate function in the kernel, since only new connections to management ports need it.
#[inline(never)]
pub(crate) fn has_stored_ban<E: Environment>(environment: &E, state: &PacketState) -> bool {
    let source = &state.packet.source;
    let Some(index) = environment.index() else {
        return false;
    };
    if !may_be_banned(environment, source.marks(index), source) {
        return false;
    }
    let now = environment.now();
    let client = environment.banned_client(&client_of(source));
    if client.is_some_and(|ban| now < ban.own_end_ns) {
        return true;
    }
    // An entry has the latest end of all wider prefixes, but not the kind of their bans. So each of them is looked up.
    let lengths = match source.family {
        Family::V4 => Ban::OWN_LENGTHS_V4,
        Family::V6 => Ban::OWN_LENGTHS_V6,
    };
    for length in lengths.rev() {
        match environment.banned_prefix_up_to(source, length) {
            Some(ban) if now < ban.own_end_ns => return true,
            Some(ban) if now < ban.end_ns => {}
            _ => return false,
        }
    }
    false
}

/// Sends the sample of a banned packet whose limits have been collected. None of them is charged. A separate
/// function in the kernel, since it is rarely needed.
#[inline(never)]
pub(crate) fn sample_banned<E: Environment>(environment: &E, state: &mut PacketState) {
    state.is_banned.set(false);
    send_sample(environment, Reason::BannedByLimit, state);
}

/// The reason why a source is dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Ban,
    /// A request limit with `drop_for`, and no ban.
    Offence,
    /// A keyed limit with `ban_for`.
    Excess,
}

#[inline(always)]
fn cause<E: Environment>(environment: &E, maps: u32, state: &mut PacketState) -> Option<Cause> {
    let source = &state.packet.source;
    let clock = &mut state.clock;
    let marks = source.marks(environment.index()?);
    if maps & prefixes_of(source) as u32 != 0
        && marks.has(Marks::BANNED_PREFIX)
        && let Some(ban) = environment.banned_prefix(source)
        && is_before(environment, clock, ban.end_ns)
    {
        let is_excess = clock.now < ban.offence_end_ns && clock.now >= ban.own_end_ns;
        return Some(if is_excess { Cause::Excess } else { Cause::Ban });
    }
    if maps & BanMap::Clients as u32 == 0 || !marks.has(Marks::BANNED_CLIENT) {
        return None;
    }
    let client = client_of(source);
    if !environment.may_be_banned(&client) {
        return None;
    }
    let ban = environment.banned_client(&client)?;
    if !is_before(environment, clock, ban.end_ns) {
        None
    } else if clock.now < ban.own_end_ns {
        Some(Cause::Ban)
    } else if clock.now < ban.offence_end_ns {
        Some(Cause::Offence)
    } else {
        Some(Cause::Excess)
    }
}

/// Returns false if [`judge_by_bans`] certainly finds no ban for a source with these marks.
#[inline(always)]
pub(crate) fn may_be_banned<E: Environment>(
    environment: &E,
    marks: Marks,
    source: &Address,
) -> bool {
    (marks.has(Marks::BANNED_CLIENT) && environment.may_be_banned(&client_of(source)))
        || (marks.has(Marks::BANNED_PREFIX) && environment.banned_prefix(source).is_some())
}

#[inline(always)]
const fn prefixes_of(source: &Address) -> BanMap {
    match source.family {
        Family::V4 => BanMap::Prefixes4,
        Family::V6 => BanMap::Prefixes6,
    }
}

#[inline(always)]
const fn client_of(source: &Address) -> BannedClient {
    BannedClient {
        bits: [source.words[0], source.words[1]],
        family: source.family as u32,
    }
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
