//! The decision that a request would get now. Nothing is counted.

use std::{net::IpAddr, time::Duration};

use serde::Serialize;
use weir_counting::{Charge, Counting, Limit, Outcome, Verdict};
use weir_gate_experiments::{Enrolment, Moment};
use weir_model::requests::{Allowance, Per};

use crate::{
    bans::Ban,
    block::Block,
    cost::Meter,
    identity::{Identity, plan},
    item::DISPLACED_RETRY_AFTER,
    limit::{RouteRule, Rule},
    reason::Reason,
    refusal::Refusal,
    requester::Requester,
    rules::{RouteRules, Rules},
    shown::shown_key,
    step::{STRICT_PATIENCE, refusal_of, weightiest},
    subject::{Head, Subject},
};

/// The result of [`Rules::preview`].
#[derive(Serialize)]
pub struct Preview {
    /// The ban of the client's address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ban: Option<Ban>,
    /// The names of the route's `[[auth]]` entries.
    pub auths: Vec<String>,
    /// The client, if it would be authenticated.
    pub identity: Option<Identity>,
    /// True if the route accepts the request without a credential.
    #[serde(rename = "anonymous", skip_serializing_if = "std::ops::Not::not")]
    pub is_anonymous: bool,
    /// The reason why the client may not use the route.
    pub denial: Option<String>,
    /// The address limits, then the customer limits.
    pub limits: Vec<LimitPreview>,
    /// The first refusal on the path of the request.
    #[serde(skip)]
    pub refusal: Option<Refusal>,
    /// True if limits read the body, and the request has none.
    #[serde(skip)]
    pub lacks_body: bool,
}

/// The state of one limit for a request.
#[derive(Serialize)]
pub struct LimitPreview {
    /// The limit's name.
    pub name: String,
    /// The numbers as in a file, such as `20 requests/s`.
    pub allowance: String,
    pub(crate) promise: &'static str,
    /// The amount that the request takes before it is forwarded.
    pub cost: u32,
    /// True if the limit is in shadow mode.
    #[serde(rename = "shadow", skip_serializing_if = "std::ops::Not::not")]
    pub is_shadow: bool,
    /// The statuses of `count`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub counted_statuses: Vec<String>,
    /// The condition that leaves the request out, such as `except.from`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_out_by: Option<&'static str>,
    /// `admits`, `holds`, `refuses`, `would_refuse`, `unavailable`, `unlimited`, `needs_customer`, `left_out`,
    /// `repeated_value` or `invalid_body`.
    pub verdict: &'static str,
    /// Present for the first four verdicts.
    #[serde(flatten)]
    pub counter: Option<CounterPreview>,
    /// Present with the counter of a limit with minimums.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub minimum: Option<MinimumPreview>,
    /// True if the numbers are those of an override.
    #[serde(rename = "override", skip_serializing_if = "std::ops::Not::not")]
    pub is_override: bool,
    /// The limit's `block_for`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub block_for_ms: Option<u128>,
    /// The time for which the key is still blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_ms: Option<u128>,
    /// True for `advertise = false`.
    #[serde(rename = "hidden", skip_serializing_if = "std::ops::Not::not")]
    pub is_hidden: bool,
    /// True if the regions of a world divide the limit.
    #[serde(rename = "worldwide", skip_serializing_if = "std::ops::Not::not")]
    pub is_worldwide: bool,
}

/// The state of a client's minimum.
#[derive(Serialize)]
pub struct MinimumPreview {
    /// False if the request has to borrow.
    #[serde(rename = "within")]
    pub is_within: bool,
    /// The tokens of the limit that cannot be borrowed.
    pub headroom: u32,
    /// The rate of the holder's bucket; `None` if the client has no minimum.
    pub allowance: Option<String>,
    /// The state of the holder's bucket, if it was read.
    #[serde(flatten)]
    pub counter: Option<CounterPreview>,
}

/// The state of one counter.
#[derive(Serialize)]
pub struct CounterPreview {
    /// The key, as `weir limits reset` takes it.
    pub key: String,
    /// True if it is the counter of the client's network, for lack of room.
    #[serde(rename = "shared", skip_serializing_if = "std::ops::Not::not")]
    pub is_shared: bool,
    pub capacity: u64,
    /// This region's part of a worldwide capacity. The remainder is that of the part.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<u64>,
    pub remaining: u64,
    /// The time until the counter is restored.
    pub reset_ms: u128,
}

