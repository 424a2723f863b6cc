//! The effects of a route's keys on one request, for `weir explain`.

use http::Uri;
use serde::Serialize;
use weir_model::requests::{Handler, HeaderChanges, Route};

use super::respond;

/// The treatment of a request if it is admitted.
#[derive(Default, Serialize)]
pub struct Treatment {
    /// The path that the service gets. The query is left out, since it may have a credential.
    pub service_path: Option<String>,
    /// The fixed response of a route without a service.
    pub respond: Option<FixedHead>,
    /// The changed headers of the request.
    pub request_headers: ChangedNames,
    /// The changed headers of the response.
    pub response_headers: ChangedNames,
    /// The route's `limit_headers`.
    pub limit_headers: Vec<&'static str>,
    /// The protocols to which a connection may be upgraded.
    pub upgrades: Vec<String>,
    /// The media type of the route's `error`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_content_type: Option<String>,
}

/// The head of a fixed response.
#[derive(Serialize)]
pub struct FixedHead {
    /// Its status.
    pub status: u16,
    /// The target of a redirect.
    pub location: Option<String>,
}

/// The names of changed headers. Their values may be secrets.
#[derive(Default, Serialize)]
pub struct ChangedNames {
    /// The headers that are set.
    pub set: Vec<String>,
    /// The headers that are removed.
    pub remove: Vec<String>,
}

impl Treatment {
    /// `path` is the request's path after the route's changes.
    pub(super) fn new(route: &Route, path: &str) -> Self {
        let common = Self {
            response_headers: ChangedNames::new(&route.response_headers),
            limit_headers: route.limit_headers.names(),
            error_content_type: route.error.as_ref().map(|page| page.content_type.clone()),
            ..Self::default()
        };
        match &route.handler {
            Handler::Service(_) => Self {
                service_path: Some(path.to_owned()),
                request_headers: ChangedNames::new(&route.request_headers),
                upgrades: route.upgrades.clone(),
                ..common
            },
            Handler::Respond(fixed) => Self {
                respond: Some(FixedHead {
                    status: fixed.status,
                    location: respond::location(fixed, &Uri::try_from(path).unwrap_or_default()),
                }),
                ..common
            },
        }
    }
}

impl ChangedNames {
    fn new(HeaderChanges { set, remove }: &HeaderChanges) -> Self {
        Self {
            set: set.iter().map(|(name, _)| name.clone()).collect(),
            remove: remove.clone(),
        }
    }
}
