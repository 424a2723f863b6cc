//! Known sources, whose packets may use the headroom of a limit with `prefer = "known"`.
//!
//! Nothing here runs unless that limit has refused a packet to keep its headroom. The functions are separate
//! ones in the kernel, so that the verifier does not meet them in every turn of [`crate::charging`].

use weir_abi::{Candidate, Cost};
use weir_bucket::{KeyTable, KnownPlace, PACKET_BITS_OF_BIT_LIMITS, known_hash, may_report};

use crate::{
    environment::Environment,
    packet::Family,
    packet_state::{PacketState, Standing, Verdict},
};

/// Charges the packet to the allowance of its source, for the limit that prefers known sources. Returns true
/// if that limit has to be checked again, and false if the packet is refused.
#[inline(always)]
pub fn look_up_source<E: Environment>(environment: &E, state: &mut PacketState) -> bool {
    let index = state.preferring.get() as usize;
    let Some((slot, tokens)) = state.get(index).map(|one| (one.slot, one.tokens)) else {
        return false;
    };
    let is_protected = charge_allowance(environment, slot, tokens, state).unwrap_or(false);
    let Some(one) = state.get(index) else {
        return false;
    };
    one.standing = match is_protected {
        true => Standing::Protected,
        false => Standing::Unprotected,
    };
    // In shadow mode the other limits still decide.
    let continues = is_protected || one.shadow;
    if continues {
        one.verdict = Verdict::Admits;
    }
    continues
}

/// Returns true if the packet fits into an allowance. Otherwise its source may become a candidate.
#[inline(always)]
fn charge_allowance<E: Environment>(
    environment: &E,
    slot: u32,
    tokens: u32,
    state: &PacketState,
) -> Option<bool> {
    let rule = environment.rule(state.side, slot)?;
    let source = &state.packet.source;
    let now = state.clock.now;
    let first = u64::from(u32::from_be(source.words[0]));
    let is_v6 = matches!(source.family, Family::V6);
    let bits = match is_v6 {
        true => first << u32::BITS | u64::from(u32::from_be(source.words[1])),
        false => first,
    };
    let hash = known_hash(rule.key_seed, is_v6, bits);
    let place = KnownPlace::of(hash, environment.known_line_mask());
    let line = environment.known_line(place.line)?;
    let packet_bits = u8::from(rule.cost == Cost::Bits as u8) * PACKET_BITS_OF_BIT_LIMITS;
    if line.charge(place.tag, tokens, packet_bits, now) {
        return Some(true);
    }
    if line.note_candidate(place.tag, now) {
        let budget = environment.report_budget()?;
        // SAFETY: the environment returns a valid word, which nothing else uses.
        if unsafe { may_report::<<E::Keys as KeyTable>::Memory>(budget, now) } {
            environment.report(&Candidate {
                bits,
                slot,
                family: source.family as u32,
            });
        }
    }
    Some(false)
}

/// Counts the packet if it was protected. `passes` is true if no limit has refused it.
#[inline(never)]
pub(crate) fn count_protected<E: Environment>(
    environment: &E,
    passes: bool,
    state: &mut PacketState,
) {
    let Some(one) = state.get(state.preferring.get() as usize) else {
        return;
    };
    if one.standing != Standing::Protected {
        return;
    }
    let is_admitted = passes && one.verdict == Verdict::Admits;
    environment.count_limit(one.slot, |counters| {
        counters.protected_tokens += u64::from(one.tokens);
        counters.protected_packets += 1;
        counters.protected_dropped += u64::from(!is_admitted);
    });
}
