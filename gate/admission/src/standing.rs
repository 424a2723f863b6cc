//! The headers that tell a client the state of its limits.

use std::{cmp::Reverse, time::Duration};

use http::{HeaderName, HeaderValue};
use weir_fields::text::Append as _;
use weir_model::requests::{Allowance, Window};

const RATE_LIMIT: HeaderName = HeaderName::from_static("ratelimit");
const RATE_LIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");
/// The names of the [`standard_headers`], in their order.
pub(crate) const STANDARD_HEADERS: [HeaderName; 2] = [RATE_LIMIT, RATE_LIMIT_POLICY];
const X_RATELIMIT_LIMIT: HeaderName = HeaderName::from_static("x-ratelimit-limit");
const X_RATELIMIT_REMAINING: HeaderName = HeaderName::from_static("x-ratelimit-remaining");
const X_RATELIMIT_RESET: HeaderName = HeaderName::from_static("x-ratelimit-reset");

/// The state of one counter after a decision.
pub(crate) struct CounterState<'a> {
    /// The limit's name, which needs no escaping.
    pub(crate) limit: &'a str,
    pub(crate) allowance: Allowance,
    /// The tokens against which `count` stands. For a worldwide limit they are this region's part, and what the others
    /// can give.
    pub(crate) part: u32,
    /// True if the limit counts the tokens of responses instead of requests.
    pub(crate) is_in_tokens: bool,
    pub(crate) refuses: bool,
    /// False for `advertise = false`.
    pub(crate) is_advertised: bool,
    pub(crate) count: u64,
    pub(crate) reset: Duration,
}

impl CounterState<'_> {
    const fn is_shown(&self) -> bool {
        self.is_advertised || self.refuses
    }

    pub(crate) fn remaining(&self) -> u64 {
        u64::from(self.part).saturating_sub(self.count)
    }
}

/// Returns the `X-RateLimit` headers, which have room for one counter: the one that refuses for longest, or else
/// the one with the least left.
pub(crate) fn x_ratelimit_headers<'a>(
    standings: impl Iterator<Item = CounterState<'a>>,
) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
    let tightest = standings
        .filter(CounterState::is_shown)
        .min_by_key(|one| ((!one.refuses).then(|| one.remaining()), Reverse(one.reset)));
    tightest.into_iter().flat_map(|one| {
        [
            (X_RATELIMIT_LIMIT, one.allowance.capacity().into()),
            (X_RATELIMIT_REMAINING, one.remaining().into()),
            (X_RATELIMIT_RESET, whole_seconds(one.reset).into()),
        ]
    })
}

/// Returns `RateLimit` and `RateLimit-Policy` with an item for each counter, or none without counters.
pub(crate) fn standard_headers<'a>(
    standings: impl Iterator<Item = CounterState<'a>>,
) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
    const EXPECTED_BYTES: usize = 96;
    let [mut states, mut policies] = [EXPECTED_BYTES; 2].map(String::with_capacity);
    for standing in standings.filter(CounterState::is_shown) {
        let CounterState {
            limit,
            allowance,
            reset,
            ..
        } = standing;
        for list in [&mut states, &mut policies] {
            if !list.is_empty() {
                list.push_str(", ");
            }
            list.text("\"").text(limit);
        }
        states.text("\";r=").number(standing.remaining());
        policies.text("\";q=").number(allowance.capacity());
        if let Some(seconds) = window_seconds(allowance) {
            policies.text(";w=").number(seconds);
        }
        if matches!(allowance, Allowance::Concurrent { .. }) {
            policies.push_str(";qu=\"concurrent-requests\"");
        } else {
            states.text(";t=").number(whole_seconds(reset));
            if standing.is_in_tokens {
                policies.push_str(";qu=\"tokens\"");
            }
        }
    }
    [(RATE_LIMIT, states), (RATE_LIMIT_POLICY, policies)]
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .filter_map(|(name, value)| Some((name, value.try_into().ok()?)))
}

/// Returns a time in seconds, rounded up.
pub fn whole_seconds(time: Duration) -> u64 {
    time.as_secs() + u64::from(time.subsec_nanos() > 0)
}

/// Returns the time in which the whole capacity returns, if it is fixed.
pub(crate) fn window_seconds(allowance: Allowance) -> Option<u64> {
    match allowance {
        Allowance::Rate {
            seconds,
            tokens,
            burst,
        } => Some(
            seconds
                .get()
                .saturating_mul(burst.into())
                .div_ceil(tokens.get().into()),
        ),
        Allowance::Quota {
            window: Window::Seconds(seconds),
            ..
        } => Some(seconds.get()),
        Allowance::Quota { .. } | Allowance::Concurrent { .. } => None,
    }
}
