//! Conversion of a lease when another policy changes the units of its limit.
//!
//! A limit with changed units gets a new bucket. Without this conversion
//! every host would have its floor only until the next commit, each time a rate is halved.
//!
//! The conversion is safe, because the leader's ledger already covers it. The ledger keeps the
//! amount that a node may hold, in the new units and [rounded up](Amount::rescaled_up), until the
//! node acknowledges less or its lease ends, since the leader does not know when a node activates a
//! policy. An amount that does not fit the new units counts as larger than any budget, also in all
//! later units, so none of it is given to others. The converted lease is at most the old one,
//! rounded down, and ends at the same time. Its part of the new budget is at most its part of the
//! old budget, so hosts that have activated a lowered limit comply with it at once.
//!
//! Floors are an exception to the last rule. A lease is never below its floor; otherwise its end
//! would raise the amount that a node may spend. So the converted amount is at least the node's old
//! floor in the new units, or the new policy's floor if that is smaller. A floor may be spent
//! without a lease, and the ledger keeps it until the node acknowledges that it gave it up. Hosts
//! still comply with a lowered limit once they use its floors, since the floors of all members fit
//! any budget.

use weir_model::{Amount, Limit, Nanos, Units, UnitsPerSecond};

use crate::{
    follower::Grant,
    rules::{Mutation, Rules},
};

/// Returns the rest of a lease if only the limit's units and amounts have changed. `None` for an
/// expired lease or a floor alone.
#[must_use]
pub fn rescale_lease(
    held: &Grant,
    before: &Limit,
    after: &Limit,
    now: Nanos,
    rules: Rules,
) -> Option<Grant> {
    let is_same = before.id == after.id
        && before.cost == after.cost
        && before.promise == after.promise
        && before.overhead_bytes == after.overhead_bytes
        && before.quic == after.quic
        && before.is_leased()
        && after.is_leased();
    if !is_same || now >= held.expires || held.expires == Nanos::NEVER {
        return None;
    }
    if rules.breaks(Mutation::CarriedAsNumbers) {
        return Some(*held);
    }
    let in_new_units = |amount: Amount| amount.rescaled_down(before.scale, after.scale);
    let floor = in_new_units(held.floor).min(after.floor);
    let amount = Amount {
        rate: UnitsPerSecond(part(
            held.amount.rate.0,
            before.budget.rate.0,
            after.budget.rate.0,
        )),
        burst: Units(part(
            held.amount.burst.0,
            before.budget.burst.0,
            after.budget.burst.0,
        )),
    };
    // A small part of a lowered burst could be less than a packet, which only a written `strict` has to accept.
    let packets = Amount {
        burst: after.sufficient_burst(u32::from(!after.is_exact)),
        ..Amount::ZERO
    };
    Some(Grant {
        limit: after.id,
        amount: amount
            .max(packets)
            .min(in_new_units(held.amount))
            .max(floor),
        floor,
        expires: held.expires,
    })
}

/// Returns the lease of a hot key with unchanged units, if its floor is larger than the floor under
/// another policy. A policy with a larger `max_members` gives each member a smaller part of an
/// elastic limit's excess, and every leader reserves that part for each member, whatever the
/// voters' register says.
#[must_use]
pub fn lower_floor(held: &Grant, after: &Limit, now: Nanos) -> Option<Grant> {
    let floor = held.floor.min(after.floor);
    let is_leased = now < held.expires && held.expires != Nanos::NEVER;
    (floor != held.floor).then_some(if is_leased {
        Grant { floor, ..*held }
    } else {
        Grant::floor(held.limit, floor)
    })
}

/// Returns the part of the new budget that corresponds to `held` of the old one, rounded down.
fn part(held: u64, before: u64, after: u64) -> u64 {
    let part = u128::from(held.min(before)) * u128::from(after) / u128::from(before.max(1));
    u64::try_from(part).expect("no more than the new budget")
}
