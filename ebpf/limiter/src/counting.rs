//! Counters and sampled events for decided packets.

use core::hint::cold_path;

use weir_abi::{Event, LimitCounters, Reason, Tally, TokenTally};

use crate::{
    environment::{Environment, Turn},
    packet::Packet,
    packet_state::{Match, PacketState, Verdict},
};

/// Number of limits that are counted without a call by the kernel.
const CHEAP_TURNS: u32 = 4;

/// Counts the packet once for each limit that applied, with the verdict in the state.
#[inline(always)]
pub fn count_matches<E: Environment>(environment: &E, state: &mut PacketState) {
    for number in 0..CHEAP_TURNS {
        if !<CountNext as Turn<E>>::take(environment, state, number) {
            return;
        }
    }
    let others = (state.count() as u32).saturating_sub(CHEAP_TURNS);
    if others > 0 {
        cold_path();
        environment.repeat::<CountNext<CHEAP_TURNS>>(others, state);
    }
}

/// Counts the packet for one limit, with the index `FIRST` plus a number.
struct CountNext<const FIRST: u32 = 0>;

impl<E: Environment, const FIRST: u32> Turn<E> for CountNext<FIRST> {
    #[inline(always)]
    fn take(environment: &E, state: &mut PacketState, number: u32) -> bool {
        let size = size_of_frame(&state.packet);
        let passes = state.passes;
        let Some(one) = state.get(number.wrapping_add(FIRST) as usize) else {
            return false;
        };
        count_match(environment, one, size, passes);
        true
    }
}

/// Returns the packets and the bytes of a frame.
#[inline(always)]
pub(crate) fn size_of_frame(packet: &Packet) -> Tally {
    Tally {
        packets: packet.packets.into(),
        bytes: packet.bytes.into(),
    }
}

/// Counts a packet for one limit, and for its key if that is hot.
#[inline(always)]
fn count_match<E: Environment>(environment: &E, one: &Match, size: Tally, passes: bool) {
    environment.count_limit(
        &one.slot,
        #[inline(always)]
        |counters| count_one(counters, one, size, passes),
    );
    if one.is_hot {
        environment.count_limit(&one.lease_slot, |counters| {
            if one.by_lease {
                count_one(counters, one, size, passes);
            } else {
                // The leased bucket was checked first, whatever the result of the key's other
                // bucket.
                add(&mut counters.over_limit, size, one.tokens);
            }
        });
    }
}

/// Counts a frame in the totals, by the number of its [`Reason`].
#[inline(always)]
pub(crate) fn count_frame<E: Environment>(environment: &E, reason: usize, packet: &Packet) {
    environment.count_total(|totals| {
        let Tally { packets, bytes } = size_of_frame(packet);
        totals.received.packets += packets;
        totals.received.bytes += bytes;
        if let Some(tally) = totals.by_reason.get_mut(reason) {
            tally.packets += packets;
            tally.bytes += bytes;
        }
    });
}

/// Adds a packet to the counters of one limit.
#[inline(always)]
pub(crate) fn count_one(counters: &mut LimitCounters, one: &Match, size: Tally, passes: bool) {
    if one.pressure {
        counters.table_pressure += 1;
    }
    let tally = if passes {
        match one.verdict {
            Verdict::Admits => {}
            Verdict::FailsOpen => add(&mut counters.failed_open, size, one.tokens),
            _ => add(&mut counters.would_drop, size, one.tokens),
        }
        &mut counters.passed
    } else {
        if one.charged {
            counters.charged_in_vain += 1;
        }
        match one.blocking() {
            Verdict::Over => &mut counters.over_limit,
            Verdict::Contended => &mut counters.contended,
            Verdict::Closed => &mut counters.closed,
            Verdict::Admits | Verdict::FailsOpen | Verdict::Missing => {
                &mut counters.refused_elsewhere
            }
        }
    };
    add(tally, size, one.tokens);
}

#[inline(always)]
fn add(tally: &mut TokenTally, size: Tally, tokens: u32) {
    tally.packets += size.packets;
    tally.bytes += size.bytes;
    tally.tokens += u64::from(tokens);
}

/// Sends an event for some of the packets.
#[inline(always)]
pub(crate) fn sample<E: Environment>(environment: &E, reason: Reason, state: &mut PacketState) {
    if state.sampler.count() {
        cold_path();
        send_sample(environment, reason, state);
    }
}

/// Sends the event for a packet, which represents those since the previous event.
#[inline(always)]
pub(crate) fn send_sample<E: Environment>(
    environment: &E,
    reason: Reason,
    state: &mut PacketState,
) {
    describe(environment, reason, state);
    if environment.emit(&state.event) {
        state.sampler.confirm();
    } else {
        environment.count_total(|totals| totals.events_lost += 1);
    }
}

/// Describes the packet and the deciding limit. A separate function in the kernel, since it is
/// rarely needed and the stack is small.
#[inline(never)]
fn describe<E: Environment>(environment: &E, reason: Reason, state: &mut PacketState) {
    let packet = &state.packet;
    state.event = Event {
        at_ns: state.clock.now,
        source: packet.source.words,
        destination: packet.destination.words,
        weight: state.sampler.begin_event(state.clock.now),
        bytes: packet.bytes,
        packets: packet.packets,
        reason: reason as u8,
        family: packet.source.family as u8,
        protocol: packet.protocol,
        port: packet.destination_port,
        side: state.side,
        ..Event::default()
    };
    environment.repeat::<DescribeNext>(state.count() as u32, state);
}

/// Adds one limit to the event. The verifier checks the body of this loop only once.
struct DescribeNext;

impl<E: Environment> Turn<E> for DescribeNext {
    #[inline(always)]
    fn take(_: &E, state: &mut PacketState, number: u32) -> bool {
        let index = number as usize;
        let passes = state.passes;
        let Some(one) = state.get(index) else {
            return false;
        };
        let (slot, over) = (one.slot, one.over);
        let is_hot = one.is_hot && one.by_lease;
        let would_drop = passes && !matches!(one.verdict, Verdict::Admits | Verdict::FailsOpen);
        let decided = would_drop || (!passes && one.blocking() != Verdict::Admits);
        let event = &mut state.event;
        event.slots[index] = slot;
        event.count += 1;
        event.would_drop |= u32::from(would_drop) << index;
        if index == 0 || decided {
            event.slot = slot;
        }
        if decided {
            event.over = over;
            event.hot = u16::from(is_hot);
        }
        true
    }
}
