//! The decision that a request would get now. Nothing is counted.

use std::{net::IpAddr, time::Duration};

use http::{HeaderMap, Uri};
use serde::Serialize;
use weir_model::requests::Per;

use super::{
    bans::Ban,
    identity::{Identity, plan},
    limit::{RouteRule, Subject},
    refusal::Refusal,
    rules::{RouteRules, Rules},
    step::refusal_of,
};
use crate::{
    counting::Verdict,
    experiments::{Enrolment, Moment},
};

/// The result of [`Rules::preview`].
#[derive(Serialize)]
pub(crate) struct Preview {
    /// The ban of the client's address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ban: Option<Ban>,
    /// The names of the route's `[[auth]]` entries.
    pub(crate) auths: Vec<String>,
    pub(crate) identity: Option<Identity>,
    /// True if the route accepts the request without a credential.
    #[serde(rename = "anonymous", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_anonymous: bool,
    /// The reason why the client may not use the route.
    pub(crate) denial: Option<String>,
    /// The address limits, then the customer limits.
    pub(crate) limits: Vec<LimitPreview>,
    /// The first refusal on the path of the request.
    #[serde(skip)]
    pub(crate) refusal: Option<Refusal>,
}

/// The state of one limit for a request.
#[derive(Serialize)]
pub(crate) struct LimitPreview {
    pub(crate) name: String,
    /// The numbers as in a file, such as `20 requests/s`.
    pub(crate) allowance: String,
    pub(crate) promise: &'static str,
    /// The amount that the request takes before it is forwarded.
    pub(crate) cost: u32,
    /// `admits`, `holds`, `refuses`, `unavailable`, `unlimited` or `needs_customer`.
    pub(crate) verdict: &'static str,
    /// Absent for the last three verdicts.
    #[serde(flatten)]
    pub(crate) counter: Option<CounterPreview>,
}

/// The state of one counter.
#[derive(Serialize)]
pub(crate) struct CounterPreview {
    /// The key, as `weir limits reset` takes it.
    pub(crate) key: String,
    pub(crate) capacity: u32,
    pub(crate) remaining: u64,
    /// The time until the counter is restored.
    pub(crate) reset_ms: u128,
}

impl Rules {
    /// Returns the decision about a request. `assumed` takes the place of its credential. Without an
    /// `enrolment` it takes part in no experiment.
    pub(crate) async fn preview(
        &self,
        route: Option<usize>,
        address: IpAddr,
        uri: &Uri,
        headers: &HeaderMap,
        assumed: Option<Identity>,
        mut enrolment: Option<&mut Enrolment>,
    ) -> Preview {
        let route = self.route(route);
        let access = &route.access;
        let checked = match assumed {
            Some(identity) => access.assume(identity),
            None => access.check(&self.admission, headers, uri).await,
        };
        let denied = checked.as_ref().err().map(|denial| access.refusal(denial));
        let identity = match &denied {
            Some(refusal) => refusal.identity.clone(),
            None => checked.clone().ok().flatten(),
        };
        let is_anonymous = access.admits_anonymous && matches!(checked, Ok(None));
        let subject = Subject {
            address,
            identity: identity.as_deref(),
            plan: plan(identity.as_deref(), is_anonymous),
            route: &route.name,
        };
        if let Some(enrolment) = &mut enrolment {
            route.enrol(enrolment, Moment::Arrived, subject, headers);
            if denied.is_none() {
                route.enrol(enrolment, Moment::Authenticated, subject, headers);
            }
        }
        let outside = Enrolment::default();
        let enrolment = enrolment.as_deref().unwrap_or(&outside);
        let time_left = route.time_allowed(headers);
        let ban = self.admission.bans().find(address);
        let mut refusal = ban.map(|_| Ban::REFUSAL);
        let mut limits = Vec::new();
        for (step, then) in [
            (&route.address_limits, denied),
            (&route.customer_limits, None),
        ] {
            for limit in step
                .iter()
                .filter(|limit| enrolment.meets(limit.rule.condition))
            {
                let (preview, refused) = self.preview_limit(route, limit, subject, time_left).await;
                limits.push(preview);
                refusal = refusal.or(refused);
            }
            refusal = refusal.or(then);
        }
        Preview {
            ban,
            auths: access
                .entries
                .iter()
                .map(|entry| entry.name.clone())
                .collect(),
            is_anonymous,
            denial: checked.err().map(|denial| denial.to_string()),
            identity: identity.as_deref().cloned(),
            limits,
            refusal,
        }
    }

    async fn preview_limit(
        &self,
        route: &RouteRules,
        &RouteRule { ref rule, hits }: &RouteRule,
        subject: Subject<'_>,
        time_left: Duration,
    ) -> (LimitPreview, Option<Refusal>) {
        let preview = |verdict, counter| LimitPreview {
            name: rule.name.to_string(),
            allowance: rule.allowance(subject).map_or_else(
                || "unlimited".to_owned(),
                |numbers| rule.limit.describe(numbers),
            ),
            promise: if rule.limit.is_strict {
                "strict"
            } else {
                "elastic"
            },
            cost: hits,
            verdict,
            counter,
        };
        let refusal = |verdict| {
            refusal_of(verdict).map(|(_, status, reason)| Refusal {
                limit: Some(rule.name.clone()),
                ..Refusal::new(status, reason)
            })
        };
        // An anonymous client has a plan, and counts by its address.
        let is_unknown = subject.identity.is_none()
            && subject.plan.is_none()
            && !route.access.entries.is_empty();
        if is_unknown && rule.limit.per.contains(&Per::Customer) {
            return (preview("needs_customer", None), None);
        }
        let Some(allowance) = rule.allowance(subject) else {
            return (preview("unlimited", None), None);
        };
        let (counting, key) = (self.admission.counting(), subject.key(&rule.limit.per));
        let charge = rule.charge(counting, &key, allowance, 0, time_left);
        let outcome = counting.read(&[charge]).await[0];
        if matches!(outcome.verdict, Verdict::Unavailable | Verdict::TooManyKeys) {
            return (preview("unavailable", None), refusal(outcome.verdict));
        }
        let capacity = allowance.capacity();
        let counter = Some(CounterPreview {
            key,
            capacity,
            remaining: u64::from(capacity).saturating_sub(outcome.before),
            reset_ms: outcome.reset.as_millis(),
        });
        match outcome
            .before
            .saturating_add(hits.into())
            .saturating_sub(capacity.into())
        {
            0 => (preview("admits", counter), None),
            missing if missing <= charge.overdraft.into() => (preview("holds", counter), None),
            _ => (preview("refuses", counter), refusal(Verdict::Over)),
        }
    }
}
