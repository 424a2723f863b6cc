//! A customer's plan, its overrides, and its use of each limit. Nothing is counted.

use std::time::Duration;

use futures::future::join_all;
use tokio::task::spawn_blocking;
use weir_gate_experiments::Enrolment;
use weir_language::{Diagnostic, requests::Catalog};
use weir_model::{
    customer_report::{CustomerReport, LimitUse, NumbersSource, PlanSource},
    requests::{Allowance, Numbers, Per, Terms, Window},
    time::millis,
};
use weir_proto::admin::v1;

use crate::{limit::Rule, rules::Rules};

impl Rules {
    /// Returns the state of a customer, whose tokens or calls have the plan `given`.
    pub async fn report_customer(
        &self,
        catalog: &Catalog<'_>,
        customer: String,
        given: Option<String>,
    ) -> Result<CustomerReport, Diagnostic> {
        let overrides = self.admission.overrides().of(customer.as_bytes());
        let terms = overrides.terms();
        given
            .as_deref()
            .map(|plan| catalog.plan(plan))
            .transpose()?;
        let (plan, plan_source) = match (self.overriding_plan(terms), given) {
            (Some(_), _) => (terms.plan().map(str::to_owned), Some(PlanSource::Override)),
            (None, Some(plan)) => (Some(plan), Some(PlanSource::Given)),
            (None, None) => match self.plan_of_keys(customer.clone()).await {
                Some(plan) => (plan, Some(PlanSource::ApiKey)),
                None => (None, None),
            },
        };
        let outside = Enrolment::default();
        let limits = self.limits.iter().filter(|rule| {
            rule.limit.per.contains(&Per::Customer) && outside.meets(rule.condition)
        });
        let limits = Vec::from_iter(
            limits.map(|rule| self.read_use(rule, &customer, plan.as_deref(), terms)),
        );
        let limits = join_all(limits).await;
        // A name that has an override or a count is not misspelt.
        if terms.lasting().next().is_none()
            && limits.iter().all(|limit| limit.used.unwrap_or(0) == 0)
        {
            catalog.check_customer(&customer)?;
        }
        Ok(CustomerReport {
            limits,
            month_starts: terms.month_starts(),
            overrides: terms
                .lasting()
                .map(|one| v1::Override::new(one, catalog.fit(one)).into())
                .collect(),
            is_suspended: terms.is_suspended(),
            customer,
            plan,
            plan_source,
        })
    }

    /// Moves the running windows of a customer's monthly quotas to its present calendar. It counts nothing.
    pub async fn align_months(&self, customer: &str) {
        let counting = self.admission.counting();
        let overrides = self.admission.overrides().of(customer.as_bytes());
        let own = self
            .limits
            .iter()
            .filter(|rule| rule.limit.per == [Per::Customer]);
        let reads = Vec::from_iter(own.filter_map(|rule| {
            let monthly = rule
                .limit
                .allowances()
                .find(|one| one.period() == Some(Window::CalendarMonth))?;
            Some(rule.charge(
                counting,
                customer,
                monthly,
                overrides.terms(),
                0,
                Duration::ZERO,
            ))
        }));
        counting.read(&reads).await;
    }

    /// Returns the plan of a customer's API keys, if it has some and they agree.
    async fn plan_of_keys(&self, customer: String) -> Option<Option<String>> {
        let admission = self.admission.clone();
        let mut plans = spawn_blocking(move || admission.api_keys().plans_of(&customer))
            .await
            .ok()?;
        plans.pop_first().filter(|_| plans.is_empty())
    }

    async fn read_use(
        &self,
        rule: &Rule,
        customer: &str,
        plan: Option<&str>,
        terms: Terms<'_>,
    ) -> LimitUse {
        let limit = &rule.limit;
        let allowance = terms.allowance(limit, plan);
        let counting = self.admission.counting();
        let charge = allowance
            .filter(|_| limit.per == [Per::Customer])
            .map(|numbers| rule.charge(counting, customer, numbers, terms, 0, Duration::ZERO));
        let read = counting
            .read(charge.as_slice())
            .await
            .pop()
            .filter(|outcome| outcome.has_owner());
        let reset = read
            .zip(charge)
            .map(|(read, charge)| read.until_full(charge.limit).unwrap_or(read.reset));
        let is_worldwide = rule.region(counting).is_some();
        LimitUse {
            name: limit.name.clone(),
            numbers: Numbers::of(limit, allowance).to_string(),
            unit: Some(limit.unit().to_owned()),
            source: match terms.of_limit(limit) {
                Some(_) => NumbersSource::Override,
                None if plan.is_some_and(|plan| limit.plans.contains_key(plan)) => {
                    NumbersSource::Plan
                }
                None => NumbersSource::Limit,
            },
            has_counter: charge.is_some(),
            capacity: allowance.map(Allowance::capacity),
            is_worldwide,
            part: charge
                .filter(|_| is_worldwide)
                .map(|charge| charge.limit.size()),
            used: read.map(|outcome| outcome.before),
            reset_ms: limit.allowance.period().and(reset).map(millis),
        }
    }
}
