//! The switch of a connection to WebSocket, or to a protocol in a route's `upgrades`.
//!
//! The service is offered one protocol, and must agree to that one. A switch to another one, such as `h2c`,
//! could carry requests that pass no route.

use http::{
    HeaderMap, HeaderValue, Method, Version,
    header::{CONNECTION, UPGRADE},
    request::Parts,
};
use weir_model::requests::Route;

use crate::headers::{has_token, tokens};

const WEBSOCKET: &str = "websocket";
/// Maximum number of protocols in a request. Further ones are ignored.
const MAX_OFFERED: usize = 8;

/// The protocols to which a client would switch, in its order and its spelling.
pub(super) struct Offer(Vec<String>);

impl Offer {
    /// Reads a head that still has the headers of its connection.
    #[inline]
    pub(super) fn of(head: &Parts, has_body: bool) -> Option<Self> {
        let is_offered = head.version == Version::HTTP_11
            && head.headers.contains_key(UPGRADE)
            && has_token(&head.headers, &CONNECTION, "upgrade");
        is_offered.then(|| {
            let names = tokens(&head.headers, &UPGRADE)
                .take(MAX_OFFERED)
                .flat_map(str::from_utf8);
            let possible = names.filter_map(|name| {
                if name.eq_ignore_ascii_case(WEBSOCKET) {
                    (head.method == Method::GET && !has_body).then_some(WEBSOCKET)
                } else {
                    Some(name)
                }
            });
            Self(possible.map(str::to_owned).collect())
        })
    }

    /// Returns the first protocol that a route allows.
    pub(super) fn select(&self, route: &Route) -> Option<&str> {
        let is_listed = |name| {
            route
                .upgrades
                .iter()
                .any(|own| own.eq_ignore_ascii_case(name))
        };
        self.0
            .iter()
            .map(String::as_str)
            .find(|&name| name == WEBSOCKET || is_listed(name))
    }
}

/// Returns true unless a response with 101 names another protocol.
pub(super) fn agrees_to(headers: &HeaderMap, protocol: &str) -> bool {
    tokens(headers, &UPGRADE).all(|name| name.eq_ignore_ascii_case(protocol.as_bytes()))
}

/// Sets the headers that ask for a protocol, or confirm it.
pub(super) fn set_headers(headers: &mut HeaderMap, protocol: &str) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.extend(protocol.parse().map(|name| (UPGRADE, name)));
}
