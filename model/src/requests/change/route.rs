//! The settings of a route.

use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};

use super::{Settings, text, time};
use crate::{
    change::list,
    requests::{Cors, HeaderPart, RequestHeaders, Requests, Route},
};

pub(super) fn route(route: &Route, requests: &Requests) -> Settings<19> {
    let Route {
        name: _,
        hosts,
        path,
        is_exact: _,
        from: _,
        limit_headers: _,
        add_prefix: _,
        ignores_case,
        methods,
        service,
        auth,
        admits_anonymous,
        scopes,
        // These are compared as the `routes` of each limit.
        limits: _,
        cost,
        timeout,
        states_timeout,
        max_body_bytes,
        max_grpc_body_bytes,
        priority,
        strip_prefix,
        request_headers: RequestHeaders { set, remove },
        cors,
    } = route;
    let auth = auth.iter().map(|at| requests.auths[*at].name.as_str());
    let auth = Vec::from_iter(auth.chain(admits_anonymous.then_some(Route::ANONYMOUS)));
    let max_body = max_body_bytes.map(|bytes| match max_grpc_body_bytes {
        Some(_) => format!("{bytes} bytes"),
        None => format!("{bytes} bytes, unlimited for gRPC"),
    });
    let timeout = if !states_timeout && requests.version.defaults().keeps_quiet_streams {
        format!("{timeout:?} by default")
    } else {
        time(Some(*timeout))
    };
    let set: Vec<String> = set.iter().map(header).collect();
    let [origins, headers, expose_headers, credentials, max_age] =
        cors.as_ref().map(cors_values).unwrap_or_default();
    [
        ("host", list(hosts)),
        ("path", path.clone()),
        ("case", text(ignores_case.then_some("any"))),
        ("methods", list(methods)),
        ("service", requests.services[*service].name.clone()),
        ("auth", list(&auth)),
        ("scopes", list(scopes)),
        ("cost", cost.to_string()),
        ("timeout", timeout),
        (
            "max_body",
            max_body.unwrap_or_else(|| "unlimited".to_string()),
        ),
        ("priority", priority.name().to_string()),
        ("strip_prefix", text(strip_prefix.as_ref())),
        ("request_headers.set", list(&set)),
        ("request_headers.remove", list(remove)),
        ("cors.origins", origins),
        ("cors.headers", headers),
        ("cors.expose_headers", expose_headers),
        ("cors.credentials", credentials),
        ("cors.max_age", max_age),
    ]
}

fn cors_values(cors: &Cors) -> [String; 5] {
    let Cors {
        origins,
        headers,
        expose_headers,
        allows_credentials,
        max_age,
    } = cors;
    let or_all = |names: Option<&Vec<String>>| names.map_or("*".to_string(), |names| list(names));
    [
        or_all(Some(origins).filter(|all| !all.is_empty())),
        or_all(headers.as_ref()),
        list(expose_headers),
        allows_credentials.to_string(),
        time(Some(*max_age)),
    ]
}

fn header((name, parts): &(String, Vec<HeaderPart>)) -> String {
    let parts = parts.iter().map(|part| match part {
        HeaderPart::Text(text) => text.as_str(),
        HeaderPart::Customer => "{customer}",
        HeaderPart::Auth => "{auth}",
        HeaderPart::Plan => "{plan}",
    });
    format!("{name} = {}", parts.collect::<String>())
}
