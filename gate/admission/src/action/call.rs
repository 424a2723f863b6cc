//! A call of an action, and the keys and charges that follow from it.

use std::{net::IpAddr, sync::Arc, time::Duration};

use weir_counting::{Charge, Counting, Pipeline};
use weir_gate_core::{MAX_REFUND_AGE, crowding};
use weir_language::quantity;
use weir_model::{
    prefix::Prefix,
    requests::{Action, Allowance, AnswerCost, Per, RequestLimit, Terms, push_attribute},
    usage::Sums,
};

use super::{
    error::CallError,
    fields::{Field, HOLD, IDEMPOTENCY_KEY, WITH_LIMITS, switch, values},
};
use crate::{
    limit::Rule,
    repetitions::{Claim, Digest, MAX_KEY_BYTES, Repetitions},
    requester::Requester,
};

/// The longest life of a ticket.
const MAX_HOLD: Duration = MAX_REFUND_AGE;
/// The room that a key gets at first.
const EXPECTED_KEY_BYTES: usize = 48;

/// A call of an action with valid fields. An empty value counts as none.
pub(super) struct Call<'a> {
    counting: &'a Counting,
    action: &'a Action,
    fields: &'a [Field<'a>],
    pub(super) customer: Option<&'a str>,
    user: Option<&'a [u8]>,
    pub(super) address: Option<IpAddr>,
    pub(super) cost: Option<u64>,
    pub(super) tokens: Option<u64>,
    pub(super) plan: Option<&'a str>,
    pub(super) hold: Option<Duration>,
    pub(super) idempotency_key: Option<&'a [u8]>,
    pub(super) with_limits: bool,
    pub(super) terms: Terms<'a>,
    pub(super) pipeline: Option<&'a Pipeline>,
}

