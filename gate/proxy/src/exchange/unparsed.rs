//! Requests whose head is unreadable or never ends. They are counted and logged like all others.

use std::rc::Rc;

use http::{Request, StatusCode};
use weir_admission::Reason;

use super::{
    head::MAX_URI_BYTES,
    refusal::ErrorResponse,
    state::{Client, Exchange},
};
use crate::{simple, watch::Watch};

/// Reports a head in HTTP/1 that the parser has refused, and returns the bytes of the response.
pub(crate) fn refuse(
    client: Rc<Client>,
    watch: Rc<Watch>,
    head: &[u8],
    error: &hyper::Error,
) -> Vec<u8> {
    let target = head
        .split(u8::is_ascii_whitespace)
        .filter(|word| !word.is_empty())
        .nth(1);
    let is_target_too_long = target.is_some_and(|target| target.len() > MAX_URI_BYTES);
    let refusal = match error.to_string() {
        _ if error.is_parse_too_large() && is_target_too_long => {
            ErrorResponse::new(StatusCode::URI_TOO_LONG, Reason::UriTooLong)
        }
        _ if error.is_parse_too_large() => ErrorResponse::new(
            StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            Reason::HeadersTooLarge,
        ),
        cause if cause.contains("URI") => ErrorResponse::malformed(format!(
            "{cause}; percent-encode quotation marks, angle brackets and control characters"
        )),
        cause => ErrorResponse::malformed(cause),
    };
    let mut exchange = begin(client, watch);
    exchange.report_refusal(&refusal, None);
    let verdict = refusal.verdict();
    let mut response = refusal.closing().into_response(false);
    exchange.answer(response.status(), verdict, response.headers_mut());
    exchange.bytes = response.body().len() as u64;
    let date = || exchange.client.worker.date();
    let mut bytes = simple::encode_response(&response, Some(exchange.bytes), date);
    bytes.extend_from_slice(response.body());
    bytes
}

/// Reports a head that has ended without a response of the gate, with the cause that `watch` has.
pub(crate) fn report_unfinished(client: Rc<Client>, watch: Rc<Watch>) {
    drop(begin(client, watch));
}

fn begin(client: Rc<Client>, watch: Rc<Watch>) -> Exchange {
    let (head, ()) = Request::new(()).into_parts();
    let mut exchange = Exchange::begin(client, watch, &head, false);
    // Readers of the log rely on these fields.
    for field in ["method", "host", "path"] {
        exchange.log(field, "");
    }
    exchange
}
