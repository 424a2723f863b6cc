//! The route of a request, for the proxy, for forward authentication and for `weir explain`.

use std::{borrow::Cow, collections::BTreeSet};

use http::{Method, StatusCode, request::Parts};
use weir_admission::Reason;
use weir_fields::overriding_methods;
use weir_model::requests::Cors;
use weir_routing::{Match, service_path};

use crate::{
    exchange::{authorize, cors, head, refusal::ErrorResponse},
    policy::Policy,
};

/// Maximum number of different overriding methods in a request, of which each costs a look-up. With more it gets 400.
pub(crate) const MAX_OVERRIDING_METHODS: usize = 4;

/// The next step of a request with a sound head.
pub(crate) enum Plan<'a> {
    /// It goes to the service of this route, perhaps with another path.
    Forward(usize, Option<String>),
    /// It is the preflight of a browser.
    Preflight(&'a Cors),
    /// It is `OPTIONS *`.
    ServerOptions,
}

impl Plan<'_> {
    /// Returns true if only bans apply to the request, and no limits.
    pub(crate) fn is_exempt(&self, policy: &Policy) -> bool {
        matches!(self, Self::Preflight(_)) && policy.requests.version.defaults().exempts_preflights
    }

    /// Returns the route whose authentication and limits apply.
    pub(crate) const fn route(&self) -> Option<usize> {
        match self {
            Self::Forward(index, _) => Some(*index),
            Self::Preflight(_) | Self::ServerOptions => None,
        }
    }
}

/// Finds the route. A preflight takes that of the method it asks for, if that route has `cors`.
///
/// `reported` gets the route for logs and metrics, which preflights and refused methods have too.
pub(crate) fn plan<'a>(
    policy: &'a Policy,
    host: &str,
    head: &Parts,
    reported: &mut Option<usize>,
) -> Result<Plan<'a>, ErrorResponse> {
    head::check_method(head.method.as_str())?;
    let sent = match head.uri.path() {
        "*" if head.method == Method::OPTIONS => return Ok(Plan::ServerOptions),
        authorize::PATH => return Err(ErrorResponse::not_found()),
        path => path,
    };
    let routes = &policy.requests.routes;
    let find = |method| policy.table.find(&policy.requests, host, method, sent);
    if let Some(method) = cors::asked_method(head)
        && let Ok((Match::Route(index), _)) = find(method)
        && let Some(cors) = &routes[index].cors
    {
        *reported = Some(index);
        return Ok(Plan::Preflight(cors));
    }
    let (found, path) = find(head.method.as_str()).map_err(ErrorResponse::malformed)?;
    let index = match found {
        Match::Route(index) => *reported.insert(index),
        Match::NotFound => return Err(ErrorResponse::not_found()),
        Match::Ambiguous => {
            let refusal = ErrorResponse::new(StatusCode::NOT_FOUND, Reason::AmbiguousPath);
            return Err(refusal
                .because("some servers read this spelling of the path as that of another route"));
        }
        Match::MethodNotAllowed { routes: others } => {
            *reported = others.first().copied();
            let others = others.iter().map(|&index| &routes[index]);
            let methods = others
                .filter(|route| !route.is_closed())
                .flat_map(|route| &route.methods);
            let methods = BTreeSet::from_iter(methods.map(String::as_str));
            return Err(ErrorResponse::not_allowed(
                &Vec::from_iter(methods).join(", "),
            ));
        }
    };
    if policy.routes_by_method {
        check_overriding_methods(policy, host, head, index)?;
    }
    let prefixed = service_path(&routes[index], &path).map_err(ErrorResponse::malformed)?;
    let changed = prefixed.or(match path {
        Cow::Owned(path) => Some(path),
        Cow::Borrowed(_) => None,
    });
    Ok(Plan::Forward(index, changed))
}

/// Refuses a request that names a further method, if a service that accepts this one would serve it without the
/// protection that the file gives it.
fn check_overriding_methods(
    policy: &Policy,
    host: &str,
    head: &Parts,
    taken: usize,
) -> Result<(), ErrorResponse> {
    let methods = overriding_methods(&head.headers, &head.uri);
    let is_avoided = |method: &String| {
        policy
            .table
            .is_avoided_by_method(&policy.requests, host, method, head.uri.path(), taken)
    };
    if methods.len() > MAX_OVERRIDING_METHODS || methods.iter().any(is_avoided) {
        return Err(ErrorResponse::malformed(
            "a header or `_method` names a method for which this path has other rules; send the request with that method",
        ));
    }
    Ok(())
}
