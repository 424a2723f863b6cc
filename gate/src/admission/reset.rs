//! The reset of one counter by an operator.

use std::{net::IpAddr, time::Duration};

use weir_model::requests::{Allowance, Per};

use super::{
    limit::{Rule, push_address},
    rules::Rules,
};

/// The reason why a counter was not reset.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResetError {
    #[error("no request limit {name:?}; limits: {known}")]
    UnknownLimit { name: String, known: String },
    #[error("limit {0:?} counts requests in flight; their slots return when they end")]
    Concurrent(String),
    #[error("limit {0:?} has one counter for all; leave out the key")]
    NoKeys(String),
    #[error(
        "{key:?} is no key of limit {name:?}; expected {form}, as `weir explain GET URL` shows it"
    )]
    Key {
        name: String,
        key: String,
        form: String,
    },
    #[error("the owner of the counter did not confirm the reset; try again")]
    Unconfirmed,
}

impl Rules {
    /// Gives a key its whole limit again. Returns the key in its usual spelling.
    pub(crate) async fn reset(&self, name: &str, key: &str) -> Result<String, ResetError> {
        let Some(rule) = self.limits.iter().find(|rule| *rule.name == *name) else {
            let known: Vec<_> = self.limits.iter().map(|rule| &*rule.name).collect();
            let known = if known.is_empty() {
                "none".to_owned()
            } else {
                known.join(", ")
            };
            return Err(ResetError::UnknownLimit {
                name: name.to_owned(),
                known,
            });
        };
        if matches!(rule.limit.allowance, Allowance::Concurrent { .. }) {
            return Err(ResetError::Concurrent(name.to_owned()));
        }
        let key = self
            .parse_key(rule, key)
            .ok_or_else(|| key_error(rule, key))?;
        let counting = self.admission.counting();
        // Arms of experiments, and plans with another period, may have a counter of their own.
        for rule in self.limits.iter().filter(|rule| *rule.name == *name) {
            let plans = rule.limit.plans.values().flatten();
            for &allowance in plans.chain([&rule.limit.allowance]) {
                let charge = rule.charge(counting, &key, allowance, 0, Duration::ZERO);
                if !matches!(allowance, Allowance::Concurrent { .. })
                    && !counting.reset(charge).await
                {
                    return Err(ResetError::Unconfirmed);
                }
            }
        }
        Ok(key)
    }

    /// Returns a key as [`Subject::key`](super::limit::Subject::key) writes it, if some request can have it.
    fn parse_key(&self, rule: &Rule, text: &str) -> Option<String> {
        let per = &rule.limit.per;
        if per.is_empty() {
            return text.is_empty().then(String::new);
        }
        let mut pieces = text.split(',');
        // Further commas belong to the customer's name.
        let surplus = pieces.clone().count().checked_sub(per.len())?;
        let values = per.iter().map(|&part| {
            let count = if part == Per::Customer {
                1 + surplus
            } else {
                1
            };
            let value: Vec<_> = pieces.by_ref().take(count).collect();
            self.parse_value(part, &value.join(","))
        });
        let values: Vec<_> = values.collect::<Option<_>>()?;
        pieces.next().is_none().then(|| values.join(","))
    }

    fn parse_value(&self, part: Per, text: &str) -> Option<String> {
        let trimmed = text.trim();
        let is_auth = |(auth, name): (&str, &str)| {
            !name.is_empty() && self.entries.iter().any(|entry| entry.name == auth)
        };
        match part {
            Per::Route => self
                .routes
                .iter()
                .find(|route| route.name == trimmed)
                .map(|route| route.name.clone()),
            Per::Customer if text.trim_start().split_once('/').is_some_and(is_auth) => {
                Some(text.trim_start().to_owned())
            }
            Per::Customer | Per::Address => {
                let address = trimmed.strip_suffix("/64").unwrap_or(trimmed);
                let address: IpAddr = address.trim_matches(['[', ']']).parse().ok()?;
                let mut value = String::new();
                push_address(&mut value, address);
                Some(value)
            }
        }
    }
}

fn key_error(rule: &Rule, key: &str) -> ResetError {
    let name = rule.name.to_string();
    let forms = rule.limit.per.iter().map(|part| match part {
        Per::Address => "ADDRESS",
        Per::Customer => "AUTH/CUSTOMER",
        Per::Route => "ROUTE",
    });
    match forms.collect::<Vec<_>>().join(",") {
        form if form.is_empty() => ResetError::NoKeys(name),
        form => ResetError::Key {
            name,
            key: key.to_owned(),
            form,
        },
    }
}
