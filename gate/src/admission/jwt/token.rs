//! The form and the claims of a token.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, AlgorithmFamily};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};
use weir_model::requests::Jwt;

use crate::admission::identity::Identity;

/// The difference that is allowed between the clocks of issuer and gate.
const CLOCK_SKEW: Duration = Duration::from_secs(30);
/// Maximum length of the names of a customer and a plan. Tokens with longer ones are refused.
const MAX_NAME_BYTES: usize = 256;

/// The reason why a token is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TokenError {
    #[error("the token is no JWT with an algorithm of the families RS, PS, ES or EdDSA")]
    Malformed,
    #[error("the token has critical extensions")]
    Critical,
    #[error("the token is from another issuer")]
    OtherIssuer,
    #[error("the token is for another audience")]
    OtherAudience,
    #[error("the token has expired, or has no time of expiry")]
    Expired,
    #[error("the token is not valid yet")]
    Early,
    #[error("the token names no customer, or a name is too long")]
    NoCustomer,
    #[error("the issuer has no key with this ID")]
    UnknownKey,
    #[error("the signature is wrong, or the key is for another algorithm")]
    Signature,
    #[error("the keys of the issuer could not be fetched")]
    NoKeys,
}

/// The parameters that count. `jku`, `x5u` and `jwk` do not: the client chooses them.
#[derive(Deserialize)]
struct Header {
    alg: Algorithm,
    kid: Option<String>,
    crit: Option<Value>,
}

/// A token whose signature is not verified yet.
pub(crate) struct Token<'a> {
    pub(super) algorithm: Algorithm,
    pub(super) key_id: Option<String>,
    /// The signed part.
    pub(super) message: &'a str,
    pub(super) signature: &'a str,
    claims: Map<String, Value>,
}

impl<'a> Token<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self, TokenError> {
        let text = str::from_utf8(bytes).map_err(|_| TokenError::Malformed)?;
        let (message, signature) = text.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, claims) = message.split_once('.').ok_or(TokenError::Malformed)?;
        let header: Header = decode(header)?;
        if header.alg.family() == AlgorithmFamily::Hmac {
            return Err(TokenError::Malformed);
        }
        if header.crit.is_some() {
            return Err(TokenError::Critical);
        }
        Ok(Self {
            algorithm: header.alg,
            key_id: header.kid,
            message,
            signature,
            claims: decode(claims)?,
        })
    }

    /// Checks the claims at a time since the Unix epoch. Returns the client that they name.
    pub(crate) fn claimed_identity(
        &self,
        auth: &str,
        rules: &Jwt,
        now: Duration,
    ) -> Result<Identity, TokenError> {
        if self.claims.get("iss").and_then(Value::as_str) != Some(&rules.issuer) {
            return Err(TokenError::OtherIssuer);
        }
        if !self.texts("aud").any(|name| name == rules.audience) {
            return Err(TokenError::OtherAudience);
        }
        let earliest = now.saturating_sub(CLOCK_SKEW).as_secs_f64();
        let expiry = self.claims.get("exp").and_then(Value::as_f64);
        if expiry.is_none_or(|expiry| expiry < earliest) {
            return Err(TokenError::Expired);
        }
        let latest = (now + CLOCK_SKEW).as_secs_f64();
        let start = self.claims.get("nbf").map_or(Some(0.0), Value::as_f64);
        if start.is_none_or(|start| start > latest) {
            return Err(TokenError::Early);
        }
        let scopes = self.texts("scope").flat_map(str::split_ascii_whitespace);
        let plan = rules.plan_claim.as_deref().map(|claim| self.name(claim));
        Ok(Identity {
            auth: auth.to_owned(),
            customer: self
                .name(&rules.customer_claim)?
                .ok_or(TokenError::NoCustomer)?,
            plan: plan.transpose()?.flatten(),
            scopes: scopes.map(str::to_owned).collect(),
        })
    }

    /// Returns the texts of a claim that is one text or a list.
    fn texts(&self, claim: &str) -> impl Iterator<Item = &str> {
        let values = match self.claims.get(claim) {
            Some(Value::Array(values)) => values,
            Some(value) => std::slice::from_ref(value),
            None => &[],
        };
        values.iter().filter_map(Value::as_str)
    }

    /// Returns a claim that is a number, or a text that is not empty.
    fn name(&self, claim: &str) -> Result<Option<String>, TokenError> {
        match self.claims.get(claim) {
            Some(Value::String(name)) if name.len() > MAX_NAME_BYTES => Err(TokenError::NoCustomer),
            Some(Value::String(name)) if !name.is_empty() => Ok(Some(name.clone())),
            Some(Value::Number(number)) => Ok(Some(number.to_string())),
            _ => Ok(None),
        }
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Result<T, TokenError> {
    let json = URL_SAFE_NO_PAD.decode(part).ok();
    json.and_then(|json| serde_json::from_slice(&json).ok())
        .ok_or(TokenError::Malformed)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn clocks_may_differ_by_thirty_seconds() {
        let rules = Jwt {
            issuer: "i".to_owned(),
            audience: "a".to_owned(),
            jwks: None,
            customer_claim: "sub".to_owned(),
            plan_claim: None,
        };
        for (exp, nbf, expected) in [
            (json!(971), json!(0), None),
            (json!(969), json!(0), Some(TokenError::Expired)),
            (json!("2000"), json!(0), Some(TokenError::Expired)),
            (json!(2000.5), json!(1029), None),
            (json!(2000), json!(1031), Some(TokenError::Early)),
            (json!(2000), json!("0"), Some(TokenError::Early)),
        ] {
            let claims = json!({ "iss": "i", "aud": "a", "sub": "s", "exp": exp, "nbf": nbf });
            let parts = [json!({ "alg": "RS256" }), claims.clone(), json!(0)];
            let text = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
            let text = text.join(".");
            let token = Token::parse(text.as_bytes()).unwrap();
            let identity = token.claimed_identity("a", &rules, Duration::from_secs(1_000));
            assert_eq!(identity.err(), expected, "{claims}");
        }
    }
}
