//! The limits that are asked together: those per address, or all others.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use http::{HeaderMap, StatusCode, Uri, header::RETRY_AFTER};
use weir_model::requests::Allowance;

use super::{
    cost::{Cost, Meter},
    figures::Event,
    limit::{RouteRule, Rule, Subject, client_network},
    offenders::Offender,
    refusal::Refusal,
    shared::Admission,
    standing::{Standing, whole_seconds},
};
use crate::counting::{self, Outcome, Verdict};

/// Maximum time to wait for the owners of elastic limits. Then this gate decides by its share.
const ELASTIC_PATIENCE: Duration = Duration::from_millis(250);
/// Maximum time to wait for the owner of a strict limit. Then the request gets 503.
const STRICT_PATIENCE: Duration = Duration::from_secs(1);
/// The time that owners get in any case. A client cannot avoid them with a short timeout.
const MIN_PATIENCE: Duration = Duration::from_millis(50);

/// One limit of a step.
struct Item {
    rule: Arc<Rule>,
    allowance: Allowance,
    /// Present until the cost of the answer is settled.
    meter: Option<Meter>,
}

/// The decision of some limits about a request. Dropping it releases the slots of `concurrent`.
pub(super) struct Step {
    items: Vec<Item>,
    counted: counting::Reservation,
    /// The highest cost that was charged for the answer.
    pub(super) cost: Option<u32>,
}

impl Step {
    /// Charges all limits or none. Returns `None` if no limit applies.
    pub(super) async fn take<'a>(
        admission: &Admission,
        rules: impl Iterator<Item = &'a RouteRule>,
        subject: Subject<'_>,
        (uri, headers): (&Uri, &HeaderMap),
        deadline: Instant,
    ) -> Option<Self> {
        let counting = admission.counting();
        let time_left = deadline.saturating_duration_since(Instant::now());
        let (mut items, mut charges) = (Vec::new(), Vec::new());
        for &RouteRule { ref rule, hits } in rules {
            let Some(allowance) = rule.allowance(subject) else {
                continue;
            };
            let key = subject.key(&rule.limit.per);
            let charge = rule.charge(counting, &key, allowance, hits, time_left);
            let meter = rule
                .tariff
                .as_ref()
                .map(|tariff| Meter::new(tariff, hits, uri, headers));
            charges.push(
                meter
                    .as_ref()
                    .map_or(charge, |meter| meter.with_prompt(charge)),
            );
            items.push(Item {
                rule: rule.clone(),
                allowance,
                meter,
            });
        }
        if items.is_empty() {
            return None;
        }
        let is_strict = charges.iter().any(|charge| charge.is_strict);
        let longest = if is_strict {
            STRICT_PATIENCE
        } else {
            ELASTIC_PATIENCE
        };
        let counted = counting
            .admit(&charges, time_left.clamp(MIN_PATIENCE, longest))
            .await;
        Some(Self {
            items,
            counted,
            cost: None,
        })
    }

    /// Holds an admitted request for as long as its limits need, and counts the decision.
    pub(super) async fn enforce(&mut self, admission: &Admission) -> Result<(), Refusal> {
        if let Some(refusal) = self.refusal() {
            return Err(refusal);
        }
        let delay = self.counted.delay();
        if !delay.is_zero() && !admission.hold(delay).await {
            self.counted.refund();
            let delaying = self
                .decisions()
                .filter(|(item, outcome)| item.delays(outcome));
            let limit = delaying
                .inspect(|(item, _)| item.count(Event::Refused))
                .last();
            let limit = limit.map(|(item, _)| item);
            return Err(refusal(
                StatusCode::TOO_MANY_REQUESTS,
                "too_many_waiting",
                limit,
                delay,
            ));
        }
        for (item, outcome) in self.decisions() {
            item.count(if item.delays(outcome) {
                Event::Delayed
            } else {
                Event::Admitted
            });
        }
        Ok(())
    }

    /// Returns the refusal of the limit that keeps the request out for longest, and counts all.
    fn refusal(&self) -> Option<Refusal> {
        let refusals = self.decisions().filter_map(|(item, outcome)| {
            let (event, status, reason) = refusal_of(outcome.verdict)?;
            item.count(event);
            Some((item, status, reason, outcome.reset))
        });
        let weightiest =
            refusals.max_by_key(|&(_, status, _, reset)| (status.is_client_error(), reset));
        weightiest.map(|(item, status, reason, reset)| refusal(status, reason, Some(item), reset))
    }

    /// Records the refusals of limits with `drop_for`.
    pub(super) fn record_offence(&self, admission: &Admission, subject: Subject<'_>) {
        for (item, outcome) in self.decisions() {
            if let Some(drop_for) = item.rule.limit.drop_for
                && matches!(outcome.verdict, Verdict::Over | Verdict::OverCached)
            {
                let suspect = Offender {
                    address: client_network(subject.address),
                    limit: item.rule.name.clone(),
                    drop_for,
                };
                admission.lock_offenders().record(suspect, Instant::now());
            }
        }
    }

    pub(super) fn standings(&self) -> impl Iterator<Item = Standing<'_>> {
        let is_admitted = self.counted.is_admitted();
        self.decisions().map(move |(item, outcome)| Standing {
            limit: &item.rule.name,
            allowance: item.allowance,
            is_in_tokens: item.rule.limit.cost.is_some(),
            count: if is_admitted {
                outcome.after
            } else {
                outcome.before
            },
            reset: outcome.reset,
        })
    }

    /// Gives everything back.
    pub(super) fn refund(mut self) {
        self.counted.refund();
    }

    /// Gives back what was taken for the cost of an answer that will not come.
    pub(super) fn refund_reserves(&mut self) {
        self.settle_with(|_| Cost::Estimated(0));
    }

    pub(super) fn begin_answer(&mut self, status: StatusCode, headers: &HeaderMap) {
        self.meters().for_each(|meter| meter.begin(status, headers));
    }

    pub(super) fn set_request_bytes(&mut self, bytes: u64) {
        self.meters()
            .for_each(|meter| meter.set_request_bytes(bytes));
    }

    pub(super) fn read_answer(&mut self, bytes: &[u8]) {
        self.meters().for_each(|meter| meter.read(bytes));
    }

    /// Charges the costs of the answer, unless that is done.
    pub(super) fn settle(&mut self, is_complete: bool) {
        self.settle_with(|meter| meter.cost(is_complete));
    }

    fn settle_with(&mut self, cost: impl Fn(&Meter) -> Cost) {
        for (index, item) in self.items.iter_mut().enumerate() {
            let (event, hits) = match item.meter.take().as_ref().map(&cost) {
                Some(Cost::Read(hits)) => (Event::CostRead, hits),
                Some(Cost::Estimated(hits)) => (Event::CostEstimated, hits),
                None => continue,
            };
            item.rule.counters.add(event, hits.into());
            self.counted.settle(index, hits.into());
            self.cost = self.cost.max(Some(hits));
        }
    }

    fn meters(&mut self) -> impl Iterator<Item = &mut Meter> {
        self.items.iter_mut().filter_map(|item| item.meter.as_mut())
    }

    fn decisions(&self) -> impl Iterator<Item = (&Item, &Outcome)> {
        self.items.iter().zip(self.counted.outcomes())
    }
}

