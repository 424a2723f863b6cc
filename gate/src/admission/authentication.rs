//! The authentication of a request by the entries of its route.

use std::{sync::Arc, time::SystemTime};

use http::{
    HeaderMap, HeaderName, StatusCode,
    header::{AUTHORIZATION, RETRY_AFTER, WWW_AUTHENTICATE},
};
use weir_model::requests::{Auth, Credential, Jwt};

use super::{
    identity::Identity,
    jwt::{Issuer, Token, TokenError},
    refusal::Refusal,
    shared::Admission,
};

/// The reason why a client may not use a route.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denial {
    #[error("the request has no credential")]
    NoCredential,
    #[error("the header with the credential is repeated")]
    Repeated,
    #[error("the API key is unknown or revoked")]
    UnknownApiKey,
    #[error("the route does not accept customers of this [[auth]]")]
    OtherEntry,
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error("the scope {scope} is missing")]
    Scope {
        scope: String,
        identity: Arc<Identity>,
    },
}

impl Denial {
    /// Returns true if the credential may be meant for another entry.
    const fn is_foreign(&self) -> bool {
        use TokenError::{Malformed, OtherAudience, OtherIssuer};
        matches!(
            self,
            Self::UnknownApiKey | Self::Token(Malformed | OtherIssuer | OtherAudience)
        )
    }
}

/// An `[[auth]]` entry.
pub(super) struct Entry {
    pub(super) name: String,
    /// The header with the credential.
    header: HeaderName,
    /// `None` for API keys.
    jwt: Option<(Jwt, Arc<Issuer>)>,
}

impl Entry {
    pub(super) fn new(admission: &Admission, auth: &Auth) -> Self {
        let (header, jwt) = match &auth.credential {
            Credential::Jwt(jwt) => (AUTHORIZATION, Some((jwt.clone(), admission.issuer(jwt)))),
            Credential::ApiKeys { header } => (header.parse().unwrap_or(AUTHORIZATION), None),
        };
        let name = auth.name.clone();
        Self { name, header, jwt }
    }

    /// Removes an API key. `Authorization` stays if it holds anything else.
    pub(super) fn remove_api_key(&self, admission: &Admission, headers: &mut HeaderMap) {
        let is_key = |key| admission.api_keys().owner(key).is_some();
        if self.jwt.is_none()
            && (self.header != AUTHORIZATION || self.credential(headers).is_some_and(is_key))
        {
            headers.remove(&self.header);
        }
    }

    fn credential<'a>(&self, headers: &'a HeaderMap) -> Option<&'a [u8]> {
        const BEARER: &[u8] = b"bearer ";
        let value = headers.get(&self.header)?.as_bytes();
        let credential = match value.split_at_checked(BEARER.len()) {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case(BEARER) => rest.trim_ascii(),
            _ if self.jwt.is_some() => return None,
            _ => value,
        };
        (!credential.is_empty()).then_some(credential)
    }

    async fn identify(
        &self,
        admission: &Admission,
        credential: &[u8],
    ) -> Result<Arc<Identity>, Denial> {
        let Some((rules, issuer)) = &self.jwt else {
            let owner = admission.api_keys().owner(credential).cloned();
            let owner = owner.filter(|owner| owner.auth == self.name);
            return owner.ok_or(Denial::UnknownApiKey);
        };
        let token = Token::parse(credential)?;
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        // Claims are checked first: that is cheap, and tokens of other issuers cause no fetch.
        let identity = token.claimed_identity(&self.name, rules, now)?;
        issuer.verify(&token).await?;
        Ok(Arc::new(identity))
    }

    /// Returns the entry's part of `WWW-Authenticate`.
    fn challenge(&self, denial: &Denial) -> String {
        let Self { name, header, .. } = self;
        if header != AUTHORIZATION {
            return format!("ApiKey realm=\"{name}\", header=\"{header}\"");
        }
        let error = match denial {
            Denial::Token(error) => {
                format!(", error=\"invalid_token\", error_description=\"{error}\"")
            }
            Denial::Scope { .. } => ", error=\"insufficient_scope\"".to_owned(),
            _ => String::new(),
        };
        format!("Bearer realm=\"{name}\"{error}")
    }
}

/// The clients that may use a route.
#[derive(Default)]
pub(super) struct Access {
    /// The entries in the order of trial. Empty admits everyone.
    pub(super) entries: Vec<Arc<Entry>>,
    pub(super) scopes: Vec<String>,
}

impl Access {
    /// Returns the client of a request; `None` on a route that admits everyone.
    pub(super) async fn check(
        &self,
        admission: &Admission,
        headers: &HeaderMap,
    ) -> Result<Option<Arc<Identity>>, Denial> {
        if self.entries.is_empty() {
            return Ok(None);
        }
        let identity = self.identify(admission, headers).await?;
        match self
            .scopes
            .iter()
            .find(|scope| !identity.scopes.contains(scope))
            .cloned()
        {
            Some(scope) => Err(Denial::Scope { scope, identity }),
            None => Ok(Some(identity)),
        }
    }

    /// Returns the result of [`Access::check`] for a valid credential with all scopes.
    pub(super) fn assume(&self, mut identity: Identity) -> Result<Option<Arc<Identity>>, Denial> {
        if self.entries.is_empty() {
            return Ok(None);
        }
        identity.scopes.clone_from(&self.scopes);
        let is_accepted = self.entries.iter().any(|entry| entry.name == identity.auth);
        is_accepted
            .then(|| Some(Arc::new(identity)))
            .ok_or(Denial::OtherEntry)
    }

    /// Checks the first credential that is present, with each entry that reads its header.
    async fn identify(
        &self,
        admission: &Admission,
        headers: &HeaderMap,
    ) -> Result<Arc<Identity>, Denial> {
        let first = self
            .entries
            .iter()
            .find(|entry| entry.credential(headers).is_some());
        let header = &first.ok_or(Denial::NoCredential)?.header;
        // The service might read another line than the gate.
        if headers.get_all(header).iter().nth(1).is_some() {
            return Err(Denial::Repeated);
        }
        let mut first_denial = None;
        for entry in &self.entries {
            let Some(credential) = entry.credential(headers).filter(|_| entry.header == header)
            else {
                continue;
            };
            match entry.identify(admission, credential).await {
                Err(denial) if denial.is_foreign() => first_denial.get_or_insert(denial),
                decided => return decided,
            };
        }
        Err(first_denial.unwrap_or(Denial::NoCredential))
    }

    pub(super) fn refusal(&self, denial: &Denial) -> Refusal {
        let refusal = match denial {
            Denial::Token(TokenError::NoKeys) => {
                let refusal = Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "issuer_unavailable");
                return refusal.with(RETRY_AFTER, 1);
            }
            Denial::NoCredential => Refusal::new(StatusCode::UNAUTHORIZED, "no_credential"),
            Denial::Scope { identity, .. } => Refusal {
                identity: Some(identity.clone()),
                ..Refusal::new(StatusCode::FORBIDDEN, "missing_scope")
            },
            _ => Refusal::new(StatusCode::UNAUTHORIZED, "wrong_credential"),
        };
        let challenges: Vec<_> = self
            .entries
            .iter()
            .map(|entry| entry.challenge(denial))
            .collect();
        refusal.with(WWW_AUTHENTICATE, challenges.join(", "))
    }
}
