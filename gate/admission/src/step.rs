//! The limits that are asked together: those per address, or all others.

use std::{
    mem::take,
    sync::Arc,
    time::{Duration, Instant},
};

use http::{HeaderMap, StatusCode};
use weir_counting::{Charge, Counting, Outcome, PerLimit, Verdict};
use weir_model::requests::CostSource;

use crate::{
    block::Block,
    companions,
    cost::{Cost, Meter},
    figures::Event,
    item::Item,
    limit::{RouteRule, client_network},
    offenders::Offender,
    reason::Reason,
    refusal::{Refusal, RefusalContent},
    requester::Requester,
    reserves,
    shared::Admission,
    standing::CounterState,
    subject::Subject,
};

/// Maximum time to wait for the owner of a strict or worldwide limit. Then a strict one responds with 503.
pub(crate) const STRICT_PATIENCE: Duration = Duration::from_secs(1);
/// The time that owners get in any case. A client cannot avoid them with a short timeout.
const MIN_PATIENCE: Duration = Duration::from_millis(50);

/// The turn of a request at its counters. It gets a second one if a shared counter could avoid its refusal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attempt {
    First,
    Second,
}

/// The decision of some limits about a request. Dropping it releases the slots of `concurrent`.
pub(crate) struct Step {
    /// The enforced limits, followed by those in shadow mode.
    pub(crate) items: PerLimit<Item>,
    pub(crate) counted: weir_counting::Reservation,
    /// True while the figures lack the admission, since the growth of a prompt may still refuse the request.
    owes_admission: bool,
}

impl Step {
    pub(crate) const fn new(items: PerLimit<Item>, counted: weir_counting::Reservation) -> Self {
        Self {
            items,
            counted,
            owes_admission: false,
        }
    }

