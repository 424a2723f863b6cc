//! The claims of a token.

use std::{collections::BTreeSet, slice, time::Duration};

use serde::Deserialize;
use serde_json::{Map, Value};
use weir_model::requests::Jwt;

use super::token::TokenError;

/// The difference that is allowed between the clocks of issuer and gate.
const CLOCK_SKEW: Duration = Duration::from_secs(30);
/// Maximum length of the names of a customer and a plan. A token with a longer one is refused, unless that
/// is a plan in a list, which is skipped.
const MAX_NAME_BYTES: usize = 256;
/// The last parts of the claims whose single text is one name.
const NAMING_CLAIMS: [&str; 5] = ["group", "groups", "role", "roles", "sub"];

/// The content of a token.
#[derive(Deserialize)]
pub(super) struct Claims(Map<String, Value>);

impl Claims {
    pub(super) fn text(&self, claim: &str) -> Option<&str> {
        self.find(claim)?.as_str()
    }

    pub(super) fn check_audience(&self, rules: &Jwt) -> Result<(), TokenError> {
        let named = self
            .find("aud")
            .or_else(|| self.find(rules.audience_claim.as_ref()?));
        texts(named)
            .any(|name| rules.audiences.iter().any(|audience| audience == name))
            .then_some(())
            .ok_or(TokenError::OtherAudience)
    }

    /// Checks `exp` and `nbf` at a time since the Unix epoch.
    pub(super) fn check_time(&self, now: Duration) -> Result<(), TokenError> {
        let earliest = now.saturating_sub(CLOCK_SKEW).as_secs_f64();
        let expiry = self.find("exp").and_then(Value::as_f64);
        if expiry.is_none_or(|expiry| expiry < earliest) {
            return Err(TokenError::Expired);
        }
        let latest = (now + CLOCK_SKEW).as_secs_f64();
        let start = self.find("nbf").map_or(Some(0.0), Value::as_f64);
        if start.is_none_or(|start| start > latest) {
            return Err(TokenError::Early);
        }
        Ok(())
    }

    pub(super) fn customer(&self, rules: &Jwt) -> Result<String, TokenError> {
        let customer = self.find(&rules.customer_claim).map_or(Ok(None), name)?;
        customer.ok_or(TokenError::NoCustomer)
    }

    /// Returns the claim `sub`, unless it is too long.
    pub(super) fn user(&self) -> Option<String> {
        name(self.0.get("sub")?).ok()?
    }

    /// Returns the plan. From a list it takes the first `known` one, or else the first one.
    pub(super) fn plan(
        &self,
        rules: &Jwt,
        known: &BTreeSet<String>,
    ) -> Result<Option<String>, TokenError> {
        match rules.plan_claim.as_ref().and_then(|claim| self.find(claim)) {
            Some(Value::Array(values)) => {
                let mut plans = values.iter().filter_map(|value| name(value).ok()?);
                let first_known = plans.clone().find(|plan| known.contains(plan));
                Ok(first_known.or_else(|| plans.next()))
            }
            Some(value) => name(value),
            None => Ok(None),
        }
    }

    /// Returns the scopes. Blanks separate them in a single text (RFC 8693, section 4.2), unless that is a name.
    pub(super) fn scopes(&self, rules: &Jwt) -> Vec<String> {
        let mut claims = rules.scope_claims.iter();
        match claims.find_map(|claim| Some((claim, self.find(claim)?))) {
            Some((claim, Value::String(text))) if !holds_names(claim, rules) => {
                text.split_ascii_whitespace().map(str::to_owned).collect()
            }
            found => texts(found.map(|(_, value)| value))
                .map(str::to_owned)
                .collect(),
        }
    }

    /// Returns a claim that is a string, a number or a boolean, as a text.
    pub(super) fn scalar(&self, claim: &str) -> Option<String> {
        match self.find(claim)? {
            Value::String(text) => Some(text.clone()),
            other @ (Value::Number(_) | Value::Bool(_)) => Some(other.to_string()),
            _ => None,
        }
    }

    fn find(&self, claim: &str) -> Option<&Value> {
        member(&self.0, claim)
    }
}

/// Returns true for a claim with the name of a group, a role or a customer. Users may choose those, with blanks.
fn holds_names(claim: &str, rules: &Jwt) -> bool {
    let mut parts = claim.rsplit(|letter: char| !letter.is_alphanumeric());
    let last = parts.next().unwrap_or_default();
    claim == rules.customer_claim
        || NAMING_CLAIMS
            .iter()
            .any(|name| last.eq_ignore_ascii_case(name))
}

/// Looks a member up by its whole name, then as a path. The names on the path may have dots themselves, as
/// in `kubernetes.io.namespace`. No object is visited twice.
fn member<'a>(object: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    let below =
        |(dot, _): (usize, _)| member(object.get(&path[..dot])?.as_object()?, &path[dot + 1..]);
    object
        .get(path)
        .or_else(|| path.rmatch_indices('.').find_map(below))
}

/// Returns the texts of a claim that is one text or a list.
fn texts(claim: Option<&Value>) -> impl Iterator<Item = &str> {
    let values = match claim {
        Some(Value::Array(values)) => values,
        Some(value) => slice::from_ref(value),
        None => &[],
    };
    values.iter().filter_map(Value::as_str)
}

/// Returns a number, or a text that is not empty.
fn name(value: &Value) -> Result<Option<String>, TokenError> {
    match value {
        Value::String(name) if name.len() > MAX_NAME_BYTES => Err(TokenError::NoCustomer),
        Value::String(name) if !name.is_empty() => Ok(Some(name.clone())),
        Value::Number(number) => Ok(Some(number.to_string())),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn clocks_may_differ_by_thirty_seconds() {
        for (exp, nbf, expected) in [
            (json!(971), json!(0), None),
            (json!(969), json!(0), Some(TokenError::Expired)),
            (json!("2000"), json!(0), Some(TokenError::Expired)),
            (json!(2000.5), json!(1029), None),
            (json!(2000), json!(1031), Some(TokenError::Early)),
            (json!(2000), json!("0"), Some(TokenError::Early)),
        ] {
            let claims: Claims = from_value(json!({ "exp": exp, "nbf": nbf })).unwrap();
            assert_eq!(
                claims.check_time(Duration::from_secs(1_000)).err(),
                expected,
                "{exp} {nbf}"
            );
        }
    }

    #[test]
    fn a_path_finds_a_nested_claim_unless_a_claim_has_the_whole_name() {
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let names = (0..random.usize(1..6))
                .filter_map(|_| random.choice(["a", "a.a", "é", "https://a.b/c", "."]));
            let names: Vec<_> = names.collect();
            let nested = names
                .iter()
                .rfold(json!("nested"), |inner, name| json!({ *name: inner }));
            let mut claims: Claims = from_value(nested).unwrap();
            let path = names.join(".");
            assert_eq!(claims.text(&path), Some("nested"), "seed {seed}");
            assert_eq!(claims.find(&format!("{path}.a")), None, "seed {seed}");
            claims.0.insert(path.clone(), json!("whole"));
            assert_eq!(claims.text(&path), Some("whole"), "seed {seed}");
        }
    }
}
