//! A limit of the policy: its keys, and the charge of a request.

use std::{
    fmt::Write as _,
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};

use weir_model::requests::{Allowance, Per, RequestLimit, Window};

use super::{cost::Tariff, figures::Counters, identity::Identity, shared::Admission};
use crate::{
    counting::{Charge, Counting, Limit},
    experiments::{Condition, Scope},
};

/// The bits of an IPv6 address that stand for one client.
const IPV6_CLIENT_MASK: u128 = u128::MAX << 64;
/// The first value in the keys of these limits. No domain of the rate limit service is empty, so the
/// two share no counter.
const KEY_SPACE: &str = "";

/// A limit with its figures.
pub(super) struct Rule {
    pub(super) name: Arc<str>,
    pub(super) limit: RequestLimit,
    /// Present if the cost comes from the response.
    pub(super) tariff: Option<Arc<Tariff>>,
    pub(super) counters: Arc<Counters>,
    /// The arms of experiments in which it applies.
    pub(super) condition: Condition,
    /// The name in the keys of its counters.
    key_name: String,
}

/// A limit on one route.
pub(super) struct RouteRule {
    pub(super) rule: Arc<Rule>,
    /// The amount that a request takes before it is forwarded.
    pub(super) hits: u32,
}

/// The values of a request that select its counters.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) address: IpAddr,
    pub(super) identity: Option<&'a Identity>,
    pub(super) plan: Option<&'a str>,
    pub(super) route: &'a str,
}

impl Subject<'_> {
    /// Returns the values of `per`, joined by commas. Only a customer's name can contain a comma, so
    /// different values give different texts.
    pub(super) fn key(self, per: &[Per]) -> String {
        let mut key = String::new();
        for part in per {
            if !key.is_empty() {
                key.push(',');
            }
            match (part, self.identity) {
                (Per::Route, _) => key.push_str(self.route),
                (Per::Customer, Some(identity)) => {
                    key.extend([&identity.auth, "/", &identity.customer])
                }
                (Per::Customer | Per::Address, _) => push_address(&mut key, self.address),
            }
        }
        key
    }
}

impl Rule {
    pub(super) fn new(admission: &Admission, limit: &RequestLimit, scope: &Scope) -> Self {
        let name = limit.name.as_str().into();
        Self {
            counters: admission.counters(&name),
            name,
            tariff: Tariff::new(limit),
            limit: limit.clone(),
            condition: scope.condition,
            key_name: scope.counters.as_ref().unwrap_or(&limit.name).clone(),
        }
    }

    /// Returns the numbers for a request; `None` if its plan is unlimited.
    pub(super) fn allowance(&self, subject: Subject<'_>) -> Option<Allowance> {
        self.limit.allowance_for(subject.plan)
    }

    /// Returns a charge that may be held for `wait`, but not beyond `time_left`.
    pub(super) fn charge(
        &self,
        counting: &Counting,
        key: &str,
        allowance: Allowance,
        hits: u32,
        time_left: Duration,
    ) -> Charge {
        let key = counting.key(&self.name, [KEY_SPACE, &self.key_name, key]);
        let wait = self.limit.wait.unwrap_or_default();
        Charge {
            is_strict: self.limit.is_strict,
            overdraft: tokens_within(allowance, wait.min(time_left)),
            max_overdraft: tokens_within(allowance, wait),
            ..Charge::new(key, numbers(allowance), hits.into())
        }
    }
}

/// Appends the part of a key that stands for an address.
pub(super) fn push_address(key: &mut String, address: IpAddr) {
    let _ = match client_network(address) {
        IpAddr::V4(address) => write!(key, "{address}"),
        IpAddr::V6(network) => write!(key, "{network}/64"),
    };
}

/// Returns an IPv4 address, or the first address of an IPv6 client's network.
pub(crate) fn client_network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & IPV6_CLIENT_MASK).into(),
        address => address,
    }
}

/// Returns the number of whole tokens that return to a bucket in this time.
fn tokens_within(allowance: Allowance, time: Duration) -> u32 {
    let Allowance::Rate {
        seconds, tokens, ..
    } = allowance
    else {
        return 0;
    };
    let period = Duration::from_secs(seconds.get());
    let returned = time.as_nanos() * u128::from(tokens.get()) / period.as_nanos();
    returned.try_into().unwrap_or(u32::MAX)
}

const fn numbers(allowance: Allowance) -> Limit {
    match allowance {
        Allowance::Rate {
            seconds,
            tokens,
            burst,
        } => Limit::Bucket {
            seconds,
            tokens,
            burst,
        },
        Allowance::Quota { window, quota } => Limit::Quota {
            seconds: match window {
                Window::Seconds(seconds) => seconds,
                Window::CalendarMonth => Limit::CALENDAR_MONTH,
            },
            quota,
        },
        Allowance::Concurrent { slots } => Limit::Slots { slots },
    }
}
