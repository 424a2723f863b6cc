//! The allocation of one limit, from demands to the next proposal: targets, hysteresis, and the
//! steps that the ledger allows.

use alloc::vec::Vec;
use core::cmp::Reverse;

use weir_model::{Amount, Limit, Units, UnitsPerSecond};

use crate::{
    ledger::{Entry, Holding, LimitTotals},
    share::{ShareRequest, divide},
    usual,
};

/// The part of the budget within which a new optimum is ignored, for each node and for the sum of
/// all nodes. Moving budget costs a commit, and a difference of 0.4 % has no visible effect.
const HYSTERESIS_DIVISOR: u64 = 256;

/// Returns the difference in a rate of this limit that is ignored, in units per second.
#[must_use]
pub const fn tolerance(limit: &Limit) -> u64 {
    limit.budget.rate.0 / HYSTERESIS_DIVISOR
}

/// A member that takes part in the allocation.
#[derive(Clone, Copy, Debug)]
pub struct AllocationInput<'b> {
    /// Its weight, at least 1.
    pub weight: u32,
    /// The rate that it could use.
    pub demand: UnitsPerSecond,
    /// Its average admitted rate while the limit was calm. It counts only if the limit prefers known sources.
    pub usual: UnitsPerSecond,
    /// The floor that the roster reserves for it. No proposal has a larger one.
    pub reserved: Amount,
    /// False while it waits for its turn, since the burst lacks a packet for each member.
    pub has_turn: bool,
    /// The amounts that it may hold, from the ledger.
    pub holding: &'b Holding,
}

impl AllocationInput<'_> {
    /// Returns the limit's floor as far as it is reserved. A new policy may have raised it while the roster still has the
    /// old one.
    pub(crate) fn floor(&self, limit: &Limit) -> Amount {
        limit.floor.min(self.reserved)
    }
}

