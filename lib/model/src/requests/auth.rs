//! Ways to authenticate a client.

use alloc::{boxed::Box, string::String, vec::Vec};

/// One way to authenticate. Customers of different entries are different customers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Auth {
    /// The name.
    pub name: String,
    /// The credential that a client presents.
    pub credential: Credential,
    /// The places of the credential, in the order of trial.
    pub places: Vec<Place>,
}

impl Auth {
    /// Returns the header of the credential, if the entry has one of its own.
    #[must_use]
    pub fn header(&self) -> Option<&str> {
        self.places.iter().find_map(|place| match place {
            Place::Header(name) => Some(name.as_str()),
            _ => None,
        })
    }
}

/// The kind of a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// A JSON Web Token.
    Jwt(Box<Jwt>),
    /// An [`ApiKey`](super::ApiKey).
    ApiKeys,
}

/// A part of a request that can hold a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A header, with or without `Bearer` before the credential. The name is in lower case.
    Header(String),
    /// `Authorization: Bearer`.
    Bearer,
    /// The password in `Authorization: Basic`.
    Basic,
    /// A parameter of the query.
    Query(String),
    /// A cookie.
    Cookie(String),
}

/// The rules for JSON Web Tokens. A claim is given by its whole name, or by a path with dots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwt {
    /// The values of `iss`. Without `jwks`, each has a [`Jwt::discovery_url`].
    pub issuers: Vec<String>,
    /// The values of `tid` for which [`Tenants::PLACEHOLDER`] stands in an issuer.
    pub tenants: Option<Tenants>,
    /// The audiences, one of which a token must have.
    pub audiences: Vec<String>,
    /// The claim with the audience in tokens that have no `aud`.
    pub audience_claim: Option<String>,
    /// The keys of all issuers: a URL, or the absolute path of a file. `None` means the URL in each
    /// issuer's `/.well-known/openid-configuration`.
    pub jwks: Option<String>,
    /// True if keys may come without TLS from other addresses than loopback.
    pub allows_plain_http: bool,
    /// The absolute path of the certificates that replace the system's authorities.
    pub ca_file: Option<String>,
    /// The claim with the customer's name.
    pub customer_claim: String,
    /// The claim with the plan.
    pub plan_claim: Option<String>,
    /// The claims with the scopes. The first one that a token has counts.
    pub scope_claims: Vec<String>,
}

impl Jwt {
    /// Returns the URL at which one of `issuers` is discovered. That is the issuer itself, unless the list
    /// also has it with `https://`: Google writes its name in both ways.
    #[must_use]
    pub fn discovery_url<'a>(issuers: &'a [String], issuer: &'a str) -> &'a str {
        let mut urls = issuers.iter().map(String::as_str);
        urls.find(|url| url.strip_prefix("https://") == Some(issuer))
            .unwrap_or(issuer)
    }

    /// Returns true if the names of customers begin with their tenant.
    #[must_use]
    pub fn has_several_tenants(&self) -> bool {
        match &self.tenants {
            None => false,
            Some(Tenants::Any) => true,
            Some(Tenants::Listed(tenants)) => tenants.len() > 1,
        }
    }
}

/// The accepted tenants of an issuer that serves many organisations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tenants {
    /// Every tenant.
    Any,
    /// The tenants with these IDs.
    Listed(Vec<String>),
}

impl Tenants {
    /// The text in an issuer that stands for the token's `tid`.
    pub const PLACEHOLDER: &str = "{tenantid}";
    /// The ID under which the keys of all tenants are discovered.
    pub const COMMON: &str = "common";
    /// Maximum length of an ID. A token with a longer one is refused.
    pub const MAX_ID_BYTES: usize = 64;

    /// Returns true for a valid ID. It has no slash, so `TID/SUB` can be read in only one way.
    #[must_use]
    pub fn is_id(text: &str) -> bool {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        (1..=Self::MAX_ID_BYTES).contains(&text.len()) && text.bytes().all(is_allowed)
    }
}