impl Item {
    fn count(&self, event: Event) {
        self.rule.counters.add(event, 1);
    }

    /// Returns true if an admitted request has taken tokens that have not returned yet.
    fn delays(&self, outcome: &Outcome) -> bool {
        self.rule.limit.wait.is_some() && outcome.after > self.allowance.capacity().into()
    }
}

/// Returns the event, status and reason of a verdict that refuses.
pub(super) const fn refusal_of(verdict: Verdict) -> Option<(Event, StatusCode, &'static str)> {
    Some(match verdict {
        Verdict::Within => return None,
        Verdict::Over | Verdict::OverCached => {
            (Event::Refused, StatusCode::TOO_MANY_REQUESTS, "over_limit")
        }
        Verdict::TooManyKeys => (
            Event::TooManyKeys,
            StatusCode::SERVICE_UNAVAILABLE,
            "too_many_keys",
        ),
        Verdict::Unavailable => (
            Event::Unavailable,
            StatusCode::SERVICE_UNAVAILABLE,
            "limit_unavailable",
        ),
    })
}

fn refusal(
    status: StatusCode,
    reason: &'static str,
    item: Option<&Item>,
    retry_after: Duration,
) -> Refusal {
    let refusal = Refusal {
        limit: item.map(|item| item.rule.name.clone()),
        ..Refusal::new(status, reason)
    };
    refusal.with(RETRY_AFTER, whole_seconds(retry_after).max(1))
}
