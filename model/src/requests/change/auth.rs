//! The settings of an `[[auth]]`, as `weir diff` compares them.

use alloc::string::String;

use super::{Settings, text};
use crate::requests::{Auth, Credential, Jwt};

pub(super) fn auth(auth: &Auth) -> Settings<6> {
    let Auth {
        name: _,
        credential,
    } = auth;
    let (jwt, header) = match credential {
        Credential::Jwt(jwt) => (Some(jwt), None),
        Credential::ApiKeys { header } => (None, Some(header)),
    };
    let [issuer, audience, jwks, customer, plan] = jwt.map(jwt_values).unwrap_or_default();
    [
        ("jwt.issuer", issuer),
        ("jwt.audience", audience),
        ("jwt.jwks", jwks),
        ("customer", customer),
        ("plan", plan),
        ("api_keys.header", text(header)),
    ]
}

fn jwt_values(jwt: &Jwt) -> [String; 5] {
    let Jwt {
        issuer,
        audience,
        jwks,
        customer_claim,
        plan_claim,
    } = jwt;
    [
        issuer.clone(),
        audience.clone(),
        text(jwks.as_ref()),
        customer_claim.clone(),
        text(plan_claim.as_ref()),
    ]
}
