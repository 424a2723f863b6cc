//! Warnings about a document, API keys and overrides that do not fit each other.

use std::collections::BTreeSet;

use weir_model::{
    names::join_names,
    requests::{ApiKey, Override},
};

use super::catalog::Catalog;
use crate::closest;

impl Catalog<'_> {
    /// Returns a warning if keys have plans that no limit has. `plans` has the plan of each key.
    pub fn warn_of_unknown_plans<'k>(
        &self,
        plans: impl Iterator<Item = &'k str>,
    ) -> Option<String> {
        let (keys, names) = count_keys(plans.filter(|plan| !self.has_plan(plan)))?;
        Some(format!(
            "{keys} the limits' own numbers, since no limit has the plan {names}"
        ))
    }

    /// Returns a warning if no `[[auth]]` accepts some keys. `auths` has the entry of each key.
    pub fn warn_of_unknown_auths<'k>(
        &self,
        auths: impl Iterator<Item = &'k str>,
    ) -> Option<String> {
        let (keys, names) =
            count_keys(auths.filter(|auth| self.auths_with_keys().all(|known| known != *auth)))?;
        Some(format!(
            "{keys} 401, since no [[auth]] with api_keys has the name {names}"
        ))
    }

    /// Returns a warning if some of these overrides have no effect.
    pub fn warn_of_misfits<'o>(
        &self,
        overrides: impl Iterator<Item = &'o Override>,
    ) -> Option<String> {
        let ignored = overrides.filter(|one| self.misfit(one).is_some());
        let ignored = BTreeSet::from_iter(ignored.map(Override::identity));
        let names = join_names(
            ignored
                .iter()
                .map(|(customer, subject)| format!("{customer} {subject}")),
        )?;
        Some(match ignored.len() {
            1 => format!("1 override no longer fits, and is ignored: {names}"),
            count => format!("{count} overrides no longer fit, and are ignored: {names}"),
        })
    }

    /// Returns a warning if overrides are for customers of an `[[auth]]` with API keys who have none of the `keys`.
    pub fn warn_of_missing_keys<'k>(
        &self,
        overrides: &[Override],
        keys: impl Iterator<Item = &'k ApiKey>,
    ) -> Option<String> {
        let names = overrides
            .iter()
            .filter_map(|one| one.customer.split_once('/'));
        let mut missing = BTreeSet::from_iter(
            names.filter(|(auth, _)| self.auths_with_keys().any(|known| known == *auth)),
        );
        let mut owners = Vec::new();
        for key in keys {
            let owner = (&*key.auth, &*key.customer);
            missing.remove(&owner);
            if missing.is_empty() {
                return None;
            }
            owners.push(owner);
        }
        let quoted = |&(auth, name): &(&str, &str)| format!("{:?}", format!("{auth}/{name}"));
        let names = join_names(missing.iter().map(quoted))?;
        if missing.len() > 1 {
            return Some(format!(
                "{} customers have no API key: {names}",
                missing.len()
            ));
        }
        let (auth, name) = missing.pop_first()?;
        let others = owners
            .iter()
            .filter(|owner| owner.0 == auth)
            .map(|owner| owner.1);
        let advice = match closest(name, others) {
            Some(meant) => format!("did you mean {}?", quoted(&(auth, meant))),
            None => "`weir key list` shows the customers".to_owned(),
        };
        Some(format!("{names} has no API key; {advice}"))
    }
}

/// Takes one name for each key. Returns the start of a sentence about these keys, and the different names.
fn count_keys<'k>(names: impl Iterator<Item = &'k str>) -> Option<(String, String)> {
    let names = Vec::from_iter(names);
    let keys = match names.len() {
        1 => "1 API key gets".to_owned(),
        count => format!("{count} API keys get"),
    };
    let names = BTreeSet::from_iter(names).into_iter();
    Some((keys, join_names(names.map(|name| format!("{name:?}")))?))
}
