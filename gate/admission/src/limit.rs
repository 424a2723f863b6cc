//! A limit of the policy: the charge of a request, and its refusal.

use std::{net::IpAddr, sync::Arc, time::Duration};

use http::{StatusCode, header::RETRY_AFTER};
use weir_counting::{Charge, Counting, Key, Limit, Outcome, Region, Verdict};
use weir_gate_core::{Boundaries, Family, Sharing};
use weir_gate_experiments::{Condition, Scope};
use weir_language::calendar::Calendar;
use weir_model::requests::{Allowance, Per, PrefixLengths, RequestLimit, Terms, Window};

use crate::{
    cost::Tariff,
    crowd::Crowd,
    figures::Counters,
    reason::Reason,
    refusal::{Refusal, RefusalContent},
    requester::Requester,
    shared::Admission,
    standing::{CounterState, whole_seconds},
    subject::Subject,
};

/// The first value in the keys of these limits. No domain of the rate limit service is empty, so the
/// two share no counter.
pub const KEY_SPACE: &str = "";
/// The end of a worldwide limit's name in its keys, so that a changed `scope` has new counters outside a world too.
const WORLDWIDE_SUFFIX: &str = " worldwide";

/// A limit with its figures.
pub(crate) struct Rule {
    pub(crate) name: Arc<str>,
    pub(crate) limit: RequestLimit,
    /// Present if the cost comes from the response.
    pub(crate) tariff: Option<Arc<Tariff>>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) crowd: Arc<Crowd>,
    /// The arms of experiments in which it applies.
    pub(crate) condition: Condition,
    /// True if it has minimums or blocks.
    pub(crate) has_companions: bool,
    calendar: Calendar,
    /// The name in the keys of its counters.
    key_name: String,
    /// The name under which the counters of its holders have their bound of keys.
    holders_name: String,
    /// The number of limits that divide the room for shared counters.
    sharing_limits: usize,
}

/// A limit on one route.
pub(crate) struct RouteRule {
    pub(crate) rule: Arc<Rule>,
    /// The amount that a request takes before it is forwarded.
    pub(crate) hits: u32,
}

impl Rule {
    pub(crate) fn new(
        admission: &Admission,
        limit: &RequestLimit,
        scope: &Scope,
        sharing_limits: usize,
    ) -> Self {
        let name = limit.name.as_str().into();
        let counters = admission.counters(&name);
        counters.set_kind(limit);
        let mut key_name = scope.counters.as_ref().unwrap_or(&limit.name).clone();
        key_name.extend(limit.is_worldwide.then_some(WORLDWIDE_SUFFIX));
        Self {
            counters,
            holders_name: format!("{name}.minimum"),
            crowd: admission.crowd(&name),
            name,
            tariff: Tariff::new(limit),
            calendar: Calendar::of(limit),
            limit: limit.clone(),
            condition: scope.condition,
            has_companions: limit.minimum.is_some() || limit.block_for.is_some(),
            key_name,
            sharing_limits,
        }
    }

    /// Returns the numbers for a request; `None` if they are unlimited.
    pub(crate) fn allowance(&self, subject: &Subject<'_>) -> Option<Allowance> {
        subject.terms.allowance(&self.limit, subject.plan)
    }

    /// Returns true while a strict limit in shadow mode counts nothing, since it would make the whole step unavailable.
    pub(crate) fn is_suspended(&self, counting: &Counting) -> bool {
        self.limit.is_shadow && self.limit.is_strict && !counting.is_ready()
    }

    /// Returns the counter that a network shares. These counters have room beside the limit's own, and
    /// keys are hashed onto a fixed number of them, so that they leave room for other limits.
    pub(crate) fn shared_counter(&self, counting: &Counting, key: &str, own: &Charge) -> Key {
        let slots = counting.room(own).shared_counters(self.sharing_limits);
        let slot = |fingerprint: u64| (fingerprint % slots as u64).to_string();
        let (name, key) = (format!("{}/shared", self.name), key.as_bytes());
        match self.region(counting) {
            Some(region) => region.key(
                &name,
                [KEY_SPACE, &self.key_name, &slot(region.fingerprint(key))],
            ),
            None => counting.key(
                &name,
                [KEY_SPACE, &self.key_name, &slot(counting.fingerprint(key))],
            ),
        }
    }

    /// Returns a charge for that counter. A region has another part of it than of the client's own.
    pub(crate) fn shared_charge(
        &self,
        counting: &Counting,
        key: &str,
        allowance: Allowance,
        own: Charge,
    ) -> Charge {
        let key = self.shared_counter(counting, key, &own);
        let mut charge = Charge { key, ..own };
        let Some(region) = self.region(counting) else {
            return charge;
        };
        match &mut charge.limit {
            Limit::Quota { quota, .. } => *quota = allowance.capacity(),
            rate => *rate = numbers(allowance),
        }
        charge.apportioned(Some(region.portion()), counting.unix_time())
    }

