//! API keys, which are stored apart from the document.

use alloc::{
    collections::BTreeSet,
    format,
    string::{String, ToString},
    vec::Vec,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use thiserror::Error;

use super::{auth::Credential, document::Requests};

/// Maximum number of API keys of a fleet, or in a file. Further ones are refused.
pub const MAX_KEYS: usize = 10_000;
/// Maximum length of a customer's name, a plan or a scope.
const MAX_NAME_BYTES: usize = 128;
/// Number of leading bytes of the hash that identify a key for operators.
const ID_BYTES: usize = 6;

/// A stored API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiKey {
    /// The SHA-256 of the key, as the client sends it.
    #[serde(
        rename = "sha256",
        serialize_with = "write_hash",
        deserialize_with = "read_hash"
    )]
    pub hash: [u8; 32],
    /// The name of the `[[auth]]` that accepts it.
    pub auth: String,
    /// The customer's name.
    pub customer: String,
    /// The customer's plan.
    #[serde(default)]
    pub plan: Option<String>,
    /// The scopes that it grants.
    #[serde(default)]
    pub scopes: Vec<String>,
    /// The time of its creation, in seconds since the Unix epoch.
    #[serde(default)]
    pub created_at_seconds: u64,
}

/// The reason why a key is not added.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KeyError {
    /// The document has no entry that would accept the key.
    #[error("no [[auth]] {0:?} with api_keys")]
    Auth(String),
    /// The document does not know the plan.
    #[error("no limit has the plan {plan:?}; plans: {known}")]
    Plan {
        /// The key's plan.
        plan: String,
        /// The plans of the document.
        known: String,
    },
    /// The name cannot be part of a header, or of the key of a limit.
    #[error(
        "{0:?} is not a customer's name: 1 to {MAX_NAME_BYTES} bytes without commas, control \
         characters and blanks at the ends"
    )]
    Customer(String),
    /// A scope is not one word.
    #[error(
        "{0:?} is not a scope: 1 to {MAX_NAME_BYTES} ASCII characters without blanks and commas"
    )]
    Scope(String),
    /// The key has too many scopes.
    #[error("a key has at most {} scopes", ApiKey::MAX_SCOPES)]
    TooManyScopes,
    /// The store is full.
    #[error("there are {MAX_KEYS} keys already; revoke one first")]
    TooManyKeys,
}

impl ApiKey {
    /// Maximum number of scopes of a key, or of a route.
    pub const MAX_SCOPES: usize = 16;

    /// Returns the name by which operators refer to the key: the first digits of its hash.
    #[must_use]
    pub fn id(&self) -> String {
        Self::id_of(&self.hash)
    }

    /// Returns the [`id`](Self::id) of the key with this hash.
    #[must_use]
    pub fn id_of(hash: &[u8; 32]) -> String {
        hex(&hash[..ID_BYTES])
    }

    /// Checks that the key has a meaning in a document, and may be added to `stored` others.
    ///
    /// # Errors
    ///
    /// The first problem.
    pub fn check(&self, requests: &Requests, stored: usize) -> Result<(), KeyError> {
        let mut auths = requests.auths.iter().filter(|auth| auth.name == self.auth);
        if !auths.any(|auth| matches!(auth.credential, Credential::ApiKeys { .. })) {
            return Err(KeyError::Auth(self.auth.clone()));
        }
        let plans = requests.limits.iter().flat_map(|limit| limit.plans.keys());
        let plans: BTreeSet<&str> = plans.map(String::as_str).collect();
        if let Some(plan) = self
            .plan
            .clone()
            .filter(|plan| !plans.contains(plan.as_str()))
        {
            let known = match plans.is_empty() {
                true => "none".to_string(),
                false => Vec::from_iter(plans).join(", "),
            };
            return Err(KeyError::Plan { plan, known });
        }
        if !Self::is_name(&self.customer) {
            return Err(KeyError::Customer(self.customer.clone()));
        }
        match self.scopes.iter().find(|scope| !Self::is_scope(scope)) {
            Some(scope) => Err(KeyError::Scope(scope.clone())),
            None if self.scopes.len() > Self::MAX_SCOPES => Err(KeyError::TooManyScopes),
            None if stored >= MAX_KEYS => Err(KeyError::TooManyKeys),
            None => Ok(()),
        }
    }

    /// Returns true for a valid name of a customer or a plan.
    pub(crate) fn is_name(text: &str) -> bool {
        let is_refused = |letter: char| letter.is_control() || letter == ',';
        (1..=MAX_NAME_BYTES).contains(&text.len())
            && text.trim() == text
            && !text.contains(is_refused)
    }

    /// Returns true for a valid scope (RFC 6749, 3.3) without commas.
    pub(crate) fn is_scope(text: &str) -> bool {
        let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"\"\\".contains(&byte);
        Self::is_name(text) && text.bytes().all(is_allowed)
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn write_hash<S: Serializer>(hash: &[u8; 32], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&hex(hash))
}

fn read_hash<'de, D: Deserializer<'de>>(deserializer: D) -> Result<[u8; 32], D::Error> {
    let text = String::deserialize(deserializer)?;
    let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
    let bytes: Option<Vec<u8>> = (0..text.len()).step_by(2).map(byte).collect();
    let hash = bytes.and_then(|bytes| bytes.try_into().ok());
    hash.ok_or_else(|| de::Error::custom("a SHA-256 has 64 hexadecimal digits"))
}
