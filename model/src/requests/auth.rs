//! Ways to authenticate a client.

use alloc::string::String;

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
    /// An [`ApiKey`](super::ApiKey).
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