impl<'a> Call<'a> {
    pub(super) fn parse(
        counting: &'a Counting,
        action: &'a Action,
        fields: &'a [Field<'a>],
    ) -> Result<Self, CallError> {
        let names = [
            "customer",
            "user",
            "plan",
            "address",
            "cost",
            "tokens",
            HOLD,
            IDEMPOTENCY_KEY,
            WITH_LIMITS,
        ];
        let [
            customer,
            user,
            plan,
            address,
            cost,
            tokens,
            hold,
            idempotency_key,
            with_limits,
        ] = values(fields, names, &action.attributes)?;
        let hold_time = |text| {
            quantity::duration(text)
                .ok()
                .filter(|&time| !time.is_zero() && time <= MAX_HOLD)
        };
        Ok(Self {
            counting,
            action,
            fields,
            customer: customer.unless_empty().parse("text in UTF-8", Some)?,
            user: user.unless_empty().text,
            plan: plan.unless_empty().parse("text in UTF-8", Some)?,
            address: address
                .unless_empty()
                .parse("an IP address without a port", |text| text.parse().ok())?,
            terms: Terms::default(),
            pipeline: None,
            cost: cost.amount()?,
            idempotency_key: match idempotency_key.unless_empty().text {
                Some(key) if key.len() > MAX_KEY_BYTES => {
                    return Err(CallError::LongKey(key.len()));
                }
                key => key,
            },
            with_limits: with_limits
                .parse("1 or 0", |text| switch(text.as_bytes()))?
                .unwrap_or(false),
            tokens: tokens.amount()?,
            hold: hold.parse(
                "a time with a unit, such as 30s, above 0 and at most 1h",
                hold_time,
            )?,
        })
    }

    /// Returns the reason for which a limit leaves the call out, such as `except.from`. A limit in shadow mode causes
    /// no error, so that it can be tried on running applications.
    pub(super) fn exemption(&self, rule: &Rule) -> Result<Option<&'static str>, CallError> {
        match self.check_fields(rule) {
            Ok(()) => Ok(self
                .address
                .and_then(|address| rule.limit.exemption_of_address(address))),
            Err(_) if rule.limit.is_shadow => Ok(Some("a missing field")),
            Err(error) => Err(error),
        }
    }

    /// Returns the amount that the call takes from a limit.
    pub(super) fn amount(&self, limit: &RequestLimit) -> u64 {
        match (&limit.cost, limit.allowance) {
            (Some(cost), _) => self
                .stated(cost)
                .unwrap_or_else(|| cost.reserve.map_or(1, |reserve| reserve.get().into())),
            (None, Allowance::Concurrent { .. }) => 1,
            (None, _) => self.cost.unwrap_or(1),
        }
    }

    /// Returns the amount that the call states for a limit in tokens or credits.
    fn stated(&self, unit: &AnswerCost) -> Option<u64> {
        self.tokens.or(unit.credit_unit.and(self.cost))
    }

    /// Looks the call up by its idempotency key, if it has one. Each `verb` has keys of its own.
    pub(super) async fn claim<'r>(
        &self,
        verb: &str,
        repetitions: &'r Repetitions,
    ) -> Result<Option<Claim<'r>>, CallError> {
        let Some(key) = self.idempotency_key else {
            return Ok(None);
        };
        let scope = [verb, &self.action.name, self.customer.unwrap_or_default()].map(str::as_bytes);
        let id = Digest::of(scope.into_iter().chain([key]));
        Ok(Some(repetitions.claim(id, self.fingerprint()).await?))
    }

    /// Returns a hash of the fields as they were sent, whatever their order and the case of their names.
    fn fingerprint(&self) -> Digest {
        let mut fields = Vec::new();
        for &[name, value] in self.fields {
            let is_attribute = self
                .action
                .attributes
                .iter()
                .any(|known| known.as_bytes() == name);
            match name.to_ascii_lowercase() {
                _ if value.is_empty() => {}
                _ if is_attribute => fields.push((name.to_vec(), value)),
                name if name == WITH_LIMITS.as_bytes() => {
                    fields.extend(self.with_limits.then_some((name, &b"1"[..])))
                }
                name => fields.push((name, value)),
            }
        }
        fields.sort_unstable();
        Digest::of(fields.iter().flat_map(|(name, value)| [&name[..], value]))
    }

    /// Returns the usage of an admitted call. Without `tokens`, the largest `reserve` of its limits is the estimate.
    pub(super) fn usage(&self, limits: &[Arc<Rule>]) -> Sums {
        let reserves = limits.iter().filter_map(|rule| {
            rule.limit
                .cost
                .as_ref()
                .filter(|unit| self.stated(unit).is_none())?
                .reserve
        });
        let estimate = reserves.max().map_or(0, |reserve| reserve.get().into());
        Sums {
            requests: 1,
            succeeded: 1,
            cost: self.cost.unwrap_or(1),
            tokens: self.tokens.unwrap_or(estimate),
            estimated_tokens: estimate,
            ..Sums::default()
        }
    }

    /// Returns the charge for a limit that does not leave the call out.
    pub(super) fn charge(&self, rule: &Rule, allowance: Allowance) -> Charge {
        let key = self.key(&rule.limit);
        let charge = |hits| {
            rule.charge(
                self.counting,
                &key,
                allowance,
                self.terms,
                hits,
                Duration::MAX,
            )
        };
        match u32::try_from(self.amount(&rule.limit)) {
            Ok(hits) if hits <= allowance.capacity() => charge(hits),
            // The owner refuses this, and still reports the count.
            _ => charge(0).with_hits(i64::from(allowance.capacity()) + 1),
        }
    }

    /// Returns an error if the call lacks a value of a limit's key.
    #[inline]
    pub(super) fn check_key(&self, rule: &Rule) -> Result<(), CallError> {
        let lacking = rule.limit.per.iter().find(|part| !self.has(part));
        lacking.map_or(Ok(()), |part| Err(missing(part, rule)))
    }

    fn check_fields(&self, rule: &Rule) -> Result<(), CallError> {
        let limit = &rule.limit;
        let has_networks = !(limit.only.from.is_empty() && limit.except.from.is_empty());
        self.check_key(rule)?;
        if has_networks && self.address.is_none() {
            return Err(missing(&Per::Address, rule));
        }
        if self.hold.is_none() && matches!(limit.allowance, Allowance::Concurrent { .. }) {
            return Err(CallError::NeedsHold(rule.name.clone()));
        }
        Ok(())
    }

    fn has(&self, part: &Per) -> bool {
        match part {
            Per::Route | Per::Plan => true,
            Per::Address => self.address.is_some(),
            Per::Customer => self.customer.is_some(),
            Per::User => self.user.is_some(),
            Per::Attribute(name) => !self.attribute(name).is_empty(),
            Per::Host
            | Per::Path(_)
            | Per::Header(_)
            | Per::Cookie(_)
            | Per::Query(_)
            | Per::Body(_) => false,
        }
    }

    fn attribute(&self, name: &str) -> &[u8] {
        let field = self
            .fields
            .iter()
            .find(|[sent, _]| *sent == name.as_bytes());
        field.map_or(&[], |[_, value]| value)
    }

    /// Returns a key as [`RequestLimit::key`] writes it, with `shared` in place of the address and the attributes.
    fn counter_key(&self, limit: &RequestLimit, shared: Option<Prefix>) -> String {
        let mut key = self.join_key(limit, &limit.per, self.plan, shared);
        limit.push_own_bucket(&mut key, self.plan);
        key
    }

    fn join_key(
        &self,
        limit: &RequestLimit,
        parts: &[Per],
        plan: Option<&str>,
        shared: Option<Prefix>,
    ) -> String {
        let mut key = String::with_capacity(EXPECTED_KEY_BYTES);
        for part in parts {
            if !key.is_empty() {
                key.push(',');
            }
            match (part, shared, self.address) {
                (Per::Route, ..) => key.push_str(&self.action.name),
                (Per::Customer, ..) => key.extend(self.customer),
                (Per::User, ..) => RequestLimit::push_user(
                    &mut key,
                    self.customer.as_slice(),
                    self.user.unwrap_or_default(),
                ),
                (Per::Plan, ..) => RequestLimit::push_plan(&mut key, plan),
                (_, Some(network), _) => RequestLimit::push_network(&mut key, network),
                (Per::Attribute(name), ..) => push_attribute(&mut key, self.attribute(name)),
                (_, _, Some(address)) => {
                    RequestLimit::push_network(&mut key, limit.prefix.network(address))
                }
                (_, None, None) => {}
            }
        }
        key
    }
}