    /// Returns the numbers and the charge of a client's own bucket within the limit's `allowance`; `None` if it has no
    /// minimum.
    pub(crate) fn holder_charge(
        &self,
        requester: &impl Requester,
        allowance: Allowance,
        hits: i64,
    ) -> Option<(Allowance, Charge)> {
        let own = self
            .limit
            .minimum
            .as_ref()?
            .part_for(requester.plan())
            .of(allowance)?;
        let values = [
            KEY_SPACE,
            &self.key_name,
            &requester.key(&self.limit),
            &requester.holder_key(&self.limit)?,
        ];
        let key = requester.counting().key(&self.holders_name, values);
        Some((own, Charge::new(key, numbers(own), hits)))
    }

    /// Returns the state of a counter after an outcome, with its hits or without them.
    pub(crate) fn standing(
        &self,
        allowance: Allowance,
        part: u32,
        outcome: &Outcome,
        is_counted: bool,
    ) -> CounterState<'_> {
        CounterState {
            limit: &self.name,
            allowance,
            part: part.saturating_add(outcome.elsewhere),
            is_in_tokens: self.limit.cost.is_some(),
            is_advertised: self.limit.is_advertised,
            refuses: outcome.verdict != Verdict::Within,
            count: if is_counted {
                outcome.after
            } else {
                outcome.before
            },
            reset: outcome.reset,
        }
    }

    /// Returns the time until the tokens of an admitted charge have returned, if it has overdrawn the bucket.
    pub(crate) fn delay(&self, allowance: Allowance, outcome: &Outcome) -> Option<Duration> {
        let is_overdrawn = self.limit.wait.is_some() && outcome.after > allowance.capacity().into();
        is_overdrawn.then_some(outcome.reset)
    }

    /// Returns the refusal with a reason of this limit.
    pub(crate) fn refusal(
        &self,
        status: StatusCode,
        reason: Reason,
        retry_after: Duration,
    ) -> Refusal {
        let seconds = whole_seconds(retry_after).max(1);
        let mut refusal = Refusal::new(status, reason).with(RETRY_AFTER, seconds);
        refusal.limit = Some(self.name.clone());
        if status == StatusCode::TOO_MANY_REQUESTS {
            let template = &self.limit.refusal;
            refusal.status = template
                .status
                .and_then(|own| own.try_into().ok())
                .unwrap_or(status);
            refusal.content = template.fill(&self.name, seconds).and_then(|body| {
                Some(Box::new(RefusalContent::Body(
                    template.content_type.parse().ok()?,
                    body,
                )))
            });
        }
        refusal
    }

    /// Refuses a request in which a service could find another value than the limit.
    pub(crate) fn check_values(&self, subject: &Subject<'_>) -> Result<(), Refusal> {
        self.check_body(subject)?;
        let mut parts = self.limit.per.iter();
        match parts.find(|part| subject.head.repeats(part)) {
            Some(part) => Err(self.bad_request(
                Reason::RepeatedValue,
                format!("the request has different values for {part}"),
            )),
            None => Ok(()),
        }
    }

    /// Does so for the fields of the body.
    #[inline]
    pub(crate) fn check_body(&self, subject: &Subject<'_>) -> Result<(), Refusal> {
        match subject.body.and_then(|body| body.fault(&self.limit)) {
            Some((name, fault)) => Err(self.bad_request(
                Reason::InvalidBody,
                format!("cannot read the field {name:?}: {fault}"),
            )),
            None => Ok(()),
        }
    }

    #[cold]
    fn bad_request(&self, reason: Reason, detail: String) -> Refusal {
        Refusal {
            limit: Some(self.name.clone()),
            content: Some(Box::new(RefusalContent::Detail(detail))),
            ..Refusal::new(StatusCode::BAD_REQUEST, reason)
        }
    }

    /// Returns this gate's region, if the regions of a world divide the limit.
    pub(crate) fn region(&self, counting: &Counting) -> Option<Arc<Region>> {
        self.limit.is_worldwide.then(|| counting.region())?
    }

    /// Returns the identity of a key's own counter. `region` is that of [`Self::region`].
    #[inline]
    pub(crate) fn counter_key(
        &self,
        counting: &Counting,
        region: Option<&Region>,
        key: &str,
    ) -> Key {
        let values = [KEY_SPACE, &self.key_name, key];
        match region {
            Some(region) => region.key(&self.name, values),
            None => counting.key(&self.name, values),
        }
    }

    /// Returns a charge that may be held for `wait`, but not beyond `time_left`.
    pub(crate) fn charge(
        &self,
        counting: &Counting,
        key: &str,
        allowance: Allowance,
        terms: Terms<'_>,
        hits: u32,
        time_left: Duration,
    ) -> Charge {
        let mut numbers = numbers(allowance);
        if let Limit::Quota { boundaries, .. } = &mut numbers
            && (self.calendar.has_zone() || !terms.overrides.is_empty())
        {
            *boundaries = self.boundaries(counting, allowance, terms);
        }
        if self.limit.is_worldwide {
            let charge = self.worldwide_charge(counting, key, numbers, hits);
            return match numbers {
                Limit::Quota { .. } => charge.in_family(self.family(allowance, terms)),
                _ => charge,
            };
        }
        let key = self.counter_key(counting, None, key);
        let wait = self.limit.wait.unwrap_or_default();
        Charge {
            is_strict: self.limit.is_strict,
            overdraft: tokens_within(allowance, wait.min(time_left)),
            sharing: Sharing::in_fleet(
                tokens_within(allowance, wait),
                self.limit.headroom(allowance),
            ),
            ..Charge::new(key, numbers, hits.into())
        }
    }

    /// Returns the family of a worldwide key. Its members have the smallest quota of the file, and the limit's calendar.
    #[cold]
    fn family(&self, allowance: Allowance, terms: Terms<'_>) -> Family {
        let others = self.limit.allowances();
        let others = others.filter(|other| other.period() == allowance.period());
        let is_smallest = others.map(Allowance::capacity).min() == Some(allowance.capacity());
        Family::of(&self.name).with_member(is_smallest && terms.month_starts().is_none())
    }

    /// Returns a charge for this region's part of the `whole` numbers.
    #[cold]
    fn worldwide_charge(&self, counting: &Counting, key: &str, whole: Limit, hits: u32) -> Charge {
        let region = counting.region();
        let key = self.counter_key(counting, region.as_deref(), key);
        let charge = Charge {
            is_strict: self.limit.is_strict,
            // Its requests must not wait for another region.
            is_shadow: self.limit.is_shadow && region.is_some(),
            ..Charge::new(key, whole, hits.into())
        };
        charge.apportioned(region.as_deref().map(Region::portion), counting.unix_time())
    }

    /// Returns the present windows of a quota, if a time zone or the customer's own month applies.
    #[inline(never)]
    fn boundaries(
        &self,
        counting: &Counting,
        allowance: Allowance,
        terms: Terms<'_>,
    ) -> Option<Boundaries> {
        let month_starts = terms
            .month_starts()
            .filter(|_| self.limit.per.contains(&Per::Customer));
        if month_starts.is_none() && !self.calendar.has_zone() {
            return None;
        }
        let now_s = counting.unix_time().as_secs();
        Boundaries::new(
            self.calendar
                .boundaries(allowance.period()?, month_starts, now_s)?,
        )
    }
}

