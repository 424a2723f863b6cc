//! The keys of `jwt`: issuers, audiences, claims, and the source of the issuers' keys.

use std::net::IpAddr;

use weir_model::requests::{Endpoint, Jwt, Scheme, Tenants, Version};

use super::is_enabled;
use crate::{
    Diagnostic, Table, Value,
    requests::{
        foreign,
        language::{MAX_LIST, MAX_LONG_LIST},
        web,
    },
};

/// Reads `jwt`, with the values that stand beside it. `jwks` may stand in either place.
pub(super) fn read(
    mut table: Table<'_>,
    [customer, plan, scopes, jwks]: [Option<Value<'_>>; 4],
    version: Version,
) -> Option<Jwt> {
    let allows_plain_http = is_enabled(&mut table, "plain_http");
    let inner_jwks = table.optional("jwks");
    if let (Some(_), Some(second)) = (&inner_jwks, &jwks) {
        second.key_error(Diagnostic::new("\"jwks\" is already set in \"jwt\""));
    }
    let jwks = inner_jwks.or(jwks);
    let tenants = table.optional("tenants");
    let issuers = table
        .required("issuer", "\"https://id.example.net\"")
        .and_then(|value| {
            let issuers = texts(&value)?;
            for advice in issuers.iter().filter_map(|issuer| mistaken_issuer(issuer)) {
                value.warning(
                    Diagnostic::new("tokens are unlikely to have this text in `iss`")
                        .suggest(advice),
                );
            }
            check_placeholder(&value, &issuers, tenants.as_ref(), version);
            if jwks.is_none() {
                check_discovery(&value, &issuers, allows_plain_http);
            }
            Some(issuers)
        });
    let audiences = table.optional("audience").map(|value| texts(&value));
    if audiences.is_none() {
        table.error(
            Diagnostic::new("jwt needs \"audience\"")
                .suggest("a token for another service would be accepted without it"),
        );
    }
    let [audience_claim, ca_file] = ["audience_claim", "ca_file"].map(|key| table.optional(key));
    table.misplaced(&["customer", "plan", "scopes"].map(|key| (key, "[[auth]]")));
    table.finish();
    let scope_claims = scopes.as_ref().and_then(texts);
    // An invalid optional value is reported, so its default is never used. The required ones come last, so
    // that all errors are found.
    Some(Jwt {
        tenants: tenants.as_ref().and_then(read_tenants),
        audience_claim: audience_claim.as_ref().and_then(text),
        jwks: jwks.and_then(|value| read_jwks(&value, allows_plain_http)),
        allows_plain_http,
        ca_file: ca_file.and_then(|value| value.parsed(absolute_path)),
        customer_claim: customer
            .as_ref()
            .and_then(claim)
            .unwrap_or_else(|| "sub".to_string()),
        plan_claim: plan.as_ref().and_then(claim),
        scope_claims: scope_claims.unwrap_or_else(|| ["scope", "scp"].map(String::from).into()),
        issuers: issuers?,
        audiences: audiences??,
    })
}

fn text(value: &Value<'_>) -> Option<String> {
    value.parsed(web::bounded).map(ToString::to_string)
}

fn claim(value: &Value<'_>) -> Option<String> {
    let claim = text(value)?;
    if let Some(path) = claim.strip_prefix("$.") {
        value.warning(
            Diagnostic::new("a claim is a name or a path with dots, and no JSONPath")
                .suggest(format!("write \"{path}\"")),
        );
    }
    Some(claim)
}

/// Returns advice for a text that people take for an issuer.
fn mistaken_issuer(issuer: &str) -> Option<String> {
    if let Some((meant, _)) = issuer.split_once("/.well-known/") {
        return Some(format!("write \"{meant}\""));
    }
    let has_braces = issuer.replace(Tenants::PLACEHOLDER, "").contains('{');
    has_braces.then(|| "the only placeholder is {tenantid}".to_string())
}

/// Reads one text or a list.
fn texts(value: &Value<'_>) -> Option<Vec<String>> {
    if !value.is_list() {
        return Some(Vec::from([text(value)?]));
    }
    value.not_empty("name at least one")?.each(MAX_LIST, text)
}

fn read_tenants(value: &Value<'_>) -> Option<Tenants> {
    const ADVICE: &str = "list the values of the claim `tid`, or write `tenants = \"any\"`";
    if value.is_string() && value.string() == Some("any") {
        return Some(Tenants::Any);
    }
    let id = |text: &str| match Tenants::is_id(text)
        && !["any", "common", "organizations", "consumers"].contains(&text)
    {
        true => Ok(text.to_string()),
        false => Err(web::is_not(text, "the ID of a tenant").suggest(ADVICE)),
    };
    let tenants = value
        .not_empty(ADVICE)?
        .each(MAX_LONG_LIST, |value| value.parsed(id));
    tenants.map(Tenants::Listed)
}

/// Reports a placeholder without `tenants`, and the reverse. Version 1 takes the former as literal text.
fn check_placeholder(
    value: &Value<'_>,
    issuers: &[String],
    tenants: Option<&Value<'_>>,
    version: Version,
) {
    let has_placeholder = issuers
        .iter()
        .any(|issuer| issuer.contains(Tenants::PLACEHOLDER));
    match tenants {
        Some(tenants) if !has_placeholder => tenants.key_error(
            Diagnostic::new("\"tenants\" needs an issuer with {tenantid}")
                .suggest("write {tenantid} in place of the tenant's ID"),
        ),
        None if has_placeholder => {
            let diagnostic = Diagnostic::new("an issuer with {tenantid} needs \"tenants\"")
                .suggest(
                    "list their IDs, or write `tenants = \"any\"` to admit every organisation",
                );
            value.remark(foreign::severity(version), diagnostic);
        }
        _ => {}
    }
}

/// Reports issuers whose keys cannot be discovered safely.
fn check_discovery(value: &Value<'_>, issuers: &[String], allows_plain_http: bool) {
    for issuer in issuers {
        let url =
            Jwt::discovery_url(issuers, issuer).replace(Tenants::PLACEHOLDER, Tenants::COMMON);
        match key_url(&url, allows_plain_http) {
            Ok(_) => {}
            Err(error) if url.starts_with("http://") => value.error(error),
            Err(error) => value.error(
                error.suggest("write an issuer with https://, or add `jwks = \"https://…\"`"),
            ),
        }
    }
}

fn read_jwks(value: &Value<'_>, allows_plain_http: bool) -> Option<String> {
    value.parsed(|text| {
        let text = text.trim();
        let path = text.strip_prefix("file://").unwrap_or(text);
        if path.contains("://") {
            return key_url(text, allows_plain_http);
        }
        absolute_path(path).map_err(|error| {
            error.suggest("write it like \"/etc/weir/keys.json\", or write a URL with https://")
        })
    })
}

/// Parses a URL from which keys come. Nobody on the way may be able to change them.
fn key_url(text: &str, allows_plain_http: bool) -> Result<String, Diagnostic> {
    let (Endpoint { scheme, host, .. }, rest) = web::url(text)?;
    if !rest.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(web::is_not(text, "a URL").suggest("percent-encode blanks and other letters"));
    }
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    if scheme == Scheme::Https || scheme == Scheme::Http && (is_loopback || allows_plain_http) {
        return Ok(text.to_string());
    }
    Err(
        Diagnostic::new("keys that arrive without TLS could be forged")
            .suggest("write https://, or http:// with `plain_http = true` on a trusted network"),
    )
}

fn absolute_path(text: &str) -> Result<String, Diagnostic> {
    web::absolute_path(text, "write it like \"/etc/weir/issuer.pem\"")
}
