//! Checks and charges the buckets of all limits that apply to a packet.

use core::hint::cold_path;

use weir_abi::{OnExpiry, Reason, maps::RULES_PER_SERVICE};
use weir_bucket::{
    Entitlement, KeyVerdict, LimitRef, Memory, above_headroom, charge, entitlement_at, shortfall,
};

use crate::{
    environment::{Environment, Turn},
    known::count_protected,
    packet_state::{BucketAccess, Match, PacketState, Progress, Verdict},
    prepaid::prepay,
};

/// Maximum number of repeated checks for a packet, over all its limits. There are two causes.
/// Another CPU changed a bucket between read and charge; at the bound the packet is dropped and
/// counted as [`Reason::Contended`]. Or the leased bucket of a hot key refused; at the bound that
/// refusal is final.
pub(crate) const MAX_MORE: u32 = 8;
/// Number of turns without a call by the kernel: enough for two limits. The verifier follows each of
/// them.
const CHEAP_TURNS: u32 = 3;
/// Maximum number of turns: two rounds, without the last limit's first turn, and the repeated
/// checks. One limit may be checked again after the lookup of the source.
const MAX_TURNS: u32 = 2 * RULES_PER_SERVICE as u32 + MAX_MORE + 1;
/// An index without a match.
const NO_MATCH: u32 = u32::MAX;

/// The result of a turn.
enum Outcome {
    Continue,
    /// The packet needs the headroom of the limit in [`PacketState::preferring`].
    LookUpSource,
    Decided(Reason),
}

/// Checks every bucket, then charges every bucket, so that a refusal by one costs the others
/// nothing.
///
/// The last bucket is checked and charged in one step, since nothing can fail in between. CPUs
/// share this one most, because keyed limits come first. Only a packet that then loses a race for
/// another bucket has been charged here without being admitted. Such charges are counted but not
/// refunded, since other packets may have been refused because of them.
///
/// For a hot key, the leased bucket is checked first. If it is empty, the packet uses the key's
/// other bucket. Both rounds decide this separately, since another CPU may change the bucket
/// between them.
///
/// If a limit refuses a packet to keep its headroom, the source is looked up once. For a protected
/// packet the same step is then repeated with the whole bucket.
#[inline(always)]
pub(crate) fn charge_all<E: Environment>(environment: &E, state: &mut PacketState) -> Reason {
    let reason = charge_in_turn(environment, state);
    if reason.passes() {
        prepay(environment, state);
    }
    reason
}

#[inline(always)]
fn charge_in_turn<E: Environment>(environment: &E, state: &mut PacketState) -> Reason {
    state.progress.set(Progress::default());
    // A call by the kernel costs as much as a turn, so packets with few limits avoid it.
    let needs_source = 'cheap: {
        for _ in 0..CHEAP_TURNS {
            match check_next(environment, state) {
                Outcome::Continue => {}
                Outcome::LookUpSource => break 'cheap true,
                Outcome::Decided(reason) => return reason,
            }
        }
        state.preferring.set(NO_MATCH);
        false
    };
    if needs_source && !environment.look_up_source(state) {
        return Reason::OverLimit;
    }
    cold_path();
    state.verdict.set(Reason::Internal as u32);
    environment.repeat::<CheckNext>(MAX_TURNS, state);
    if state.preferring.get() != NO_MATCH {
        let passes = state.verdict.get() == Reason::Admitted as u32;
        count_protected(environment, passes, state);
    }
    match state.verdict.get() {
        verdict if verdict == Reason::Admitted as u32 => Reason::Admitted,
        verdict if verdict == Reason::OverLimit as u32 => Reason::OverLimit,
        verdict if verdict == Reason::Contended as u32 => Reason::Contended,
        verdict if verdict == Reason::Closed as u32 => Reason::Closed,
        _ => Reason::Internal,
    }
}

struct CheckNext;

impl<E: Environment> Turn<E> for CheckNext {
    #[inline(always)]
    fn take(environment: &E, state: &mut PacketState, _: u32) -> bool {
        let reason = match check_next(environment, state) {
            Outcome::Continue => return true,
            Outcome::LookUpSource if environment.look_up_source(state) => return true,
            Outcome::LookUpSource => Reason::OverLimit,
            Outcome::Decided(reason) => reason,
        };
        state.verdict.set(reason as u32);
        false
    }
}