    /// Charges all limits or none. Returns `None` if no limit applies. Limits in shadow mode come last in `rules`.
    ///
    /// The step is boxed, since its moves into the pass would cost more than the allocation.
    pub(crate) async fn take<'a>(
        rules: impl Iterator<Item = &'a RouteRule>,
        subject: &Subject<'_>,
        time_left: impl FnOnce() -> Duration,
    ) -> Result<Option<Box<Self>>, Refusal> {
        let mut rules = rules.peekable();
        if rules.peek().is_none() {
            return Ok(None);
        }
        let time_left = time_left();
        let (mut items, mut charges) = (PerLimit::new(), PerLimit::new());
        for rule in rules {
            if let Some((item, charge)) = Item::new(rule, subject, time_left)? {
                items.push(item);
                charges.push(charge);
            }
        }
        if items.is_empty() {
            return Ok(None);
        }
        let counted =
            Self::charge(&mut items, &mut charges, subject, time_left, Attempt::First).await?;
        Ok(Some(Box::new(Self::new(items, counted))))
    }

    /// Makes all charges or none, each for the item in the same position.
    pub(crate) async fn charge(
        items: &mut [Item],
        charges: &mut [Charge],
        requester: &impl Requester,
        time_left: Duration,
        mut attempt: Attempt,
    ) -> Result<weir_counting::Reservation, Refusal> {
        let enforced = items.iter().take_while(|item| !item.is_shadow()).count();
        let timeout = timeout_for(&charges[..enforced], time_left, requester.counting());
        loop {
            for (item, charge) in items.iter_mut().zip(&mut *charges) {
                if item.rule.crowd.is_watched() && !item.is_shared {
                    Box::pin(item.share_if_displaced(charge, requester, timeout)).await?;
                }
            }
            let has_companions = (items.iter().zip(&*charges))
                .any(|(item, charge)| companions::are_needed(item, charge));
            // A single charge holds nothing if it is refused, so only an earlier call can draw it into the pipeline.
            let pipeline = requester.pipeline();
            let pipeline = pipeline.filter(|pipeline| charges.len() > 1 || pipeline.is_busy());
            let counting = requester.counting();
            // The rarer futures are boxed, so that the common one stays small.
            let mut counted = match (has_companions, pipeline) {
                (true, _) => {
                    Box::pin(companions::admit(
                        items, charges, requester, enforced, timeout,
                    ))
                    .await
                }
                (false, Some(pipeline)) => {
                    let attempt = || counting.admit(charges, enforced, timeout);
                    Box::pin(pipeline.admit(charges, attempt)).await
                }
                (false, None) => counting.admit(charges, enforced, timeout).await,
            };
            let mut can_share = false;
            for ((item, charge), outcome) in items.iter().zip(&*charges).zip(counted.outcomes()) {
                can_share |= item.note(requester, charge, outcome);
            }
            // An owner may have less room than this gate, which the second attempt allows for.
            if !(can_share && attempt == Attempt::First) {
                let is_admitted = counted.is_admitted();
                for ((item, charge), outcome) in items.iter().zip(&*charges).zip(counted.outcomes())
                {
                    item.observe(requester, charge, outcome, is_admitted);
                }
                for (index, item) in items
                    .iter()
                    .enumerate()
                    .filter(|(_, item)| item.has_minimum())
                {
                    item.count_minimum(&charges[index], &counted.outcomes()[index], is_admitted);
                    counted.apply_minimum(index);
                }
                if !is_admitted && items.iter().any(|item| item.meter.is_some()) {
                    Box::pin(find_early_retries(items, charges, &counted, timeout)).await;
                }
                return Ok(counted);
            }
            attempt = Attempt::Second;
        }
    }

    /// Holds an admitted request for as long as its limits need, and counts the decision.
    pub(crate) async fn enforce(&mut self, admission: &Admission) -> Result<(), Refusal> {
        self.count_shadows();
        if let Some(refusal) = self.refusal() {
            return Err(refusal);
        }
        let delay = self.counted.delay();
        if !delay.is_zero() && !admission.hold(delay).await {
            self.counted.refund();
            let delaying = self
                .enforced()
                .filter(|(item, outcome)| item.delays(outcome));
            let last = delaying
                .inspect(|(item, _)| item.count(Event::Refused))
                .last();
            let item = last.map_or(&self.items[0], |(item, _)| item);
            return Err(item.rule.refusal(
                StatusCode::TOO_MANY_REQUESTS,
                Reason::TooManyWaiting,
                delay,
            ));
        }
        self.owes_admission = self.awaits_prompt();
        if !self.owes_admission {
            self.count_admission();
        }
        Ok(())
    }

    /// Counts the decision about a call, whose caller does the waiting.
    pub(crate) fn conclude(&mut self) {
        self.count_shadows();
        if self.counted.is_admitted() {
            return self.count_admission();
        }
        for (item, outcome) in self.enforced() {
            if let Some((event, ..)) = refusal_of(outcome.verdict) {
                item.count(event);
            }
        }
    }

    fn count_shadows(&mut self) {
        for (item, outcome) in self.items.iter_mut().zip(self.counted.outcomes()) {
            if item.is_shadow() && outcome.verdict != Verdict::Within {
                item.count(Event::WouldRefuse);
                // An enforced limit would have seen no response.
                item.meter = None;
            }
        }
    }

    fn count_admission(&self) {
        for (item, outcome) in self
            .decisions()
            .filter(|(_, outcome)| outcome.verdict == Verdict::Within)
        {
            item.count_admission(outcome);
        }
    }

    #[inline]
    fn count_owed_admission(&mut self) {
        if take(&mut self.owes_admission) {
            self.count_admission();
        }
    }

    /// Returns the names of the limits in shadow mode that would have refused the request.
    pub(crate) fn shadow_limits(&self) -> impl Iterator<Item = &Arc<str>> {
        let over = self
            .decisions()
            .filter(|(item, outcome)| item.is_shadow() && outcome.verdict != Verdict::Within);
        over.map(|(item, _)| &item.rule.name)
    }

    /// Returns the refusal of the limit that keeps the request out for longest, and counts all.
    fn refusal(&self) -> Option<Refusal> {
        weightiest(self.enforced().filter_map(|(item, outcome)| {
            let (event, status, reason) = refusal_of(outcome.verdict)?;
            item.count(event);
            let wait = item
                .early_retry
                .map_or(outcome.reset, |early| early.min(outcome.reset));
            let mut refusal = item.rule.refusal(status, reason, wait);
            if let Some(region) = self.counted.counting().missed_region(outcome) {
                refusal.content = Some(Box::new(RefusalContent::Detail(format!(
                    "the rest of the quota may be in the region {region}, which is unreachable"
                ))));
            }
            Some((refusal, wait))
        }))
    }

    /// Records the refusals of limits with `drop_for`.
    pub(crate) fn record_offence(&self, admission: &Admission, subject: &Subject<'_>) {
        // The neighbours of a client may have used up a shared counter.
        for (item, outcome) in self.enforced().filter(|(item, _)| !item.is_shared) {
            if let Some(drop_for) = item.rule.limit.drop_for
                && outcome.verdict.is_over()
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

    pub(crate) fn standings(&self) -> impl Iterator<Item = CounterState<'_>> {
        let is_admitted = self.counted.is_admitted();
        self.enforced().map(move |(item, outcome)| {
            item.rule.standing(
                item.allowance,
                item.part,
                outcome,
                is_admitted && !item.is_refunded,
            )
        })
    }

    /// Gives everything back.
    pub(crate) fn refund(&mut self) {
        self.count_owed_admission();
        self.counted.refund();
    }

    /// Gives back what was taken for the cost of an answer that will not come.
    pub(crate) fn refund_reserves(&mut self) {
        self.settle_with(|_| Cost::Estimated(0));
    }

    /// Refunds the limits with `count` for which a status costs nothing. Without a status it refunds all of them.
    pub(crate) fn refund_uncounted(&mut self, status: Option<StatusCode>) {
        for (index, item) in self.items.iter_mut().enumerate() {
            let limit = &item.rule.limit;
            if !limit.counted_statuses.is_empty()
                && status.is_none_or(|status| !limit.counts_status(status.as_u16()))
            {
                item.meter = None;
                item.is_refunded = true;
                self.counted.settle(index, 0);
            }
        }
    }

    pub(crate) fn begin_answer(&mut self, status: StatusCode, headers: &HeaderMap) {
        self.count_owed_admission();
        self.refund_uncounted(Some(status));
        self.meters().for_each(|meter| meter.begin(status, headers));
    }

    pub(crate) fn awaits_prompt(&self) -> bool {
        let mut meters = self
            .enforced()
            .filter_map(|(item, _)| item.meter.as_deref());
        meters.any(Meter::awaits_prompt)
    }

    /// Charges the growth of a prompt without a length.
    pub(crate) async fn charge_prompt(
        &mut self,
        bytes: u64,
        is_refundable: bool,
    ) -> Result<(), Refusal> {
        let enforced = self.items.iter_mut().take_while(|item| !item.is_shadow());
        for (index, item) in enforced.enumerate() {
            if let Some(tokens) = item
                .meter
                .as_mut()
                .and_then(|meter| meter.take_growth(bytes))
            {
                let charge = self.counted.charge(index);
                let timeout = timeout_for(&[charge], Duration::MAX, self.counted.counting());
                if !self
                    .counted
                    .raise(index, tokens, is_refundable, timeout)
                    .await
                {
                    let charge = self.counted.charge(index).with_hits(1);
                    if let Some(block) =
                        Block::of(&item.rule.limit, charge).filter(|_| !item.is_shared)
                    {
                        companions::start_block(block, &mut self.counted, index, charge, timeout)
                            .await;
                    }
                    let counting = self.counted.counting();
                    let own_marks = (!is_refundable).into();
                    item.early_retry =
                        reserves::wait_for_reserves(item, charge, own_marks, counting, timeout)
                            .await;
                    break;
                }
            }
        }
        let Some(refusal) = self.refusal() else {
            return Ok(());
        };
        self.owes_admission = false;
        for (item, _) in self
            .decisions()
            .filter(|(_, outcome)| outcome.verdict == Verdict::Within)
        {
            item.count(Event::RefusedElsewhere);
        }
        Err(refusal)
    }

    /// Charges the costs of the answer, unless that is done.
    pub(crate) fn settle(&mut self, is_complete: bool) {
        self.settle_with(|meter| meter.cost(is_complete));
    }

    /// Returns the settled costs, each with its source.
    pub(crate) fn costs(&self) -> impl Iterator<Item = (&CostSource, Cost)> {
        let items = self.items.iter();
        items.filter_map(|item| Some((&item.rule.limit.cost.as_ref()?.source, item.cost?)))
    }

    fn settle_with(&mut self, cost: impl Fn(&Meter) -> Cost) {
        self.count_owed_admission();
        for (index, item) in self.items.iter_mut().enumerate() {
            let found = item.meter.take().as_deref().map(&cost);
            let (event, hits) = match found {
                Some(Cost::Read(hits)) => (Event::CostRead, hits),
                Some(Cost::Estimated(hits)) => (Event::CostEstimated, hits),
                None => continue,
            };
            item.rule.counters.add(event, hits.into());
            self.counted.settle(index, hits.into());
            item.cost = found;
        }
    }

    pub(crate) fn meters(&mut self) -> impl Iterator<Item = &mut Meter> {
        self.items
            .iter_mut()
            .filter_map(|item| item.meter.as_deref_mut())
    }

    pub(crate) fn enforced(&self) -> impl Iterator<Item = (&Item, &Outcome)> {
        self.decisions().filter(|(item, _)| !item.is_shadow())
    }

    fn decisions(&self) -> impl Iterator<Item = (&Item, &Outcome)> {
        self.items.iter().zip(self.counted.outcomes())
    }
}

