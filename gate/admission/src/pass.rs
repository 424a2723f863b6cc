//! An admitted request, until its answer has ended.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{
    FutureExt as _,
    future::{BoxFuture, join_all},
};
use http::{HeaderMap, StatusCode};
use weir_model::{requests::LimitHeaders, usage::Sums};

use crate::{
    billing::Billing,
    cost::{Cost, Meter},
    identity::{Identity, plan},
    refusal::Refusal,
    standing,
    step::Step,
};

/// An admitted request. Keep it until the answer's body or the tunnel has ended: dropping it
/// releases the slots of `concurrent`, and charges an answer that was cut off.
#[derive(Default)]
pub struct Pass(pub(crate) Option<Box<Held>>);

/// The things that a request has obtained so far.
#[derive(Default)]
pub(crate) struct Held {
    pub(crate) identity: Option<Arc<Identity>>,
    pub(crate) is_anonymous: bool,
    /// True if another proxy forwards the request, so that the gate does not learn the status of its response.
    pub(crate) is_subrequest: bool,
    pub(crate) limit_headers: LimitHeaders,
    pub(crate) address_step: Option<Box<Step>>,
    pub(crate) customer_step: Option<Box<Step>>,
    /// The customer step after its refund, which its owners may not have received yet.
    refunded_step: Option<Box<Step>>,
    pub(crate) billing: Billing,
}

impl Pass {
    /// Returns the client, if the route authenticates.
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        self.0.as_ref()?.identity.as_deref()
    }

    /// Returns the client's plan, which an anonymous client has too.
    #[must_use]
    pub fn plan(&self) -> Option<&str> {
        plan(self.identity(), self.0.as_ref()?.is_anonymous)
    }

    /// Returns a pass that holds no limit, and only names the client of a refused request.
    #[cold]
    pub fn of_refused(refusal: &Refusal) -> Self {
        let mut held = Box::<Held>::default();
        held.identity.clone_from(&refusal.identity);
        held.is_anonymous = refusal.is_anonymous;
        Self(Some(held))
    }

    /// Gives the customer limits back, for a request that no service has received.
    pub fn refund(&mut self) {
        if let Some(held) = &mut self.0 {
            held.refund();
        }
    }

    /// Returns the names of the limits in shadow mode that would have refused the request.
    #[must_use]
    pub fn shadow_limits(&self) -> Vec<Arc<str>> {
        let steps = self.0.iter().flat_map(|held| held.steps());
        steps.flat_map(Step::shadow_limits).cloned().collect()
    }

    /// Returns the time for which limits have held the request.
    #[must_use]
    pub fn delay(&self) -> Duration {
        let steps = self.0.iter().flat_map(|held| held.steps());
        steps.map(|step| step.counted.delay()).sum()
    }

    /// Takes the head of the answer. Without this call, the request costs as much as one whose client has left.
    pub fn begin_answer(&mut self, status: StatusCode, headers: &HeaderMap) {
        let Some(held) = &mut self.0 else { return };
        if held.is_subrequest && status.is_success() {
            held.steps_mut()
                .for_each(|step| step.refund_uncounted(None));
        }
        held.steps_mut()
            .for_each(|step| step.begin_answer(status, headers));
        held.billing.begin_answer(status, headers);
    }

    /// Adds the route's `limit_headers` to the head of the answer.
    pub fn add_limit_headers(&self, headers: &mut HeaderMap) {
        let Some(held) = &self.0 else { return };
        let standings = || held.steps().flat_map(Step::standings);
        if held.limit_headers.has_standard {
            for (name, value) in standing::standard_headers(standings()) {
                headers.append(name, value);
            }
        }
        if held.limit_headers.has_x_ratelimit {
            // These are no lists, so they replace those of the service.
            for (name, value) in standing::x_ratelimit_headers(standings()) {
                headers.insert(name, value);
            }
        }
    }

    /// Returns true if a quota needs [`Self::charge_prompt`], because the request has no `Content-Length`.
    #[must_use]
    pub fn awaits_prompt(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|held| held.steps().any(Step::awaits_prompt))
    }

    /// Raises the charges of quotas to the estimate for the first `bytes` of the request's body.
    ///
    /// # Errors
    ///
    /// The [`Refusal`], if other requests have used up a quota in the meantime. With `is_refundable`, the limits of
    /// its step then have their hits back.
    pub async fn charge_prompt(&mut self, bytes: u64, is_refundable: bool) -> Result<(), Refusal> {
        for step in self.0.iter_mut().flat_map(|held| held.steps_mut()) {
            step.charge_prompt(bytes, is_refundable).await?;
        }
        Ok(())
    }

    /// Takes the number of bytes of the request's body that were forwarded.
    pub fn set_request_bytes(&mut self, bytes: u64) {
        self.for_each_meter(|meter| meter.set_request_bytes(bytes));
    }

    /// Takes the next bytes of the answer's body.
    pub fn read_answer(&mut self, bytes: &[u8]) {
        self.for_each_meter(|meter| meter.read(bytes));
    }

    /// Charges the costs of a complete answer.
    pub fn end_answer(&mut self) {
        self.for_each_step(|step| step.settle(true));
        if let Some(held) = &mut self.0 {
            held.billing.is_complete = true;
        }
    }

    /// Returns true if [`Self::release`] has work to do.
    #[inline]
    #[must_use]
    pub fn needs_release(&self) -> bool {
        self.0.as_ref().is_some_and(|held| {
            let mut steps = held.steps().chain(held.refunded_step.as_deref());
            steps.any(|step| step.counted.needs_release())
        })
    }

    /// Frees the slots of `concurrent`. If it returns a wait for other gates, the client must not see the end of its
    /// answer before that has ended.
    pub fn release(&mut self) -> Option<BoxFuture<'static, ()>> {
        self.0.as_mut()?.release(None)
    }

    /// Charges an answer that was cut off, and returns the highest cost for each source that a limit has read.
    pub fn close(&mut self) -> BTreeMap<String, u32> {
        let mut costs = BTreeMap::new();
        self.for_each_step(|step| {
            step.settle(false);
            for (source, cost) in step.costs() {
                let highest = costs.entry(source.to_string()).or_default();
                *highest = cost.tokens().max(*highest);
            }
        });
        costs
    }

    /// Charges an answer that was cut off, and returns its highest cost as the tokens of a usage record.
    pub fn tokens(&mut self) -> Sums {
        let Some(held) = &mut self.0 else {
            return Sums::default();
        };
        held.steps_mut().for_each(|step| step.settle(false));
        let costs = held
            .steps()
            .flat_map(Step::costs)
            .map(|(_, cost)| cost)
            .chain(held.billing.costs());
        // A number that the response has stated prevails over the estimate of another limit.
        let (is_read, tokens) = costs
            .map(|cost| (matches!(cost, Cost::Read(_)), u64::from(cost.tokens())))
            .max()
            .unwrap_or_default();
        Sums {
            tokens,
            estimated_tokens: if is_read { 0 } else { tokens },
            ..Sums::default()
        }
    }

    fn for_each_meter(&mut self, mut action: impl FnMut(&mut Meter)) {
        if let Some(held) = &mut self.0 {
            held.steps_mut()
                .for_each(|step| step.meters().for_each(&mut action));
            held.billing.meters().for_each(action);
        }
    }

    fn for_each_step(&mut self, action: impl FnMut(&mut Step)) {
        if let Some(held) = &mut self.0 {
            held.steps_mut().for_each(action);
        }
    }
}

