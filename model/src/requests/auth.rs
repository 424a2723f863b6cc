//! Ways to authenticate a client.

use alloc::{string::String, vec::Vec};

/// One way to authenticate. Customers of different entries are different customers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Auth {
    /// The name.
    pub name: String,
    /// The credential that a client presents.
    pub credential: Credential,
}

/// The kind of a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// A token in `Authorization: Bearer`.
    Jwt(Jwt),
    /// An [`ApiKey`].
    ApiKeys {
        /// The header with the key, in lower case.
        header: String,
    },
}

/// The rules for JSON Web Tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwt {
    /// The value of `iss`. Without `jwks` it is a URL like `jwks`.
    pub issuer: String,
    /// A value that `aud` must contain.
    pub audience: String,
    /// The URL of the issuer's keys: `https://`, or `http://` on a loopback address. `None` means
    /// the URL in the issuer's `/.well-known/openid-configuration`.
    pub jwks: Option<String>,
    /// The claim with the customer's name.
    pub customer_claim: String,
    /// The claim with the plan.
    pub plan_claim: Option<String>,
}

/// A stored API key. It is not part of any document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiKey {
    /// The SHA-256 of the key, as the client sends it.
    pub hash: [u8; 32],
    /// The name of the [`Auth`] that accepts it.
    pub auth: String,
    /// The customer's name.
    pub customer: String,
    /// The customer's plan.
    pub plan: Option<String>,
    /// The scopes that it grants.
    pub scopes: Vec<String>,
    /// The time of its creation, in seconds since the Unix epoch.
    pub created_at_seconds: u64,
}
