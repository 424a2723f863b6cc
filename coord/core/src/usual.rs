//! The parts of a budget that are kept for each host's usual traffic, if a limit prefers known sources.
//!
//! A max-min division gives flooded hosts as much as a host with many clients. So the usual rate of each host is
//! served first, and only the rest is divided by demand.

use alloc::vec::Vec;

use weir_model::{Amount, Limit};

use crate::share::{ShareRequest, divide};

/// A host may claim its usual rate and this part of it again, since traffic varies around its average.
const MARGIN_DIVISOR: u64 = 2;
/// The burst of a host, in largest packets, whose half absorbs the bursts of known sources at any rate.
const SUFFICIENT_PACKETS: u64 = 20;

/// Raises the floor of each request to the smaller of its demand and 1.5 times its usual rate. If the floors fit
/// the budget before, they fit afterwards, whatever the usual rates are.
///
/// The margins shrink first, all in proportion. If the usual rates alone exceed the budget, they are divided
/// max-min. So a host that overstates its rate leaves each other host its usual rate, or its part by weight.
pub(crate) fn raise_floors(
    budget: u64,
    requests: &mut [ShareRequest],
    usual: impl Iterator<Item = u64>,
) {
    let mut margins = Vec::with_capacity(requests.len());
    let mut claims = Vec::with_capacity(requests.len());
    for (request, usual) in requests.iter().zip(usual) {
        let claimed = |rate: u64| rate.min(request.demand).min(budget).max(request.floor);
        let demand = claimed(usual);
        margins.push(claimed(usual.saturating_add(usual / MARGIN_DIVISOR)) - demand);
        claims.push(ShareRequest { demand, ..*request });
    }
    let claimed: u128 = claims.iter().map(|claim| u128::from(claim.demand)).sum();
    let Some(room) = u128::from(budget).checked_sub(claimed) else {
        for (request, share) in requests.iter_mut().zip(divide(budget, &claims)) {
            request.floor = share;
        }
        return;
    };
    let wanted: u128 = margins.iter().copied().map(u128::from).sum();
    for ((request, claim), margin) in requests.iter_mut().zip(claims).zip(margins) {
        let margin = match wanted > room {
            // Less than the margin, so the conversion cannot fail.
            true => u64::try_from(u128::from(margin) * room / wanted).unwrap_or(0),
            false => margin,
        };
        request.floor = claim.demand + margin;
    }
}

/// Returns the burst that each host gets whatever its share. In proportion to a small share, the headroom would
/// hold no packet. At most half of the burst is divided evenly for this.
pub(crate) fn least_burst(limit: &Limit, budget: Amount, hosts: usize) -> u64 {
    let even = budget.burst.0 / 2 / hosts.max(1) as u64;
    even.min(limit.smallest_burst.0.saturating_mul(SUFFICIENT_PACKETS))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn number() -> impl Strategy<Value = u64> {
        prop_oneof![0_u64..1 << 38, 0_u64..1 << 41, any::<u64>(), Just(u64::MAX)]
    }

    proptest! {
        /// Guarantees 1 and 3.
        #[test]
        fn any_usual_rates_fit_the_budget_and_leave_each_host_its_own(
            hosts in proptest::collection::vec((1_u32..100, number(), number()), 1..12),
            floor in 0_u64..1 << 32,
            budget in (1_u64 << 36)..(1 << 40),
        ) {
            let request = |&(weight, demand, _): &(u32, u64, u64)| ShareRequest { weight, demand, floor };
            let mut requests: Vec<ShareRequest> = hosts.iter().map(request).collect();
            raise_floors(budget, &mut requests, hosts.iter().map(|(.., usual)| *usual));
            let shares = divide(budget, &requests);

            let weights: u64 = hosts.iter().map(|(weight, ..)| u64::from(*weight)).sum();
            let total: u64 = shares.iter().sum();
            prop_assert!(total <= budget && budget - total <= 2 * weights, "{total}");
            let above_floors = budget - floor * hosts.len() as u64;
            for ((weight, demand, usual), share) in hosts.into_iter().zip(shares) {
                let by_weight = above_floors / weights * u64::from(weight);
                prop_assert!(share >= floor);
                prop_assert!(share + weights >= usual.min(demand).min(by_weight), "{share}");
            }
        }
    }
}
