//! Tokens that a CPU has charged in advance.
//!
//! All CPUs share the bucket of an aggregate limit. An exact decision needs the time, and a write to
//! memory that other CPUs write as well. So each CPU charges for its next packets too, if the limit
//! is so large that these tokens are a small part of it.
//!
//! Prepaid tokens count towards the burst: all CPUs together hold at most the limit's
//! [reserve](weir_bucket::reserve()). So the limit admits no more than one exact bucket. The tokens
//! are lost when another grant replaces the one that they were charged to, and expire with it.

use core::hint::cold_path;

use weir_abi::maps::sided;
use weir_bucket::{above_headroom, charge, entitlement_at, reserve};

use crate::{
    clock::MAX_AGE_NS,
    environment::Environment,
    packet_state::PacketState,
    prepaid_tokens::{ENTRIES, Entry, PrepaidTokens},
};

/// Maximum number of limits: a keyed one, an aggregate one, or one of each.
pub(crate) const MAX_LIMITS: usize = 2;
/// Time after which another limit may take an entry. Its tokens are lost then.
const UNUSED_AFTER_NS: u64 = 1_000_000_000;

/// Returns true if there are enough tokens for a packet, and their grant lasts. `now` is a recent
/// clock reading.
#[inline(always)]
pub(crate) fn covers<E: Environment>(
    tokens: &PrepaidTokens,
    environment: &E,
    slot: u32,
    cost: u64,
    now: u64,
) -> bool {
    let entry = &tokens.entries[slot as usize % ENTRIES];
    entry.slot == u64::from(slot)
        && entry.units >= cost
        && now.saturating_add(MAX_AGE_NS) < entry.expires_ns
        && environment
            .limit(&slot)
            .is_some_and(|limit| limit.sequence() == entry.sequence)
}

/// Charges the last of at most two limits for the next packets of this CPU, after a clock reading.
#[inline(always)]
pub(crate) fn prepay<E: Environment>(environment: &E, state: &mut PacketState) {
    let count = state.count();
    if count <= MAX_LIMITS
        && let Some(one) = state.get(usize::from(count == MAX_LIMITS))
        && one.is_prepaid
    {
        cold_path();
        let slot = one.slot;
        environment.charge_ahead(sided(slot, state.side), state.clock.now, &mut state.prepaid);
    }
}

/// Tops up this CPU's tokens of the limit in a [`sided`] slot.
#[inline(always)]
pub fn charge_ahead<E: Environment>(
    environment: &E,
    rule: u32,
    now: u64,
    tokens: &mut PrepaidTokens,
) {
    let slot = rule / 2;
    let (Some(rule), Some(limit)) = (environment.rule_at(&rule), environment.limit(&slot)) else {
        return;
    };
    let prepayment = rule.prepayment;
    let sequence = limit.sequence();
    let Some(grant) = limit.grant() else {
        return;
    };
    let share = prepayment.share(grant.burst);
    let lasts = now.saturating_add(MAX_AGE_NS) < grant.expires_ns;
    let entry = &mut tokens.entries[slot as usize % ENTRIES];
    let is_own = entry.slot == u64::from(slot);
    if !lasts || share == 0 || !is_own && now.wrapping_sub(entry.charged_ns) < UNUSED_AFTER_NS {
        return;
    }
    let cpu_bits = prepayment.cpu_bits & 63;
    let max_reserve = limit.open_reserve(prepayment.units << cpu_bits);
    let share = share.min(reserve(grant.burst, max_reserve) >> cpu_bits);
    let held = if is_own && entry.t0_ns == grant.t0_ns {
        entry.units.min(share)
    } else {
        0
    };
    let level = limit.level();
    let mut entitlement = limit.shared_part(entitlement_at(&grant, now));
    if rule.prefers_known != 0 {
        // Any packet may spend prepaid tokens.
        entitlement = above_headroom(entitlement, 0);
    }
    let charged = charge(level, entitlement, share - held);
    let is_charged = charged.is_some_and(|charged| limit.exchange_level(level, charged) == level);
    *entry = Entry {
        slot: u64::from(slot),
        units: if is_charged { share } else { held },
        sequence,
        t0_ns: grant.t0_ns,
        expires_ns: grant.expires_ns,
        charged_ns: now,
    };
}