/// Shortens the wait at the quotas that have refused a request while large reserves of others are in flight.
async fn find_early_retries(
    items: &mut [Item],
    charges: &[Charge],
    counted: &weir_counting::Reservation,
    timeout: Duration,
) {
    for ((item, charge), outcome) in items.iter_mut().zip(charges).zip(counted.outcomes()) {
        if outcome.verdict.is_over() && reserves::has_reserves(item, charge) {
            item.early_retry =
                reserves::wait_for_reserves(item, *charge, 0, counted.counting(), timeout).await;
        }
    }
}

/// Returns the time for which a request waits for the owners of these charges.
pub(crate) fn timeout_for(
    charges: &[Charge],
    time_left: Duration,
    counting: &Counting,
) -> Duration {
    // An elastic limit would admit by this gate's share if a client's timeout ended the wait for another region.
    if charges.iter().any(Charge::is_in_world) {
        return STRICT_PATIENCE;
    }
    let longest = match charges.iter().any(|charge| charge.is_strict) {
        true => STRICT_PATIENCE,
        false => counting.elastic_patience(),
    };
    time_left.clamp(MIN_PATIENCE, longest)
}

/// Returns the refusal that lasts longest. Those that the client has caused come before failures.
pub(crate) fn weightiest(
    refusals: impl IntoIterator<Item = (Refusal, Duration)>,
) -> Option<Refusal> {
    let weight = |(refusal, wait): &(Refusal, Duration)| {
        (
            matches!(
                refusal.reason,
                Reason::OverLimit | Reason::RepeatedValue | Reason::InvalidBody
            ),
            *wait,
        )
    };
    let (refusal, _) = refusals.into_iter().max_by_key(weight)?;
    Some(refusal)
}

/// Returns the event, status and reason of a verdict that refuses.
pub(crate) const fn refusal_of(verdict: Verdict) -> Option<(Event, StatusCode, Reason)> {
    Some(match verdict {
        Verdict::Within => return None,
        Verdict::Over | Verdict::OverCached => (
            Event::Refused,
            StatusCode::TOO_MANY_REQUESTS,
            Reason::OverLimit,
        ),
        Verdict::TooManyKeys => (
            Event::TooManyKeys,
            StatusCode::SERVICE_UNAVAILABLE,
            Reason::TooManyKeys,
        ),
        Verdict::Unavailable => (
            Event::Unavailable,
            StatusCode::SERVICE_UNAVAILABLE,
            Reason::LimitUnavailable,
        ),
    })
}