#[cold]
fn missing(part: &Per, rule: &Rule) -> CallError {
    CallError::Missing {
        field: part.to_string(),
        limit: rule.name.clone(),
    }
}

impl Requester for Call<'_> {
    fn counting(&self) -> &Counting {
        self.counting
    }

    fn pipeline(&self) -> Option<&Pipeline> {
        self.pipeline
    }

    fn key(&self, limit: &RequestLimit) -> String {
        self.counter_key(limit, None)
    }

    /// A call that lacks a value of the minimum borrows, so that a new `minimum` breaks no application.
    fn holder_key(&self, limit: &RequestLimit) -> Option<String> {
        let minimum = limit.minimum.as_ref()?;
        let has = |part| match part {
            &Per::Plan => self.plan.or(self.customer).is_some(),
            part => self.has(part),
        };
        minimum
            .per
            .iter()
            .all(has)
            .then(|| self.join_key(limit, &minimum.per, minimum.class(self.plan), None))
    }

    fn plan(&self) -> Option<&str> {
        self.plan
    }

    fn shared_key(&self, limit: &RequestLimit, network: Prefix) -> String {
        self.counter_key(limit, Some(network))
    }

    fn networks(&self, limit: &RequestLimit) -> Vec<Prefix> {
        let has_attributes = limit
            .per
            .iter()
            .any(|part| matches!(part, Per::Attribute(_)));
        let address = self
            .address
            .filter(|_| has_attributes || limit.per.contains(&Per::Address));
        address.map_or_else(Vec::new, |address| {
            crowding::networks(address, limit.prefix, has_attributes)
        })
    }
}
