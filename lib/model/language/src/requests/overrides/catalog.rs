//! The names of a document to which overrides refer, and the checks of one override against them.

use std::collections::{BTreeMap, BTreeSet};

use weir_model::{
    names::join_names,
    requests::{
        ApiKey, Credential, Fit, KeyError, Misfit, Numbers, Override, Per, RequestLimit, Requests,
        Setting, Window,
    },
};

use super::record;
use crate::{Diagnostic, closest, requests::web};

/// The plans and limits of a document, by name.
pub struct Catalog<'r> {
    pub(super) requests: &'r Requests,
    pub(super) plans: BTreeSet<&'r str>,
    /// Each limit with the most that one request takes from it.
    pub(super) limits: BTreeMap<&'r str, (&'r RequestLimit, u32)>,
    /// True if a monthly quota counts each customer.
    pub(super) has_months: bool,
}

impl<'r> Catalog<'r> {
    /// Indexes a document.
    #[must_use]
    pub fn new(requests: &'r Requests) -> Self {
        let mut limits = Vec::from_iter(
            requests
                .limits
                .iter()
                .map(|limit| (limit, limit.base_hits())),
        );
        for route in &requests.routes {
            for &position in &route.limits {
                let (limit, hits) = &mut limits[position];
                *hits = limit.hits(route).max(*hits);
            }
        }
        let has_months = requests.limits.iter().any(|limit| {
            limit.per.contains(&Per::Customer)
                && limit
                    .allowances()
                    .any(|one| one.period() == Some(Window::CalendarMonth))
        });
        Self {
            has_months,
            requests,
            plans: requests.plans(),
            limits: limits.into_iter().map(|one| (&*one.0.name, one)).collect(),
        }
    }

    /// Returns the reason why a stored override has no effect under this document, if there is one.
    #[must_use]
    pub fn misfit(&self, stored: &Override) -> Option<Misfit> {
        if self.requests.actions.is_empty() && self.name_within_auth(&stored.customer).is_none() {
            return Some(Misfit::Auth);
        }
        match &stored.setting {
            Setting::Plan(plan) => (!self.has_plan(plan)).then_some(Misfit::Plan),
            Setting::Suspension => None,
            Setting::MonthStarts(_) => (!self.has_months).then_some(Misfit::Month),
            Setting::Limit(name, numbers) => match self.limits.get(&**name) {
                Some((limit, _)) => numbers.in_limit(limit).err(),
                None => Some(Misfit::Limit),
            },
        }
    }

    /// Returns the meaning of a stored override under this document.
    #[must_use]
    pub fn fit(&self, stored: &Override) -> Fit {
        let misfit = self.misfit(stored);
        let limit = self
            .limits
            .get(stored.setting.subject())
            .filter(|_| misfit.is_none());
        Fit {
            misfit,
            unit: limit.map(|(limit, _)| limit.unit()),
        }
    }

    /// Returns true if calls of actions can have a customer with this name.
    #[must_use]
    pub fn is_customer_of_calls(&self, customer: &str) -> bool {
        !self.requests.actions.is_empty()
            && (1..=Override::MAX_CUSTOMER_BYTES).contains(&customer.len())
    }

    /// Checks that requests or calls can have a customer with this name, and that it has no misspelt `[[auth]]`.
    ///
    /// # Errors
    ///
    /// The problem, with the nearest `[[auth]]`.
    pub fn check_customer(&self, customer: &str) -> Result<(), Diagnostic> {
        let Requests { auths, actions, .. } = self.requests;
        let auths = || auths.iter().map(|auth| &*auth.name);
        if self.is_customer_of_calls(customer) {
            // The customer of a call may have a slash of its own.
            let auth = customer
                .split_once('/')
                .filter(|_| self.name_within_auth(customer).is_none());
            return match auth.and_then(|(auth, _)| Some((auth, closest(auth, auths())?))) {
                Some((auth, meant)) => Err(Diagnostic::new(format!("unknown [[auth]] {auth:?}")).suggest(format!(
                    "did you mean {meant:?}? If calls have this customer, set its overrides with --verbatim"
                ))),
                None => Ok(()),
            };
        }
        if !actions.is_empty() {
            return Err(Diagnostic::new(format!(
                "a customer's name has 1 to {} bytes",
                Override::MAX_CUSTOMER_BYTES
            )));
        }
        if customer.trim() != customer {
            return Err(Diagnostic::new(
                KeyError::Customer(customer.into()).to_string(),
            ));
        }
        let name = match (
            self.name_within_auth(web::bounded(customer)?),
            customer.split_once('/'),
            auths().next(),
        ) {
            (Some(name), ..) => name,
            (None, Some((auth, _)), Some(_)) => {
                return Err(unknown("[[auth]]", auth, auths()));
            }
            (.., Some(auth)) => {
                let error = Diagnostic::new(format!(
                    "expected the customer as AUTH/NAME, not {customer:?}"
                ));
                return Err(
                    error.suggest(format!("did you mean {:?}?", format!("{auth}/{customer}")))
                );
            }
            (.., None) => {
                return Err(Diagnostic::new(
                    "there are no customers, since the requests file has neither an [[auth]] nor an [[action]]",
                ));
            }
        };
        match ApiKey::is_name(name) {
            true => Ok(()),
            false => Err(Diagnostic::new(KeyError::Customer(name.into()).to_string())),
        }
    }