impl Held {
    /// Completes a refusal with the client and the state of the limits, those of `refusing` included. Returns it
    /// once the request holds no slot.
    pub(crate) async fn refuse(
        &mut self,
        mut refusal: Refusal,
        refusing: Option<&mut Step>,
    ) -> Refusal {
        self.steps_mut()
            .for_each(|step| step.refund_uncounted(Some(refusal.status)));
        let steps = || self.steps().chain(refusing.as_deref());
        if self.limit_headers.has_standard {
            refusal.headers.extend(standing::standard_headers(
                steps().flat_map(Step::standings),
            ));
        }
        if self.limit_headers.has_x_ratelimit {
            refusal.headers.extend(standing::x_ratelimit_headers(
                steps().flat_map(Step::standings),
            ));
        }
        refusal.shadow_limits = steps().flat_map(Step::shadow_limits).cloned().collect();
        refusal.identity = refusal.identity.or(self.identity.take());
        refusal.is_anonymous = self.is_anonymous;
        self.refund();
        if let Some(confirmation) = self.release(refusing) {
            confirmation.await;
        }
        refusal
    }

    fn release(&mut self, refusing: Option<&mut Step>) -> Option<BoxFuture<'static, ()>> {
        let own = [
            &mut self.address_step,
            &mut self.customer_step,
            &mut self.refunded_step,
        ];
        let steps = own.into_iter().filter_map(|step| step.as_deref_mut());
        let confirmations = Vec::from_iter(
            steps
                .chain(refusing)
                .filter_map(|step| step.counted.release()),
        );
        (!confirmations.is_empty()).then(|| join_all(confirmations).map(drop).boxed())
    }

    fn refund(&mut self) {
        if let Some(step) = self.customer_step.take() {
            self.refunded_step.insert(step).refund();
        }
        self.steps_mut().for_each(Step::refund_reserves);
    }

    pub(crate) fn steps(&self) -> impl Iterator<Item = &Step> {
        (self.address_step.as_deref().into_iter()).chain(self.customer_step.as_deref())
    }

    fn steps_mut(&mut self) -> impl Iterator<Item = &mut Step> {
        (self.address_step.as_deref_mut().into_iter()).chain(self.customer_step.as_deref_mut())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.steps_mut().for_each(|step| step.settle(false));
    }
}
