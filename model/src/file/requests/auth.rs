//! The keys of one `[[auth]]`.

use core::net::IpAddr;
use std::{
    format,
    string::{String, ToString},
};

use super::{headers, names::Entry, web};
use crate::{
    file::{Diagnostic, Table, Value},
    requests::{Auth, Credential, Endpoint, Jwt, Scheme, Version},
};

pub(super) fn read(Entry { name, mut table }: Entry<'_>, _version: Version) -> Option<Auth> {
    let [jwt, api_keys] = ["jwt", "api_keys"].map(|key| table.optional(key));
    let for_jwt = ["customer", "plan", "jwks"].map(|key| table.optional(key));
    let credential = match (jwt, api_keys) {
        (Some(jwt), None) => read_jwt(&jwt, for_jwt).map(Credential::Jwt),
        (None, Some(api_keys)) => {
            for value in for_jwt.iter().flatten() {
                value.key_error(
                    Diagnostic::new(format!("\"{}\" is only for jwt", value.key()))
                        .suggest("an API key gets its customer and plan from `weir key add`"),
                );
            }
            api_keys.table().and_then(read_api_keys)
        }
        _ => {
            table.error(Diagnostic::new(
                "an [[auth]] has one of \"jwt\" and \"api_keys\"",
            ));
            None
        }
    };
    table.misplaced(&[("issuer", "`jwt = { … }`"), ("audience", "`jwt = { … }`")]);
    table.finish();
    Some(Auth {
        name: name?,
        credential: credential?,
    })
}

fn text(value: Value<'_>) -> Option<String> {
    value.parsed(web::bounded).map(ToString::to_string)
}

/// Reads `jwt`. `jwks` may stand in it or beside it.
fn read_jwt(value: &Value<'_>, [customer, plan, jwks]: [Option<Value<'_>>; 3]) -> Option<Jwt> {
    let mut table = value.table()?;
    let inner_jwks = table.optional("jwks");
    if let (Some(_), Some(second)) = (&inner_jwks, &jwks) {
        second.key_error(Diagnostic::new("\"jwks\" is already set in \"jwt\""));
    }
    let jwks = inner_jwks.or(jwks).map(|value| value.parsed(secure_url));
    let issuer = table.required("issuer", "\"https://id.example.net\"");
    let issuer = issuer.and_then(|value| match jwks {
        Some(_) => text(value),
        None => value.parsed(|issuer| {
            secure_url(issuer).map_err(|error| {
                error.suggest("write an issuer with https://, or add `jwks = \"https://…\"`")
            })
        }),
    });
    let audience = table.optional("audience");
    if audience.is_none() {
        table.error(
            Diagnostic::new("jwt needs \"audience\"")
                .suggest("a token for another service would be accepted without it"),
        );
    }
    table.misplaced(&[("customer", "[[auth]]"), ("plan", "[[auth]]")]);
    table.finish();
    let [audience, customer, plan] = [audience, customer, plan].map(|value| value.map(text));
    // An invalid optional value has been reported, so its default is never used.
    Some(Jwt {
        issuer: issuer?,
        audience: audience??,
        jwks: jwks.flatten(),
        customer_claim: customer.flatten().unwrap_or_else(|| "sub".to_string()),
        plan_claim: plan.flatten(),
    })
}

fn read_api_keys(mut table: Table<'_>) -> Option<Credential> {
    let header = table.optional_as("header", |value| {
        value.parsed(|text| match web::header_name(text)? {
            name if name.contains('_') => Err(Diagnostic::new(
                "the gate removes headers with \"_\" in their name",
            )
            .suggest(format!("write \"{}\"", name.replace('_', "-")))),
            name if headers::is_replaced(&name) => Err(Diagnostic::new(format!(
                "\"{name}\" cannot carry a key, since the gate removes or needs it"
            ))
            .suggest("write \"x-api-key\"")),
            name => Ok(name),
        })
    });
    table.finish();
    let header = header?.unwrap_or_else(|| "x-api-key".to_string());
    Some(Credential::ApiKeys { header })
}

/// Parses the URL from which an issuer's keys come. Nobody on the way may be able to change them.
fn secure_url(text: &str) -> Result<String, Diagnostic> {
    let (Endpoint { scheme, host, .. }, rest) = web::url(text)?;
    if !rest.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(web::is_not(text, "a URL").suggest("percent-encode blanks and other letters"));
    }
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    if scheme == Scheme::Https || scheme == Scheme::Http && is_loopback {
        return Ok(text.trim().to_string());
    }
    Err(
        Diagnostic::new("keys that arrive without TLS could be forged")
            .suggest("write a URL with https://"),
    )
}
