//! The form of a token.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, AlgorithmFamily};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use super::claims::Claims;

/// The reason why a token is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TokenError {
    #[error("the token is no JWT with an algorithm of the families RS, PS, ES or EdDSA")]
    Malformed,
    #[error("the token has critical extensions")]
    Critical,
    #[error("the token is from another issuer or tenant")]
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
    pub(super) claims: Claims,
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
}

fn decode<T: DeserializeOwned>(part: &str) -> Result<T, TokenError> {
    let json = URL_SAFE_NO_PAD.decode(part).ok();
    json.and_then(|json| serde_json::from_slice(&json).ok())
        .ok_or(TokenError::Malformed)
}