    /// Returns the setting of a plan.
    ///
    /// # Errors
    ///
    /// If no limit has the plan.
    pub fn plan(&self, plan: &str) -> Result<Setting, Diagnostic> {
        let plan = web::bounded(plan)?;
        match self.has_plan(plan) {
            true => Ok(Setting::Plan(plan.into())),
            false => Err(Diagnostic::new(format!("unknown plan {plan:?}"))
                .suggest(self.advice_on_plan(plan))),
        }
    }

    pub(super) fn has_plan(&self, plan: &str) -> bool {
        plan == Setting::DEFAULT_PLAN || self.plans.contains(plan)
    }

    pub(super) fn advice_on_plan(&self, unknown: &str) -> String {
        let plans = self.plans.iter().copied();
        let advice = advice(unknown, plans.clone());
        match closest(unknown, plans).is_some() || self.plans.contains(Setting::DEFAULT_PLAN) {
            true => advice,
            false => format!(
                "{advice}, and {:?} selects the limits' own numbers",
                Setting::DEFAULT_PLAN
            ),
        }
    }

    /// Returns the names of the `[[auth]]` entries with API keys.
    pub(super) fn auths_with_keys(&self) -> impl Iterator<Item = &'r str> + Clone {
        let auths = self.requests.auths.iter();
        auths
            .filter(|auth| matches!(auth.credential, Credential::ApiKeys))
            .map(|auth| &*auth.name)
    }

    /// Checks that a limit exists.
    ///
    /// # Errors
    ///
    /// The problem, with the nearest name.
    pub fn check_limit(&self, name: &str) -> Result<(), Diagnostic> {
        match self.limits.contains_key(web::bounded(name)?) {
            true => Ok(()),
            false => Err(unknown("limit", name, self.limits.keys().copied())),
        }
    }

    /// Returns the setting of a limit's numbers, with a warning about their spelling, if any.
    pub(super) fn limit(
        &self,
        name: &str,
        text: &str,
    ) -> Result<(Setting, Option<Diagnostic>), Diagnostic> {
        self.check_limit(name)?;
        let name = name.trim();
        let (limit, hits) = self.limits[name];
        let refusal = |cause: String| {
            Diagnostic::new(format!("limit {name:?} cannot have {text:?}: {cause}"))
        };
        let example = || {
            let own = Numbers::of(limit, Some(limit.allowance)).to_string();
            let own = Numbers::in_unit(&own, Some(limit.unit()));
            format!(
                "write it like the limit's own `{}`, which is \"{own}\"",
                limit.allowance.key()
            )
        };
        let (numbers, warning) = record::numbers(limit.allowance.key(), web::bounded(text)?)
            .map_err(|error| refusal(error.message).suggest(example()))?;
        let allowance = numbers.in_limit(limit).map_err(|misfit| {
            refusal(misfit.to_string()).suggest(match misfit {
                Misfit::Per => {
                    "only a limit with a counter for each customer has overrides".to_string()
                }
                Misfit::Period => {
                    format!("a new period would begin a new counter, so {}", example())
                }
                _ => example(),
            })
        })?;
        let most = allowance.map_or(u32::MAX, |own| limit.largest_amount(own));
        if (1..hits).contains(&most) {
            return Err(refusal(format!(
                "it would admit at most {most} at once, and a request takes up to {hits}"
            )));
        }
        Ok((Setting::Limit(name.into(), numbers), warning))
    }

    /// Returns the rest of a customer's name that begins with an `[[auth]]`.
    pub(super) fn name_within_auth<'c>(&self, customer: &'c str) -> Option<&'c str> {
        let (auth, name) = customer.split_once('/')?;
        self.requests
            .auths
            .iter()
            .any(|known| known.name == auth)
            .then_some(name)
    }
}

fn unknown<'k>(kind: &str, name: &str, known: impl Iterator<Item = &'k str> + Clone) -> Diagnostic {
    Diagnostic::new(format!("unknown {kind} {name:?}")).suggest(advice(name, known))
}

/// Returns the nearest of the `known` names, or all of them. The text does not contain `name`.
pub(super) fn advice<'k>(name: &str, known: impl Iterator<Item = &'k str> + Clone) -> String {
    match (closest(name, known.clone()), join_names(known)) {
        (Some(meant), _) => format!("did you mean {meant:?}?"),
        (None, Some(names)) => format!("the requests file has {names}"),
        (None, None) => "the requests file has none".to_string(),
    }
}
