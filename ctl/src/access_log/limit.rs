//! The counters and results of one limit during a replay.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use weir_language::calendar::Calendar;
use weir_model::requests::{RequestFacts as _, RequestLimit, Route};

use super::{
    counter::{Counter, Demand},
    gap::Gap,
    outcome::{KeyOutcome, LimitOutcome, NotEvaluated},
    request::{Request, Response},
};
use crate::log_time::Time;

/// Number of keys that are listed for each limit.
const LISTED_KEYS: usize = 10;

pub(super) struct ReplayedLimit<'r> {
    pub(super) declared: &'r RequestLimit,
    calendar: Calendar,
    pub(super) limited_in_log: u64,
    keys: HashMap<String, KeyState>,
    /// The number of requests with each gap. Gaps come from the file, which bounds their number.
    gaps: BTreeMap<Gap, u64>,
}

#[derive(Default)]
struct KeyState {
    counter: Counter,
    /// The buckets of the holders of minimums.
    holders: HashMap<String, Counter>,
    /// The time since the epoch at which the block of `block_for` ends.
    blocked_until: Duration,
    requests: u64,
    limited: u64,
}

impl KeyState {
    /// Returns true if the key is not blocked and its counter has room. A refusal by the counter begins a block.
    fn admits(&mut self, demand: Demand, block_for: Option<Duration>) -> bool {
        let now = demand.at.since_epoch;
        if now < self.blocked_until {
            return false;
        }
        let is_within = self.counter.admits(demand);
        // A request that is too large even for an unused counter begins none.
        if let Some(time) = block_for.filter(|_| !is_within && Counter::default().admits(demand)) {
            self.blocked_until = now.saturating_add(time);
        }
        is_within
    }
}

/// A limit's decision about a request that is not charged yet.
pub(super) struct Decision {
    pub(super) is_within: bool,
    pub(super) is_new_key: bool,
    key: String,
    demand: Demand,
    /// The holder with the demand on its bucket, if the request is within its minimum.
    holder: Option<(String, Demand)>,
}

impl<'r> ReplayedLimit<'r> {
    pub(super) fn new(declared: &'r RequestLimit) -> Self {
        Self {
            declared,
            calendar: Calendar::of(declared),
            limited_in_log: 0,
            keys: HashMap::new(),
            gaps: BTreeMap::new(),
        }
    }

    /// Returns `None` if the limit leaves the request out, or if the log does not tell its counter.
    pub(super) fn decide(&mut self, request: &Request<'_>, now: Time) -> Option<Decision> {
        let limit = Some(self.declared).filter(|limit| !limit.reads_body())?;
        let allowance = limit.allowance_for(request.plan())?;
        let (key, holder) = self.known(request.keys(limit)).flatten()?;
        let timeout = request
            .route
            .map_or(Route::UNROUTED_TIMEOUT, |route| route.timeout);
        let mut demand = Demand {
            headroom: 0,
            allowance,
            hits: request.route.map_or(1, |route| limit.hits(route)).into(),
            wait: limit.wait.unwrap_or_default().min(timeout),
            at: now,
            local_window: (allowance.period())
                .and_then(|window| {
                    self.calendar
                        .boundaries(window, None, now.since_epoch.as_secs())
                })
                .map(|[start, ..]| start),
            duration: request.entry.duration,
        };
        let state = self.keys.entry(key.clone()).or_default();
        let own = limit
            .minimum
            .as_ref()
            .and_then(|minimum| minimum.part_for(request.plan()).of(allowance));
        let holders_before = state.holders.len();
        let holder = holder
            .zip(own.map(|allowance| Demand {
                allowance,
                ..demand
            }))
            .filter(|(holder, own)| {
                state
                    .holders
                    .entry(holder.clone())
                    .or_default()
                    .admits(*own)
            });
        if holder.is_none() {
            demand.headroom = limit.headroom(allowance);
        }
        let is_within = state.admits(demand, limit.block_for);
        state.requests += 1;
        state.limited += u64::from(!is_within);
        Some(Decision {
            is_within,
            is_new_key: state.requests == 1 || state.holders.len() > holders_before,
            holder,
            key,
            demand,
        })
    }

    /// Charges the final cost of a request that is within the limit.
    pub(super) fn charge(&mut self, decision: Decision, request: &Request<'_>, response: Response) {
        let Decision {
            key,
            demand,
            holder,
            ..
        } = decision;
        let cost = self.known(request.cost(self.declared, demand.hits, response));
        let cost = cost.unwrap_or(demand.hits);
        let state = self.keys.entry(key).or_default();
        state.counter.take(demand, cost);
        if let Some((holder, own)) = holder {
            state.holders.entry(holder).or_default().take(own, cost);
        }
    }

    /// Returns a fact, or counts its gap.
    fn known<T>(&mut self, fact: Result<T, Gap>) -> Option<T> {
        fact.map_err(|gap| *self.gaps.entry(gap).or_default() += 1)
            .ok()
    }

    pub(super) fn not_evaluated(&self) -> impl Iterator<Item = NotEvaluated> {
        self.gaps.iter().map(|(gap, &requests)| NotEvaluated {
            limit: self.declared.name.clone(),
            requests,
            reason: gap.reason(),
            message: gap.to_string(),
        })
    }

    pub(super) fn finish(self) -> LimitOutcome {
        let requests = self.keys.values().map(|state| state.requests).sum();
        let limited = self.keys.into_iter().filter(|(_, state)| state.limited > 0);
        let mut keys: Vec<_> = limited
            .map(|(key, state)| KeyOutcome {
                key,
                requests: state.requests,
                limited: state.limited,
            })
            .collect();
        keys.sort_by(|one, other| (other.limited, &one.key).cmp(&(one.limited, &other.key)));
        LimitOutcome {
            name: self.declared.name.clone(),
            is_shadow: self.declared.is_shadow,
            requests,
            limited: keys.iter().map(|key| key.limited).sum(),
            limited_in_log: self.limited_in_log,
            limited_keys: keys.len(),
            keys: keys.into_iter().take(LISTED_KEYS).collect(),
        }
    }
}
