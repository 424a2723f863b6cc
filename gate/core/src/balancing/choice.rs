//! The power of two choices, by fewest requests in flight.

use core::time::Duration;

use super::health::{Health, Standing};

/// Draws two different endpoints by their weights, and returns the one with less load for its
/// weight. `except` is an endpoint that the request has tried.
pub fn choose<'a, E: AsRef<Health>>(
    endpoints: &'a [E],
    except: Option<&Health>,
    now: Duration,
    random: u64,
) -> Option<&'a E> {
    let is_same = |a: &Health, b: Option<&Health>| b.is_some_and(|b| core::ptr::eq(a, b));
    let draw = |standing, first: Option<&Health>, random: u64| {
        let weighted = endpoints.iter().filter_map(|endpoint| {
            let health = endpoint.as_ref();
            let is_other = !is_same(health, except) && !is_same(health, first);
            (is_other && health.standing(now) == standing).then(|| (endpoint, health.weight(now)))
        });
        let total: u64 = weighted.clone().map(|(_, weight)| weight).sum();
        let (point, mut sum) = (((random & 0xffff_ffff) * total) >> 32, 0);
        weighted.into_iter().find(|(_, weight)| {
            sum += weight;
            sum > point
        })
    };
    [Standing::Healthy, Standing::Ejected]
        .into_iter()
        .find_map(|standing| {
            let (first, first_weight) = draw(standing, None, random)?;
            let load = |endpoint: &E| u64::from(endpoint.as_ref().in_flight());
            let second = draw(standing, Some(first.as_ref()), random >> 32)
                .filter(|(second, weight)| load(second) * first_weight < load(first) * weight);
            Some(second.map_or(first, |(second, _)| second))
        })
}
