//! The arms of a packet's source in the experiments that change its limits.
//!
//! A source is assigned when its packet matches a limit of any arm, whichever arm it turns out to be
//! in. So all arms count the same packets, and other packets cost no hash.

use core::hint::cold_path;

use weir_abi::{
    ArmSet, Rule, Slots, Split,
    maps::{self, ARMS_PER_SPLIT, SPLITS_PER_SIDE},
};
use weir_bucket::mix;

use crate::{
    environment::Environment,
    packet::{Address, Family},
    packet_state::{PacketState, Participation},
};

/// Returns the slot and the rule for the packet's source, among a matching limit under experiment and
/// its [alternatives](Rule::alternative); `None` if none applies to its arms. `EXTENDED` must be true
/// for a limit in several experiments.
#[inline(always)]
pub(crate) fn limit_of_arm<'e, E: Environment, const EXTENDED: bool>(
    environment: &'e E,
    mut slot: u32,
    mut rule: &'e Rule,
    state: &mut PacketState,
) -> Option<(u32, &'e Rule)> {
    assign(environment, u32::from(rule.split).wrapping_sub(1), state);
    if EXTENDED && rule.other_splits != 0 {
        cold_path();
        assign_all(environment, rule.other_splits, state);
    }
    let splits = if EXTENDED { SPLITS_PER_SIDE } else { 1 };
    for _ in 0..splits * ARMS_PER_SPLIT {
        if !state.arms.get().meets(rule.excluded) {
            return Some((slot, rule));
        }
        slot = rule.alternative.checked_sub(1)?;
        rule = environment.rule(state.side, slot)?;
    }
    None
}

/// Assigns the source in these splits, which have one bit each. A separate function in the kernel,
/// since few limits are in several experiments.
#[inline(never)]
fn assign_all<E: Environment>(environment: &E, splits: u32, state: &mut PacketState) {
    for number in 0..SPLITS_PER_SIDE as u32 {
        if splits >> number & 1 != 0 {
            assign(environment, number, state);
        }
    }
}

/// Assigns the source in a split, unless that is done.
#[inline(always)]
fn assign<E: Environment>(environment: &E, number: u32, state: &mut PacketState) {
    let number = number % SPLITS_PER_SIDE as u32;
    let arms = state.arms.get();
    if arms.meets(ArmSet::all_of(number)) {
        return;
    }
    let split = environment.split(state.side, number);
    let unit = split.map(|split| (split, Unit::of(split, &state.packet.source)));
    let place = if let Some((split, unit)) = unit
        && let Some(arm) = unit.arm(split)
    {
        state.participations[number as usize] = Participation {
            hash: unit.hash(split.group_seed),
            arm_index: maps::arm_index(maps::sided(number, state.side), arm),
            sample_bound: split.sample_bound,
        };
        arm
    } else {
        ArmSet::NO_ARM
    };
    state.arms.set(arms.with(ArmSet::one(number, place)));
}

/// The prefix of a source that an experiment assigns.
#[derive(Clone, Copy)]
struct Unit {
    family: Family,
    /// The first eight bytes, as a little-endian number.
    word: u64,
}

impl Unit {
    #[inline(always)]
    const fn of(split: &Split, source: &Address) -> Self {
        let [first, second, ..] = source.words;
        let word = u32::from_le(first) as u64 | (u32::from_le(second) as u64) << 32;
        let mask = match source.family {
            Family::V4 => split.mask4 as u64,
            Family::V6 => split.mask6,
        };
        Self {
            family: source.family,
            word: word & mask,
        }
    }

    #[inline(always)]
    const fn hash(self, seed: u64) -> u64 {
        let hash = mix(seed ^ self.word);
        match self.family {
            Family::V4 => hash,
            Family::V6 => mix(hash),
        }
    }

    /// Returns its arm; `None` if it takes no part.
    #[inline(always)]
    fn arm(self, split: &Split) -> Option<u32> {
        let owns_layer = u64::from(split.layer.count) == Slots::ALL;
        if !owns_layer && !split.layer.contains(Slots::of(self.hash(split.layer_seed))) {
            return None;
        }
        let slot = Slots::of(self.hash(split.arm_seed));
        let arm = split.arms.iter().position(|slots| slots.contains(slot))?;
        Some(arm as u32)
    }
}