/// Returns the target of each participant for `limit`, floors included. `budget` is the amount for
/// all hosts; the amounts that absent nodes may still hold are subtracted from it.
#[must_use]
pub fn targets(
    limit: &Limit,
    budget: Amount,
    inputs: &[AllocationInput<'_>],
    totals: LimitTotals,
) -> Vec<Amount> {
    let present: Amount = inputs.iter().map(|input| input.holding.envelope).sum();
    let absent = totals.total.saturating_sub(present);
    let budget = budget.saturating_sub(absent);
    let places = places(limit, budget);
    if inputs.len() <= places && inputs.iter().all(|input| input.has_turn) {
        return divided(limit, budget, inputs, totals);
    }
    let served = served(limit, inputs, places);
    let few: Vec<AllocationInput<'_>> = served.iter().map(|index| inputs[*index]).collect();
    let mut targets = alloc::vec![Amount::ZERO; inputs.len()];
    for (index, target) in served.iter().zip(divided(limit, budget, &few, totals)) {
        targets[*index] = target;
    }
    targets
}

/// Returns the number of hosts to which a budget can give the burst for a packet. With floors it suffices for all.
pub(crate) fn places(limit: &Limit, budget: Amount) -> usize {
    let packets = budget.burst.0.checked_div(limit.smallest_burst.0);
    let packets = packets.filter(|_| limit.floor == Amount::ZERO);
    packets.map_or(usize::MAX, |packets| {
        usize::try_from(packets).unwrap_or(usize::MAX)
    })
}

/// Returns the indexes of the hosts that get a share. While absent hosts or other regions hold a part of the burst,
/// there are fewer places than turns. Hosts with traffic come first then, and among them those that have a place.
fn served(limit: &Limit, inputs: &[AllocationInput<'_>], places: usize) -> Vec<usize> {
    let mut served = Vec::from_iter((0..inputs.len()).filter(|index| inputs[*index].has_turn));
    served.sort_by_key(|index| {
        let input = &inputs[*index];
        let has_place = input.holding.latest.amount.burst >= limit.smallest_burst;
        Reverse((input.demand.0 > 0, has_place, input.demand))
    });
    served.truncate(places);
    served.sort_unstable();
    served
}

/// The burst for each host, in largest packets, below which random arrivals need more rate than their average.
const SMOOTHING_PACKETS: u64 = 8;
/// The multiple of its demand that a host then gets, if there is room.
const UNSMOOTHED_FACTOR: u64 = 16;

/// Raises the demands of a limit with a small burst, as long as half of the unused rate remains for all hosts alike.
fn allow_for_random_arrivals(limit: &Limit, budget: Amount, requests: &mut [ShareRequest]) {
    let packets = SMOOTHING_PACKETS * requests.len() as u64;
    if limit.id.is_key() || budget.burst.0 >= limit.smallest_burst.0.saturating_mul(packets) {
        return;
    }
    let wanted: u128 = requests.iter().map(|one| u128::from(one.demand)).sum();
    let most = wanted.midpoint(budget.rate.0.into());
    let raised = (wanted * u128::from(UNSMOOTHED_FACTOR)).min(most);
    if raised > wanted {
        for request in requests {
            // At most the budget, so the conversion cannot fail.
            let demand = u128::from(request.demand) * raised / wanted;
            request.demand = u64::try_from(demand).unwrap_or(request.demand);
        }
    }
}

fn divided(
    limit: &Limit,
    budget: Amount,
    inputs: &[AllocationInput<'_>],
    totals: LimitTotals,
) -> Vec<Amount> {
    let mut requests: Vec<ShareRequest> = inputs
        .iter()
        .map(|input| ShareRequest {
            weight: input.weight.max(1),
            demand: rounded_up(input.demand.0, budget.rate.0),
            floor: limit.floor.rate.0,
        })
        .collect();
    allow_for_random_arrivals(limit, budget, &mut requests);
    if limit.prefers_known {
        let usual_rates = inputs.iter().map(|input| input.usual.0);
        usual::raise_floors(budget.rate.0, &mut requests, usual_rates);
    }
    let mut rates = divide(budget.rate.0, &requests);
    round(limit, budget, &mut rates);
    let mut targets = with_bursts(limit, budget, &rates);
    if is_settled(limit, budget, inputs, &targets, totals) {
        inputs
            .iter()
            .map(|input| input.holding.latest.amount)
            .collect()
    } else {
        keep_close_shares(budget, inputs, totals, &mut targets);
        targets
    }
}

/// The number of significant bits of a share. Rounding changes it by less than 0.4 %, and it takes
/// two bytes in a message.
const SIGNIFICANT_BITS: u32 = 9;
/// The largest rounding error, relative to the budget, as a power of two.
const LARGEST_LOSS_BITS: u32 = 13;

fn insignificant_bits(amount: u64, budget: u64) -> u32 {
    let bits = (u64::BITS - amount.leading_zeros()).saturating_sub(SIGNIFICANT_BITS);
    let most = (u64::BITS - budget.leading_zeros()).saturating_sub(LARGEST_LOSS_BITS);
    bits.min(most)
}

/// Rounds a number down to a few significant bits.
fn rounded(amount: u64, budget: u64) -> u64 {
    let bits = insignificant_bits(amount, budget);
    amount >> bits << bits
}

/// Rounds a number up to a few significant bits. A share slightly below the demand would make the
/// node drop packets, and raise its demand.
fn rounded_up(demand: u64, budget: u64) -> u64 {
    let bits = insignificant_bits(demand, budget);
    let below = demand >> bits << bits;
    if below == demand {
        demand
    } else {
        below.saturating_add(1 << bits)
    }
}

/// The largest part of a share by which it may grow to take up the total rounding loss.
const ROUNDING_DIVISOR: u64 = 16;

/// Rounds all shares, but none below its floor.
fn round(limit: &Limit, budget: Amount, rates: &mut [u64]) {
    let (budget, floor) = (budget.rate.0, limit.floor.rate.0);
    let mut lost = 0;
    for rate in &mut *rates {
        let short = rounded(*rate, budget).max(floor.min(*rate));
        lost += *rate - short;
        *rate = short;
    }
    if let Some(largest) = rates.iter_mut().max() {
        let more = lost.min(*largest / ROUNDING_DIVISOR);
        *largest = rounded(*largest + more, budget).max(*largest);
    }
}

/// Keeps shares that differ from their target by no more than the rounding, so that messages stay
/// small when only a few shares move. The next step gives the others no more than what is free. If
/// the sum of the kept shares exceeds the budget, because a node joins or the limit was lowered, no
/// share above its target is kept, however small the difference: nothing else would correct it.
fn keep_close_shares(
    budget: Amount,
    inputs: &[AllocationInput<'_>],
    totals: LimitTotals,
    targets: &mut [Amount],
) {
    let is_close =
        |one: u64, other: u64| one.abs_diff(other) <= one.max(other) >> (SIGNIFICANT_BITS - 1);
    let held_if_close = |input: &AllocationInput<'_>, target: &Amount| {
        let held = input.holding.latest.amount;
        let is_close =
            is_close(held.rate.0, target.rate.0) && is_close(held.burst.0, target.burst.0);
        is_close.then_some(held)
    };
    let kept: Amount = inputs
        .iter()
        .zip(&*targets)
        .map(|(input, target)| held_if_close(input, target).unwrap_or(*target))
        .sum();
    let has_room = kept.fits(budget) && !totals.is_over_budget;
    for (input, target) in inputs.iter().zip(targets) {
        let held = held_if_close(input, target);
        if let Some(held) = held.filter(|held| has_room || held.fits(*target)) {
            *target = held;
        }
    }
}

/// Returns the rates with their bursts: the [least burst](least_burst) or that of the floor for each
/// member, and the rest in proportion to the rates.
fn with_bursts(limit: &Limit, budget: Amount, rates: &[u64]) -> Vec<Amount> {
    let base = limit
        .floor
        .burst
        .0
        .max(least_burst(limit, budget, rates.len()).0);
    let bases = base.saturating_mul(rates.len() as u64);
    let rest = u128::from(budget.burst.0.saturating_sub(bases));
    let total: u128 = rates.iter().copied().map(u128::from).sum();
    // A single division for all rates. A rate is at most the total, so no product exceeds the
    // shifted rest, and the shift limits the rounding loss to one unit.
    let shift = rest.leading_zeros().saturating_sub(1);
    let per_unit = (rest << shift).checked_div(total).unwrap_or(0);
    rates
        .iter()
        .map(|rate| {
            let part = (per_unit * u128::from(*rate)) >> shift;
            // A part of a u64, so the conversion cannot fail.
            let part = u64::try_from(part).unwrap_or(0);
            let burst = rounded(base + part, budget.burst.0).max(base);
            Amount {
                rate: UnitsPerSecond(*rate),
                burst: Units(burst),
            }
        })
        .collect()
}

/// The seconds of the rate up to which a burst follows the traffic. A host loses the tokens of the burst that it gives
/// up, and the rest of a larger one would take too long to fill elsewhere.
const MOVING_BURST_SECONDS: u64 = 10;

/// Returns the burst that each host gets however small its share. Without a packet, a small rate could never be used. A
/// hot key arrives at few hosts, so the others get no more than that.
fn least_burst(limit: &Limit, budget: Amount, hosts: usize) -> Units {
    let packet = limit.smallest_burst.0;
    if limit.id.is_key() {
        return limit.smallest_burst;
    }
    let of_each = |burst: u64| burst / hosts.max(1) as u64;
    let packets = of_each(budget.burst.0).checked_div(packet).unwrap_or(1);
    let moving = limit.budget.rate.0.saturating_mul(MOVING_BURST_SECONDS);
    let least = (packet * packets.clamp(1, Limit::PACKETS_OF_MEMBER))
        .max(of_each(budget.burst.0.saturating_sub(moving)));
    match limit.prefers_known {
        true => Units(least.max(usual::least_burst(limit, budget, hosts))),
        false => Units(least),
    }
}

/// Returns true if the latest proposal is as good as the new targets.
fn is_settled(
    limit: &Limit,
    budget: Amount,
    inputs: &[AllocationInput<'_>],
    targets: &[Amount],
    totals: LimitTotals,
) -> bool {
    if totals.is_over_budget {
        return false;
    }
    let tolerance = tolerance(limit);
    let least_burst = least_burst(limit, budget, inputs.len());
    // Many small differences count as much as a large one.
    let mut moved = 0_u64;
    // If the budget was lowered or has to make room for a new member, it may be less than the sum
    // of what is held.
    let mut all_held = Amount::ZERO;
    for (input, target) in inputs.iter().zip(targets) {
        let held = input.holding.latest.amount;
        let is_close = held.rate.0.abs_diff(target.rate.0) <= tolerance
            && (held.burst >= least_burst || held.burst >= target.burst);
        moved = moved.saturating_add(target.rate.0.saturating_sub(held.rate.0));
        all_held = all_held.saturating_add(held);
        if !is_close || moved > tolerance {
            return false;
        }
    }
    all_held.fits(budget)
}

/// The capacity of a bucket. There may be more to divide: the excess of a hot key is added to a
/// budget that may already use the full range of its units.
const MAX_BUCKET: Amount = Amount {
    rate: UnitsPerSecond::MAX,
    burst: Units::MAX,
};

/// Returns the next step toward `targets` that the ledger allows now: it shrinks holdings above
/// their target, and grows the others into the free budget. If `Σ envelopes ≤ budget` holds before,
/// it holds afterwards.
pub fn step<'a>(
    limit: &'a Limit,
    inputs: &'a [AllocationInput<'a>],
    targets: &'a [Amount],
    totals: LimitTotals,
) -> impl Iterator<Item = Entry> + 'a {
    let mut free = totals.free;
    inputs.iter().zip(targets).map(move |(input, target)| {
        let before = input.holding.envelope;
        // A node may grow up to its own envelope without using free budget.
        let reachable = before.saturating_add(free);
        let floor = input.floor(limit);
        let floor = if floor.fits(reachable) {
            floor
        } else {
            floor.min(input.holding.floor)
        };
        let amount = usable(limit, target.min(reachable).min(MAX_BUCKET), floor);
        free = free.saturating_sub(amount.max(floor).saturating_sub(before));
        Entry { amount, floor }
    })
}

/// Replaces an amount whose burst is too small for a packet by the floor, since its rate could not
/// be used.
fn usable(limit: &Limit, amount: Amount, floor: Amount) -> Amount {
    if amount.burst < limit.smallest_burst {
        floor
    } else {
        amount
    }
}
