//! Access to the console: with a session, after the log-in.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use axum::{
    body::Bytes,
    extract::{Request, State},
    http::{HeaderMap, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Redirect, Response},
};
use maud::html;
use percent_encoding::percent_decode_str;

use super::{guard::AccessControl, session::COOKIE};
use crate::frame::{Frame, Host};

/// The field of the form.
const FIELD: &str = "token=";

/// Refuses requests without a session or token, if a token is needed. Pages redirect to the log-in form, unless the
/// request shows a wrong token.
///
/// Without a token, requests must use an IP address or `localhost` as the host name. Otherwise a foreign
/// website could make its own name resolve to this host and read the console in a visitor's browser. A gate accepts
/// only loopback addresses.
pub(crate) async fn require_session(
    State(guard): State<Arc<AccessControl>>,
    request: Request,
    next: Next,
) -> Response {
    if guard.token.is_none() {
        let address = host_address(request.headers());
        let text = match guard.host {
            Host::Node if address.is_none() => {
                "open the console by an IP address or as localhost, or set `[http] token_file`\n"
            }
            Host::Gate if !address.is_some_and(|address| address.is_loopback()) => {
                "open the console as 127.0.0.1 or localhost, or set `[admin] token_file`\n"
            }
            _ => return next.run(request).await,
        };
        return (StatusCode::MISDIRECTED_REQUEST, text).into_response();
    }
    if guard.has_token(&request) || guard.session.has_cookie(request.headers()) {
        return next.run(request).await;
    }
    // A proxy in front may pass on the browser's own `Basic` credential.
    let authorization = request.headers().get(header::AUTHORIZATION);
    if authorization.is_some_and(|value| !value.as_bytes().starts_with(b"Basic ")) {
        let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
        let text =
            "`Authorization` does not have the token; send `Bearer TOKEN`, or log in at /login\n";
        return (StatusCode::UNAUTHORIZED, challenge, text).into_response();
    }
    if is_page(request.uri().path()) {
        return Redirect::to("/login").into_response();
    }
    (StatusCode::UNAUTHORIZED, "log in at /login\n").into_response()
}

/// Returns true if `path` is a page for people, rather than data for a script.
fn is_page(path: &str) -> bool {
    !["/events", "/past", "/history", "/notices"]
        .iter()
        .any(|data| path.starts_with(data))
}

/// Returns the address for `localhost`, `127.0.0.1:9090` or `[::1]:9090`, and `None` for other names.
fn host_address(headers: &HeaderMap) -> Option<IpAddr> {
    let host = headers.get(header::HOST)?.to_str().ok()?;
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let inner = name
        .strip_prefix('[')
        .and_then(|name| name.strip_suffix(']'));
    if name.eq_ignore_ascii_case("localhost") {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    inner.unwrap_or(name).parse().ok()
}

/// Serves the log-in form.
pub(crate) async fn form(State(guard): State<Arc<AccessControl>>) -> Response {
    page(guard.host, false).into_response()
}

fn page(host: Host, is_wrong: bool) -> impl IntoResponse {
    let (kind, table) = match host {
        Host::Node => ("node", "[http]"),
        Host::Gate => ("gate", "[admin]"),
    };
    let content = html! {
        main.login {
            form method="post" action="/login" enctype="text/plain" {
                h1 { "Log in" }
                label for="token" { "Access token" }
                // This field helps password managers. It has no name, so it is not submitted.
                input value="weir" autocomplete="username" hidden;
                input #token name="token" type="password" autocomplete="current-password" required autofocus;
                @if is_wrong {
                    p.bad role="alert" { "This is not the access token of this " (kind) "." }
                }
                button { "Log in" }
                p.quiet { "The first line of the file that " code { (table) " token_file" } " names." }
            }
        }
    };
    Frame {
        host,
        has_session: false,
    }
    .page("Log in", "login", "", content)
}

/// Handles the submitted form.
pub(crate) async fn log_in(
    State(guard): State<Arc<AccessControl>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let is_right = (guard.token.as_ref())
        .is_none_or(|token| readings(&headers, &body).any(|shown| token.is(&shown)));
    match guard.session.cookie(guard.is_private) {
        Some(cookie) if is_right => {
            ([(header::SET_COOKIE, cookie)], Redirect::to("/")).into_response()
        }
        _ => (StatusCode::UNAUTHORIZED, page(guard.host, true)).into_response(),
    }
}

/// Returns the token in a form as it was sent, and also decoded if the form is URL-encoded. `curl -d` names that encoding
/// without applying it.
fn readings(headers: &HeaderMap, body: &[u8]) -> impl Iterator<Item = String> {
    let form = str::from_utf8(body)
        .unwrap_or_default()
        .trim_end_matches(['\r', '\n']);
    let plain = form.strip_prefix(FIELD).map(str::to_owned);
    let encoded = form.split('&').find_map(|field| field.strip_prefix(FIELD));
    let media_type = headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    let is_encoded = media_type.is_some_and(|text| {
        text.to_ascii_lowercase()
            .starts_with("application/x-www-form-urlencoded")
    });
    let decoded = encoded.filter(|_| is_encoded).and_then(|value| {
        let value = value.replace('+', " ");
        Some(percent_decode_str(&value).decode_utf8().ok()?.into_owned())
    });
    plain.into_iter().chain(decoded)
}

/// Deletes the session's cookie.
pub(crate) async fn log_out() -> Response {
    let cookie = format!("{COOKIE}=; Path=/; HttpOnly; SameSite=Strict; Max-Age=0");
    ([(header::SET_COOKIE, cookie)], Redirect::to("/login")).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_not_addresses() {
        for (host, is) in [
            ("127.0.0.1", true),
            ("127.0.0.1:9090", true),
            ("[::1]:9090", true),
            ("[::1]", true),
            ("localhost:9090", true),
            ("LOCALHOST", true),
            ("attacker.example:9090", false),
            ("localhost.attacker.example", false),
            ("127.0.0.1.attacker.example", false),
            ("", false),
        ] {
            let value = host.parse().expect("a header's value");
            let headers = HeaderMap::from_iter([(header::HOST, value)]);
            assert_eq!(host_address(&headers).is_some(), is, "{host}");
        }
        assert!(host_address(&HeaderMap::new()).is_none());
    }
}
