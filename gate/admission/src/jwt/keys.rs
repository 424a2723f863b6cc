//! The public keys of an issuer.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, DecodingKey, crypto};
use serde_json::Value;
use weir_model::requests::Tenants;

use super::token::{Token, TokenError};

/// Maximum number of keys of an issuer. Later ones in its list are ignored.
const MAX_KEYS: usize = 256;
/// Maximum number of keys that are tried for one token. Several fit if it has no `kid`.
const MAX_TRIED_KEYS: usize = 4;

/// The keys of an issuer that can verify signatures.
pub(super) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    /// The only issuer for which it signs. The shared keys of Entra ID include some of single tenants.
    issuer: Option<String>,
    algorithms: Vec<Algorithm>,
    material: DecodingKey,
}

impl KeySet {
    /// Reads a JWK Set, which may be empty. Keys for encryption, shared secrets and unknown types are left out.
    pub(super) fn parse(document: &Value) -> Option<Self> {
        let keys = match document.get("keys")? {
            // Go writes an empty list like this.
            Value::Null => &[][..],
            keys => keys.as_array()?,
        };
        Some(Self(
            keys.iter().filter_map(Key::parse).take(MAX_KEYS).collect(),
        ))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn verify(&self, token: &Token<'_>, tenant: Option<&str>) -> Result<(), TokenError> {
        let is_named = |key: &&Key| token.key_id.is_none() || key.id == token.key_id;
        let named = || self.0.iter().filter(is_named);
        let fitting = named().filter(|key| key.algorithms.contains(&token.algorithm));
        let fitting = fitting.filter(|key| tenant.is_none_or(|tenant| key.signs_for(tenant)));
        let has_signed = |key: &Key| {
            let message = token.message.as_bytes();
            crypto::verify(token.signature, message, &key.material, token.algorithm)
                .unwrap_or(false)
        };
        if fitting.take(MAX_TRIED_KEYS).any(has_signed) {
            Ok(())
        } else if token.key_id.is_some() && named().next().is_some() {
            Err(TokenError::Signature)
        } else {
            Err(TokenError::UnknownKey)
        }
    }
}

impl Key {
    fn signs_for(&self, tenant: &str) -> bool {
        let is_tenant = |part| part == tenant || part == Tenants::PLACEHOLDER;
        self.issuer
            .as_ref()
            .is_none_or(|issuer| issuer.split(['/', '.']).any(is_tenant))
    }

    fn parse(key: &Value) -> Option<Self> {
        use Algorithm::{ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
        let text = |name: &str| key[name].as_str();
        let operations = key["key_ops"].as_array();
        let may_verify = operations.is_none_or(|all| all.iter().any(|name| name == "verify"));
        if !may_verify || text("use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let encoded = |name| text(name).map(canonical_base64);
        let integer = |name| unsigned_integer(&encoded(name)?);
        let point = || DecodingKey::from_ec_components(&encoded("x")?, &encoded("y")?).ok();
        let (mut algorithms, material) = match (text("kty")?, text("crv")) {
            ("RSA", _) => (
                vec![RS256, RS384, RS512, PS256, PS384, PS512],
                DecodingKey::from_rsa_components(&integer("n")?, &integer("e")?).ok()?,
            ),
            ("EC", Some("P-256")) => (vec![ES256], point()?),
            ("EC", Some("P-384")) => (vec![ES384], point()?),
            ("OKP", Some("Ed25519")) => (
                vec![EdDSA],
                DecodingKey::from_ed_components(&encoded("x")?).ok()?,
            ),
            _ => return None,
        };
        if let Some(name) = text("alg") {
            let only: Algorithm = name.parse().ok()?;
            algorithms.retain(|&algorithm| algorithm == only);
        }
        Some(Self {
            id: text("kid").map(str::to_owned),
            issuer: text("issuer").map(str::to_owned),
            algorithms,
            material,
        })
    }
}

/// Returns Base64 as a JWK should have it. Some issuers add padding, or use the standard alphabet.
fn canonical_base64(text: &str) -> String {
    text.trim_end_matches('=')
        .replace('+', "-")
        .replace('/', "_")
}

/// Removes the zero byte with which Java marks an integer as positive.
fn unsigned_integer(encoded: &str) -> Option<String> {
    let bytes = URL_SAFE_NO_PAD.decode(encoded).ok()?;
    let start = bytes.iter().position(|&byte| byte != 0)?;
    Some(URL_SAFE_NO_PAD.encode(&bytes[start..]))
}
