//! Checked conversions of overrides, and of the requests that change them.

use weir_model::{
    customer_report::OverrideReport,
    file::{
        Diagnostic,
        requests::{Catalog, Edit},
    },
    requests::{Override, Setting},
};

use crate::admin::v1::{self, r#override};

impl v1::Override {
    /// Creates the message for a stored override, and marks it if it does not fit the document.
    #[must_use]
    pub fn new(stored: &Override, catalog: &Catalog<'_>) -> Self {
        let setting = match &stored.setting {
            Setting::Plan(plan) => r#override::Setting::Plan(plan.to_string()),
            Setting::Suspension => r#override::Setting::Suspended(true),
            Setting::Limit(name, numbers) => r#override::Setting::Limit(v1::LimitOverride {
                name: name.to_string(),
                numbers: numbers.to_string(),
            }),
        };
        Self {
            customer: stored.customer.to_string(),
            setting: Some(setting),
            reason: stored.reason.to_string(),
            ends_at_ms: stored.ends_at_ms,
            author: stored.author.to_string(),
            ignored: catalog.misfit(stored).map(|misfit| misfit.to_string()),
        }
    }
}

impl From<v1::Override> for OverrideReport {
    fn from(message: v1::Override) -> Self {
        let common = Self {
            customer: message.customer,
            author: message.author,
            reason: message.reason,
            ends_at_ms: message.ends_at_ms,
            ignored: message.ignored,
            ..Self::default()
        };
        match message.setting {
            Some(r#override::Setting::Plan(plan)) => Self {
                plan: Some(plan),
                ..common
            },
            Some(r#override::Setting::Suspended(is_suspension)) => Self {
                is_suspension,
                ..common
            },
            Some(r#override::Setting::Limit(limit)) => Self {
                limit: Some(limit.name),
                numbers: Some(limit.numbers),
                ..common
            },
            None => common,
        }
    }
}

impl v1::OverridesReply {
    /// Creates a reply with these overrides.
    pub fn new<'o>(
        overrides: impl IntoIterator<Item = &'o Override>,
        catalog: &Catalog<'_>,
        warnings: Vec<String>,
    ) -> Self {
        let overrides = overrides
            .into_iter()
            .map(|one| v1::Override::new(one, catalog));
        Self {
            overrides: overrides.collect(),
            warnings,
        }
    }
}

impl v1::SetOverridesRequest {
    /// Adds the request to an edit, and returns the overrides to store.
    ///
    /// # Errors
    ///
    /// The first problem.
    pub fn add_to(&self, edit: &mut Edit<'_>) -> Result<Vec<Override>, Diagnostic> {
        let author = self.author.as_ref().map_or("", |author| &author.name);
        let add = |wanted: &v1::Override| {
            let setting = match &wanted.setting {
                Some(r#override::Setting::Plan(plan)) => edit.catalog().plan(plan)?,
                Some(r#override::Setting::Suspended(true)) => Setting::Suspension,
                Some(r#override::Setting::Limit(limit)) => {
                    edit.read_limit(&limit.name, &limit.numbers)?
                }
                Some(r#override::Setting::Suspended(false)) | None => {
                    let error =
                        Diagnostic::new("an override needs a plan, a limit, or `suspended: true`");
                    return Err(error.suggest("UnsetOverrides removes one"));
                }
            };
            let new = Override {
                customer: wanted.customer.as_str().into(),
                setting,
                author: author.into(),
                reason: wanted.reason.as_str().into(),
                ends_at_ms: wanted.ends_at_ms,
            };
            edit.set(new.clone()).map(|()| new)
        };
        self.overrides.iter().map(add).collect()
    }
}

impl v1::UnsetOverridesRequest {
    /// Adds the request to an edit, and returns the overrides to remove.
    ///
    /// # Errors
    ///
    /// If it has a name that neither the document nor a removed override has.
    pub fn add_to(&self, edit: &mut Edit<'_>) -> Result<Vec<Override>, Diagnostic> {
        let mut removed = Vec::new();
        for limit in &self.limits {
            match edit.unset(&self.customer, Some(limit)).pop() {
                Some(old) => removed.push(old),
                None => edit.catalog().check_limit(limit)?,
            }
        }
        for (is_selected, subject) in [
            (self.plan, Some(Setting::PLAN)),
            (self.suspension, Some(Setting::SUSPENSION)),
            (self.all, None),
        ] {
            if is_selected {
                removed.extend(edit.unset(&self.customer, subject));
            }
        }
        if removed.is_empty() {
            edit.catalog().check_customer(&self.customer)?;
        }
        Ok(removed)
    }
}
