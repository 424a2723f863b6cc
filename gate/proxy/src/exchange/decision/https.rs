//! The scheme of a request, and the redirect from HTTP to HTTPS.

use http::{HeaderMap, Response, StatusCode, Uri, header::LOCATION, uri::PathAndQuery};
use weir_routing::host_name;

use super::own;
use crate::{
    exchange::{answer::Content, refusal::ErrorResponse, state::Client},
    headers::{X_FORWARDED_PROTO, tokens},
};

const HTTPS_PORT: u16 = 443;

/// Returns true for the request by which an authority checks a name before it issues a certificate.
pub(super) fn is_acme_challenge(uri: &Uri) -> bool {
    let token = uri.path().strip_prefix("/.well-known/acme-challenge/");
    token.is_some_and(|token| !token.starts_with('.') && !token.contains(['/', '%']))
}

/// Returns true if the client uses TLS, to the gate or to a trusted proxy.
pub(super) fn is_https(client: &Client, headers: &HeaderMap) -> bool {
    let told = client
        .peer
        .is_trusted
        .then(|| tokens(headers, &X_FORWARDED_PROTO).last());
    told.flatten().map_or(client.peer.is_tls, |scheme| {
        scheme.eq_ignore_ascii_case(b"https")
    })
}

pub(super) fn redirect(
    host: &str,
    port: Option<u16>,
    uri: &Uri,
) -> Result<Response<Content>, ErrorResponse> {
    let port = port
        .filter(|&port| port != HTTPS_PORT)
        .map(|port| format!(":{port}"));
    let target = uri.path_and_query().map(PathAndQuery::as_str);
    let target = target
        .filter(|target| target.starts_with('/'))
        .unwrap_or("/");
    let location = format!(
        "https://{}{}{target}",
        host_name(host),
        port.unwrap_or_default()
    );
    let location = location
        .into_bytes()
        .try_into()
        .map_err(ErrorResponse::malformed)?;
    Ok(own(
        StatusCode::PERMANENT_REDIRECT,
        HeaderMap::from_iter([(LOCATION, location)]),
    ))
}
