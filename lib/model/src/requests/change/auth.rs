//! The settings of an `[[auth]]`, as `weir diff` compares them.

use alloc::string::{String, ToString};

use super::{Settings, text};
use crate::{
    change::list,
    requests::{Auth, Credential, Jwt, Place, Tenants},
};

pub(super) fn auth(auth: &Auth) -> Settings<16> {
    let Auth {
        name: _,
        credential,
        places,
    } = auth;
    let (jwt, of_tokens, of_keys) = match credential {
        Credential::Jwt(jwt) => (jwt_values(jwt), &places[..], &[][..]),
        Credential::ApiKeys => (Default::default(), &[][..], &places[..]),
    };
    let [
        issuer,
        tenants,
        audience,
        audience_claim,
        jwks,
        plain_http,
        ca_file,
        customer,
        plan,
        scopes,
    ] = jwt;
    let [header, query, cookie, _] = place_values(of_tokens);
    let [key_header, key_query, _, basic] = place_values(of_keys);
    [
        ("jwt.issuer", issuer),
        ("jwt.tenants", tenants),
        ("jwt.audience", audience),
        ("jwt.audience_claim", audience_claim),
        ("jwt.jwks", jwks),
        ("jwt.plain_http", plain_http),
        ("jwt.ca_file", ca_file),
        ("jwt.header", header),
        ("jwt.query", query),
        ("jwt.cookie", cookie),
        ("customer", customer),
        ("plan", plan),
        ("scopes", scopes),
        ("api_keys.header", key_header),
        ("api_keys.query", key_query),
        ("api_keys.basic", basic),
    ]
}

fn jwt_values(jwt: &Jwt) -> [String; 10] {
    let Jwt {
        issuers,
        tenants,
        audiences,
        audience_claim,
        jwks,
        allows_plain_http,
        ca_file,
        customer_claim,
        plan_claim,
        scope_claims,
    } = jwt;
    let tenants = tenants.as_ref().map(|tenants| match tenants {
        Tenants::Any => "any".to_string(),
        Tenants::Listed(tenants) => list(tenants),
    });
    [
        list(issuers),
        text(tenants),
        list(audiences),
        text(audience_claim.as_ref()),
        text(jwks.as_ref()),
        text(allows_plain_http.then_some(true)),
        text(ca_file.as_ref()),
        customer_claim.clone(),
        text(plan_claim.as_ref()),
        list(scope_claims),
    ]
}

fn place_values(places: &[Place]) -> [String; 4] {
    let [mut header, mut query, mut cookie, mut basic] = [const { String::new() }; 4];
    for place in places {
        match place {
            Place::Header(name) => header.clone_from(name),
            Place::Query(name) => query.clone_from(name),
            Place::Cookie(name) => cookie.clone_from(name),
            Place::Basic => basic = true.to_string(),
            Place::Bearer => {}
        }
    }
    [header, query, cookie, basic]
}
