//! Decisions by the CPU's last clock reading.
//!
//! Reading the clock is the most expensive step of a decision: the instruction waits for all
//! earlier loads, so packets that would otherwise overlap are handled one after the other. While
//! the kernel's tick has not changed, the last reading is at most [`MAX_AGE_NS`] old. That is often
//! enough:
//!
//! - A debt only shrinks with time. A key that exceeds its limit by more than the age exceeds it
//!   now, and one that was within its limit still is.
//! - An aggregate limit needs no time if this CPU has [prepaid](crate::prepaid) tokens.

use weir_abi::Reason;
use weir_bucket::KeyVerdict;

use crate::{
    clock::MAX_AGE_NS,
    environment::Environment,
    packet_state::{PacketState, Verdict},
    prepaid::{MAX_LIMITS, covers},
};

/// Minimum burst of keys that pass by a recent reading. After a pause a key may get
/// [`MAX_AGE_NS`] less than its burst, which is one part in 64 then.
pub(crate) const MIN_BURST_NS: u64 = MAX_AGE_NS << 6;

/// Decides about a packet, and charges the buckets if it passes. Returns `None` if that needs the
/// present time.
#[inline(always)]
pub(crate) fn decide_by_last_reading<E: Environment>(
    environment: &E,
    state: &mut PacketState,
) -> Option<Reason> {
    let count = state.count();
    if count > MAX_LIMITS || !state.clock.is_recent(environment) {
        return None;
    }
    let now = state.clock.now;
    // Keyed limits come first.
    let last = state.get(usize::from(count == MAX_LIMITS))?;
    let open_until_ns = last.open_until_ns;
    let leased = (!last.keyed).then_some((last.lease_slot, last.lease_cost));
    let is_prepaid = match leased {
        Some((slot, cost)) => covers(&state.prepaid, environment, slot, cost, now),
        // Two keyed limits are not decided here.
        None => count == 1,
    };
    let first = state.get(0)?;
    if now.wrapping_add(MAX_AGE_NS) > open_until_ns.min(first.open_until_ns) {
        return None;
    }
    if first.keyed {
        // A debt never exceeds the burst, so a refusal is certain only if a packet costs more than
        // the age. To pass such packets, the age would have to be charged as a whole packet.
        let is_slow = first.key.cost_ns > MAX_AGE_NS;
        let is_suited = if is_slow {
            !first.shadow
        } else {
            is_prepaid && first.key.burst_ns >= MIN_BURST_NS
        };
        // The leased bucket of a hot key may admit at any time.
        if first.is_hot || !is_suited {
            return None;
        }
        let answer = first.key.check_since(environment, now, !is_slow)?;
        first.pressure = answer.is_shared;
        match answer.verdict {
            KeyVerdict::Admits if !is_slow => {}
            KeyVerdict::Exceeds(excess_ns) if is_slow && excess_ns > MAX_AGE_NS => {
                first.verdict = Verdict::Over;
                first.over = excess_ns;
                return Some(Reason::OverLimit);
            }
            _ => return None,
        }
    } else if count > 1 || !is_prepaid {
        // Of two aggregate limits, only the last has prepaid tokens.
        return None;
    }
    if let Some((slot, cost)) = leased {
        state.prepaid.spend(slot, cost);
    }
    Some(Reason::Admitted)
}
