//! One command's changes of overrides, with their bounds and warnings. A fleet and a file share these checks.

use std::collections::{BTreeMap, BTreeSet};

use weir_model::requests::{
    ApiKey, Misfit, Override, Per, RequestLimit, RequestedOverride, RequestedRemoval,
    RequestedSetting, Setting, Terms,
};

use super::catalog::Catalog;
use crate::Diagnostic;

/// Maximum number of warnings. Further ones are left out.
const MAX_WARNINGS: usize = 20;

/// The changes so far. The caller stores them once [`Edit::finish`] has succeeded.
pub struct Edit<'a> {
    catalog: &'a Catalog<'a>,
    stored: &'a dyn Fn(&str) -> Vec<Override>,
    now_ms: u64,
    /// The overrides of each changed customer, afterwards.
    changed: BTreeMap<Box<str>, Vec<Override>>,
    /// The customers of new overrides that name no `[[auth]]`, although the document has one.
    plain_names: BTreeSet<Box<str>>,
    warnings: BTreeSet<String>,
}

impl<'a> Edit<'a> {
    /// Begins without changes. `stored` returns the overrides of a customer that have not ended.
    pub fn new(
        catalog: &'a Catalog<'a>,
        stored: &'a dyn Fn(&str) -> Vec<Override>,
        now_ms: u64,
    ) -> Self {
        Self {
            catalog,
            stored,
            now_ms,
            changed: BTreeMap::new(),
            plain_names: BTreeSet::new(),
            warnings: BTreeSet::new(),
        }
    }

