//! The checks that keep strangers and web pages from making calls.
//!
//! A browser sends `application/json` to another origin only after a preflight, which this port refuses. A page
//! can avoid the preflight by pointing its own name at 127.0.0.1, but then that name is in `Host`.

use std::net::IpAddr;

use http::{
    HeaderName, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE, HOST, WWW_AUTHENTICATE},
    request::Parts,
};

use super::{JSON, problem::Problem};
use crate::api::Token;

/// Checks the head of a call.
pub(super) fn check(head: &Parts, token: Option<&Token>) -> Result<(), Problem> {
    match token {
        Some(token) => check_token(head, token)?,
        None => check_host(head)?,
    }
    // In a list of types, a browser may go by the last one.
    let content_type = single(head, CONTENT_TYPE).filter(|value| !value.contains(','));
    let media_type = content_type.and_then(|value| value.split(';').next());
    if media_type.is_some_and(|found| found.trim().eq_ignore_ascii_case(JSON)) {
        return Ok(());
    }
    Err(Problem::new(
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "a call needs the header `Content-Type: application/json`; curl sends it with --json",
    ))
}

fn check_token(head: &Parts, token: &Token) -> Result<(), Problem> {
    let credential = single(head, AUTHORIZATION).and_then(|value| value.split_once(' '));
    let detail = match credential.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")) {
        Some((_, offered)) if token.accepts(offered.trim().as_bytes()) => return Ok(()),
        Some(_) => "the token is wrong; send the content of the gate's `token_file`",
        None => "this gate needs its token; send the header `Authorization: Bearer TOKEN`",
    };
    Err(Problem::new(StatusCode::UNAUTHORIZED, detail).with(WWW_AUTHENTICATE, "Bearer"))
}

fn check_host(head: &Parts) -> Result<(), Problem> {
    if single(head, HOST).is_some_and(is_loopback) && head.uri.host().is_none_or(is_loopback) {
        return Ok(());
    }
    Err(Problem::new(
        StatusCode::FORBIDDEN,
        "without a token, `Host` must be localhost or a loopback address; \
         call http://localhost, or set `token_file` in [api] of the gate file",
    ))
}

/// Returns true for `localhost` and for loopback addresses, with or without a port.
fn is_loopback(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    let in_brackets = name
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let address = in_brackets.unwrap_or(name).parse::<IpAddr>();
    address.is_ok_and(|address| address.to_canonical().is_loopback())
        || name.eq_ignore_ascii_case("localhost")
}

/// Returns the value of a header, unless it has different ones.
fn single(head: &Parts, name: HeaderName) -> Option<&str> {
    let mut values = head.headers.get_all(name).iter();
    let first = values.next()?;
    first
        .to_str()
        .ok()
        .filter(|_| values.all(|other| other == first))
}
