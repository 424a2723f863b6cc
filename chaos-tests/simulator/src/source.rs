//! Sources of traffic for keyed limits.

use weir_model::{HotKey, Limit, PolicyVersion, prefix::Prefix};

use crate::{limit::SCALE, limits::Policies, oracle::Bucket, rng::Rng};

/// Distribution of a source's traffic over hosts and time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spread {
    /// All traffic goes to one host.
    OneHost,
    /// Equal traffic at every host.
    AllHosts,
    /// All traffic goes to one host, and to another one every three seconds.
    Moving,
    /// Equal traffic at every host for four seconds, then none for six.
    Pulsing,
}

/// One source of traffic for one limit.
#[derive(Clone, Debug)]
pub struct Source {
    /// The keyed limit under the first policy.
    pub limit: Limit,
    /// The key, with its identity as a hot key, which is the same under every policy.
    pub key: HotKey,
    /// Tokens a second for all hosts together.
    pub demand: f64,
    spread: Spread,
    target: usize,
    /// Level of the receiver's bucket, in tokens.
    pub(super) bucket: Bucket,
    /// Tokens that all hosts have admitted.
    pub admitted: u64,
}

/// Returns one source for each pattern and limit, with demand relative to the limit's rate.
#[must_use]
pub fn sources(limits: &[Limit]) -> Vec<Source> {
    let spreads = [
        (Spread::OneHost, 2.0),
        (Spread::AllHosts, 3.0),
        // Below a host's unleased share of a strict key.
        (Spread::AllHosts, 0.4),
        (Spread::Moving, 1.5),
        (Spread::Pulsing, 2.5),
    ];
    let limits = limits.iter().filter(|limit| limit.per.is_some());
    let all = limits.flat_map(|limit| spreads.map(|spread| (limit, spread)));
    all.zip(1..)
        .map(|((limit, (spread, parts)), number)| source(limit, spread, parts, number))
        .collect()
}

/// Returns one source that sends `parts` times the limit's rate.
#[must_use]
pub fn source(limit: &Limit, spread: Spread, parts: f64, number: u16) -> Source {
    let [high, low] = number.to_be_bytes();
    let key = Prefix::containing([198, 18, high, low].into(), 32).expect("32 bits are no more");
    Source {
        key: HotKey::new(limit, key),
        demand: parts * limit.scale.tokens_per_second(limit.budget.rate),
        limit: limit.clone(),
        spread,
        target: usize::from(number),
        bucket: Bucket::default(),
        admitted: 0,
    }
}

impl Source {
    /// Returns the keyed limit under a policy.
    pub(super) fn limit_of<'a>(&self, policies: &'a Policies, version: PolicyVersion) -> &'a Limit {
        let limit = policies.of(version).limit(self.limit.id);
        limit.expect("every policy of a run with keys has the same keyed limits")
    }

    /// Returns the rate and burst that the receiver has to accept, with the declared excess, in tokens.
    pub(super) fn promised(&self, hosts: usize) -> (f64, f64) {
        let rate = SCALE.tokens_per_second(self.limit.budget.rate);
        let burst = SCALE.tokens(self.limit.budget.burst);
        match self.limit.excess {
            Some(excess) => {
                let more = f64::from(excess.0) / 1e6;
                (rate * (1.0 + more), burst + hosts as f64)
            }
            None => (rate, burst),
        }
    }

    /// Returns the tokens a second that the source sends to a host.
    pub(super) fn demand_at(&self, host: usize, hosts: usize, tick: u64) -> f64 {
        let is_here = host == self.target % hosts;
        match self.spread {
            Spread::OneHost | Spread::Moving if is_here => self.demand,
            Spread::OneHost | Spread::Moving => 0.0,
            Spread::AllHosts => self.demand / hosts as f64,
            Spread::Pulsing if tick % 100 < 40 => self.demand / hosts as f64,
            Spread::Pulsing => 0.0,
        }
    }

    pub(crate) fn advance(&mut self, tick: u64, hosts: usize, rng: &mut Rng) {
        if self.spread == Spread::Moving && tick.is_multiple_of(30) {
            self.target = rng.index(hosts);
        }
    }
}