/// Returns an IPv4 address, or the first address of an IPv6 client's network.
pub fn client_network(address: IpAddr) -> IpAddr {
    PrefixLengths::CLIENT.network(address).address()
}

/// Returns the number of whole tokens that return to a bucket in this time.
fn tokens_within(allowance: Allowance, time: Duration) -> u32 {
    let Allowance::Rate {
        seconds, tokens, ..
    } = allowance
    else {
        return 0;
    };
    if time.is_zero() {
        return 0;
    }
    let period = Duration::from_secs(seconds.get());
    let returned = time.as_nanos() * u128::from(tokens.get()) / period.as_nanos();
    returned.try_into().unwrap_or(u32::MAX)
}

pub(crate) fn numbers(allowance: Allowance) -> Limit {
    match allowance {
        Allowance::Rate {
            seconds,
            tokens,
            burst,
        } => Limit::Bucket {
            seconds,
            tokens: tokens.into(),
            burst,
        },
        Allowance::Quota { window, quota } => Limit::Quota {
            seconds: match window {
                Window::Seconds(seconds) => seconds,
                Window::CalendarMonth => Limit::CALENDAR_MONTH,
            },
            quota,
            boundaries: None,
        },
        Allowance::Concurrent { slots } => Limit::Slots { slots },
    }
}

/// Returns limits in the order that a [`Step`](crate::step::Step) needs.
pub(crate) fn enforced_first<'a>(
    rules: impl Iterator<Item = &'a Arc<Rule>>,
) -> impl Iterator<Item = &'a Arc<Rule>> + Clone {
    let mut rules = Vec::from_iter(rules);
    rules.sort_by_key(|rule| rule.limit.is_shadow);
    rules.into_iter()
}