impl Rules {
    /// Returns the decision about a request. `assumed` takes the place of its credential. Without an
    /// `enrolment` it takes part in no experiment.
    pub async fn preview(
        &self,
        route: Option<usize>,
        address: IpAddr,
        head: Head<'_>,
        body: &[u8],
        assumed: Option<Identity>,
        mut enrolment: Option<&mut Enrolment>,
    ) -> Preview {
        let route = self.route(route);
        let access = &route.access;
        let checked = match assumed {
            Some(identity) => access.assume(identity),
            None => access.check(&self.admission, head.headers, head.uri).await,
        };
        let denied = checked.as_ref().err().map(|denial| access.refusal(denial));
        let mut identity = match &denied {
            Some(refusal) => refusal.identity.clone(),
            None => checked.clone().ok().flatten(),
        };
        let overrides = self.apply_overrides(&mut identity);
        let is_suspended = denied.is_none() && overrides.terms().is_suspended();
        let outsider = route.check_address(address).err();
        let denial = match outsider {
            Some(_) => Some(format!("{address} is not in the route's `from`")),
            None if is_suspended => Some("the customer is suspended".to_owned()),
            None => checked.as_ref().err().map(ToString::to_string),
        };
        let denied = outsider
            .or(denied)
            .or(is_suspended.then_some(Refusal::SUSPENDED));
        let is_anonymous = access.admits_anonymous && matches!(checked, Ok(None));
        let fields = route.parse_body(body, head.headers);
        let subject = Subject {
            body: Some(&fields),
            identity: identity.as_deref(),
            plan: plan(identity.as_deref(), is_anonymous),
            terms: overrides.terms(),
            ..self.subject(route, address, head)
        };
        if let Some(enrolment) = &mut enrolment {
            route.enrol(enrolment, Moment::Arrived, &subject);
            if denied.is_none() {
                route.enrol(enrolment, Moment::Authenticated, &subject);
            }
        }
        let outside = Enrolment::default();
        let enrolment = enrolment.as_deref().unwrap_or(&outside);
        let ban = self.admission.bans().find(address);
        let mut refusal = ban.map(|_| Ban::REFUSAL);
        let mut limits = Vec::new();
        let is_unreadable = |(refusal, _): &(Refusal, _)| {
            matches!(refusal.reason, Reason::RepeatedValue | Reason::InvalidBody)
        };
        for (step, then) in [
            (&route.address_limits, denied),
            (&route.customer_limits, None),
        ] {
            let mut refusals = Vec::new();
            for limit in step
                .iter()
                .filter(|limit| enrolment.meets(limit.rule.condition))
            {
                let (preview, refused) = LimitPreview::new(route, limit, &subject).await;
                limits.push(preview);
                // A request ends at the first limit that cannot read it.
                if !refusals.iter().any(is_unreadable) {
                    refusals.extend(refused);
                }
            }
            refusal = refusal.or(weightiest(refusals)).or(then);
        }
        Preview {
            ban,
            auths: access
                .entries
                .iter()
                .map(|entry| entry.name.clone())
                .collect(),
            is_anonymous,
            denial,
            identity: identity.as_deref().cloned(),
            limits,
            refusal,
            lacks_body: body.is_empty() && !route.body_fields.is_empty(),
        }
    }
}

impl LimitPreview {
    /// Returns the state of a limit, and the refusal with which it would answer, for the time that this lasts.
    async fn new(
        route: &RouteRules,
        route_rule: &RouteRule,
        subject: &Subject<'_>,
    ) -> (Self, Option<(Refusal, Duration)>) {
        let rule = &route_rule.rule;
        let limit = &rule.limit;
        let allowance = rule.allowance(subject);
        let mut preview = Self {
            counted_statuses: limit
                .counted_statuses
                .iter()
                .map(ToString::to_string)
                .collect(),
            left_out_by: limit.exemption(subject),
            is_override: subject.terms.of_limit(limit).is_some(),
            ..Self::unread(rule, subject.counting, allowance, route_rule.hits)
        };
        // An anonymous client has a plan, and counts by its address.
        let is_unknown = subject.identity.is_none()
            && subject.plan.is_none()
            && !route.access.entries.is_empty();
        let mut refusal = None;
        if preview.left_out_by.is_some() {
            preview.verdict = "left_out";
        } else if is_unknown && limit.per.iter().any(Per::is_from_credential) {
            preview.verdict = "needs_customer";
        } else if let Some(allowance) = allowance {
            if let Err(unclear) = rule.check_values(subject) {
                preview.verdict = unclear.reason.label();
                refusal = Some((unclear, Duration::MAX));
            } else {
                let time_left = route.time_allowed(subject.head.headers);
                let charge = rule.charge(
                    subject.counting,
                    &subject.key(limit),
                    allowance,
                    subject.terms,
                    preview.cost,
                    time_left,
                );
                let Outcome { verdict, reset, .. } =
                    preview.read_counter(rule, allowance, charge, subject).await;
                refusal = refusal_of(verdict)
                    .map(|(_, status, reason)| (rule.refusal(status, reason, reset), reset));
                if let Some(tariff) = rule.tariff.as_ref().filter(|_| refusal.is_none()) {
                    let mut meter =
                        Meter::new(tariff, preview.cost, subject.head.uri, subject.head.headers);
                    preview.cost += meter.with_prompt(charge.with_hits(0)).overdraft;
                }
            }
        }
        (preview, refusal.filter(|_| !limit.is_shadow))
    }

