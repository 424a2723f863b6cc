//! The checks of an import against the document and the stored entries. A fleet and a file share them.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use weir_model::requests::{
    ApiKey, ImportReport, ImportedKey, ImportedOverride, MAX_KEYS, MAX_NAME_BYTES, Override,
    RequestedSetting, RevokedKeys,
};

use super::{
    catalog::{Catalog, advice},
    edit::Edit,
};
use crate::Diagnostic;

impl Catalog<'_> {
    /// Returns the keys to add, which are none if one is wrong. It skips the `revoked` ones that are not stored. No
    /// message quotes a value, since a key may be in the wrong column.
    ///
    /// # Errors
    ///
    /// If there would be more than [`MAX_KEYS`].
    pub fn import_keys<'k>(
        &self,
        entries: Vec<ImportedKey>,
        stored: impl Iterator<Item = &'k ApiKey>,
        revoked: &RevokedKeys,
    ) -> Result<(Vec<ApiKey>, ImportReport), Diagnostic> {
        let stored = BTreeMap::from_iter(stored.map(|key| (key.id(), key)));
        let mut new = BTreeMap::new();
        let mut report = ImportReport::default();
        let was_revoked = revoked.matcher();
        for (position, mut entry) in (0..).zip(entries) {
            let id = entry.key.id();
            if was_revoked(&entry.key) && !stored.contains_key(&id) {
                report.skipped.push(position);
                continue;
            }
            entry.key.resolve_default_plan(&self.plans);
            if let Some(problem) = self.problem_of_key(&entry.key) {
                report.refuse(position, problem);
                continue;
            }
            let Some(known) = stored.get(&id).copied().or(new.get(&id)) else {
                new.insert(id, entry.key);
                report.added += 1;
                continue;
            };
            match difference(&entry, known) {
                None => report.unchanged += 1,
                Some(column) if stored.contains_key(&id) => report.refuse(position, format!(
                    "the key with the id {id} is stored already, and differs in `{column}`; revoke it first, and import it with --revive"
                )),
                Some(column) => report.refuse(position, format!("an earlier row has the key with the id {id}, and differs in `{column}`")),
            }
        }
        if report.wrong > 0 {
            return Ok((Vec::new(), report));
        }
        let count = stored.len() + new.len();
        if !new.is_empty() && count > MAX_KEYS {
            let error =
                format!("there would be {count} API keys, and at most {MAX_KEYS} are possible");
            return Err(Diagnostic::new(error).suggest("revoke some, or import fewer"));
        }
        let new = Vec::from_iter(new.into_values());
        report.warnings.extend(self.warn_of_unused_scopes(&new));
        Ok((new, report))
    }

    /// Returns the overrides to store, which are none if one is wrong. `stored` returns those of a customer that have
    /// not ended, and `count` is the number of all of them.
    ///
    /// # Errors
    ///
    /// If there would be more than [`Override::MAX_COUNT`].
    pub fn import_overrides<'e>(
        &self,
        entries: impl Iterator<Item = ImportedOverride<'e>>,
        stored: &dyn Fn(&str) -> Vec<Override>,
        count: usize,
        keys: &[&ApiKey],
        now_ms: u64,
    ) -> Result<(Vec<Override>, ImportReport), Diagnostic> {
        let mut edit = Edit::new(self, stored, now_ms);
        let mut report = ImportReport::default();
        let mut seen = BTreeMap::new();
        let mut changed = Vec::new();
        let mut ended = 0;
        let mut add = |entry: ImportedOverride<'e>, report: &mut ImportReport| {
            self.check_kind(entry)?;
            let new = edit.read(entry.requested)?;
            // This is no error, or an import could not be repeated after the first end.
            if !new.lasts_at(now_ms) {
                ended += 1;
                report.unchanged += 1;
                return Ok(());
            }
            let subject = new.setting.subject();
            let old = match seen.entry((entry.requested.customer, subject.to_owned())) {
                Entry::Occupied(earlier) if is_same(earlier.get(), &new) => Some(new.clone()),
                Entry::Occupied(_) => {
                    return Err(Diagnostic::new(format!(
                        "an earlier row gives {:?} another override of {subject}",
                        new.customer
                    )));
                }
                Entry::Vacant(first) => {
                    first.insert(new.clone());
                    stored(&new.customer)
                        .into_iter()
                        .find(|old| old.setting.subject() == subject)
                }
            };
            match old {
                Some(old) if is_same(&old, &new) => {
                    report.unchanged += 1;
                    return Ok(());
                }
                Some(_) => report.replaced += 1,
                None => report.added += 1,
            }
            changed.push(new.clone());
            edit.put(new)
        };
        for (position, entry) in (0..).zip(entries) {
            if let Err(problem) = add(entry, &mut report) {
                report.refuse(position, problem.to_string());
            }
        }
        if report.wrong > 0 {
            return Ok((Vec::new(), report));
        }
        report.warnings = edit.finish(count, keys.iter().copied())?;
        report
            .warnings
            .extend(self.warn_of_missing_keys(&changed, keys.iter().copied()));
        if ended > 0 {
            report.warnings.push(format!(
                "overrides that have ended already are left out: {ended}"
            ));
        }
        Ok((changed, report))
    }

    fn check_kind(&self, entry: ImportedOverride<'_>) -> Result<(), Diagnostic> {
        if let (Some(kind), Some(RequestedSetting::Limit { name, .. })) =
            (entry.kind, entry.requested.setting)
            && let Some((limit, _)) = self.limits.get(name)
            && limit.allowance.key() != kind
        {
            return Err(Diagnostic::new(format!(
                "limit {name:?} has `{}`, not `{kind}`",
                limit.allowance.key()
            )));
        }
        Ok(())
    }

    /// Applies the rules of [`ApiKey::check`] for a single key, without quoting its values.
    fn problem_of_key(&self, key: &ApiKey) -> Option<String> {
        Some(if self.auths_with_keys().all(|auth| auth != key.auth) {
            format!(
                "`auth` names no [[auth]] with api_keys; {}",
                advice(&key.auth, self.auths_with_keys())
            )
        } else if let Some(plan) = key.plan.as_deref().filter(|plan| !self.has_plan(plan)) {
            format!("no limit has this `plan`; {}", self.advice_on_plan(plan))
        } else if !ApiKey::is_name(&key.customer) {
            format!(
                "`customer` is not a name of 1 to {MAX_NAME_BYTES} bytes without commas and control characters"
            )
        } else if key.scopes.len() > ApiKey::MAX_SCOPES
            || !key.scopes.iter().all(|scope| ApiKey::is_scope(scope))
        {
            format!(
                "`scopes` takes up to {} words of at most {MAX_NAME_BYTES} ASCII characters, without quotation marks and backslashes",
                ApiKey::MAX_SCOPES
            )
        } else {
            return None;
        })
    }

    fn warn_of_unused_scopes(&self, keys: &[ApiKey]) -> Option<String> {
        let used = BTreeSet::from_iter(self.requests.routes.iter().flat_map(|route| &route.scopes));
        let has_unused = |key: &&ApiKey| key.scopes.iter().any(|scope| !used.contains(scope));
        let count = keys.iter().filter(has_unused).count();
        (count > 0).then(|| format!("keys with a scope that no route has: {count}"))
    }
}

/// Returns the first column in which an entry differs from a key with the same id.
fn difference(entry: &ImportedKey, known: &ApiKey) -> Option<&'static str> {
    let key = &entry.key;
    let end = |key: &ApiKey| match entry.has_relative_end {
        true => key.expires_at_seconds?.checked_sub(key.created_at_seconds),
        false => key.expires_at_seconds,
    };
    let columns = [
        ("key", key.hash == known.hash),
        ("auth", key.auth == known.auth),
        ("customer", key.customer == known.customer),
        ("plan", key.plan == known.plan),
        (
            "scopes",
            BTreeSet::from_iter(&key.scopes) == BTreeSet::from_iter(&known.scopes),
        ),
        ("expires", end(key) == end(known)),
    ];
    columns
        .into_iter()
        .find_map(|(column, is_equal)| (!is_equal).then_some(column))
}

/// Returns true if two overrides of a customer differ at most in their authors.
fn is_same(one: &Override, other: &Override) -> bool {
    one.setting == other.setting && one.reason == other.reason && one.ends_at_ms == other.ends_at_ms
}
