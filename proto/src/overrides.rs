//! Checked conversions of overrides, and of the requests that change them.

use weir_model::{
    customer_report::OverrideReport,
    requests::{Fit, Override, RequestedOverride, RequestedRemoval, RequestedSetting, Setting},
};

use crate::admin::v1::{self, r#override};

impl v1::Override {
    /// Creates the message for a stored override.
    #[must_use]
    pub fn new(stored: &Override, fit: Fit) -> Self {
        let setting = match &stored.setting {
            Setting::Plan(plan) => r#override::Setting::Plan(plan.to_string()),
            Setting::Suspension => r#override::Setting::Suspended(true),
            Setting::MonthStarts(day) => r#override::Setting::MonthStarts((*day).into()),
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
            unit: fit.unit.map(str::to_owned),
            ignored: fit.misfit.map(|misfit| misfit.to_string()),
            verbatim: false,
        }
    }

    pub(crate) fn requested<'a>(&'a self, author: &'a str) -> RequestedOverride<'a> {
        RequestedOverride {
            customer: &self.customer,
            is_verbatim: self.verbatim,
            setting: match &self.setting {
                Some(r#override::Setting::Plan(plan)) => Some(RequestedSetting::Plan(plan)),
                Some(r#override::Setting::Suspended(true)) => Some(RequestedSetting::Suspension),
                Some(r#override::Setting::Limit(v1::LimitOverride { name, numbers })) => {
                    Some(RequestedSetting::Limit { name, numbers })
                }
                Some(r#override::Setting::MonthStarts(day)) => {
                    Some(RequestedSetting::MonthStarts(*day))
                }
                Some(r#override::Setting::Suspended(false)) | None => None,
            },
            author,
            reason: &self.reason,
            ends_at_ms: self.ends_at_ms,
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
            unit: message.unit,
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
            Some(r#override::Setting::MonthStarts(day)) => Self {
                month_starts: Some(day),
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
        fit: impl Fn(&Override) -> Fit,
        warnings: Vec<String>,
    ) -> Self {
        let overrides = overrides
            .into_iter()
            .map(|one| v1::Override::new(one, fit(one)));
        Self {
            overrides: overrides.collect(),
            warnings,
        }
    }
}

impl v1::SetOverridesRequest {
    /// Returns the requested overrides.
    pub fn requested(&self) -> impl Iterator<Item = RequestedOverride<'_>> {
        let author = self.author.as_ref().map_or("", |author| &author.name);
        self.overrides.iter().map(move |one| one.requested(author))
    }
}

impl v1::UnsetOverridesRequest {
    /// Returns the requested removal.
    #[must_use]
    pub fn requested(&self) -> RequestedRemoval<'_> {
        RequestedRemoval {
            customer: &self.customer,
            limits: &self.limits,
            plan: self.plan,
            suspension: self.suspension,
            month_starts: self.month_starts,
            all: self.all,
        }
    }
}
