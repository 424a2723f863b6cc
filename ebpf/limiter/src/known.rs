//! Known sources, whose packets may use the headroom of a limit with `prefer = "known"`.
//!
//! Nothing here runs unless that limit has refused a packet to keep its headroom. For the general path these are
//! separate functions in the kernel, so that the verifier does not meet them in every turn of [`crate::charging`].

use core::hint::cold_path;

use weir_abi::{Candidate, Cost, Rule};
use weir_bucket::{
    KeyTable, KnownEntry, KnownLineRef, KnownPlace, PACKET_BITS_OF_BIT_LIMITS, known_hash,
    may_report,
};

use crate::{
    environment::Environment,
    packet::{Address, Family},
    packet_state::{BucketAccess, PacketState, Verdict},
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
        true => BucketAccess::Protected,
        false => BucketAccess::Unprotected,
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
    let source = Source::find(environment, rule, &state.packet.source)?;
    let now = state.clock.now;
    if source
        .line
        .charge(source.tag, tokens, packet_bits(rule), now)
    {
        return Some(true);
    }
    source.note(environment, slot, now);
    Some(false)
}

#[inline(always)]
fn packet_bits(rule: &Rule) -> u8 {
    u8::from(rule.cost == Cost::Bits as u8) * PACKET_BITS_OF_BIT_LIMITS
}

/// Returns true if a packet fits into an allowance. A separate function in the kernel, since few sources of a flood have
/// one.
#[inline(never)]
fn fits(entry: KnownEntry, rule: &Rule, tokens: u32, now: u64) -> bool {
    entry.after(tokens, packet_bits(rule), now).is_some()
}

/// A source, and its place in the table of known sources.
pub(crate) struct Source<'e, E: Environment> {
    line: KnownLineRef<'e, <E::Keys as KeyTable>::Memory>,
    tag: u32,
    /// See [`Candidate::bits`].
    bits: u64,
    family: Family,
}

impl<'e, E: Environment> Source<'e, E> {
    /// Finds the place of a source for the limit with this rule.
    #[inline(always)]
    pub(crate) fn find(environment: &'e E, rule: &Rule, source: &Address) -> Option<Self> {
        let first = u64::from(u32::from_be(source.words[0]));
        let is_v6 = matches!(source.family, Family::V6);
        let bits = match is_v6 {
            true => first << u32::BITS | u64::from(u32::from_be(source.words[1])),
            false => first,
        };
        let hash = known_hash(rule.key_seed, is_v6, bits);
        let place = KnownPlace::of(hash, environment.known_line_mask());
        Some(Self {
            line: environment.known_line(place.line)?,
            tag: place.tag,
            bits,
            family: source.family,
        })
    }

    /// Returns true if the source has an allowance into which a packet fits. Nothing is charged.
    #[inline(always)]
    pub(crate) fn protects(&self, rule: &Rule, tokens: &u32, now: u64) -> bool {
        self.line.find(self.tag).is_some_and(|(_, entry)| {
            cold_path();
            fits(entry, rule, *tokens, now)
        })
    }

    /// Counts an unprotected packet of the limit in this slot, and reports the source once it is a candidate.
    #[inline(always)]
    pub(crate) fn note(&self, environment: &E, slot: u32, now: u64) {
        if self.line.note_candidate(self.tag, now) {
            cold_path();
            report(environment, self.bits, slot, self.family, now);
        }
    }
}

/// Reports a candidate, within the bound for all of them. A separate function in the kernel, since it is rarely needed.
#[inline(never)]
fn report<E: Environment>(environment: &E, bits: u64, slot: u32, family: Family, now: u64) {
    let Some(budget) = environment.report_budget() else {
        return;
    };
    // SAFETY: the environment returns a valid word, which nothing else uses.
    if unsafe { may_report::<<E::Keys as KeyTable>::Memory>(budget, now) } {
        let family = family as u32;
        environment.report(&Candidate { bits, slot, family });
    }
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
    if one.standing != BucketAccess::Protected {
        return;
    }
    let is_admitted = passes && one.verdict == Verdict::Admits;
    environment.count_limit(&one.slot, |counters| {
        counters.protected_tokens += u64::from(one.tokens);
        counters.protected_packets += 1;
        counters.protected_dropped += u64::from(!is_admitted);
    });
}