    /// Adds the overrides of a request, and returns those to store.
    ///
    /// # Errors
    ///
    /// The first problem.
    pub fn add<'r>(
        &mut self,
        requested: impl Iterator<Item = RequestedOverride<'r>>,
    ) -> Result<Vec<Override>, Diagnostic> {
        let add = |wanted| {
            let new = self.read(wanted)?;
            self.put(new.clone()).map(|()| new)
        };
        requested.map(add).collect()
    }

    /// Checks the customer and the setting of a requested override.
    pub(super) fn read(&mut self, wanted: RequestedOverride<'_>) -> Result<Override, Diagnostic> {
        let setting = match wanted.setting {
            Some(RequestedSetting::Plan(plan)) => self.catalog.plan(plan)?,
            Some(RequestedSetting::Suspension) => Setting::Suspension,
            Some(RequestedSetting::Limit { name, numbers }) => self.read_limit(name, numbers)?,
            Some(RequestedSetting::MonthStarts(day)) => {
                Setting::month_starts(day).map_err(Diagnostic::new)?
            }
            None => {
                let error = Diagnostic::new(
                    "an override needs a plan, a limit, or `suspended: true`, or else `month_starts`",
                );
                return Err(error.suggest("UnsetOverrides removes one"));
            }
        };
        if !(wanted.is_verbatim && self.catalog.is_customer_of_calls(wanted.customer)) {
            self.catalog.check_customer(wanted.customer)?;
        }
        Ok(Override {
            customer: wanted.customer.into(),
            setting,
            author: wanted.author.into(),
            reason: wanted.reason.into(),
            ends_at_ms: wanted.ends_at_ms,
        })
    }

    /// Removes the overrides that a request selects, and returns them.
    ///
    /// # Errors
    ///
    /// If it has a name that neither the document nor a removed override has.
    pub fn remove(&mut self, request: RequestedRemoval<'_>) -> Result<Vec<Override>, Diagnostic> {
        let mut removed = Vec::new();
        for limit in request.limits {
            match self.unset(request.customer, Some(limit)).pop() {
                Some(old) => removed.push(old),
                None => self.catalog.check_limit(limit)?,
            }
        }
        for (is_selected, subject) in [
            (request.plan, Some(Setting::PLAN)),
            (request.suspension, Some(Setting::SUSPENSION)),
            (request.month_starts, Some(Setting::MONTH_STARTS)),
            (request.all, None),
        ] {
            if is_selected {
                removed.extend(self.unset(request.customer, subject));
            }
        }
        if removed.is_empty() {
            self.catalog.check_customer(request.customer)?;
        }
        Ok(removed)
    }

    /// Reads the numbers of a limit as a plan has them in the file.
    ///
    /// # Errors
    ///
    /// If the limit is unknown, or cannot have these numbers.
    pub fn read_limit(&mut self, name: &str, numbers: &str) -> Result<Setting, Diagnostic> {
        let (setting, warning) = self.catalog.limit(name, numbers)?;
        self.warnings
            .extend(warning.as_ref().map(ToString::to_string));
        Ok(setting)
    }

    /// Adds an override, or replaces the one with the same subject.
    ///
    /// # Errors
    ///
    /// The first problem with its customer, reason or end.
    pub fn set(&mut self, new: Override) -> Result<(), Diagnostic> {
        self.catalog.check_customer(&new.customer)?;
        self.put(new)
    }

    /// Does the same for an override whose customer is checked.
    pub(super) fn put(&mut self, new: Override) -> Result<(), Diagnostic> {
        let customer = &new.customer;
        if new.reason.len() > Override::MAX_REASON_BYTES || new.reason.contains(char::is_control) {
            return Err(Diagnostic::new(format!(
                "a reason is one line of at most {} bytes",
                Override::MAX_REASON_BYTES
            )));
        }
        if !new.lasts_at(self.now_ms) {
            return Err(Diagnostic::new("the end of the override has passed")
                .suggest("compare the clocks of both hosts"));
        }
        if !self.catalog.requests.auths.is_empty()
            && self.catalog.name_within_auth(customer).is_none()
        {
            self.plain_names.insert(customer.clone());
        }
        let name = self.catalog.name_within_auth(customer);
        if new.has_outer_blanks() {
            self.warnings.insert(format!(
                "{customer:?} begins or ends with a blank, so it is another customer than {:?}",
                customer.trim()
            ));
        } else if name.is_some_and(|name| !ApiKey::is_name(name)) {
            self.warnings.insert(format!("{customer:?} is a customer only in the calls of actions; no credential can have this name"));
        }
        if matches!(new.setting, Setting::MonthStarts(_)) && !self.catalog.has_months {
            self.warnings.insert(format!(
                "the start of the month has no effect yet, since {}",
                Misfit::Month
            ));
        }
        let subject = new.setting.subject();
        let replaced = self.unset(customer, Some(subject));
        if new
            .ends_at_ms
            .is_some_and(|end| replaced.iter().any(|old| old.lasts_at(end)))
        {
            self.warnings.insert(format!(
                "{customer:?} had a longer override of {subject}, which is replaced and does not return when this one ends"
            ));
        }
        let own = self.overrides_of(customer);
        if own.len() >= Override::MAX_PER_CUSTOMER {
            let error = format!(
                "{customer:?} would have more than {} overrides",
                Override::MAX_PER_CUSTOMER
            );
            return Err(Diagnostic::new(error).suggest("unset some, or give it a plan"));
        }
        own.push(new);
        Ok(())
    }

    /// Removes a customer's override with a [`Setting::subject`], or all without one. Returns those that existed.
    pub fn unset(&mut self, customer: &str, subject: Option<&str>) -> Vec<Override> {
        let is_selected =
            |old: &mut Override| subject.is_none_or(|subject| old.setting.subject() == subject);
        self.overrides_of(customer)
            .extract_if(.., is_selected)
            .collect()
    }

    /// Returns the warnings. `count` is the number of all stored overrides, and `keys` tell the customers' plans.
    ///
    /// # Errors
    ///
    /// If there would be more than [`Override::MAX_COUNT`].
    pub fn finish<'k>(
        mut self,
        count: usize,
        keys: impl Iterator<Item = &'k ApiKey>,
    ) -> Result<Vec<String>, Diagnostic> {
        let before: usize = self
            .changed
            .keys()
            .map(|customer| (self.stored)(customer).len())
            .sum();
        let after: usize = self.changed.values().map(Vec::len).sum();
        if after > before && count + after - before > Override::MAX_COUNT {
            let error = format!("there would be more than {} overrides", Override::MAX_COUNT);
            return Err(Diagnostic::new(error).suggest("unset some first"));
        }
        if self.plain_names.is_empty() {
            self.warn_of_new_periods(keys);
        } else {
            let keys = Vec::from_iter(keys);
            self.warn_of_plain_names(&keys);
            self.warn_of_new_periods(keys.into_iter());
        }
        Ok(self.warnings.into_iter().take(MAX_WARNINGS).collect())
    }

    fn overrides_of(&mut self, customer: &str) -> &mut Vec<Override> {
        self.changed
            .entry(customer.into())
            .or_insert_with(|| (self.stored)(customer))
    }

    /// Warns of customers without an `[[auth]]`, and suggests the owner of a key with the same name.
    fn warn_of_plain_names(&mut self, keys: &[&ApiKey]) {
        for customer in self.plain_names.iter().take(MAX_WARNINGS) {
            let advice = match keys.iter().find(|key| *key.customer == **customer) {
                Some(key) => format!("; did you mean {:?}?", format!("{}/{customer}", key.auth)),
                None => String::new(),
            };
            self.warnings.insert(format!("{customer:?} is a customer only in the calls of actions; those of routes are named AUTH/NAME{advice}"));
        }
    }

    /// Warns of the limits in which a customer gets another counter. The plan in a token is not known here.
    fn warn_of_new_periods<'k>(&mut self, keys: impl Iterator<Item = &'k ApiKey>) {
        let has_periods = |limit: &&RequestLimit| {
            limit.per.contains(&Per::Customer)
                && limit
                    .allowances()
                    .any(|one| one.period() != limit.allowance.period())
        };
        let limits = Vec::from_iter(self.catalog.requests.limits.iter().filter(has_periods));
        if limits.is_empty() {
            return;
        }
        let customers = self.changed.keys().filter_map(|name| name.split_once('/'));
        let mut plans = BTreeMap::from_iter(customers.map(|names| (names, None)));
        for key in keys {
            if let Some(plan) = plans.get_mut(&(&*key.auth, &*key.customer)) {
                *plan = key.plan.as_deref();
            }
        }
        for (customer, after) in &self.changed {
            let own_plan = customer
                .split_once('/')
                .and_then(|names| *plans.get(&names)?);
            let before = (self.stored)(customer);
            for limit in &limits {
                let periods = [&before, after].map(|overrides| {
                    let terms = Terms {
                        overrides,
                        now_ms: self.now_ms,
                    };
                    let plan = terms.plan().filter(|plan| self.catalog.has_plan(plan));
                    terms.allowance(limit, plan.or(own_plan))?.period()
                });
                if let [Some(old), Some(new)] = periods
                    && old != new
                {
                    self.warnings.insert(format!("{customer:?} gets a new counter in limit {:?}, since its period changes from {old} to {new}", limit.name));
                }
                if self.warnings.len() >= MAX_WARNINGS {
                    return;
                }
            }
        }
    }
}