/// Handles one bucket: the first round checks, the second charges all but the last. Returns the
/// verdict as soon as it is known. The progress is kept in memory, so that all turns look alike to
/// the verifier.
#[inline(always)]
fn check_next<E: Environment>(environment: &E, state: &mut PacketState) -> Outcome {
    let Progress { step, more } = state.progress.get();
    let count = state.count() as u32;
    let is_second_round = step >= count;
    let index = if is_second_round { step - count } else { step };
    let commit = step + 1 >= count;
    let now = state.clock.now;
    let Some(one) = state.get(index as usize) else {
        return Outcome::Decided(Reason::Internal);
    };
    // Limits in shadow mode, or that fail open, are not charged.
    if !is_second_round || one.verdict == Verdict::Admits {
        let last_try = more >= MAX_MORE;
        if one.is_hot {
            one.by_lease = !one.refused_by_lease;
        }
        // Rule 21, *forget*: afterwards the leader gives this host's floors and shares to others.
        if now > one.open_until_ns {
            cold_path();
            one.verdict = Verdict::Closed;
        } else if one.keyed && !one.by_lease {
            check_key(environment, now, commit, one);
        } else {
            check_lease(environment, now, commit, one);
            if one.verdict == Verdict::Over && one.standing == BucketAccess::Unchecked {
                state.preferring.set(index);
                return Outcome::LookUpSource;
            }
        }
        let turns = one.falls_back_to_own_bucket();
        if !last_try && (turns || commit && one.verdict == Verdict::Contended) {
            // The bucket still has to be charged, even if another CPU interfered.
            one.verdict = Verdict::Admits;
            one.refused_by_lease = turns;
            let more = more + 1;
            state.progress.set(Progress { step, more });
            return Outcome::Continue;
        }
        if one.is_hot {
            one.refused_by_lease = false;
        }
        one.charged = commit && one.verdict == Verdict::Admits;
        match one.blocking() {
            Verdict::Admits | Verdict::FailsOpen => {}
            Verdict::Contended => return Outcome::Decided(Reason::Contended),
            Verdict::Over => return Outcome::Decided(Reason::OverLimit),
            Verdict::Closed => return Outcome::Decided(Reason::Closed),
            Verdict::Missing => return Outcome::Decided(Reason::Internal),
        }
    }
    let step = step + 1;
    state.progress.set(Progress { step, more });
    if step + 1 >= 2 * count {
        Outcome::Decided(Reason::Admitted)
    } else {
        Outcome::Continue
    }
}

#[inline(always)]
fn check_key<E: Environment>(environment: &E, now: u64, commit: bool, one: &mut Match) {
    let Some(answer) = one.key.check(environment, now, commit) else {
        one.verdict = Verdict::Missing;
        return;
    };
    one.pressure = answer.is_shared;
    one.verdict = match answer.verdict {
        KeyVerdict::Admits => Verdict::Admits,
        KeyVerdict::Contended => Verdict::Contended,
        KeyVerdict::Exceeds(excess_ns) => {
            one.over = excess_ns;
            Verdict::Over
        }
    };
}

/// Rule 8, *expiry*: each packet checks the lease, and after its end the floor applies, even if all
/// of user space has failed. Otherwise a node without a daemon would keep spending a budget that
/// the leader has granted to others.
#[inline(always)]
fn check_lease<E: Environment>(environment: &E, now: u64, commit: bool, one: &mut Match) {
    one.pressure = false;
    let cost = one.lease_cost;
    let Some(limit) = environment.limit(&one.lease_slot) else {
        one.verdict = Verdict::Missing;
        return;
    };
    let entitlement = match limit.entitlement_at(now) {
        Some(entitlement) => entitlement,
        None => match entitlement_without_grant(limit, now, one) {
            Some(entitlement) => entitlement,
            None => return,
        },
    };
    let level = limit.level();
    let mut entitlement = limit.shared_part(entitlement);
    if one.standing.keeps_headroom() {
        entitlement = above_headroom(entitlement, cost);
    }
    one.verdict = match charge(level, entitlement, cost) {
        None => {
            one.over = shortfall(level, entitlement, cost);
            Verdict::Over
        }
        Some(charged) if commit && limit.exchange_level(level, charged) != level => {
            Verdict::Contended
        }
        Some(_) => Verdict::Admits,
    };
}

/// Returns the entitlement of a limit whose grant has expired, or has just changed. If there is
/// nothing to charge, sets the answer instead.
#[inline(always)]
fn entitlement_without_grant<M: Memory>(
    limit: LimitRef<'_, M>,
    now: u64,
    one: &mut Match,
) -> Option<Entitlement> {
    let Some(grant) = limit.grant() else {
        one.verdict = Verdict::Contended;
        return None;
    };
    if one.on_expiry != OnExpiry::Floor as u8 && now >= grant.expires_ns {
        one.verdict = if one.on_expiry == OnExpiry::Open as u8 {
            Verdict::FailsOpen
        } else {
            Verdict::Closed
        };
        return None;
    }
    Some(entitlement_at(&grant, now))
}
