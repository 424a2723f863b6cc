//! Counts for the arms of experiments: packets by group, repeated SYNs, and a sample of the units.

use core::hint::cold_path;

use weir_abi::{
    ArmSet, SampledUnit,
    maps::{GROUPS, SPLITS_PER_SIDE, SYN_CELLS, UNIT_LINES, UNITS_PER_LINE},
};
use weir_bucket::{KeyTable, Memory as _, mix};

use crate::{
    environment::Environment,
    packet::flag,
    packet_state::{PacketState, Participation},
};

type MemoryOf<E> = <<E as Environment>::Keys as KeyTable>::Memory;

/// A SYN's time is kept in steps of 2^20 ns, about a millisecond.
const SYN_TIME_SHIFT: u32 = 20;
/// Time within which the same SYN counts as repeated: three seconds.
const REPEATED_WITHIN: u32 = (3_000_000_000_u64 >> SYN_TIME_SHIFT) as u32;

/// Counts a decided packet in each experiment in which its source has an arm.
#[inline(always)]
pub(crate) fn count_arms<E: Environment>(environment: &E, passes: bool, state: &mut PacketState) {
    for number in 0..SPLITS_PER_SIDE {
        let arms = state.arms.get();
        if arms == ArmSet::default() {
            return;
        }
        state.arms.set(arms.without(ArmSet::all_of(number as u32)));
        if arms.meets(ArmSet::arms_of(number as u32)) {
            count_arm(environment, passes, state.participations[number], state);
        }
    }
}

#[inline(always)]
fn count_arm<E: Environment>(
    environment: &E,
    passes: bool,
    participation: Participation,
    state: &mut PacketState,
) {
    let Participation {
        hash,
        arm_index,
        sample_bound,
    } = participation;
    if (hash >> 32) as u32 <= sample_bound {
        sample(environment, SampledUnit::new(hash, arm_index).0);
    }
    let group = (hash % GROUPS as u64) as u32;
    environment.count_group(arm_index * GROUPS as u32 + group, |counters| {
        let packets = u64::from(state.packet.packets);
        counters.packets += packets;
        if !passes {
            counters.dropped += packets;
        }
        if state.packet.tcp_flags & (flag::SYN | flag::ACK) == flag::SYN {
            counters.syns += 1;
            if is_repeated(environment, hash, state) {
                counters.reconnects += 1;
            }
        }
    });
}

/// Records a SYN, and returns true if the source has just sent one with the same ports. Other SYNs
/// overwrite some records, in all arms alike.
#[inline(always)]
fn is_repeated<E: Environment>(environment: &E, unit_hash: u64, state: &mut PacketState) -> bool {
    // Without a limit for its arm, nothing has read the clock for this packet.
    if state.count() == 0 {
        state.clock.update(environment);
    }
    let packet = &state.packet;
    let [a, b, c, d] = packet.source.words;
    let ports = u32::from(packet.source_port) << 16 | u32::from(packet.destination_port);
    let hash = mix(unit_hash ^ (u64::from(ports) << 32 | u64::from(a ^ b ^ c ^ d)));
    let Some(cell) = environment.syn((hash % SYN_CELLS as u64) as u32) else {
        return false;
    };
    let now = (state.clock.now >> SYN_TIME_SHIFT) as u32;
    // SAFETY: the environment returns a valid word.
    let before = unsafe {
        let before = MemoryOf::<E>::load(cell);
        MemoryOf::<E>::store(cell, hash >> 32 << 32 | u64::from(now));
        before
    };
    before >> 32 == hash >> 32 && now.wrapping_sub(before as u32) <= REPEATED_WITHIN
}

/// Puts a unit into the sample, unless it is there already.
#[inline(always)]
fn sample<E: Environment>(environment: &E, unit: u64) {
    // The lowest byte is the arm, and the bound limits the upper half.
    let Some(line) = environment.units(((unit >> 16) % UNIT_LINES as u64) as u32) else {
        return;
    };
    // SAFETY: the environment returns a valid line.
    if unsafe { MemoryOf::<E>::load(line.cast()) } != unit {
        cold_path();
        // SAFETY: the same line.
        unsafe { insert::<E>(line, unit) };
    }
}

/// Writes a unit to the first free cell of its line. If there is none, or another CPU takes the same
/// one, a later packet tries again. A separate function in the kernel, since most lines have one unit.
///
/// # Safety
///
/// `line` is valid.
#[inline(never)]
unsafe fn insert<E: Environment>(line: *mut [u64; UNITS_PER_LINE], unit: u64) {
    for index in 0..UNITS_PER_LINE {
        // SAFETY: the caller promises a valid line, and the index is within it.
        unsafe {
            let cell = line.cast::<u64>().add(index);
            match MemoryOf::<E>::load(cell) {
                0 => return MemoryOf::<E>::store(cell, unit),
                found if found == unit => return,
                _ => {}
            }
        }
    }
}
