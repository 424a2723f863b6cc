//! Counters and sampled events for decided packets.

use core::hint::cold_path;

use weir_abi::{Event, LimitCounters, Reason, TokenTally};

use crate::{
    environment::{Environment, Turn},
    packet_state::{Match, PacketState, Verdict},
};

/// Number of limits that are counted without a call by the kernel.
const CHEAP_TURNS: u32 = 8;

/// Counts the packet once for each limit that applied.
#[inline(always)]
pub(crate) fn count<E: Environment>(environment: &E, reason: Reason, state: &mut PacketState) {
    state.passes = reason.passes();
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
        let (bytes, passes) = (state.packet.bytes, state.passes);
        let Some(one) = state.get(number.wrapping_add(FIRST) as usize) else {
            return false;
        };
        environment.count_limit(one.slot, |counters| {
            count_one(counters, one, bytes, passes);
        });
        if one.is_hot {
            environment.count_limit(one.lease_slot, |counters| {
                if one.by_lease {
                    count_one(counters, one, bytes, passes);
                } else {
                    // The leased bucket was checked first, whatever the result of the key's other
                    // bucket.
                    add(&mut counters.over_limit, bytes, one.tokens);
                }
            });
        }
        true
    }
}

#[inline(always)]
fn count_one(counters: &mut LimitCounters, one: &Match, bytes: u32, passes: bool) {
    if one.pressure {
        counters.table_pressure += 1;
    }
    let tally = if passes {
        match one.verdict {
            Verdict::Admits => {}
            Verdict::FailsOpen => add(&mut counters.failed_open, bytes, one.tokens),
            _ => add(&mut counters.would_drop, bytes, one.tokens),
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
    add(tally, bytes, one.tokens);
}

#[inline(always)]
fn add(tally: &mut TokenTally, bytes: u32, tokens: u32) {
    tally.packets += 1;
    tally.bytes += u64::from(bytes);
    tally.tokens += u64::from(tokens);
}

/// Sends an event for some of the packets.
///
/// The distance between two events is random around the configured one, or sources with a regular
/// pattern could avoid being sampled. Each event contains the number of packets that it represents,
/// so sums over events are correct for any distance.
#[inline(always)]
pub(crate) fn sample<E: Environment>(environment: &E, reason: Reason, state: &mut PacketState) {
    if is_sample_due(state) {
        cold_path();
        send_sample(environment, reason, state);
    }
}

/// Counts a packet towards the next event. Returns true if [`send_sample`] has to describe this one.
#[inline(always)]
pub(crate) fn is_sample_due(state: &mut PacketState) -> bool {
    let one_in = state.sampling;
    if one_in == 0 {
        // After sampling is switched on again, only new packets count.
        state.weight = 0;
        state.unsent = 0;
        return false;
    }
    state.weight = state.weight.wrapping_add(1);
    // Between 0.5 and 1.5 times the interval. `one_in` is a power of two.
    let distance = (one_in >> 1).wrapping_add(state.jitter & one_in.wrapping_sub(1));
    state.weight >= distance
}

/// Sends the event for a packet, which represents those since the previous event.
#[inline(always)]
pub(crate) fn send_sample<E: Environment>(
    environment: &E,
    reason: Reason,
    state: &mut PacketState,
) {
    // The lowest bits of the clock vary from packet to packet, which is random enough.
    state.jitter = (state.clock.now as u32).wrapping_mul(0x9e37_79b1) >> 8;
    // The next successful event also represents these packets.
    state.unsent = state.unsent.saturating_add(state.weight);
    state.weight = 0;
    describe(environment, reason, state);
    if environment.emit(&state.event) {
        state.unsent = 0;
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
        weight: state.unsent,
        bytes: packet.bytes,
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
        let decided = !passes && one.blocking() != Verdict::Admits;
        let event = &mut state.event;
        event.slots[index] = slot;
        event.count += 1;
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
