//! The choice among the endpoints of the best standing: by their load, or by a hash of the client.

use core::{ptr, time::Duration};

use super::{
    health::{EndpointHealth, Health},
    rendezvous::Score,
};

/// An endpoint as the balancer sees it.
pub trait Candidate: AsRef<Health> {
    /// Returns its share of the requests in relation to the other endpoints; at least 1.
    fn weight(&self) -> u16;

    /// Returns a hash of its address that is equal on all gates.
    fn hash(&self) -> u64;
}

/// The endpoints among which one attempt of a request chooses.
#[derive(Debug)]
pub struct Choice<'a, E> {
    /// All endpoints of the service.
    pub endpoints: &'a [E],
    /// An endpoint that the request has tried.
    pub except: Option<&'a Health>,
    /// True if all endpoints get requests while all of them are down.
    pub fails_open: bool,
    /// The time.
    pub now: Duration,
}

impl<'a, E: Candidate> Choice<'a, E> {
    /// Draws two different endpoints, and returns the one with fewer requests in flight: the power of two
    /// choices. The second has the weight of the first, or an idle canary would win most comparisons.
    #[must_use]
    pub fn by_load(&self, random: u64) -> Option<&'a E> {
        self.in_best_standing(|standing| self.less_loaded(self.with(standing), random))
    }

    /// Like [`Self::by_load`], among the endpoints that have room. If none of the best standing has, it returns `None`.
    #[must_use]
    pub fn by_load_among(
        &self,
        has_room: impl Fn(&E) -> bool + Clone,
        random: u64,
    ) -> Option<&'a E> {
        let best = self.in_best_standing(|standing| self.with(standing).next())?;
        let peers = self.with(best.as_ref().standing(self.now));
        self.less_loaded(peers.filter(move |endpoint| has_room(endpoint)), random)
    }

    fn less_loaded(
        &self,
        among: impl Iterator<Item = &'a E> + Clone,
        random: u64,
    ) -> Option<&'a E> {
        let (first, first_weight) = self.draw(among.clone(), random as u32)?;
        let is_peer = |other: &&E| !ptr::eq(*other, first) && other.weight() == first.weight();
        let load = |endpoint: &E| u64::from(endpoint.as_ref().in_flight());
        let second = self
            .draw(among.filter(is_peer), (random >> 32) as u32)
            .filter(|(second, weight)| load(second) * first_weight < load(first) * weight);
        Some(second.map_or(first, |(second, _)| second))
    }

    /// Returns the endpoint for the hash of a client. Load and slow start differ between gates, so they do
    /// not count.
    #[must_use]
    pub fn by_client(&self, client: u64) -> Option<&'a E> {
        let score = |endpoint: &&E| Score::new(client, endpoint.hash(), endpoint.weight());
        self.in_best_standing(|standing| self.with(standing).max_by_key(score))
    }

    fn in_best_standing(&self, choose: impl Fn(EndpointHealth) -> Option<&'a E>) -> Option<&'a E> {
        let is_down = |endpoint: &E| endpoint.as_ref().standing(self.now) == EndpointHealth::Down;
        let is_open = || self.fails_open && self.endpoints.iter().all(is_down);
        [
            EndpointHealth::Healthy,
            EndpointHealth::Ejected,
            EndpointHealth::Down,
        ]
        .into_iter()
        .filter(|standing| *standing != EndpointHealth::Down || is_open())
        .find_map(choose)
    }

    /// Returns the endpoints with a standing that the request has not tried.
    fn with(&self, standing: EndpointHealth) -> impl Iterator<Item = &'a E> + Clone {
        self.endpoints.iter().filter(move |endpoint| {
            let health = endpoint.as_ref();
            let is_tried = self.except.is_some_and(|tried| ptr::eq(health, tried));
            !is_tried && health.standing(self.now) == standing
        })
    }

    /// Draws an endpoint by the weights in force, and returns it with its own.
    fn draw(
        &self,
        among: impl Iterator<Item = &'a E> + Clone,
        random: u32,
    ) -> Option<(&'a E, u64)> {
        let mut weighted = among.map(|endpoint| {
            let percent = endpoint.as_ref().weight_percent(self.now);
            (endpoint, u64::from(endpoint.weight()) * percent)
        });
        let total: u64 = weighted.clone().map(|(_, weight)| weight).sum();
        let point = ((u128::from(random) * u128::from(total)) >> u32::BITS) as u64;
        let mut sum = 0;
        weighted.find(|(_, weight)| {
            sum += weight;
            sum > point
        })
    }
}