    /// Returns the preview of a limit whose counter is not read.
    pub(crate) fn unread(
        rule: &Rule,
        counting: &Counting,
        allowance: Option<Allowance>,
        cost: u32,
    ) -> Self {
        let limit = &rule.limit;
        Self {
            name: rule.name.to_string(),
            allowance: allowance
                .map_or_else(|| "unlimited".to_owned(), |numbers| limit.describe(numbers)),
            promise: if limit.is_strict { "strict" } else { "elastic" },
            cost,
            is_shadow: limit.is_shadow,
            counted_statuses: Vec::new(),
            left_out_by: None,
            verdict: "unlimited",
            counter: None,
            minimum: None,
            is_override: false,
            block_for_ms: limit.block_for.map(|time| time.as_millis()),
            blocked_ms: None,
            is_hidden: !limit.is_advertised,
            is_worldwide: rule.region(counting).is_some(),
        }
    }

    /// Fills in the counter and the verdict. Returns the outcome that the charge would have.
    pub(crate) async fn read_counter(
        &mut self,
        rule: &Rule,
        allowance: Allowance,
        mut charge: Charge,
        requester: &impl Requester,
    ) -> Outcome {
        self.verdict = "unavailable";
        let counting = requester.counting();
        let mut key = requester.key(&rule.limit);
        let block = Block::of(&rule.limit, charge);
        let network = if self.is_shadow {
            None
        } else {
            rule.crowd
                .displacing_network(&rule.limit, requester, charge, STRICT_PATIENCE)
                .await
        };
        if let Some(network) = network {
            if rule.limit.is_strict {
                return Outcome::refusal(Verdict::TooManyKeys, charge, DISPLACED_RETRY_AFTER);
            }
            key = requester.shared_key(&rule.limit, network);
            charge = rule.shared_charge(counting, &key, allowance, charge);
        }
        let present = counting.read(&[charge]).await[0];
        if matches!(present.verdict, Verdict::Unavailable | Verdict::TooManyKeys) {
            return present;
        }
        let is_new =
            present.before == 0 && charge.hits > 0 && !matches!(charge.limit, Limit::Slots { .. });
        if is_new && network.is_none() && counting.room(&charge).free == 0 {
            return Outcome::refusal(Verdict::TooManyKeys, charge, present.reset);
        }
        let capacity = charge.limit.capacity();
        self.counter = Some(CounterPreview {
            is_shared: network.is_some(),
            capacity: allowance.capacity().into(),
            part: self.is_worldwide.then_some(capacity),
            ..CounterPreview::new(shown_key(counting, &rule.limit, key), charge, present)
        });
        let mut outcome = match rule.limit.minimum {
            Some(_) => {
                let own = self
                    .read_minimum(rule, allowance, &mut charge, requester)
                    .await;
                present.projected(charge).for_client(charge, own)
            }
            None if self.is_worldwide => {
                present.projected_in_world(charge, counting.largest_part(charge))
            }
            None => present.projected(charge),
        };
        if let Some(block) = block {
            let read = counting.read(&[block.bucket]).await[0];
            self.blocked_ms = (read.verdict == Verdict::Within && read.before > 0)
                .then_some(read.reset.as_millis());
            outcome = Block::refusal(charge, outcome, read).unwrap_or(outcome);
        }
        self.verdict = match (outcome.verdict, self.is_shadow) {
            (Verdict::Within, false) if outcome.after > capacity && !self.is_worldwide => "holds",
            (Verdict::Within, _) => "admits",
            (Verdict::Unavailable, _) => "unavailable",
            (_, true) => "would_refuse",
            (_, false) => "refuses",
        };
        outcome
    }

    /// Fills in the minimum, and marks a charge that is within it. Returns the holder's charge with its outcome.
    async fn read_minimum(
        &mut self,
        rule: &Rule,
        allowance: Allowance,
        charge: &mut Charge,
        requester: &impl Requester,
    ) -> Option<(Charge, Outcome)> {
        let preview = self.minimum.insert(MinimumPreview {
            is_within: false,
            headroom: charge.headroom(),
            allowance: None,
            counter: None,
        });
        let (numbers, own) = rule.holder_charge(requester, allowance, charge.hits)?;
        let present = requester.counting().read(&[own]).await[0];
        let outcome = present.projected(own);
        charge.is_within_minimum = outcome.verdict == Verdict::Within;
        preview.is_within = charge.is_within_minimum;
        preview.allowance = Some(rule.limit.describe(numbers));
        preview.counter = Some(CounterPreview::new(
            requester.holder_key(&rule.limit)?,
            own,
            present,
        ));
        Some((own, outcome))
    }
}

impl CounterPreview {
    fn new(key: String, charge: Charge, present: Outcome) -> Self {
        let capacity = charge.limit.capacity();
        Self {
            key,
            is_shared: false,
            capacity,
            part: None,
            remaining: capacity.saturating_sub(present.before),
            reset_ms: present.reset.as_millis(),
        }
    }
}
