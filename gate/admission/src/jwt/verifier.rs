//! The check of a token against one `[[auth]]` entry.

use std::{collections::BTreeSet, sync::Arc};

use weir_model::requests::{Jwt, Tenants};
use weir_system::unix_time;

use super::{
    claims::Claims,
    fetch::KeySource,
    issuer::Issuer,
    token::{Token, TokenError},
};
use crate::identity::Identity;

/// The rules of an entry, with the keys of its issuers.
pub(crate) struct Verifier {
    rules: Jwt,
    issuers: Vec<Accepted>,
    names: Arc<PolicyNames>,
}

/// The names that a policy gives a meaning in tokens.
pub(crate) struct PolicyNames {
    /// The plans that its limits have.
    pub(crate) plans: BTreeSet<String>,
    /// The claims that its services get in headers.
    pub(crate) claims: Vec<String>,
}

/// An issuer of the entry. Each listed tenant is one.
struct Accepted {
    /// The value of `iss`. For [`Tenant::Any`] it has the placeholder.
    name: String,
    tenant: Tenant,
    keys: Arc<Issuer>,
}

/// The rule for the claim `tid`.
enum Tenant {
    Ignored,
    Only(String),
    Any,
}

impl Verifier {
    pub(crate) fn new(
        keys_of: &impl Fn(KeySource) -> Arc<Issuer>,
        rules: &Jwt,
        names: Arc<PolicyNames>,
    ) -> Self {
        let issuers = rules.issuers.iter().flat_map(|issuer| {
            let tenants = match rules
                .tenants
                .as_ref()
                .filter(|_| issuer.contains(Tenants::PLACEHOLDER))
            {
                None => vec![Tenant::Ignored],
                Some(Tenants::Any) => vec![Tenant::Any],
                Some(Tenants::Listed(ids)) => ids.iter().cloned().map(Tenant::Only).collect(),
            };
            tenants
                .into_iter()
                .map(|tenant| Accepted::new(keys_of, rules, issuer, tenant))
        });
        Self {
            rules: rules.clone(),
            issuers: issuers.collect(),
            names,
        }
    }

    /// Returns the client of a valid token. `auth` is the name of the entry.
    pub(crate) async fn identify(&self, auth: &str, token: &[u8]) -> Result<Identity, TokenError> {
        let token = Token::parse(token)?;
        let claims = &token.claims;
        // Claims are checked first: that is cheap, and tokens of other issuers cause no fetch.
        let issuer = self.issuer_of(claims).ok_or(TokenError::OtherIssuer)?;
        claims.check_audience(&self.rules)?;
        claims.check_time(unix_time())?;
        let tenant = claims
            .text("tid")
            .filter(|_| !matches!(issuer.tenant, Tenant::Ignored));
        let mut customer = claims.customer(&self.rules)?;
        if let Some(tenant) = tenant.filter(|_| self.rules.has_several_tenants()) {
            customer = format!("{tenant}/{customer}");
        }
        let plan = claims.plan(&self.rules, &self.names.plans)?;
        issuer.keys.verify(&token, tenant).await?;
        Ok(Identity {
            auth: auth.to_owned(),
            customer,
            user: claims.user(),
            plan,
            scopes: claims.scopes(&self.rules),
            claims: Vec::from_iter(
                self.names
                    .claims
                    .iter()
                    .filter_map(|name| Some((name.clone(), claims.scalar(name)?))),
            ),
        })
    }

    /// Returns true for a token that names one of the issuers, valid or not.
    pub(crate) fn recognises(&self, token: &[u8]) -> bool {
        Token::parse(token).is_ok_and(|token| self.issuer_of(&token.claims).is_some())
    }

    fn issuer_of(&self, claims: &Claims) -> Option<&Accepted> {
        let name = claims.text("iss")?;
        let tenant = claims.text("tid").filter(|id| Tenants::is_id(id));
        self.issuers.iter().find(|issuer| match &issuer.tenant {
            Tenant::Ignored => issuer.name == name,
            Tenant::Only(id) => tenant == Some(id) && issuer.name == name,
            Tenant::Any => {
                tenant.is_some_and(|id| issuer.name.replace(Tenants::PLACEHOLDER, id) == name)
            }
        })
    }
}

impl Accepted {
    /// Starts to fetch the keys. Their source depends only on the file, never on a token.
    fn new(
        keys_of: &impl Fn(KeySource) -> Arc<Issuer>,
        rules: &Jwt,
        issuer: &str,
        tenant: Tenant,
    ) -> Self {
        let [name, url] =
            [issuer, Jwt::discovery_url(&rules.issuers, issuer)].map(|text| match &tenant {
                Tenant::Only(id) => text.replace(Tenants::PLACEHOLDER, id),
                Tenant::Ignored | Tenant::Any => text.to_owned(),
            });
        let keys = keys_of(KeySource::of(rules, url));
        Self { name, tenant, keys }
    }
}
