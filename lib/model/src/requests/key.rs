//! API keys, which are stored apart from the document.
//!
//! The end of a key is stored in its field `auth`, as in `partners until 1800000000`. Regions compare digests of the
//! stored records, so their encoding must stay that of release 0.8.0.

use alloc::{
    collections::BTreeSet,
    format,
    string::{String, ToString},
    vec::Vec,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use thiserror::Error;

use super::{auth::Credential, document::Requests, overrides::Setting};

/// Maximum number of API keys of a fleet, or in a file. Further ones are refused.
pub const MAX_KEYS: usize = 100_000;
/// Maximum length of a customer's name, a plan or a scope.
pub const MAX_NAME_BYTES: usize = 128;
/// Number of leading bytes of the hash that identify a key for operators.
pub(super) const ID_BYTES: usize = 6;
/// The text between the name of the `[[auth]]` and the end of a key.
const UNTIL: &str = " until ";

/// A stored API key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Record", into = "Record")]
pub struct ApiKey {
    /// The SHA-256 of the key, as the client sends it.
    pub hash: [u8; 32],
    /// The name of the `[[auth]]` that accepts it.
    pub auth: String,
    /// The customer's name.
    pub customer: String,
    /// The customer's plan.
    pub plan: Option<String>,
    /// The scopes that it grants.
    pub scopes: Vec<String>,
    /// The time of its creation, in seconds since the Unix epoch.
    pub created_at_seconds: u64,
    /// The time from which it is refused, in seconds since the Unix epoch.
    pub expires_at_seconds: Option<u64>,
}

/// A key in ZooKeeper, in files, and on its way to gates.
#[derive(Serialize, Deserialize)]
struct Record {
    #[serde(serialize_with = "write_hash", deserialize_with = "read_hash")]
    sha256: [u8; 32],
    auth: String,
    customer: String,
    #[serde(default)]
    plan: Option<String>,
    #[serde(default)]
    scopes: Vec<String>,
    #[serde(default)]
    created_at_seconds: u64,
    /// Only a file that was made from the output of `weir key list --json` has this field.
    #[serde(default, skip_serializing)]
    expires_at_seconds: Option<u64>,
}

impl From<ApiKey> for Record {
    fn from(key: ApiKey) -> Self {
        Self {
            sha256: key.hash,
            auth: key.stored_auth(),
            customer: key.customer,
            plan: key.plan,
            scopes: key.scopes,
            created_at_seconds: key.created_at_seconds,
            expires_at_seconds: None,
        }
    }
}

impl From<Record> for ApiKey {
    fn from(record: Record) -> Self {
        let (auth, end) = Self::split_stored_auth(record.auth);
        Self {
            hash: record.sha256,
            auth,
            customer: record.customer,
            plan: record.plan,
            scopes: record.scopes,
            created_at_seconds: record.created_at_seconds,
            expires_at_seconds: end.or(record.expires_at_seconds),
        }
    }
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
    /// The store has this key.
    #[error("this key is stored already, with the id {0}; revoke it first")]
    Repeated(String),
    /// The store is full.
    #[error("there are {MAX_KEYS} keys already; revoke one first")]
    TooManyKeys,
}

impl ApiKey {
    /// Maximum number of scopes of a key, or of a route.
    pub const MAX_SCOPES: usize = 16;

    /// Returns `auth` with the key's end, if it has one.
    #[must_use]
    pub fn stored_auth(&self) -> String {
        match self.expires_at_seconds {
            Some(end) => format!("{}{UNTIL}{end}", self.auth),
            None => self.auth.clone(),
        }
    }

    /// Reverses [`ApiKey::stored_auth`]. A damaged end stays in the name, so that the key is refused.
    #[must_use]
    pub fn split_stored_auth(stored: String) -> (String, Option<u64>) {
        match stored
            .split_once(UNTIL)
            .map(|(auth, end)| (auth, end.parse()))
        {
            Some((auth, Ok(end))) => (auth.to_string(), Some(end)),
            _ => (stored, None),
        }
    }

    /// Returns the hash in hexadecimal.
    #[must_use]
    pub fn sha256(&self) -> String {
        hex(&self.hash)
    }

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

    /// Returns the shard of the key with this hash. It must never change, since stored keys depend on it.
    #[must_use]
    pub fn shard_of(hash: &[u8; 32]) -> u8 {
        fold(&hash[..ID_BYTES])
    }

    /// Returns the shard of the key with this id; `None` if the text is no id.
    #[must_use]
    pub fn shard_of_id(id: &str) -> Option<u8> {
        unhex::<ID_BYTES>(id).map(|id| fold(&id))
    }

    /// Returns true if `name` is the key's `AUTH/CUSTOMER`.
    #[must_use]
    pub fn belongs_to(&self, name: &str) -> bool {
        name.split_once('/') == Some((&self.auth, &self.customer))
    }

    /// Removes [`Setting::DEFAULT_PLAN`], unless it is one of a document's `plans`.
    pub fn resolve_default_plan(&mut self, plans: &BTreeSet<&str>) {
        self.plan.take_if(|plan| {
            plan == Setting::DEFAULT_PLAN && !plans.contains(Setting::DEFAULT_PLAN)
        });
    }

    /// Checks that the key has a meaning in a document, and may be added to a number of `stored` ones.
    /// `neighbours` has at least those of its shard.
    ///
    /// # Errors
    ///
    /// The first problem.
    pub fn check(
        &self,
        requests: &Requests,
        stored: usize,
        neighbours: &[Self],
    ) -> Result<(), KeyError> {
        let mut auths = requests.auths.iter().filter(|auth| auth.name == self.auth);
        if !auths.any(|auth| matches!(auth.credential, Credential::ApiKeys)) {
            return Err(KeyError::Auth(self.auth.clone()));
        }
        let plans = requests.plans();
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
            None if neighbours
                .iter()
                .any(|key| key.hash[..ID_BYTES] == self.hash[..ID_BYTES]) =>
            {
                Err(KeyError::Repeated(self.id()))
            }
            None if stored >= MAX_KEYS => Err(KeyError::TooManyKeys),
            None => Ok(()),
        }
    }

    /// Returns true for a valid name of a customer or a plan.
    pub fn is_name(text: &str) -> bool {
        let is_refused = |letter: char| letter.is_control() || letter == ',';
        (1..=MAX_NAME_BYTES).contains(&text.len())
            && text.trim() == text
            && !text.contains(is_refused)
    }

    /// Returns true for a valid scope (RFC 6749, 3.3) without commas.
    pub fn is_scope(text: &str) -> bool {
        let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"\"\\".contains(&byte);
        Self::is_name(text) && text.bytes().all(is_allowed)
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        for digit in [byte >> 4, byte & 0xf] {
            text.push(b"0123456789abcdef"[usize::from(digit)].into());
        }
    }
    text
}

pub(super) fn unhex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    for (at, byte) in bytes.iter_mut().enumerate() {
        *byte = u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok()?;
    }
    (text.len() == 2 * N).then_some(bytes)
}

fn fold(bytes: &[u8]) -> u8 {
    bytes.iter().fold(0, |folded, byte| folded ^ byte)
}

fn write_hash<S: Serializer>(hash: &[u8; 32], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&hex(hash))
}

fn read_hash<'de, D: Deserializer<'de>>(deserializer: D) -> Result<[u8; 32], D::Error> {
    let text = String::deserialize(deserializer)?;
    unhex(&text).ok_or_else(|| de::Error::custom("a SHA-256 has 64 hexadecimal digits"))
}
